//! Sources in different processes wait for each other, also after a process is lost.

use std::fs;
use std::path::Path;

use gear_core::control::AppOutcome;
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
    let options = "--sorted --split 12000000 --parallelism 2";
    let arguments: Vec<_> =
        [clicks, views, "--out", out].into_iter().chain(options.split(' ')).collect();
    let app = cluster.submit_with(32 << 20, &[], Path::new(BACKFILL), 2, &arguments);
    let mut app_master = None;
    cluster.wait_for("the app has begun its output", |cluster| {
        app_master = cluster.processes().into_iter().find(|(_, name)| name.contains("app master"));
        fs::read_dir(out).is_ok_and(|mut files| files.next().is_some())
    });
    // On a fast machine, the app may have finished.
    app_master
        .into_iter()
        .filter(|(pid, _)| cluster::is_running(*pid))
        .for_each(|(pid, _)| cluster::kill(pid));
    assert_eq!(cluster.outcome(app), AppOutcome::Finished, "{}", cluster.logs());
    let files = fs::read_dir(out).unwrap().map(|file| file.unwrap().path());
    let texts = files.filter(|path| path.is_file()).map(|path| fs::read_to_string(path).unwrap());
    assert_eq!(texts.map(|text| text.lines().count() as u64).sum::<u64>(), VIEWS / 10);
}
