//! Sources in different processes wait for each other, also after a process is lost.

use std::fs;
use std::path::Path;

use gear_core::protocol::control::{AppOutcome, ClientRequest, DesiredState, Reply};
use gear_tests::cluster::{self, Cluster};
use gear_tests::history::rows;

const NODE: &str = env!("CARGO_BIN_EXE_node_program");
const BACKFILL: &str = env!("CARGO_BIN_EXE_job_backfill");
/// A join that kept all of them would need more than the budget of both executors.
const VIEWS: u64 = 400_000;

#[test]
fn a_join_of_sorted_files_fits_into_little_memory_and_outlives_its_app_master() {
    let mut cluster = Cluster::start(NODE, 2, 1);
    let paths = ["clicks", "views", "out"].map(|name| cluster.path(name).display().to_string());
    let [clicks, views, out] = paths.each_ref().map(String::as_str);
    fs::write(clicks, rows(0..VIEWS, 10)).unwrap();
    fs::write(views, rows(0..VIEWS, 1)).unwrap();
    let options = "--sorted --hold --split 12000000 --parallelism 2";
    let arguments: Vec<_> =
        [clicks, views, "--out", out].into_iter().chain(options.split(' ')).collect();
    let app = cluster.submit_with(32 << 20, &[], Path::new(BACKFILL), 2, &arguments);
    cluster.wait_for("the app has begun its output", |_| {
        fs::read_dir(out).is_ok_and(|mut files| files.next().is_some())
    });
    cluster.wait_for("the app master is killed", |cluster| {
        let found = cluster.processes().into_iter().find(|(_, name)| name.contains("app master"));
        found.map(|(pid, _)| cluster::kill(pid)).is_some()
    });
    let pairs = || {
        let files = fs::read_dir(out).unwrap().map(|file| file.unwrap().path());
        let texts = files.filter(|it| it.is_file()).map(|it| fs::read_to_string(it).unwrap());
        texts.map(|text| text.lines().count() as u64).sum::<u64>()
    };
    cluster.wait_for("all pairs are written", |cluster| {
        let status = cluster.app(app);
        assert_eq!(status.outcome, None);
        status.restarts > 0 && pairs() >= VIEWS / 10
    });
    assert_eq!(
        cluster.request(&ClientRequest::Wish { app, wish: DesiredState::Stop }),
        Reply::Done
    );
    assert_eq!(cluster.outcome(app), AppOutcome::Stopped);
    assert_eq!(pairs(), VIEWS / 10);
}
