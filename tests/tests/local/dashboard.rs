//! The dashboard of a job in one process, asked as its pages do.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Stdio;

use gear_tests::process::{Room, Running};
use gear_tests::rest;
use serde_json::{Value, json};

const HOSTILE: &str = env!("CARGO_BIN_EXE_job_hostile");

/// A dashboard, as its job has printed it.
struct Dashboard {
    at: SocketAddr,
    /// The header with the token.
    token: String,
}

impl Dashboard {
    /// Starts a job with a dashboard, as the first process of a room.
    fn start(room: &Room, arguments: &[&str]) -> (Running, Self) {
        let mut job = room.start(&[arguments, &["--dashboard"]].concat());
        let printed = || {
            let text = fs::read_to_string(room.path(".process-1.err")).unwrap_or_default();
            let address = text.lines().find_map(|line| line.strip_prefix("dashboard: http://"))?;
            let (at, token) = address.split_once("/#token=")?;
            let token = format!("authorization: Bearer {token}\r\n");
            Some(Self { at: at.parse().expect("it is an address"), token })
        };
        assert!(job.wait_until(|| printed().is_some()), "{}", job.err());
        (job, printed().expect("it was printed"))
    }

    /// The answer to a request about the app. A refusal is null.
    fn ask(&self, method: &str, what: &str) -> Value {
        let path = format!("/api/v1/apps/1/{what}");
        let answer = rest::ask_with(self.at, method, &path, &self.token);
        let (status, body) = answer.expect("the dashboard answers");
        if status == 200 { serde_json::from_str(&body).expect("it is JSON") } else { Value::Null }
    }
}

#[test]
fn the_token_reaches_no_log_that_others_may_read() {
    let is_private = |path: &Path| fs::metadata(path).unwrap().mode() & 0o077 == 0;
    let room = Room::new(HOSTILE);
    let (job, _) = Dashboard::start(&room, &["--case", "endless"]);
    assert!(is_private(&job.err_file()));
    drop(job);
    let mut command = room.command(&["--case", "metrics", "--count=1", "--dashboard", "--fresh"]);
    let said = String::from_utf8(command.stderr(Stdio::piped()).output().unwrap().stderr).unwrap();
    let file = said.lines().find_map(|line| Some(line.split_once("/ with the token in ")?.1));
    let file = Path::new(file.unwrap_or_else(|| panic!("{said}")));
    assert!(is_private(file) && !said.contains(&fs::read_to_string(file).unwrap()), "{said}");
}

#[test]
fn a_job_shows_what_it_does_until_somebody_stops_it() {
    let room = Room::new(HOSTILE);
    let (mut job, dashboard) = Dashboard::start(&room, &["--case", "endless"]);
    assert!(dashboard.at.ip().is_loopback(), "{}", dashboard.at);
    let version = rest::get(dashboard.at, "/api/v1/version").expect("it needs no token");
    assert_eq!(version["kind"], "job");
    let (status, page) = rest::ask(dashboard.at, "GET", "/").expect("it answers");
    assert!(status == 200 && page.contains("<title>Gear</title>"), "{status} {page}");
    for (headers, expected) in [("", 401), ("host: evil.example\r\n", 421)] {
        let answer = rest::ask_with(dashboard.at, "GET", "/api/v1/apps", headers);
        assert_eq!(answer.expect("it answers").0, expected, "{headers}");
    }

    let reads = || {
        let view = dashboard.ask("GET", "view");
        view["records_per_second"].as_f64().is_some_and(|rate| rate > 0.0)
            && view["committed"].as_u64() > Some(0)
    };
    assert!(job.wait_until(reads), "{}", job.err());
    let graph = dashboard.ask("GET", "dag");
    assert_eq!(graph["processors"][0]["name"], "numbers", "{graph}");
    let history = dashboard.ask("GET", "history");
    assert!(history["at"].as_array().is_some_and(|points| points.len() > 1), "{history}");

    let stopped = dashboard.ask("POST", "stop");
    assert_eq!(stopped, json!({ "done": "the job is stopping after one last epoch" }));
    let ended = job.wait().says(&["as a user of the dashboard has asked", "stopped: "]);
    assert_eq!(ended.code, Some(130), "{ended:?}");
}

