//! What the commands about apps print.

use super::*;

#[test]
fn a_log_that_is_followed_shows_each_line_once() {
    let log = |process: &str, text: &str| LogEnd {
        address: None,
        node: "1".into(),
        process: process.into(),
        text: text.into(),
        cut: true,
    };
    let before = [log("a", "one\ntwo\n"), log("b", "x\n"), log("c", "old\n")];
    let now = [log("a", "two\nthree\n"), log("b", "x\n"), log("c", "new\n"), log("d", "first\n")];
    let told = fresh(&before, &now).into_iter().map(|it| (it.process, it.text));
    let expected = [("a", "three\n"), ("c", "new\n"), ("d", "first\n")];
    let expected = expected.map(|(process, text)| (process.to_owned(), text.to_owned()));
    assert_eq!(told.collect::<Vec<_>>(), expected);
}

#[test]
fn an_app_that_has_failed_is_listed_until_it_is_started_again() {
    let app = |app, name: &str, state| AppSummary {
        app,
        name: name.into(),
        state,
        ..AppSummary::default()
    };
    let mut apps = vec![
        app(1, "a", AppState::Failed),
        app(2, "b", AppState::Failed),
        app(3, "c", AppState::Stopped),
        app(4, "a", AppState::Running),
    ];
    keep_current(&mut apps);
    assert_eq!(apps.iter().map(|app| app.app).collect::<Vec<_>>(), [2, 4]);
}

#[test]
fn who_ends_a_version_by_its_number_hears_of_the_next_one() {
    let app = |app, name: &str, state| {
        let name = name.into();
        AppSummary { app, name, state, ..AppSummary::default() }
    };
    let all = [
        app(1, "words", AppState::Running),
        app(2, "other", AppState::Running),
        app(3, "words", AppState::Stopped),
        app(4, "words", AppState::Waiting),
    ];
    let next = ["1", "words", "2", "4", "9"].map(|name| followed_by(name, &all));
    assert_eq!(next, [Some(4), None, None, None, None]);
}

#[test]
fn a_silent_partition_is_named_as_what_holds_the_watermark_back() {
    let mut holder = ClockHolder {
        task: "p0[2]".into(),
        processor: "clicks".into(),
        source: Some("clicks".into()),
        partition: Some("clicks#4".into()),
        since_seconds: Some(3),
        ..ClockHolder::default()
    };
    assert_eq!(held_back(&holder), "held back by `clicks` (task 2)");
    holder.since_seconds = Some(40);
    let expected = "held back by `clicks` (task 2): partition clicks#4 of clicks had its last \
                        record 40 s ago";
    assert_eq!(held_back(&holder), expected);
}

#[test]
fn what_a_job_has_said_stays_text() {
    let said = "a\x1b[2J\nstate  fine";
    let mut detail = AppDetail::default();
    detail.summary.reason = said.into();
    detail.spec.arguments = vec![said.into()];
    let shown = text(&detail, &BTreeMap::new(), &AppView::default(), &[], None);
    assert_eq!(shown.as_str().matches(r"a\u001b[2J\nstate  fine").count(), 2, "{shown:?}");
    let (node, process) = ("1".into(), "executor-1".into());
    let logs =
        vec![LogEnd { address: None, node, process, text: "a\x1b[2J\tb\n".into(), cut: false }];
    let shown = log_text(&LogEnds { logs, missing: Vec::new() });
    assert_eq!(shown.as_str(), "== executor-1 on node 1\na\\u001b[2J\tb\n\n");
}

#[test]
fn a_date_has_its_zone_and_the_name_of_a_token() {
    assert_eq!(dated(Some(1_795_161_600), Some("anna")), "2026-11-20T08:00:00Z by anna");
    assert_eq!(dated(Some(1_795_161_600), None), "2026-11-20T08:00:00Z");
    assert_eq!(dated(None, None), "");
}

#[test]
fn a_name_stays_one_part_of_the_path() {
    assert_eq!(path("word-count_2"), "/api/v1/apps/word-count_2");
    assert_eq!(path("a/b ?"), "/api/v1/apps/a%2Fb%20%3F");
}

#[test]
fn an_operator_whose_service_is_down_is_named() {
    let task = |value| {
        let name = SERVICE_SILENCE.into();
        let connector =
            vec![crate::cluster::types::ConnectorInfo { name, of: String::new(), value }];
        TaskInfo { processor: "lookup".into(), connector, ..TaskInfo::default() }
    };
    assert_eq!(silent_service(&[task(0)]), None);
    let text = silent_service(&[task(0), task(45_300_000)]).unwrap_or_default();
    assert!(text.starts_with("`lookup` has had no response for 45 s"), "{text}");
}
