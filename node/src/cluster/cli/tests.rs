use std::sync::Arc;

use clap::{CommandFactory as _, Parser as _};
use gear_core::id::{AppId, Epoch};
use gear_core::protocol::control::{AppOutcome, ClientRequest};
use tempfile::TempDir;

use super::*;
use crate::cluster::api::serve;
use crate::cluster::api::tests::double::{Double, api, keep_job, known_job};
use crate::cluster::api::{RestServer, listen};
use crate::cluster::security::Access;
use crate::cluster::types::errors::Problem;

fn served(double: &Arc<Double>, access: Access) -> RestServer {
    let listener = listen("127.0.0.1:0".parse().expect("an address")).expect("there is a port");
    serve(api(double, access, None), listener, None).expect("it is served")
}

async fn ask(of: &RestServer, arguments: &[&str]) -> Result<String, CliError> {
    let at = of.address().to_string();
    let line = ["gear-node"].iter().chain(arguments).copied().chain(["--cluster", &at]);
    let cli = Cli::try_parse_from(line).expect("the command line is right");
    let mut text = Vec::new();
    run(cli, &mut text).await?;
    Ok(String::from_utf8(text).expect("it is text"))
}

#[test]
fn the_command_line_is_sound() {
    Cli::command().debug_assert();
}

/// The text of a command replaces that of its options.
#[test]
fn the_help_of_start_says_where_its_options_can_be_given() {
    let command = Cli::command();
    let start = command.find_subcommand("start").expect("there is one");
    let help = start.get_long_about().map(ToString::to_string).unwrap_or_default();
    assert!(help.contains("TOML file of --config"), "{help}");
}

#[test]
fn command_lines_are_understood_or_refused() {
    for line in [
        "submit target/job -- --fast x",
        "submit --wait target/job",
        "logs 1 --follow",
        "submit job --name n --executors 3 --from app-1/savepoints/s --label a=b --label c=d \
         --strategy pack --priority -2 --json -- -v",
        "apps --all --json",
        "app words",
        "why words",
        "stop 1 --no-wait",
        "kill 1",
        "restart 1",
        "update 1 target/job",
        "update 1 target/job --no-wait -- --fast x",
        "update 1 target/job --only alarm,alarms --dry-run",
        "update 1 -- --fast",
        "update 1 --no-arguments",
        "scale 1 count=8 parse=4",
        "scale 1 --executors 4 --no-wait",
        "scale 1 count=8 --dry-run",
        "update 1 --dry-run -- --fast",
        "update 1 target/job --savepoint before",
        "rollback 1 --to 5",
        "rollback 1 --dry-run",
        "versions words",
        "savepoint 1 before",
        "savepoint 1 before --delete",
        "savepoint 1",
        "delete 1",
        "quarantine 1 --download out.jsonl",
        "quarantine 1 --replay --group 00ff",
        "nodes --cluster other:7480",
        "voters --set 1,2,3@a:7400",
        "voters --readmit 1",
        "voters --add 127.0.0.1:7400",
        "voters --remove 1",
        "drain 1",
        "undrain 1",
        "forget 1",
        "logs 1 --bytes 100 --process executor-2",
        "incidents",
        "incidents words --json",
        "top --once",
        "cert init-ca --dir certs",
        "cert node one --host a --host 10.0.0.1",
        "cert node one --host a --replace",
        "token create --role admin",
        "completions bash",
        "start --masters 3",
    ] {
        let parsed = Cli::try_parse_from(
            ["gear-node"].into_iter().chain(line.split(' ').filter(|it| !it.is_empty())),
        );
        assert!(parsed.is_ok(), "{line}: {}", parsed.expect_err("it was refused"));
    }
    for line in [
        "",
        "submit",
        "stop",
        "stop 1 --wait --no-wait",
        "quarantine 1 --replay --drop",
        "quarantine 1 --group 00ff",
        "voters --set 1,2 --readmit 2",
        "voters --add 1 --remove 2",
        "cert node one",
        "token create --role node",
        "token create",
        "savepoint 1 --delete",
        "update 1 --no-arguments -- --fast",
        "submit job --executors none",
        "scale 1 count",
        "scale 1 count=0",
        "apps --token secret",
    ] {
        let words = ["gear-node"].into_iter().chain(line.split(' ').filter(|it| !it.is_empty()));
        let error = Cli::try_parse_from(words).expect_err(line);
        assert_eq!(error.exit_code(), 2, "{line}");
    }
}

