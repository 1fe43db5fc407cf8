//! The log against a store whose answers each test gives.

use super::*;
use crate::dataplane::checkpoint::record::EpochRecord;
use crate::id::Epoch;

fn request(out: &mut Vec<Effect>) -> (Token, StoreRequest) {
    match out.pop() {
        Some(Effect::Store { token, request }) => (token, request),
        other => panic!("{other:?}"),
    }
}

fn answer(log: &mut Log, out: &mut Vec<Effect>, reply: StoreReply) -> Option<LogEvent> {
    let (token, _) = request(out);
    log.handle_stored(Time::ZERO, token, reply, out)
}

/// A log of term 1 that is writing an epoch to number 2.
fn appending(out: &mut Vec<Effect>) -> Log {
    let mut log = Log::new(Identity::default(), 7, None);
    log.start(out);
    assert_eq!(answer(&mut log, out, StoreReply::Names(Vec::new())), None);
    assert_eq!(answer(&mut log, out, StoreReply::Done), None);
    let names = StoreReply::Names([object_name(LogNumber(1))].into());
    let opened = answer(&mut log, out, names);
    assert!(matches!(opened, Some(LogEvent::Opened(_))), "{opened:?}");
    let (term, epoch) = (log.term(), Epoch(1));
    log.append(&Record::Epoch(EpochRecord { term, epoch, ..EpochRecord::default() }), out);
    log
}

fn fence(term: u64) -> StoreReply {
    let identity = Identity::default();
    let fence = Fence { term: AppTerm(term), incarnation: 8, identity };
    StoreReply::Bytes(Record::Fence(fence).encode())
}

#[test]
fn a_lost_answer_is_resolved_by_reading_back() {
    let mut out = Vec::new();
    let mut log = appending(&mut out);
    let (token, request) = request(&mut out);
    let StoreRequest::Create { bytes, .. } = request else { panic!("{request:?}") };
    let reason = "gone".to_string();
    let failed = StoreReply::Failed { reason, retriable: false };
    assert_eq!(log.handle_stored(Time::ZERO, token, failed, &mut out), None);
    let event = answer(&mut log, &mut out, StoreReply::Bytes(bytes.to_vec()));
    assert_eq!(event, Some(LogEvent::Appended { number: LogNumber(2) }));
}

#[test]
fn a_higher_or_equal_term_in_the_way_supersedes() {
    for term in [1, 2] {
        let mut out = Vec::new();
        let mut log = appending(&mut out);
        assert_eq!(answer(&mut log, &mut out, StoreReply::Exists), None);
        let event = answer(&mut log, &mut out, fence(term));
        let superseded = LogEvent::Failed(log.superseded_error(AppTerm(term)));
        assert_eq!(event, Some(superseded));
        assert_eq!(out, []);
    }
}

#[test]
fn records_of_another_version_are_refused_before_anything_is_written() {
    let StoreReply::Bytes(mut bytes) = fence(3) else { unreachable!("it is bytes") };
    bytes[6] = 77;
    let mut out = Vec::new();
    let mut log = Log::new(Identity::default(), 7, None);
    log.start(&mut out);
    let names = StoreReply::Names([object_name(LogNumber(1))].into());
    assert_eq!(answer(&mut log, &mut out, names), None);
    let event = answer(&mut log, &mut out, StoreReply::Bytes(bytes));
    let Some(LogEvent::Failed(error)) = event else { panic!("{event:?}") };
    assert!(error.to_string().contains("format version 77"), "{error}");
    assert_eq!(out, []);
}

#[test]
fn on_a_cluster_a_log_belongs_to_the_name_of_a_job() {
    let identity =
        |app: &str, digest| Identity { app: app.to_string(), digest, arguments: String::new() };
    let granted = Some(AppTerm(9));
    for (ours, granted, fits) in [
        (identity("words", 2), granted, true),
        (identity("words", 2), None, false),
        (identity("other", 1), granted, false),
    ] {
        let mut out = Vec::new();
        let mut log = Log::new(ours, 7, granted);
        log.start(&mut out);
        let names = StoreReply::Names([object_name(LogNumber(1))].into());
        assert_eq!(answer(&mut log, &mut out, names), None);
        let (term, incarnation) = (AppTerm(3), 8);
        let before = Fence { term, incarnation, identity: identity("words", 1) };
        let before = StoreReply::Bytes(Record::Fence(before).encode());
        let event = answer(&mut log, &mut out, before);
        let is_refused = matches!(event, Some(LogEvent::Failed(LogError::OtherJob { .. })));
        assert_eq!(is_refused, !fits, "{event:?}");
        if fits {
            let (_, request) = request(&mut out);
            let StoreRequest::Create { bytes, .. } = request else { panic!("{request:?}") };
            let fence = Record::decode(&bytes).expect("it is a fence");
            assert_eq!(fence.identity(), &identity("words", 2));
        }
    }
}

