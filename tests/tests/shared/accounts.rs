//! The way from a panic of `jobs/accounts.rs` to a passing test, with files and with Kafka.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use gear_node::BadRecord;
use gear_node::testing::Harness;
use gear_sim::{Cluster, Seeds};
use gear_tests::process::Room;

#[expect(dead_code, reason = "a program that is tested from within")]
#[path = "../../jobs/accounts.rs"]
mod program;

pub(crate) use program::{Options, job};

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_job_accounts");
const PANIC: &str = "ann has 1001 cents";

/// The message of a check that fails.
pub(crate) fn failure<T>(check: impl FnOnce() -> T) -> String {
    let panic = catch_unwind(AssertUnwindSafe(check)).err().expect("the check fails");
    panic.downcast_ref::<String>().expect("it says why").clone()
}

/// Lets the job build up state and fail on it, and captures it in the folder `bug`. `append` adds a
/// line to one of the two partitions of an input.
pub(crate) fn fail_and_capture(room: &Room, more: &[&str], append: impl Fn(&str, i32, &str)) {
    let book = |input, partition, second: i64, account: &str, cents: i64| {
        let line = serde_json::json!({"second": second, "account": account, "cents": cents});
        append(input, partition, &line.to_string());
    };
    let options = ["--on-bad-record=fail", "--epoch-interval=50ms", "--password=swordfish"];
    let arguments = [&options, more, &["--parallelism=3", "--key-groups=24"]].concat();
    book("refunds", 0, 0, "ann", 0);
    for partition in 0..2 {
        (51..=60).for_each(|second| book("payments", partition, second, "ann", 50));
    }
    let mut running = room.start(&arguments);
    assert!(running.wait_until(|| room.lines("minutes") == ["[0,18]"]), "{}", running.err());
    let _ = running.kill();
    book("payments", 0, 61, "ann", 1);
    let _ = room.run(&arguments).refused(&[PANIC]);
    // This one is late only if the watermark is that of the epoch.
    book("payments", 1, 5, "bob", 1);
    book("payments", 0, 120, "bob", 2);
    book("payments", 1, 120, "cy", -3);
    book("refunds", 0, 121, "cy", 7);

    let app = || ["gear-state", "minutes", "balances"].map(|folder| room.files(folder));
    let before = app();
    let says = ["captured epoch ", "`payments`: 4 records follow", "raise --capture-wait"];
    let _ = room.run(&[&arguments[..], &["--capture=bug"]].concat()).ok().says(&says);
    assert!(app() == before, "the capture has changed the app");
    let bytes = std::fs::read(room.path("bug/capture.bin")).expect("it was written");
    let text = String::from_utf8_lossy(&bytes);
    assert!(text.contains("ann") && !text.contains("swordfish") && !text.contains("127.0.0.1"));
}

/// Finds both bugs in that capture, and none in the mended job.
pub(crate) fn debug(capture: &Path, options: &Options) {
    let options = |mended| Options { mended, ..options.clone() };
    let harness = |mended| {
        let setup = Harness::setup_with(options(mended), job).capture(capture).output("minutes");
        setup.on_bad_record(BadRecord::Fail).start().expect("the capture fits")
    };
    let message = failure(|| harness(0).run());
    assert!(message.contains(PANIC), "{message}");

    // The order in which the harness reads hides the second bug.
    harness(1).run();
    let mut test = harness(2);
    assert_eq!(test.state::<String, i64>("balance"), [("ann".into(), 1_000)]);
    assert!((0..600_000_000).contains(&(gear_node::now().0 - test.wall().0)), "the epoch's time");
    test.run();
    test.crash_and_restore_with(2);
    test.epoch();
    assert_eq!(test.output::<(i64, u64)>("minutes"), [(1, 3)], "the third minute is open");
    assert_eq!((test.late("count"), test.is_finished()), (1, false));

    let cluster = |mended| {
        Cluster::with_options(options(mended), job).capture(capture).expect_no_bad_records()
    };
    let message = failure(|| cluster(1).check(Seeds::first(50)));
    assert!(message.contains("cy is overdrawn") && message.contains(".only_records("), "{message}");
    let seeds = || Seeds::first(gear_tests::size(10, 300));
    let lines = [r#"["ann",1001]"#, r#"["bob",3]"#, r#"["cy",4]"#, "[1,3]", "[2,2]"];
    cluster(2).expect_lines(lines).check(seeds());
    cluster(2).changes_to(job).check(seeds());
    cluster(2).expect_lines(lines).turmoil().check(Seeds::first(1));
}