#[tokio::test]
async fn tables_for_people_and_json_for_programs() {
    let double = Arc::new(Double::new(1).warning("INSECURE: not really"));
    let served = served(&double, Access::everybody());
    let apps = ask(&served, &["apps"]).await.expect("they are listed");
    let lines: Vec<_> = apps.lines().collect();
    assert!(lines[0].starts_with("INSECURE"), "{apps}");
    assert_eq!(lines[1].split_whitespace().next(), Some("ID"));
    let row: Vec<_> = lines[2].split_whitespace().collect();
    assert_eq!(row, ["1", "words", "running", "9", "1/1", "0"]);
    assert_eq!(lines.len(), 3, "one that has ended is not shown: {apps}");
    assert_eq!(ask(&served, &["apps", "--all"]).await.expect("they are").lines().count(), 4);
    for (command, pointer, expected) in [
        (&["apps", "--json"] as &[&str], "/0/name", "words"),
        (&["app", "words", "--json"], "/summary/state", "running"),
        (&["nodes", "--json"], "/0/node", "1"),
        (&["voters", "--json"], "/voters/0/address", "127.0.0.1:7400"),
        (&["logs", "1", "--json"], "/logs/0/process", "executor-1"),
        (&["incidents", "words", "--json"], "/incidents/0/text", "it was killed"),
        (&["top", "--once", "--json"], "/cluster/leader", "1"),
    ] {
        let text = ask(&served, command).await.expect("it is told");
        let value: serde_json::Value = serde_json::from_str(&text).expect("it is JSON");
        let found = value.pointer(pointer).and_then(serde_json::Value::as_str);
        assert_eq!(found, Some(expected), "{command:?}: {text}");
    }
    let app = ask(&served, &["app", "1"]).await.expect("it is shown");
    for part in ["app 1 `words` is running", "records      1,000", "lines (task 0)", "4 checked"] {
        assert!(app.contains(part), "{part}: {app}");
    }
    let nodes = ask(&served, &["nodes"]).await.expect("they are listed");
    assert!(nodes.contains("leader") && nodes.contains("1/4"), "{nodes}");
    let top = ask(&served, &["top", "--once"]).await.expect("it is shown");
    assert!(top.contains("1 of 4 slots") && top.contains("words"), "{top}");
}

#[tokio::test]
async fn workers_are_not_called_lost_while_the_masters_have_no_leader() {
    let double = Arc::new(Double::new(1));
    let served = served(&double, Access::everybody());
    for is_stale in [true, false] {
        double.is_stale.store(is_stale, std::sync::atomic::Ordering::Relaxed);
        for list in [&["nodes"][..], &["top", "--once"]] {
            let text = ask(&served, list).await.expect("it is told");
            assert!(!text.contains("lost"), "{list:?}: {text}");
            assert_eq!(text.contains("unknown"), is_stale, "{list:?}: {text}");
        }
    }
}

#[tokio::test]
async fn every_list_says_that_it_may_be_out_of_date() {
    let double = Arc::new(Double::new(1));
    let served = served(&double, Access::everybody());
    let lists: [&[&str]; 6] = [
        &["apps"],
        &["app", "words"],
        &["versions", "words"],
        &["nodes"],
        &["voters"],
        &["top", "--once"],
    ];
    for is_stale in [true, false] {
        double.is_stale.store(is_stale, std::sync::atomic::Ordering::Relaxed);
        for list in lists {
            let text = ask(&served, list).await.expect("it is told");
            assert_eq!(text.contains("may be out of date"), is_stale, "{list:?}: {text}");
        }
        // Programs read the output, so standard error says it.
        let text = ask(&served, &["apps", "--json"]).await.expect("it is told");
        assert!(serde_json::from_str::<serde_json::Value>(&text).is_ok(), "{text}");
    }
}

