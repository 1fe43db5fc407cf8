use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use gear_connectors::driver::Registry;
use gear_connectors::driver::schemes::AnyFiles;
use gear_connectors::{blackhole, generate};
use gear_core::app::AppPlan;
use gear_core::dsl::Settings;
use gear_core::id::ProcessorId;
use gear_core::protocol::metrics::{ProcessorFigures, ProcessorKind};
use serde::de::DeserializeOwned;
use tempfile::TempDir;

use super::super::{Arguments, execute, plan, run};
use super::*;
use crate::dashboard::activity::{AppHistory, AppLive, AppView, AppWhy, QuarantineSummary, tests};
use crate::{NoOptions, RuntimeOptions};

fn job() -> Job {
    let job = crate::build("numbers", NoOptions {}, Settings::default(), |app| {
        app.source("numbers", generate::from_fn(10, 1, |number| number))
            .sink("out", blackhole::sink::<u64>());
        Ok(())
    });
    job.expect("the job is sound")
}

fn options() -> RuntimeOptions {
    RuntimeOptions { threads: Some(2), ..RuntimeOptions::default() }
}

fn planned(job: &Job, options: &RuntimeOptions) -> AppPlan {
    let mut files = AnyFiles::new(crate::runtime::drivers::notice);
    let identity = Arguments::default().identity("numbers");
    plan(job, identity, options, &mut files).expect("its source is there")
}

/// A dashboard at a free port of this machine, and the folder of its job.
fn start() -> (Dashboard, TempDir) {
    let folder = tempfile::tempdir().expect("there is a folder");
    let objects = crate::runtime::drivers::store::local(folder.path()).expect("the folder exists");
    let at = "127.0.0.1:0".parse().expect("it is an address");
    let dashboard = Dashboard::start(&job(), &objects, at, 2).expect("there is a free port");
    (dashboard, folder)
}

fn send(dashboard: &Dashboard, request: &str, headers: &str) -> TcpStream {
    let mut stream = TcpStream::connect(dashboard.address).expect("it listens");
    let text = format!("{request} HTTP/1.1\r\n{headers}\r\n");
    stream.write_all(text.as_bytes()).expect("it reads");
    stream
}

/// The status and the body of the answer to a request with these headers.
fn ask(dashboard: &Dashboard, request: &str, headers: &str) -> (u16, String) {
    let mut answer = String::new();
    send(dashboard, request, headers).read_to_string(&mut answer).expect("it answers");
    let (head, body) = answer.split_once("\r\n\r\n").expect("it is HTTP");
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    (status.expect("it has a status"), body.to_owned())
}

fn authorization(dashboard: &Dashboard) -> String {
    format!("authorization: Bearer {}\r\n", dashboard.shared.token)
}

/// The answer to a request for what the app does.
fn get<T: DeserializeOwned>(dashboard: &Dashboard, what: &str) -> T {
    let request = format!("GET /api/v1/apps/1/{what}");
    let (status, body) = ask(dashboard, &request, &authorization(dashboard));
    assert_eq!(status, 200, "{what}: {body}");
    serde_json::from_str(&body).unwrap_or_else(|error| panic!("{what}: {error}: {body}"))
}

