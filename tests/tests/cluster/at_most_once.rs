//! A job that runs at most once continues with what is new when one of its processes is killed.

use std::path::Path;

use gear_core::protocol::control::{AppOutcome, ClientRequest, DesiredState, Reply};
use gear_tests::cluster::{self, Cluster};
use gear_tests::gaps;

const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const HOSTILE: &str = env!("CARGO_BIN_EXE_job_hostile");
const KILLS: usize = 2;

#[test]
fn an_executor_that_is_killed_leaves_a_gap_and_repeats_nothing() {
    let mut cluster = Cluster::start(NODE, 3, 3);
    let out = cluster.path("out");
    let folder = out.display().to_string();
    let job = ["--case", "endless", "--out", &folder, "--parallelism", "2"];
    let arguments = [&job[..], &["--guarantee", "at-most-once"]].concat();
    let app = cluster.submit(Path::new(HOSTILE), 2, &arguments);
    let go_on = |cluster: &mut Cluster| {
        let before = gaps::last_numbers(&out);
        cluster.wait_for("every partition goes on", |_| {
            let now = gaps::last_numbers(&out);
            now.iter().zip(before).all(|(now, before)| *now > before)
        });
    };
    go_on(&mut cluster);
    for kill in 0..KILLS {
        let mut executors = Vec::new();
        cluster.wait_for("both executors run", |cluster| {
            let all = cluster.processes().into_iter();
            executors = all.filter(|(_, name)| name.contains("executor ")).collect();
            executors.len() == 2
        });
        let (pid, _) = executors[kill % executors.len()];
        cluster::kill(pid);
        go_on(&mut cluster);
        cluster.wait_for_epochs(app, 3);
    }
    let wish = ClientRequest::Wish { app, wish: DesiredState::Stop };
    assert_eq!(cluster.request(&wish), Reply::Done);
    assert_eq!(cluster.outcome(app), AppOutcome::Stopped, "{}", cluster.logs());
    let restarts = cluster.app(app).restarts as usize;
    assert!(restarts >= KILLS);
    let gaps = gaps::of(&out);
    // Each source has its sink on the other executor, so both roll back. On a busy machine, the
    // cluster may also replace a process that stands still.
    assert!((1..=gaps::PARTITIONS * restarts).contains(&gaps.len()), "{gaps:?} {}", cluster.logs());
}