#[tokio::test]
async fn stopping_waits_for_the_end_and_says_the_last_epoch() {
    let double = Arc::new(Double::new(1));
    let served = served(&double, Access::everybody());
    let text = ask(&served, &["stop", "words"]).await.expect("it stops");
    assert_eq!(text, "app 1 has stopped at epoch 9\n");
    let error = ask(&served, &["stop", "words"]).await.expect_err("it has stopped");
    assert_eq!(error.exit_code(), 1, "{error}");
}

#[tokio::test]
async fn a_name_also_stops_the_version_that_runs_on_while_the_next_one_prepares() {
    for (name, expected, stopped) in [
        ("3", "app 3 has stopped at epoch 0: it has committed no epoch of its own\n", vec![3]),
        ("words", "app 1 has stopped at epoch 9\n", vec![3, 1]),
    ] {
        let double = Arc::new(Double::new(1));
        {
            let mut apps = double.apps.lock().expect("not poisoned");
            let mut next = apps[0].clone();
            (next.app, next.committed, next.app_master) = (AppId(3), Epoch(0), None);
            apps.push(next);
        }
        let served = served(&double, Access::everybody());
        assert_eq!(ask(&served, &["stop", name]).await.expect("it stops"), expected);
        let asked = double.asked.lock().expect("not poisoned");
        let apps = asked.iter().filter_map(|(_, request)| match request {
            ClientRequest::Wish { app, .. } => Some(app.0),
            _ => None,
        });
        assert_eq!(apps.collect::<Vec<u64>>(), stopped, "the next version first");
    }
}

#[tokio::test]
async fn a_number_ends_one_version_and_the_next_one_takes_its_place() {
    for (command, expected) in [
        (&["stop", "1", "--no-wait"][..], "app 1 is stopping after one last epoch"),
        (&["kill", "1"], "app 1 is being killed"),
    ] {
        let double = Arc::new(Double::new(1));
        let mut next = double.apps.lock().expect("not poisoned")[0].clone();
        (next.app, next.app_master) = (AppId(3), None);
        double.apps.lock().expect("not poisoned").push(next);
        let text = ask(&served(&double, Access::everybody()), command).await.expect("it ends");
        assert_eq!(text, format!("{expected}, and app 3 takes its place\n"));
    }
}

#[tokio::test]
async fn the_epoch_at_which_an_app_stops_can_be_kept() {
    let double = Arc::new(Double::new(1));
    let served = served(&double, Access::everybody());
    double.write_log(AppId(1), Epoch(9));
    let error = ask(&served, &["stop", "words", "--savepoint", "a/b"]).await.expect_err("no name");
    assert_eq!(error.exit_code(), 2, "{error}");
    // An interrupted copy does not keep the name for itself.
    let half = double.folder.path().join("checkpoints/apps/app-1/savepoints/end/state");
    std::fs::create_dir_all(&half).expect("it is ours");
    std::fs::write(half.join("1"), "").expect("it is ours");
    let text = ask(&served, &["stop", "words", "--savepoint", "end"]).await.expect("it stops");
    assert!(
        text.starts_with("app 1 has stopped at epoch 9\nsavepoint `end` holds epoch 9"),
        "{text}"
    );
    // The command may have been interrupted when the app had stopped.
    let text = ask(&served, &["stop", "words", "--savepoint", "more"]).await.expect("it is taken");
    assert!(text.contains("savepoint `more` holds epoch 9"), "{text}");
    let error = ask(&served, &["stop", "words"]).await.expect_err("it has stopped");
    assert!(error.to_string().contains("has already"), "{error}");
}