#[test]
fn a_record_behind_the_fence_counts_even_if_it_is_deleted_before_it_is_read() {
    let mut out = Vec::new();
    let mut log = Log::new(Identity::default(), 7, None);
    log.start(&mut out);
    assert_eq!(answer(&mut log, &mut out, StoreReply::Names(Vec::new())), None);
    assert_eq!(answer(&mut log, &mut out, StoreReply::Done), None);
    let names = [LogNumber(1), LogNumber(5)].map(object_name);
    assert_eq!(answer(&mut log, &mut out, StoreReply::Names(names.into())), None);
    assert_eq!(answer(&mut log, &mut out, StoreReply::Missing), None);
    let (_, request) = request(&mut out);
    let StoreRequest::Create { name, .. } = request else { panic!("{request:?}") };
    assert_eq!(name, object_name(LogNumber(6)), "the app master before us still leads");
}

#[test]
fn a_void_record_in_the_way_is_stepped_over() {
    let mut out = Vec::new();
    let mut log = appending(&mut out);
    assert_eq!(answer(&mut log, &mut out, StoreReply::Exists), None);
    assert_eq!(answer(&mut log, &mut out, fence(0)), None);
    let event = answer(&mut log, &mut out, StoreReply::Done);
    assert_eq!(event, Some(LogEvent::Appended { number: LogNumber(3) }));
}

#[test]
fn something_unreadable_in_the_way_is_named() {
    let mut out = Vec::new();
    let mut log = appending(&mut out);
    assert_eq!(answer(&mut log, &mut out, StoreReply::Exists), None);
    let event = answer(&mut log, &mut out, StoreReply::Bytes(b"torn".to_vec()));
    let Some(LogEvent::Failed(error)) = event else { panic!("{event:?}") };
    assert!(error.to_string().contains("log/0000000002"), "{error}");
}

#[test]
fn a_log_that_is_discarded_may_have_other_arguments_and_versions_and_our_incarnation() {
    let ours = Identity { digest: 2, arguments: "other".into(), ..Identity::default() };
    let StoreReply::Bytes(mut newer) = fence(3) else { unreachable!("it is bytes") };
    newer[6] = 77;
    // An unreadable record counts as one term.
    for (found, term) in [(fence(3), 4), (StoreReply::Bytes(newer), 2)] {
        let (mut log, mut out) = (Log::to_discard(ours.clone(), 8), Vec::new());
        let names = |last| StoreReply::Names((1..=last).map(LogNumber).map(object_name).collect());
        log.start(&mut out);
        for reply in [names(1), found, StoreReply::Done] {
            assert_eq!(answer(&mut log, &mut out, reply), None);
        }
        assert!(matches!(answer(&mut log, &mut out, names(2)), Some(LogEvent::Opened(_))));
        assert_eq!((log.fence(), log.term()), (Some(LogNumber(2)), AppTerm(term)));
    }
}

#[test]
fn an_empty_log_is_discarded_without_a_fence() {
    let (mut log, mut out) = (Log::to_discard(Identity::default(), 8), Vec::new());
    log.start(&mut out);
    let opened = answer(&mut log, &mut out, StoreReply::Names(Vec::new()));
    assert!(matches!(opened, Some(LogEvent::Opened(_))), "{opened:?}");
    assert_eq!((log.fence(), out), (None, Vec::new()));
}

#[test]
fn a_record_behind_a_long_silence_counts_only_if_our_fence_is_still_there() {
    let own = appending(&mut Vec::new()).our_fence().encode();
    for (found, counts) in [
        (StoreReply::Bytes(own), true),
        (StoreReply::Bytes(b"damaged".into()), true),
        (StoreReply::Missing, false),
        // A late request has taken the freed number.
        (fence(5), false),
    ] {
        let mut out = Vec::new();
        let mut log = appending(&mut out);
        let (late, (token, _)) = (Time::ZERO + FENCE_LIFE_MIN, request(&mut out));
        assert_eq!(log.handle_stored(late, token, StoreReply::Done, &mut out), None);
        let (token, asked) = request(&mut out);
        let object = object_name(LogNumber(1));
        assert_eq!(asked, StoreRequest::Get { name: object.clone() });
        let expected = match counts {
            true => LogEvent::Appended { number: LogNumber(2) },
            false => LogEvent::Failed(LogError::FenceGone { object }),
        };
        assert_eq!(log.handle_stored(late, token, found, &mut out), Some(expected));
    }
}