/// The demo makes clicks on 50 products, at the time of the clock. One in 20 is a purchase of 100
/// to 5,099 cents, and the first bad one is number 1,000.
#[test]
fn the_pages_of_the_demo_show_what_its_generator_makes() {
    let room = Room::new(env!("CARGO_BIN_EXE_job_demo"));
    let (mut job, dashboard) = Dashboard::start(&room, &["--parallelism", "2", "--rate", "4000"]);
    let mut when = |what: &str, is_so: &dyn Fn(&Value) -> bool| {
        let mut answer = Value::Null;
        let has_come = job.wait_until(|| {
            answer = dashboard.ask("GET", what);
            is_so(&answer)
        });
        assert!(has_come, "{what}: {answer}: {}", job.err());
        answer
    };
    when("why", &|why| {
        let windows = || why["windows"].as_array().into_iter().flatten();
        assert!(windows().all(|it| it["held_by"] != "idle" && it["keys"].as_u64() <= Some(50)));
        windows().any(|it| it["keys"] == 50 && it["held_by"] == "clock")
    });
    let view = when("view", &|it| it["min_clock"]["source"] == "clicks");
    let clock = &view["min_clock"];
    assert!(clock["processor"] == "clicks" && clock["idle_partitions"] == 0, "{clock}");
    assert!(view["processors"].as_array().unwrap().iter().all(|it| it["late"] == 0), "{view}");
    let is_rate = |rate: f64| (3_600.0..4_400.0).contains(&rate);
    when("view", &|it| it["records_per_second"].as_f64().is_some_and(is_rate));
    let bad = when("quarantine", &|it| it["records"].as_u64() > Some(0));
    assert!(bad["records"] == 1 && bad["groups"][0]["operator"] == "check", "{bad}");
    let metrics = when("metrics", &|it| it["series"][0]["value"].as_f64() > Some(1_500.0));
    let mean = metrics["series"][0]["mean"].as_f64().unwrap();
    assert!((2_400.0..2_800.0).contains(&mean), "{metrics}");

    let shown = ["sales", "screen"].map(|sink| {
        let output = when(&format!("output?sink={sink}"), &|it| it["records"][0].is_object());
        let records = output["records"].as_array().unwrap().iter();
        records.map(|it| it["text"].as_str().unwrap().replace('"', "")).collect::<Vec<_>>()
    });
    assert_eq!(dashboard.ask("GET", "output?sink=revenue"), Value::Null);
    job.interrupt();
    let (printed, [sales, screen]) = (job.wait().out, shown);
    let files = fs::read_dir(room.path("out/demo/sales")).unwrap();
    let written: String = files.filter_map(|it| fs::read_to_string(it.ok()?.path()).ok()).collect();
    assert!(sales.iter().all(|it| written.lines().any(|line| line == it)), "{sales:?}: {written}");
    assert!(printed.contains(&screen[0]), "{screen:?}: {printed}");
    let (window, _) = screen[0].split_once(' ').unwrap();
    let sums = written.lines().filter_map(|it| it.strip_prefix(window)?.rsplit(' ').next());
    let best = sums.map(|cents| cents.parse::<u64>().unwrap()).max().unwrap();
    assert!(screen[0].contains(&format!(" ${}", best / 100)), "{screen:?}: {written}");
}