#[tokio::test]
async fn what_is_done_is_said() {
    let double = Arc::new(Double::new(1));
    let served = served(&double, Access::everybody());
    for (command, part) in [
        (&["savepoint", "1", "before"] as &[&str], "--from app-1/savepoints/before"),
        (&["why", "old"], "nothing waits: app 2 is finished"),
        (&["restart", "1"], "app 3"),
        (&["drain", "1"], "its work moves"),
        (&["undrain", "127.0.0.1:7400"], "accepts work again"),
        (&["voters", "--set", "1"], "1 masters vote"),
        (&["voters", "--readmit", "1"], "votes again once"),
        (&["voters", "--add", "127.0.0.1:7400"], "votes already"),
        (&["quarantine", "1"], "0 quarantined records"),
        (&["quarantine", "1", "--drop"], "4 quarantined records deleted"),
        (&["quarantine", "1", "--replay"], "3 records replayed with epoch 10"),
        (&["quarantine", "1", "--replay"], "1 stay in quarantine: they were too long"),
        (&["kill", "1"], "is being killed"),
    ] {
        let text = ask(&served, command).await.expect("it is done");
        assert!(text.contains(part), "{command:?}: {text}");
    }
    let folder = TempDir::new().expect("there is a folder");
    let file = folder.path().join("out.jsonl");
    let file = file.to_str().expect("it is text");
    let text = ask(&served, &["quarantine", "1", "--download", file]).await.expect("it is there");
    assert!(text.contains("0 B"), "{text}");
}

#[tokio::test]
async fn one_group_of_quarantined_records_is_replayed_or_deleted() {
    let double = Arc::new(Double::new(1));
    let api = api(&double, Access::everybody(), None);
    let binary = known_job(&api, &["--fast"]).to_bytes();
    double.apps.lock().expect("not poisoned")[0].spec.binary = binary;
    let listener = listen("127.0.0.1:0".parse().expect("an address")).expect("there is a port");
    let served = serve(api, listener, None).expect("it is served");
    for (what, done) in [
        ("--replay", "3 records replayed with epoch 10"),
        ("--drop", "4 quarantined records deleted"),
    ] {
        let text = ask(&served, &["quarantine", "1", what, "--group", "00ff"]).await;
        let expected = format!("{done}\n2 stay in quarantine: their task has ended\n");
        assert_eq!(text.expect("it is done"), expected);
    }
    let error = ask(&served, &["quarantine", "1", "--drop", "--group", "a/b"]).await;
    let error = error.expect_err("it is not the id of a group").to_string();
    assert!(error.contains("list the quarantine first"), "{error}");
}

