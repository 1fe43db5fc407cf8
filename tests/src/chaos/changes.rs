//! Measures for how long changes of a running job interrupt its output.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use gear_core::protocol::control::{ClientRequest, Reply};

use super::measure::{Bench, Figure, GOES_ON, MASTERS, Output, PATIENCE, PAUSE};

/// The kinds of changes. The output that is looked at is that of `counts`.
const KINDS: [(&str, Change); 4] = [
    ("restart to new output", Change::Restart),
    ("update to new output", Change::Update),
    ("update --only of another operator to new output", Change::UpdateOther),
    ("scale to new output", Change::Scale),
];

#[derive(Clone, Copy, Debug)]
enum Change {
    Restart,
    Update,
    UpdateOther,
    Scale,
}

impl Bench {
    /// Makes each change this many times, and measures the longest pause of the output meanwhile.
    /// An epoch commits every 100 ms, so there is also a pause without any change.
    pub fn changes(&mut self, times: usize) -> Vec<Figure> {
        let figure = |(what, change): (&'static str, Change)| {
            let took = (0..times).map(|time| self.change(change, time)).collect();
            Figure { what, target: None, took }
        };
        KINDS.into_iter().map(figure).collect()
    }

    /// Changes the job with a command, as a user does.
    fn change(&mut self, change: Change, time: usize) -> Duration {
        let (app, binary) = (self.app.0.to_string(), self.binary.display().to_string());
        let tasks = format!("counts={}", 3 - time % 2);
        let arguments = match change {
            Change::Restart => vec!["restart", &app],
            Change::Update => vec!["update", &app, &binary],
            Change::UpdateOther => vec!["update", &app, &binary, "--only", "sums"],
            Change::Scale => vec!["scale", &app, &tasks],
        };
        let mut command = Command::new(self.program);
        command.args(arguments).args(["--cluster", &self.cluster.serves(MASTERS).to_string()]);
        command.stdin(Stdio::null()).stdout(Stdio::null());
        let took = self.pause_during(command.spawn().expect("the program can be run"));
        self.follow();
        took
    }

    /// Finds the version of the job that runs after a change, and waits until it commits epochs.
    pub(super) fn follow(&mut self) {
        let Reply::Apps { apps, .. } = self.cluster.request(&ClientRequest::Apps) else {
            panic!("the masters did not answer with a list of apps")
        };
        let running = apps.iter().filter(|status| status.outcome.is_none());
        self.app = running.map(|status| status.app).max().expect("the job runs");
        self.settle();
    }

    /// The longest pause of the output until a command has ended and the output continues.
    fn pause_during(&self, command: Child) -> Duration {
        let [longest] = self.pauses_during(command, [&self.out]);
        longest
    }

    /// The same for several outputs: files or folders that change with each record, or each epoch.
    pub(super) fn pauses_during<const N: usize>(
        &self,
        mut command: Child,
        outputs: [&Path; N],
    ) -> [Duration; N] {
        let began = Instant::now();
        let mut outputs = outputs.map(Output::of);
        let mut last = [began; N];
        let mut longest = [Duration::ZERO; N];
        let mut ended: Option<Instant> = None;
        while ended.is_none_or(|at| last.iter().any(|since| *since < at + GOES_ON)) {
            let now = Instant::now();
            for (number, out) in outputs.iter_mut().enumerate() {
                if out.has_changed() {
                    longest[number] = longest[number].max(now - last[number]);
                    last[number] = now;
                }
            }
            if ended.is_none()
                && let Some(status) = command.try_wait().expect("it is our child")
            {
                assert!(status.success(), "the change was refused: {}", self.cluster.logs());
                ended = Some(now);
            }
            let logs = || self.cluster.logs();
            assert!(now < began + PATIENCE, "timed out waiting for output: {}", logs());
            sleep(PAUSE);
        }
        longest
    }
}