#[test]
fn a_job_serves_its_metrics_to_prometheus_and_to_its_pages() {
    let room = Room::new(HOSTILE);
    let (mut job, dashboard) =
        Dashboard::start(&room, &["--case", "metrics", "--count", "9999999"]);
    let names = ["gear_job_numbers_total", "gear_job_asked_total", "gear_task_records_in_total"];
    let are_there = || names.iter().all(|name| rest::metric(dashboard.at, name) > 100.0);
    assert!(job.wait_until(are_there), "{}", job.err());
    for expected in [
        "# TYPE gear_job_last gauge\n",
        "\ngear_job_numbers_total{app=\"1\",processor=\"numbers\",task=\"0\",rest=\"0\"} ",
        "\ngear_job_number_size_bucket{app=\"1\",processor=\"numbers\",task=\"0\",le=\"+Inf\"} ",
        "\ngear_app_committed_epoch{app=\"1\"} ",
    ] {
        // The sums above may be those of another task.
        let text = || rest::ask(dashboard.at, "GET", "/metrics").expect("it answers").1;
        assert!(job.wait_until(|| text().contains(expected)), "{expected}: {}", job.err());
    }
    let foreign = rest::ask_with(dashboard.at, "GET", "/metrics", "host: other.example\r\n");
    assert_eq!(foreign.expect("it answers").0, 421);
    let metrics = dashboard.ask("GET", "metrics");
    let series = metrics["series"].as_array().expect("it is a list");
    let sizes = series.iter().find(|it| it["name"] == "number-size").expect("it is recorded");
    assert!(sizes["kind"] == "histogram" && sizes["p99"].as_f64() > Some(50.0), "{metrics}");
}

#[test]
fn quarantined_records_are_replayed_into_the_running_job() {
    let room = Room::new(HOSTILE);
    let outside = ["--case", "outside", "--count", "10000000", "--path", "mended"];
    let arguments = [&outside[..], &["--parallelism", "2", "--epoch-interval", "100ms"]].concat();
    let (mut job, dashboard) = Dashboard::start(&room, &arguments);
    let records = || dashboard.ask("GET", "quarantine")["records"].as_u64();
    assert!(job.wait_until(|| records() > Some(5)), "{}", job.err());
    let path = "/api/v1/apps/1/quarantine/records?limit=2";
    let answer = rest::ask_with(dashboard.at, "GET", path, &dashboard.token);
    let (_, lines) = answer.expect("the dashboard answers");
    assert_eq!(lines.matches("is refused").count(), 2, "{lines}");

    let group = dashboard.ask("GET", "quarantine")["groups"][0].clone();
    let id = group["id"].as_str().expect("it has an id");
    let dropped = dashboard.ask("POST", &format!("quarantine/groups/{id}/drop"));
    assert!(dropped["records"].as_u64() >= group["records"].as_u64(), "{dropped} of {group}");
    assert!(job.wait_until(|| records() > Some(5)), "{}", job.err());

    // From now on, no more records are refused.
    room.write("mended", "");
    let replayed = dashboard.ask("POST", "quarantine/replay");
    assert!(replayed["replayed"].as_u64() > Some(5), "{replayed}");
    let is_empty = || {
        dashboard.ask("POST", "quarantine/replay");
        records() == Some(0)
    };
    assert!(job.wait_until(is_empty), "{}", job.err());
    job.interrupt();
    assert_eq!(job.wait().code, Some(130));
}

#[test]
fn a_dashboard_that_cannot_be_served_is_an_error() {
    let room = Room::new(HOSTILE);
    let (_job, dashboard) = Dashboard::start(&room, &["--case", "endless"]);
    let taken = format!("--dashboard={}", dashboard.at);
    let arguments = ["--case", "bad", "--state", "other", "--out", "other-out", &*taken];
    room.run(&arguments).refused(&["the dashboard cannot be served at", "--dashboard=127.0.0.1:"]);
}

#[test]
fn a_job_shows_the_state_of_its_operators() {
    let room = Room::new(HOSTILE);
    let (mut job, dashboard) = Dashboard::start(&room, &["--case", "versions"]);
    let count = || dashboard.ask("GET", "state/count?key=7")["entries"][0]["value"].as_u64();
    assert!(job.wait_until(|| count() > Some(0)), "{}", job.err());
    let ask = |what: &str, headers: &str| {
        let path = format!("/api/v1/apps/1/state/{what}");
        rest::ask_with(dashboard.at, "GET", &path, headers).expect("it answers")
    };
    assert_eq!(ask("count/all", &dashboard.token).1.matches("\"key\"").count(), 10);
    assert_eq!(ask("count/all", "").0, 401);
    for (what, status) in [("count", 400), ("count?key=x", 400), ("%ff/all", 404), ("", 400)] {
        assert_eq!(ask(what, &dashboard.token).0, status, "{what}");
    }
}
