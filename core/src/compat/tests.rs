use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::*;

fn words(text: &str) -> Vec<String> {
    text.split(' ').map(String::from).collect()
}

fn parse(text: &str) -> JobArguments {
    JobArguments::parse(&words(text))
}

#[test]
fn a_reason_keeps_its_text_and_shows_its_kind() {
    for (message, kind, remedy) in [
        ("this may pass: no route", ReasonKind::Outage, None),
        ("this node cannot run processes now: no disk", ReasonKind::NodeNotReady, None),
        (ONLY_BY_RESTART, ReasonKind::NeedsRestart, None),
        (ENDED_MEANWHILE, ReasonKind::AppEnded, None),
        ("a record says this may pass: no", ReasonKind::Other, None),
        ("declare it, or start with --fresh", ReasonKind::Other, Some(Remedy::StartOver)),
        ("add --drop-state to discard it", ReasonKind::Other, Some(Remedy::DropState)),
    ] {
        let reason = Reason::parse(message);
        assert_eq!((reason.kind, reason.remedy), (kind, remedy), "{message}");
        assert_eq!(reason.to_string(), message);
    }
    assert_eq!(
        Reason::of_operator("a", "a: declare it, or start with --fresh").text,
        "declare it, or "
    );
}

#[test]
fn only_the_option_sets_the_guarantee() {
    for (arguments, is_at_most_once) in [
        ("--guarantee at-most-once", true),
        ("in --guarantee=at-most-once", true),
        ("--guarantee exactly-once", false),
        ("--out /data/at-most-once", false),
        ("--out=at-most-once at-most-once", false),
        ("-- --guarantee=at-most-once", false),
    ] {
        assert_eq!(parse(arguments).is_at_most_once(), is_at_most_once, "{arguments}");
        assert_eq!(parse(arguments).into_words(), words(arguments));
    }
}

#[test]
fn the_parallelism_is_found_among_the_arguments() {
    let all = parse("--out x --parallelism 4 --parallelism-of=a=2 -- --parallelism=9");
    let sorted = words("--parallelism=4 --parallelism-of=a=2 --out x -- --parallelism=9");
    assert_eq!(all.with_tasks(&[].into()).into_words(), sorted);
    let before = parse("in --parallelism-of count=4 --parallelism-of=parse=2");
    let after = before.with_tasks(&[("count".to_string(), 8)].into());
    assert_eq!(after.into_words(), words("--parallelism-of=parse=2 --parallelism-of=count=8 in"));
}

#[test]
fn new_arguments_keep_the_parallelism_unless_they_set_it() {
    let before = parse("--parallelism=4 --parallelism-of=b=3 --fast");
    for (given, all) in [
        ("--slow", "--parallelism=4 --parallelism-of=b=3 --slow"),
        ("--parallelism-of a=2", "--parallelism=4 --parallelism-of a=2"),
        ("--parallelism 2", "--parallelism 2"),
    ] {
        assert_eq!(before.clone().replaced_by(parse(given)).into_words(), words(all));
    }
}
