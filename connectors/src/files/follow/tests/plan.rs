//! What a tail does for each state of its folder, without any request to a disk.

use std::collections::BTreeSet;

use gear_core::api::Files as _;
use gear_core::time::{Duration, Time};

use super::rotation::LOG;
use crate::common::faults::NoFaults;
use crate::files::follow::listing::ListingCache;
use crate::files::follow::patterns::Patterns;
use crate::files::follow::plan::{Probe, Request, Situation, Step, plan};
use crate::files::follow::tail::{PendingListing, Tail};
use crate::model::ModelDisk;

/// The steps for a tail that has read 100 bytes. `folder` has the names of files of 200 bytes: `*`
/// marks the one with the tail's identity, and `=` those with the bytes that it has read. The list
/// of the folder `is_young` if it was begun after the request.
fn steps(request: &str, folder: &str, is_young: bool) -> String {
    let (mut disk, mut tail, mut same) = (ModelDisk::new(0), Tail::new("log#0-", LOG), Vec::new());
    tail.read.note_read(&tail.cursor, &[b'x'; 100]);
    (tail.cursor.offset, tail.cursor.identity) = (100, Some(u64::MAX));
    tail.history.set_before([]);
    for name in folder.split_whitespace() {
        let path = format!("logs/{}", name.trim_end_matches(['*', '=']));
        disk.put(&path, [b'x'; 200]);
        if name.contains('*') {
            tail.cursor.identity = Some(disk.stat(&path).unwrap().identity);
            tail.cursor.at.clone_from(&path);
        }
        same.extend(name.contains('=').then_some(path));
    }
    let (here, now) = (disk.stat(LOG).ok(), Time::ZERO + Duration::from_secs(60));
    let mut folders = ListingCache::default();
    let log = folders.log(LOG, here.as_ref(), now, &mut disk).unwrap();
    let asked =
        PendingListing { lists: u64::from(!is_young), here: here.as_ref().map(|it| it.identity) };
    let request = match request {
        "find" => Request::Find,
        "leave" => Request::Leave { known: tail.cursor.identity, unfinished: 0 },
        _ => Request::IsCopied,
    };
    let (patterns, earlier) = (&Patterns::new(&["logs".to_owned()]), &BTreeSet::new());
    let (tail, here, log, folders, mut probes) = (&tail, here.as_ref(), &log, &folders, Vec::new());
    loop {
        let situation =
            Situation { tail, here, log, asked, folders, patterns, earlier, now, probes: &probes };
        let steps = plan::<NoFaults>(request, &situation);
        let [Step::Probe(probe)] = &steps[..] else {
            return steps.iter().map(in_words).collect::<Vec<_>>().join(", ").replace("logs/", "");
        };
        let answer = match probe {
            Probe::IsAsRead => same.contains(&tail.cursor.at),
            Probe::HasReadBytes(file) => same.contains(&file.file.path),
            Probe::IsTruncatedAfter { log, .. } => !same.contains(&log.path),
            Probe::IsStillAt(_) | Probe::HasItsName => true,
            other => panic!("no case needs {other:?}"),
        };
        probes.push((probe.clone(), answer));
    }
}

fn in_words(step: &Step) -> String {
    match step {
        Step::ContinueIn(file) => format!("go on in {}", file.file.path),
        Step::Begin(file, _) => format!("begin {}", file.file.path),
        Step::Drain(next) => format!("drain before {}", next.file.file.path),
        Step::Warn(warning) => format!("warn {warning:?}"),
        Step::Forget(_) => "forget".to_owned(),
        Step::Lose => "search".to_owned(),
        Step::Stay => "stay".to_owned(),
        Step::AwaitListing(_) => "wait".to_owned(),
        Step::KeepRequest(_) => "ask again".to_owned(),
        Step::ReachEnd { is_gone } => if *is_gone { "gone" } else { "at end" }.to_owned(),
        other => panic!("no case has {other:?}"),
    }
}

#[test]
fn a_file_continues_a_tail_by_its_identity_or_else_by_its_bytes() {
    for (request, folder, expected) in [
        ("find", "app.log*=", "go on in app.log"),
        ("find", "app.log app.log.1*", "go on in app.log.1"),
        ("find", "app.log other*", "go on in other"),
        ("find", "app.log app.log.1= app.log.2*", "go on in app.log.2"),
        ("find", "app.log* app.log.1=", "go on in app.log.1"),
        ("find", "app.log*= app.log.1=", "go on in app.log"),
        ("find", "app.log app.log.1 app.log.2.gz=", "go on in app.log.2.gz"),
        ("find", "app.log=", "go on in app.log"),
        ("find", "app.log*", "warn Truncated, forget, begin app.log"),
        ("find", "app.log", "warn Removed, forget, begin app.log"),
        ("find", "app.log app.log.1", "warn Removed, forget, begin app.log.1"),
        ("find", "app.log app.log.1.xz", "warn Removed, forget, begin app.log"),
        ("find", "", "search"),
        ("leave", "app.log.1*", "at end"),
        ("leave", "app.log app.log.1*", "at end, drain before app.log"),
        ("leave", "app.log app.log.1 app.log.2*", "at end, drain before app.log.1"),
        ("leave", "app.log app.log.1.gz=", "at end, go on in app.log.1.gz"),
        ("leave", "", "gone"),
        ("copied", "app.log*=", "stay"),
        ("copied", "app.log* app.log.1=", "ask again"),
    ] {
        assert_eq!(steps(request, folder, true), expected, "{request}: {folder}");
    }
}

#[test]
fn only_a_list_that_is_younger_than_the_request_shows_that_a_file_is_gone() {
    for (folder, expected) in
        [("app.log app.log.1*", "go on in app.log.1"), ("app.log*", "wait"), ("", "wait")]
    {
        assert_eq!(steps("find", folder, false), expected, "{folder}");
    }
}