#[tokio::test]
async fn a_new_version_is_waited_for_until_it_has_worked_or_failed() {
    let double = Arc::new(Double::new(1));
    let api = api(&double, Access::everybody(), None);
    let binary = known_job(&api, &["--fast"]);
    let listener = listen("127.0.0.1:0".parse().expect("an address")).expect("there is a port");
    let served = serve(api, listener, None).expect("it is served");
    let error = ask(&served, &["rollback", "words"]).await.expect_err("there is one version");
    assert_eq!(error.exit_code(), 1, "{error}");
    let unclear: [&[&str]; 3] =
        [&["update", "words"], &["scale", "words"], &["scale", "words", "a=1", "a=2"]];
    for command in unclear {
        let error = ask(&served, command).await.expect_err("it does not say what to do");
        assert_eq!(error.exit_code(), 2, "{error}");
    }
    {
        let mut apps = double.apps.lock().expect("not poisoned");
        apps[0].spec.binary = binary.to_bytes();
        let mut new = apps[0].clone();
        (new.app, new.committed, new.spec.binary) = (AppId(3), Epoch(12), vec![1; 32]);
        apps.push(new);
    }
    let with_savepoint = ["update", "1", "--savepoint", "before", "--", "--fast"];
    for command in [&["update", "1", "--", "--fast"][..], &with_savepoint, &["rollback", "3"]] {
        // The option for the address stands before `--`.
        let at = served.address().to_string();
        let line = [&["gear-node", command[0], "--cluster", &at][..], &command[1..]].concat();
        let mut text = Vec::new();
        run(Cli::try_parse_from(line).expect("it is right"), &mut text).await.expect("it runs");
        let text = String::from_utf8(text).expect("it is text");
        assert!(text.contains("continues as app 3, which has committed epoch 12"), "{text}");
    }
    let text = ask(&served, &["rollback", "3", "--dry-run"]).await.expect("it is possible");
    assert!(text.starts_with("another version would replace app 3 `words`\n"), "{text}");
    assert!(text.contains("note: the app has not committed an epoch"), "{text}");
    let list = ask(&served, &["versions", "1"]).await.expect("they are listed");
    assert_eq!(list.lines().count(), 3, "{list}");
    assert!(list.lines().nth(2).is_some_and(|new| new.contains("Z by ")), "{list}");
    // An app that has ended can continue only if its state is there.
    double.write_log(AppId(1), Epoch(9));
    {
        let mut apps = double.apps.lock().expect("not poisoned");
        apps[2].committed = Epoch(9);
        apps[2].outcome = Some(AppOutcome::Failed { reason: "a panic".into() });
    }
    let error = ask(&served, &["rollback", "3"]).await.expect_err("the new version has failed");
    let text = "app 3 has failed before its first epoch: a panic; `words` continues as app 1";
    assert_eq!(error.to_string(), text, "the double never stops the old version");
}

#[tokio::test]
async fn an_update_can_remove_all_arguments() {
    let double = Arc::new(Double::new(1));
    let api = api(&double, Access::everybody(), None);
    let binary = known_job(&api, &["--fast"]);
    keep_job(&api, binary, &[], &[]);
    double.apps.lock().expect("not poisoned")[0].spec.binary = binary.to_bytes();
    let listener = listen("127.0.0.1:0".parse().expect("an address")).expect("there is a port");
    let served = serve(api, listener, None).expect("it is served");
    let line = ["update", "words", "--no-arguments", "--no-wait"];
    let text = ask(&served, &line).await.expect("it is accepted");
    assert!(text.contains("`words` is app 3"), "{text}");
    let asked = double.asked.lock().expect("not poisoned");
    let Some((_, ClientRequest::Update { spec, .. })) = asked.last() else { panic!("{asked:?}") };
    assert!(spec.arguments.is_empty(), "{:?}", spec.arguments);
}

#[tokio::test]
async fn the_exit_code_says_what_went_wrong() {
    let double = Arc::new(Double::new(1));
    let open = served(&double, Access::everybody());
    let code = async |of: &RestServer, arguments: &[&str]| {
        ask(of, arguments).await.expect_err("it goes wrong").exit_code()
    };
    assert_eq!(code(&open, &["app", "unknown"]).await, 5);
    assert_eq!(code(&open, &["quarantine", "unknown", "--replay"]).await, 5);
    assert_eq!(code(&open, &["submit", "/none/such"]).await, 1);
    assert_eq!(code(&open, &["submit", "/bin/true", "--label", "x"]).await, 2);
    assert_eq!(code(&open, &["submit", "/bin/true"]).await, 1, "it is not a job");
    assert_eq!(code(&open, &["top", "--interval", "0"]).await, 2);
    let closed = served(&double, Access::new(None, None, false).expect("there is no file"));
    assert_eq!(code(&closed, &["apps"]).await, 4);
    // A role that is too low is named by every command, also by one that first asks with HEAD.
    let folder = TempDir::new().expect("there is a folder");
    let tokens = crate::cluster::security::TokenFile::at(folder.path().join("tokens.json"));
    let token = tokens.create("anna", crate::cluster::security::Role::Viewer).expect("it is made");
    let path = folder.path().join("token");
    crate::cluster::security::tokens::write_secret(&path, token.as_bytes()).expect("it is ours");
    let path = path.to_str().expect("it is text");
    let viewed = served(&double, Access::new(Some(tokens), None, false).expect("it can be read"));
    for (line, role) in [
        (&["submit", "/bin/true"] as &[&str], "role admin"),
        (&["voters", "--set", "1"], "role admin"),
        (&["stop", "1"], "role operator"),
        (&["logs", "1"], "role operator"),
        (&["drain", "1"], "role operator"),
    ] {
        let line = [line, &["--token-file", path]].concat();
        let error = ask(&viewed, &line).await.expect_err("a viewer may not do this");
        assert_eq!(error.exit_code(), 4, "{line:?}: {error}");
        assert!(error.to_string().contains(role), "{line:?}: {error}");
    }
    let gone = served(&double, Access::everybody());
    let address = gone.address();
    drop(gone);
    let at = address.to_string();
    let error = loop {
        let cli = Cli::try_parse_from(["gear-node", "apps", "--cluster", &at]);
        match run(cli.expect("it is right"), &mut Vec::new()).await {
            Ok(()) => tokio::task::yield_now().await,
            Err(error) => break error,
        }
    };
    assert_eq!(error.exit_code(), 3, "{error}");
    assert!(error.to_string().contains(&at), "{error}");
    let refused = Problem::new(Code::NotAllowed, "");
    assert_eq!(CliError::Client(ClientError::Problem(refused)).exit_code(), 4);
}

