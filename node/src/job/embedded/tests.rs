use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant, SystemTime};

use gear_connectors::{blackhole, files, generate};
use gear_core::api::Ref;
use gear_core::dsl::Settings;

use super::*;
use crate::NoOptions;

#[test]
fn a_panic_of_the_app_master_leaves_no_thread_behind() {
    let job = crate::build("broken", NoOptions {}, Settings::default(), |app| {
        app.source("numbers", generate::from_fn(10, 1, |number| number))
            .sink("out", blackhole::sink::<u64>());
        Ok(())
    });
    let job = job.expect("the job is sound");
    let folder = tempfile::tempdir().expect("there is a folder");
    let options = RuntimeOptions { threads: Some(2), ..RuntimeOptions::default() };
    let mut files = AnyFiles::new(crate::runtime::drivers::notice);
    let identity = Arguments::default().identity("broken");
    let mut plan = plan(&job, identity, &options, &mut files).expect("its source is there");
    // An app master without tasks panics when it starts.
    plan.processors.clear();
    let objects = crate::runtime::drivers::store::local(folder.path()).expect("the folder exists");
    let store = JobStore::local(objects, folder.path());
    let began = Instant::now();
    let ended = catch_unwind(AssertUnwindSafe(|| {
        execute(&job, &Registry::of(&job), plan, None, &store, &options, None)
    }));
    assert!(ended.is_err(), "the panic has to reach the program");
    assert!(began.elapsed() < Duration::from_secs(10));
}

#[test]
fn a_failed_job_does_not_wait_for_a_function_that_does_not_return() {
    let (end, ended) = channel::<()>();
    let (ended, is_held) = (Arc::new(Mutex::new(ended)), Arc::new(AtomicBool::new(false)));
    let settings = Settings { parallelism: 2, ..Settings::default() };
    let job = crate::build("held", NoOptions {}, settings, |app| {
        let (ended, is_held) = (Arc::clone(&ended), Arc::clone(&is_held));
        app.source("numbers", generate::from_fn(2, 2, |number| number))
            .map("hold", move |number| {
                if number == 0 {
                    is_held.store(true, Ordering::SeqCst);
                    let _ = ended.lock().unwrap().recv_timeout(Duration::from_secs(60));
                }
                while !is_held.load(Ordering::SeqCst) {
                    std::thread::yield_now();
                }
                assert_eq!(number, 0, "this record fails the job");
                number
            })
            .sink("out", blackhole::sink::<u64>());
        Ok(())
    });
    let folder = tempfile::tempdir().expect("there is a folder");
    let options = RuntimeOptions {
        threads: Some(2),
        state: Some(folder.path().join("state")),
        on_bad_record: BadRecord::Fail,
        ..RuntimeOptions::default()
    };
    let began = Instant::now();
    let error = run(&job.expect("the job is sound"), "", &options).expect_err("a record fails it");
    assert!(matches!(error, RunError::Failed(_)), "{error}");
    assert!(began.elapsed() < Duration::from_secs(30), "it has waited for the other thread");
    drop(end);
}

#[test]
fn the_clock_of_the_store_does_not_show_that_input_has_changed_while_the_job_ran() {
    let folder = tempfile::tempdir().expect("there is a folder");
    let (input, state) = (folder.path().join("in.txt"), folder.path().join("state"));
    std::fs::write(&input, "one\n").expect("there is room");
    let pattern = input.display().to_string();
    let job = crate::build("short", NoOptions {}, Settings::default(), |app| {
        app.source("lines", files::source([pattern.as_str()]))
            .sink("out", blackhole::sink::<Ref<str>>());
        Ok(())
    });
    let job = job.expect("the job is sound");
    let options = RuntimeOptions {
        threads: Some(1),
        state: Some(state.clone()),
        ..RuntimeOptions::default()
    };
    let _ = run(&job, "", &options).expect("the job finishes");
    let yesterday = SystemTime::now() - Duration::from_secs(86_400);
    for record in std::fs::read_dir(state.join("log")).expect("there is a commit log") {
        let record = std::fs::File::open(record.expect("it can be listed").path());
        record.and_then(|record| record.set_modified(yesterday)).expect("the file is ours");
    }
    let objects = crate::runtime::drivers::store::local(&state).expect("the folder exists");
    let changes = || {
        let mut files = AnyFiles::new(crate::runtime::drivers::notice);
        let earlier = Earlier::read(objects.as_ref()).expect("the log can be read");
        earlier.runs.changes_meanwhile(&job, &mut files)
    };
    assert_eq!(changes(), None);
    std::fs::write(&input, "one\ntwo\n").expect("there is room");
    assert!(changes().is_some_and(|changes| changes.ends_with("in.txt` has changed")));
}

#[test]
fn a_mistake_in_the_input_costs_no_earlier_output() {
    let folder = tempfile::tempdir().expect("there is a folder");
    let path = |name: &str| folder.path().join(name);
    std::fs::write(path("in.txt"), "one\n").expect("there is room");
    let copy = |input: &str, fresh| {
        let [input, out] = [input, "out"].map(|name| path(name).display().to_string());
        let job = crate::build("copy", NoOptions {}, Settings::default(), |app| {
            app.source("lines", files::source([input.as_str()]))
                .sink("out", files::lines_sink::<Ref<str>>(out.as_str()));
            Ok(())
        });
        let state = Some(path("state"));
        let options =
            RuntimeOptions { threads: Some(1), state, fresh, ..RuntimeOptions::default() };
        run(&job.expect("the job is sound"), "", &options)
    };
    let kept = || {
        ["out", "state/log"].map(|name| {
            let entries = std::fs::read_dir(path(name)).expect("the job has made it");
            entries.map(|entry| entry.expect("it can be listed").path()).collect::<BTreeSet<_>>()
        })
    };
    let _ = copy("in.txt", false).expect("the job finishes");
    let before = kept();
    assert!(before.iter().all(|paths| !paths.is_empty()));
    let error = copy("im.txt", true).expect_err("there is no such file");
    assert!(matches!(error, RunError::Source { .. }), "{error}");
    assert_eq!(kept(), before);
}

#[test]
fn a_state_folder_is_named_so_that_it_is_found_from_other_folders() {
    let error = |folder: &str| {
        let (folder, reason) = (folder.into(), "it is full".into());
        RunError::StateFolder { folder, reason }.to_string()
    };
    let here = std::env::current_dir().expect("the tests run in a folder");
    assert!(error("gear-state/job").contains(&format!(" {}/gear-state/job ", here.display())));
    assert!(error("s3://gear/jobs/job").contains(" s3://gear/jobs/job "));
}
