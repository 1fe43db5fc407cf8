//! The [job](super::job) on a cluster, with input that outlasts a test's failures on a machine of
//! any speed.

use std::path::Path;

use gear_core::id::AppId;
use gear_core::protocol::control::AppOutcome;

use super::job::{self, Options};
use crate::cluster::Cluster;
use crate::process::{Input, Room};

/// An app whose input has no end until the test gives it one.
#[derive(Debug)]
pub struct Endless {
    /// The app.
    pub app: AppId,
    binary: String,
    options: Options,
    executors: u32,
    input: Input,
}

impl Endless {
    /// Records a second from each source: little work, even without optimization.
    pub const RATE: u64 = 500;
    const EPOCH_INTERVAL: &str = "200ms";

    /// Submits the job with two executors and the output in the cluster's folder, and waits until
    /// an epoch has committed.
    pub fn start(cluster: &mut Cluster, binary: &str) -> Self {
        let out = cluster.path("out").display().to_string();
        Self::start_with(cluster, binary, 2, Options::endless(Self::RATE, 1, out))
    }

    /// The same with these options, and with one task of each processor on each executor.
    pub fn start_with(
        cluster: &mut Cluster,
        binary: &str,
        executors: u32,
        options: Options,
    ) -> Self {
        let input = Input::new(options.rate);
        let arguments = options.arguments(executors, Self::EPOCH_INTERVAL);
        let app = cluster.submit(Path::new(binary), executors, &arguments);
        let endless = Self { app, binary: binary.to_owned(), options, executors, input };
        endless.wait_for_epochs(cluster, 1);
        endless
    }

    /// Waits until `more` epochs have committed.
    ///
    /// # Panics
    /// If the app has ended.
    pub fn wait_for_epochs(&self, cluster: &mut Cluster, more: u64) {
        cluster.wait_for_epochs(self.app, more);
        assert_eq!(cluster.app(self.app).outcome, None, "the app must not end");
    }

    /// Stops the app, and lets a new one continue from its savepoint up to an end a little ahead.
    /// Returns the options of that one.
    ///
    /// # Panics
    /// If the cluster refuses one of the two.
    pub fn give_end(&mut self, cluster: &mut Cluster) -> Options {
        // After a failure, the app must first run again. A few epochs may still be on their way.
        self.wait_for_epochs(cluster, 3);
        let leader = cluster.leading();
        let (room, at) = (Room::new(cluster.program()), cluster.serves(leader).to_string());
        let (app, executors) = (self.app.0.to_string(), self.executors.to_string());
        let _ = room.run(&["stop", &app, "--savepoint", "end", "--cluster", &at]).ok();
        assert_eq!(cluster.outcome(self.app), AppOutcome::Stopped);

        self.options.count = self.input.count();
        let arguments = self.options.arguments(self.executors, Self::EPOCH_INTERVAL);
        let mut submit = vec!["submit", "--json", "--from", "end", "--executors", &executors];
        submit.extend(["--cluster", &at, &self.binary, "--"]);
        submit.extend(arguments.iter().map(String::as_str));
        let answer = room.run(&submit).ok().out;
        let answer: serde_json::Value = serde_json::from_str(&answer).expect("it is JSON");
        self.app = AppId(answer["app"].as_u64().expect("the answer names the app"));
        self.options.clone()
    }

    /// Gives the input an end, and waits until the job has finished. Returns its last options.
    ///
    /// # Panics
    /// If it does not finish.
    pub fn finish(mut self, cluster: &mut Cluster) -> Options {
        let options = self.give_end(cluster);
        assert_eq!(cluster.outcome(self.app), AppOutcome::Finished);
        options
    }

    /// Lets the job finish, and compares its local output with the reference model's.
    ///
    /// # Panics
    /// If they differ.
    pub fn assert_exact(self, cluster: &mut Cluster) {
        let options = self.finish(cluster);
        let difference = job::compare(&job::expected(&options), Path::new(&options.out));
        assert!(difference.told.is_empty(), "{difference:#?}");
    }
}