/// Runs a command that asks no cluster.
async fn make(line: &[&str]) -> Result<String, CliError> {
    let cli = Cli::try_parse_from(["gear-node"].iter().chain(line).copied());
    let mut text = Vec::new();
    run(cli.expect("it is right"), &mut text).await?;
    Ok(String::from_utf8(text).expect("it is text"))
}

#[tokio::test]
async fn another_authority_does_not_replace_the_key_of_the_cluster() {
    let folder = TempDir::new().expect("there is a folder");
    let dir = folder.path().to_str().expect("it is text");
    make(&["cert", "init-ca", "--dir", dir]).await.expect("it is made");
    let key = folder.path().join("cluster.key");
    let before = std::fs::read(&key).expect("it was made");
    // The authority is kept away from the nodes.
    for file in ["ca.pem", "ca.key"] {
        std::fs::remove_file(folder.path().join(file)).expect("it was made");
    }
    let error = make(&["cert", "init-ca", "--dir", dir]).await.expect_err("the key is there");
    assert!(error.to_string().contains("share this key"), "{error}");
    assert_eq!(std::fs::read(&key).expect("it is still there"), before);
}

#[tokio::test]
async fn certificates_and_tokens_are_made_from_the_command_line() {
    let folder = TempDir::new().expect("there is a folder");
    let dir = folder.path().join("certs");
    let dir = dir.to_str().expect("it is text");
    let said = make(&["cert", "init-ca", "--dir", dir]).await.expect("it is made");
    assert!(said.contains("ca.pem") && said.contains("cluster.key"), "{said}");
    make(&["cert", "node", "one", "--host", "a", "--dir", dir]).await.expect("it is made");
    let error = make(&["cert", "node", "one", "--host", "a", "--dir", dir]).await;
    assert!(error.is_err_and(|it| it.exit_code() == 1));
    let file = folder.path().join("tokens.json");
    let file = file.to_str().expect("it is text");
    let token = make(&["token", "create", "--role", "viewer", "--file", file]).await;
    assert!(token.expect("it is made").starts_with("gear_"));
    let list = make(&["token", "list", "--file", file]).await.expect("it is there");
    assert_eq!(list.lines().nth(1).map(|it| it.split_whitespace().count()), Some(2), "{list}");
    make(&["token", "revoke", "viewer", "--file", file]).await.expect("it is there");
    assert!(make(&["token", "revoke", "viewer", "--file", file]).await.is_err());
    for shell in ["bash", "zsh", "fish"] {
        let text = make(&["completions", shell]).await.expect("it is printed");
        assert!(text.contains("gear-node") && text.contains("quarantine"));
    }
}