#[test]
fn the_pages_are_open_and_the_answers_need_the_token() {
    let (dashboard, _folder) = start();
    let (status, page) = ask(&dashboard, "GET /", "host: localhost:7490\r\n");
    assert!(status == 200 && page.contains("<title>Gear</title>"), "{status} {page}");
    assert_eq!(ask(&dashboard, "GET /ui/main.js", "").0, 200);
    assert_eq!(ask(&dashboard, "GET /ui/../Cargo.toml", "").0, 404);
    for path in ["/", "/health", "/api/v1/version"] {
        assert_eq!(ask(&dashboard, &format!("HEAD {path}"), ""), (200, String::new()), "{path}");
    }
    let (_, version) = ask(&dashboard, "GET /api/v1/version", "");
    assert!(version.contains(r#""kind":"job""#), "{version}");

    let token = authorization(&dashboard);
    let wrong = token.replace(&dashboard.shared.token[..4], "xxxx");
    for (headers, expected) in [("", 401), (&*wrong, 401), (&*token, 200)] {
        let (status, apps) = ask(&dashboard, "GET /api/v1/apps", headers);
        assert_eq!(status, expected, "{headers}: {apps}");
    }
    // A page of a stranger, whose name points to this machine.
    for path in ["GET /", "GET /api/v1/version", "GET /api/v1/apps"] {
        let headers = format!("{token}host: evil.example\r\n");
        assert_eq!(ask(&dashboard, path, &headers).0, 421, "{path}");
    }
    assert_eq!(ask(&dashboard, "GET /", "nonsense\r\n").0, 400);
}

#[test]
fn every_form_of_a_request_is_answered_and_a_refusal_names_the_scheme() {
    let (dashboard, _folder) = start();
    assert_eq!(ask(&dashboard, "GET http://localhost/health", "host: [::1]\r\n").0, 200);
    let mut stream = TcpStream::connect(dashboard.address).expect("it listens");
    stream.write_all(b"GET /api/v1/apps HTTP/1.1\r\ncookie: a=\xe9\xff\r\n\r\n").expect("it reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("it answers");
    assert!(answer.starts_with("HTTP/1.1 401 "), "{answer}");
    assert!(answer.contains("\r\nwww-authenticate: Bearer\r\n"), "{answer}");
}

#[test]
fn a_target_may_be_a_whole_url_and_follow_an_empty_line() {
    let (dashboard, _folder) = start();
    for (target, status) in [
        ("HTTP://[::1]?a=b", 200),
        ("http://localhost:7490/health?a=b", 200),
        ("http://other.example/health?a=b", 421),
        ("/ui/http://x?a=b", 404),
    ] {
        let request = format!("\r\nGET {target}");
        assert_eq!(ask(&dashboard, &request, "host: localhost\r\n").0, status, "{target}");
    }
}

#[test]
fn a_head_or_a_body_without_an_end_is_cut_off() {
    let (dashboard, _folder) = start();
    let long_body = "POST /health HTTP/1.1\r\ncontent-length: 1000000000000\r\n\r\n";
    for begin in ["GET / HTTP/1.1\r\na: ", long_body] {
        let mut stream = TcpStream::connect(dashboard.address).expect("it listens");
        stream.write_all(begin.as_bytes()).expect("it reads");
        // The buffers of the two sockets hold some MiB.
        let piece = vec![b'a'; 1 << 20];
        let mebibytes = (0..64).take_while(|_| stream.write_all(&piece).is_ok()).count();
        assert!(mebibytes < 64, "{begin}");
    }
}

#[test]
fn the_answers_are_those_of_a_node() {
    let (dashboard, _folder) = start();
    let token = authorization(&dashboard);
    assert_eq!(ask(&dashboard, "GET /api/v1/apps/1/view", &token).0, 409, "nothing is known yet");
    let lines = ProcessorFigures {
        id: ProcessorId(0),
        uid: "lines".into(),
        parallelism: 1,
        kind: ProcessorKind::Source,
    };
    let figures = AppFigures { processors: vec![lines], ..tests::figures() };
    dashboard.shared.recorder.take(&figures);
    *lock(&dashboard.shared.figures) = Some(Arc::new(figures));

    let view: AppView = get(&dashboard, "view");
    assert_eq!((view.committed, view.processors.len(), view.tasks.len()), (9, 1, 0));
    let view: AppView = get(&dashboard, "view?tasks=lines");
    assert_eq!(view.tasks[0].records_in, 7);
    assert_eq!(get::<AppLive>(&dashboard, "live").committed, 9);
    assert_eq!(get::<AppHistory>(&dashboard, "history?processor=lines").at.len(), 1);
    assert!(get::<AppWhy>(&dashboard, "why").windows.is_empty());
    assert_eq!(get::<Dag>(&dashboard, "dag"), Dag::of_job(&job()));
    assert_eq!(get::<QuarantineSummary>(&dashboard, "quarantine").records, 0);

    for path in ["apps/2/view", "apps/1/view?tasks=other", "apps/1/logs", "nodes"] {
        let (status, body) = ask(&dashboard, &format!("GET /api/v1/{path}"), &token);
        assert_eq!(status, 404, "{path}: {body}");
    }
    assert!(!dashboard.wants_stop());
    assert_eq!(ask(&dashboard, "POST /api/v1/apps/numbers/stop", &token).0, 200);
    assert!(dashboard.wants_stop());
}

#[test]
fn the_app_master_reports_while_the_job_runs() {
    let (dashboard, folder) = start();
    let (job, options) = (job(), options());
    let objects = Arc::clone(&dashboard.shared.objects);
    let store = crate::runtime::drivers::store::JobStore::local(objects, folder.path());
    let plan = planned(&job, &options);
    let report = execute(&job, &Registry::of(&job), plan, None, &store, &options, Some(&dashboard));
    assert_eq!(report.expect("the job finishes").records, 10);
    let view: AppView = get(&dashboard, "view");
    assert!(view.processors.iter().any(|it| it.name == "numbers"), "{view:?}");
}

#[test]
fn a_request_is_answered_even_if_the_app_ends_with_it() {
    let (dashboard, _folder) = start();
    let mut master: AppMaster = AppMaster::new(planned(&job(), &options()));
    let mut reporter = Reporter::new(&dashboard);
    let (now, mut fx) = (Time::ZERO, Vec::new());
    reporter.look(now, &mut master, &[], &mut fx);
    let (reply, mut answer) = oneshot::channel();
    reporter.replies.insert(7, reply);
    // This app master refuses at once, because it was not started.
    master.leave_quarantine(now, 7, QuarantineRequest::Replay, &mut fx);
    reporter.look(now, &mut master, &[], &mut fx);
    let answer = answer.try_recv().expect("there may be no later look");
    assert!(answer.is_err_and(|reason| reason.contains("still starting")));
}

#[test]
fn an_address_in_use_leaves_the_earlier_runs_as_they_are() {
    let folder = tempfile::tempdir().expect("there is a folder");
    let state = Some(folder.path().to_path_buf());
    let options = RuntimeOptions { state, ..options() };
    run(&job(), "", &options).expect("the job finishes");
    let log = || std::fs::read_dir(folder.path().join("log")).expect("there is a log").count();
    let before = log();
    assert!(before > 0);
    let other = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
    let dashboard = Some(other.local_addr().expect("it has an address"));
    let again = run(&job(), "", &RuntimeOptions { fresh: true, dashboard, ..options });
    assert!(matches!(again, Err(RunError::Dashboard { .. })), "{again:?}");
    assert_eq!(log(), before);
}

#[test]
fn the_last_event_says_how_the_job_has_ended() {
    let (dashboard, _folder) = start();
    let mut events = send(&dashboard, "GET /api/v1/events", &authorization(&dashboard));
    let mut text = Vec::new();
    let first = r#""state":"waiting""#;
    while !String::from_utf8_lossy(&text).contains(first) {
        let mut piece = [0; 1_024];
        let length = events.read(&mut piece).expect("it sends");
        assert!(length > 0, "{}", String::from_utf8_lossy(&text));
        text.extend_from_slice(&piece[..length]);
    }
    dashboard.end(&Err(RunError::Log("the disk is full".into())));
    let mut last = String::new();
    events.read_to_string(&mut last).expect("it ends");
    assert!(last.contains(r#""state":"failed""#) && last.contains("the disk is full"), "{last}");
    assert!(last.ends_with("\r\n0\r\n\r\n"), "the answer is complete: {last}");
    let event = last.rsplit("data: ").next().unwrap_or_default();
    assert!(event.contains(r#""ended_at":1"#), "it has a date: {event}");
}

#[test]
fn silent_connections_keep_out_no_request_and_end_no_events() {
    let (dashboard, _folder) = start();
    let mut events = send(&dashboard, "GET /api/v1/events", &authorization(&dashboard));
    events.read_exact(&mut [0; 12]).expect("it answers");
    let connect = |_| TcpStream::connect(dashboard.address).expect("it listens");
    let mut silent: Vec<_> = (0..server::CONNECTIONS_MAX + 8).map(connect).collect();
    assert_eq!(ask(&dashboard, "GET /health", "").0, 200);
    assert_eq!(silent[0].read(&mut [0]).expect("it is closed in order"), 0);
    dashboard.end(&Err(RunError::Log("the disk is full".into())));
    let mut rest = String::new();
    events.read_to_string(&mut rest).expect("it ends");
    assert!(rest.contains("the disk is full"), "{rest}");
}

#[test]
fn only_this_machine_may_reach_the_dashboard() {
    let is_accepted = |at: &str| check_address(at.parse().expect("it is an address")).is_ok();
    assert!(is_accepted("127.0.0.1:7490") && is_accepted("[::1]:0"));
    assert!(is_accepted("0.0.0.0:7490") && !is_accepted("192.0.2.1:80"));
    let may_ask = |client: &str, path| server::may_ask(client.parse().unwrap(), path);
    assert!(may_ask("::ffff:127.0.0.1", "/api/v1/apps") && may_ask("192.0.2.1", "/ready"));
    assert!(!may_ask("192.0.2.1", "/api/v1/apps") && !may_ask("192.0.2.1", "/"));
}

#[test]
fn a_job_is_ready_only_while_its_tasks_run() {
    let (dashboard, _folder) = start();
    assert_eq!(ask(&dashboard, "GET /ready", "").0, 503);
    dashboard.tell(dashboard.shared.summary(AppState::Running));
    assert_eq!(ask(&dashboard, "GET /ready", ""), (200, r#"{"ready":true}"#.into()));
}

#[cfg(feature = "server")]
#[test]
fn refusals_have_the_codes_of_a_node() {
    use crate::cluster::types::errors::{Code, Problem};

    for code in [
        rest::BAD_REQUEST,
        rest::NO_TOKEN,
        rest::NOT_FOUND,
        rest::REFUSED,
        rest::UNKNOWN_HOST,
        rest::INTERNAL,
    ] {
        let known: Code = serde_json::from_value(code.name.into()).expect("it is a name");
        assert_ne!(known, Code::Unknown, "{code:?}");
        assert_eq!(Problem::new(known, "").status, code.status, "{code:?}");
    }
}
