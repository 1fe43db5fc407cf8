//! Two nodes over real sockets.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use gear_core::cluster::host::process::Answer;
use gear_core::id::NodeId;
use gear_core::protocol::control::Address;
use serde_json::json;
use tempfile::TempDir;

use super::double::{Double, api, figures, running};
use crate::cluster::api::apps::binaries::spread;
use crate::cluster::api::nodes::checkpoints::probe_store;
use crate::cluster::api::serve;
use crate::cluster::api::{Backend as _, Code, KnownNode, Peers, REQUEST_TIME_MAX, RestServer};
use crate::cluster::client::{Client, ClientError, Http, Token, code};
use crate::cluster::security::certificates::{init_authority, node};
use crate::cluster::security::tls::Files;
use crate::cluster::security::{Access, ClusterKey, NodeToken, Role, TokenFile};
use crate::cluster::types::{
    AppDates, AppHistory, AppLive, AppSummary, AppView, ClusterCheckup, ClusterInfo, Done, Logs,
    NodeProcesses, SavepointRequest, SavepointTaken, Submitted,
};

fn listener() -> std::net::TcpListener {
    crate::cluster::api::listen("127.0.0.1:0".parse().expect("an address"))
        .expect("there is a port")
}

/// Two nodes that know each other; the app runs on the first one.
struct Pair {
    doubles: [Arc<Double>; 2],
    served: [RestServer; 2],
}

fn pair(keys: [&[u8]; 2]) -> Pair {
    let listeners = [listener(), listener()];
    let addresses =
        listeners.each_ref().map(|it| it.local_addr().expect("it is bound").to_string());
    let doubles = [1, 2].map(|number| Arc::new(Double::new(number)));
    for double in &doubles {
        let known = |number: usize| KnownNode {
            node: NodeId(number as u64 + 1),
            listen: addresses[number].clone(),
            http: addresses[number].clone(),
            ..KnownNode::default()
        };
        *double.nodes.lock().expect("not poisoned") = vec![known(0), known(1)];
        *double.apps.lock().expect("not poisoned") = vec![running(NodeId(1))];
    }
    let tokens = keys.map(|key| NodeToken::of(&ClusterKey::new(key)));
    let mut numbers = [0, 1].into_iter();
    let served = listeners.map(|listener| {
        let number = numbers.next().expect("there are two");
        let token = &tokens[number];
        let access = Access::new(None, Some(token), true).expect("there is no file");
        let api = api(&doubles[number], access, Some(token.clone()));
        serve(api, listener, None).expect("it is served")
    });
    Pair { doubles, served }
}

fn client(of: &RestServer) -> Client {
    Http::new(None).expect("no file is read").at(&of.address().to_string(), None)
}

#[tokio::test]
async fn the_history_of_an_app_goes_on_when_its_app_master_has_moved() {
    let pair = pair([b"key", b"key"]);
    for double in pair.doubles.iter().rev() {
        double.apps.lock().expect("not poisoned")[0].restarts = 1;
        double.recorder.take(&figures());
    }
    for served in &pair.served {
        let history: AppHistory =
            client(served).get("/api/v1/apps/1/history").await.expect("both tell");
        assert_eq!(history.queue_bytes, [Some(0.0), None, Some(0.0)], "with a gap at the move");
        assert!(history.at.is_sorted() && history.at.len() == 3, "{history:?}");
    }
    pair.doubles[1].apps.lock().expect("not poisoned")[0]
        .app_master
        .as_mut()
        .expect("one")
        .worker = NodeId(9);
    let history = client(&pair.served[1]).get::<AppHistory>("/api/v1/apps/1/history").await;
    assert!(history.is_err(), "the past alone would look like the present: {history:?}");
}

#[tokio::test]
async fn what_concerns_an_app_is_asked_of_its_app_master_s_node() {
    let pair = pair([b"key", b"key"]);
    let client = client(&pair.served[1]);
    let live: AppLive = client.get("/api/v1/apps/words/live").await.expect("node 1 tells");
    assert_eq!(live.records, 1_000);
    let request = SavepointRequest { name: "before".into() };
    let taken: SavepointTaken =
        client.post("/api/v1/apps/words/savepoints", &request).await.expect("node 1 takes it");
    assert_eq!(taken.epoch, 10);
    let left = client.post("/api/v1/apps/words/executors/leave", &json!({})).await;
    let Done { done } = left.expect("node 1 tells the app master");
    assert_eq!(done, "app 1 leaves its executors");
    let logs: Logs = client.get("/api/v1/apps/1/logs").await.expect("both tell");
    let nodes: Vec<_> = logs.logs.iter().map(|it| it.node.as_str()).collect();
    assert_eq!((nodes, logs.missing.len()), (vec!["2", "1"], 0));
    for (broken, works) in [(0, "2"), (1, "1")] {
        pair.doubles[broken].lacks_logs.store(true, Ordering::Relaxed);
        let logs: Logs = client.get("/api/v1/apps/1/logs").await.expect("the other one tells");
        let nodes: Vec<_> = logs.logs.iter().map(|it| it.node.as_str()).collect();
        assert_eq!(nodes, [works]);
        assert!(logs.missing.len() == 1 && logs.missing[0].contains("the disk has failed"));
        pair.doubles[broken].lacks_logs.store(false, Ordering::Relaxed);
    }
}

#[tokio::test]
async fn a_check_up_has_the_ways_of_every_node() {
    let pair = pair([b"key", b"key"]);
    let checkup = client(&pair.served[1]).get("/api/v1/checkup").await;
    let ClusterCheckup { nodes, .. } = checkup.expect("node 2 gathers it");
    let all: Vec<_> = nodes.iter().filter_map(|it| it.checkup.as_ref()).collect();
    assert_eq!(all.len(), 2, "{nodes:?}");
    for own in all {
        let [peer] = &own.peers[..] else { panic!("{own:?}") };
        assert!(peer.node != own.node && own.store.error.is_none(), "{own:?}");
        assert_eq!(peer.large_packets.as_ref().map(|it| &it.error), Some(&None), "{own:?}");
        assert!(own.clock_offset_seconds.is_some_and(|it| it.abs() < 1.0), "{own:?}");
    }
}

#[tokio::test]
async fn the_node_of_the_app_master_remembers_what_the_app_did() {
    let pair = pair([b"key", b"key"]);
    pair.doubles[0].recorder.take(&figures());
    let client = client(&pair.served[1]);
    let view: AppView = client.get("/api/v1/apps/words/view").await.expect("node 1 tells");
    assert_eq!((view.committed, view.tasks.len()), (9, 0));
    let apps: Vec<AppSummary> = client.get("/api/v1/apps").await.expect("node 2 lists them");
    assert_eq!(apps[0].quarantined, Some(0), "node 1 has told it: {apps:?}");
    let history: AppHistory = client.get("/api/v1/apps/1/history").await.expect("node 1 tells");
    assert_eq!((history.at.len(), history.processor), (1, None));
    let error = client.get::<AppHistory>("/api/v1/apps/1/history?processor=a%26b%20c").await;
    let error = error.expect_err("there is no such processor");
    assert_eq!(code(&error), Some(Code::NotFound));
    assert!(error.to_string().contains("app 1 has no processor `a&b c`"), "{error}");
}

#[tokio::test]
async fn each_node_tells_who_has_submitted_an_app_through_another() {
    let pair = pair([b"key", b"key"]);
    let [one, other] = pair.served.each_ref().map(client);
    let path = "/api/v1/apps/words/restart";
    let submitted: Submitted = one.post(path, &json!({})).await.expect("the masters accept it");
    let dates: Vec<AppDates> = other.get("/api/v1/dates").await.expect("node 1 tells");
    assert_eq!((dates[0].app, dates[0].by.as_deref()), (submitted.app, Some("anybody")));
    assert!(dates[0].submitted_at.is_some(), "{dates:?}");
}

#[tokio::test]
async fn each_node_tells_what_the_processes_of_any_node_use() {
    let pair = pair([b"key", b"key"]);
    let client = client(&pair.served[1]);
    for node in [1, 2] {
        let path = format!("/api/v1/nodes/{node}/processes");
        let used: NodeProcesses = client.get(&path).await.expect("the node tells");
        assert!(used.own.memory_bytes > 100_000 && used.own.threads >= 1, "{used:?}");
        assert!(used.processes.is_empty(), "those of the double have no number: {used:?}");
    }
}

#[tokio::test]
async fn a_master_whose_folder_is_lost_begins_another_wherever_it_is_asked_for() {
    let pair = pair([b"key", b"key"]);
    let client = client(&pair.served[1]);
    let path = "/api/v1/nodes/1/readmit";
    let done: Done = client.post(path, &json!({})).await.expect("node 1 does it");
    assert!(done.done.contains(&format!("node {}", pair.served[0].address())), "{done:?}");
    let times = || pair.doubles.each_ref().map(|it| *it.readmitted.lock().expect("not poisoned"));
    assert_eq!(times(), [1, 0]);
    let reason = "the data folder is not one that is lost".to_owned();
    *pair.doubles[0].refuses.lock().expect("not poisoned") =
        Some(Answer::Refused { reason: reason.into() });
    let error = client.post::<Done>(path, &json!({})).await.expect_err("its folder is sound");
    assert_eq!(code(&error), Some(Code::Refused), "{error}");
    assert!(error.to_string().contains("not one that is lost"), "{error}");
    let error = client.post::<Done>("/api/v1/nodes/9/readmit", &json!({})).await;
    assert_eq!(code(&error.expect_err("there is none")), Some(Code::NotFound));
    assert_eq!(times(), [1, 0]);
}

#[tokio::test]
async fn one_that_was_asked_in_another_s_place_asks_nobody() {
    let pair = pair([b"key", b"key"]);
    // Each node says that the app runs on the other one.
    *pair.doubles[0].apps.lock().expect("not poisoned") = vec![running(NodeId(2))];
    let error = client(&pair.served[1]).get::<AppLive>("/api/v1/apps/words/live").await;
    let error = error.expect_err("it runs nowhere");
    assert_eq!(code(&error), Some(Code::NodeUnreachable), "{error}");
}

#[tokio::test]
async fn nodes_of_different_keys_say_so_and_a_missing_one_is_named() {
    let pair = pair([b"key", b"other"]);
    let client = client(&pair.served[1]);
    let error = client.get::<AppLive>("/api/v1/apps/words/live").await.expect_err("no key fits");
    assert!(error.to_string().contains("cluster key"), "{error}");
    let logs: Logs = client.get("/api/v1/apps/1/logs").await.expect("this one tells");
    assert_eq!((logs.logs.len(), logs.missing.len()), (1, 1));
}

#[tokio::test]
async fn a_binary_goes_to_a_majority_of_the_masters() {
    let pair = pair([b"key", b"key"]);
    // The machine of node 3 hangs: it accepts connections, but never answers.
    let hangs = listener();
    let http = hangs.local_addr().expect("it is bound").to_string();
    let third = KnownNode { node: NodeId(3), http, ..KnownNode::default() };
    pair.doubles[0].nodes.lock().expect("not poisoned").push(third);
    let voters = [1, 2, 3].map(|number| (NodeId(number), Address(format!("a:{number}"))));
    *pair.doubles[0].voters.lock().expect("not poisoned") = voters.into();
    let digest = crate::cluster::api::Digest::of_file("/bin/true".as_ref()).expect("it is there");
    let path = format!("/api/v1/binaries/{digest}");
    let client = client(&pair.served[0]);
    let sent = client.send_file::<serde_json::Value>(&path, "/bin/true".as_ref(), |_| ()).await;
    sent.expect("it is taken");
    let there = pair.doubles[1].folder.path().join("binaries").join(digest.to_string());
    assert!(there.exists(), "the upload ends when a majority has it");
    let access = Access::everybody();
    let token = NodeToken::of(&ClusterKey::new(*b"key"));
    let api = api(&pair.doubles[0], access, Some(token));
    let copied = tokio::time::timeout(REQUEST_TIME_MAX, spread(&api, digest)).await;
    copied.expect("it does not wait for node 3").expect("two of three have it");
    let voters = [1, 4, 5].map(|number| (NodeId(number), Address(format!("a:{number}"))));
    *pair.doubles[0].voters.lock().expect("not poisoned") = voters.into();
    let problem = spread(&api, digest).await.expect_err("one of three has it");
    assert_eq!(problem.code, Code::NodeUnreachable, "{problem}");
}

#[tokio::test]
async fn nodes_with_stores_of_their_own_are_named() {
    let pair = pair([b"key", b"key"]);
    let token = NodeToken::of(&ClusterKey::new(*b"key"));
    let api = api(&pair.doubles[0], Access::everybody(), Some(token));
    let problem = probe_store(&api).await.expect_err("each has its own folder");
    assert_eq!(problem.code, Code::Refused);
    let other = pair.served[1].address();
    assert!(problem.detail.contains(&format!("node {other} cannot find")), "{problem}");
    assert!(problem.detail.contains("--checkpoints"), "{problem}");
    // A store that cannot be read does not let an app start over.
    let url = url::Url::parse(pair.doubles[1].checkpoints().url()).expect("it is a URL");
    let folder = url.to_file_path().expect("it is a folder");
    std::fs::remove_dir_all(&folder)
        .and_then(|()| std::fs::write(&folder, ""))
        .expect("it is ours");
    let note = probe_store(&api).await.expect("the other nodes can run the app");
    assert!(note.starts_with(&format!("node {other} cannot reach the checkpoint store")), "{note}");
    pair.doubles[0].drained.lock().expect("not poisoned").push(NodeId(2));
    assert_eq!(probe_store(&api).await.expect("node 2 takes no work"), "");
    let alone = Double::new(1);
    let api = super::double::api(&Arc::new(alone), Access::everybody(), None);
    probe_store(&api).await.expect("there is no other node");
}

#[tokio::test]
async fn tls_is_spoken_with_those_who_trust_the_authority() {
    let folder = TempDir::new().expect("there is a folder");
    let authority = init_authority(folder.path(), 1).expect("it is made").certificate;
    let made = node(folder.path(), "one", &["127.0.0.1".into()], 1).expect("it is made");
    let files =
        Files { authority: authority.clone(), certificate: made.certificate, key: made.key };
    let tokens = TokenFile::at(folder.path().join("tokens.json"));
    let token = tokens.create("anna", Role::Viewer).expect("it is made");
    let access = Access::new(Some(tokens), None, false).expect("it can be read");
    let double = Arc::new(Double::new(1).warning("INSECURE: not really"));
    let peers = Peers::new(None, Some(&authority)).expect("it is an authority");
    let api = crate::cluster::api::Api::new(double, access, peers);
    let served = serve(api, listener(), Some(&files)).expect("it is served");
    let at = served.address().to_string();
    let trusting = Http::new(Some(&authority)).expect("it is an authority");
    let anna = trusting.at(&at, Some(Token::new(&token)));
    let info = anna.get::<ClusterInfo>("/api/v1/cluster");
    assert!(info.await.expect("it is trusted").warning.is_some());
    let anonymous = trusting.at(&at, None).get::<ClusterInfo>("/api/v1/cluster").await;
    assert_eq!(code(&anonymous.expect_err("there is no token")), Some(Code::NoToken));
    let other = TempDir::new().expect("there is a folder");
    let other = init_authority(other.path(), 1).expect("it is made").certificate;
    let stranger = Http::new(Some(&other)).expect("it is an authority").at(&at, None);
    let error = stranger.get::<ClusterInfo>("/api/v1/cluster").await.expect_err("not trusted");
    assert!(matches!(error, ClientError::Unreachable { .. }), "{error}");
    let plain = Http::new(None).expect("there is none").at(&at, Some(Token::new(&token)));
    let error = plain.get::<ClusterInfo>("/api/v1/cluster").await.expect_err("it wants TLS");
    assert!(error.to_string().contains("--ca or in GEAR_CA"), "{error}");
    served.end();
    let open = pair([b"key", b"key"]);
    let guarded = trusting.at(&open.served[0].address().to_string(), None);
    let error = guarded.get::<ClusterInfo>("/api/v1/cluster").await.expect_err("it has no TLS");
    assert!(error.to_string().contains("leave out --ca"), "{error}");
}

/// This is how an authority is replaced: first, the file of each node gets the new one, too.
#[tokio::test]
async fn a_running_node_trusts_an_authority_that_its_file_gets() {
    let folders = [TempDir::new(), TempDir::new()].map(|it| it.expect("there is a folder"));
    let [old, new] = folders
        .each_ref()
        .map(|folder| init_authority(folder.path(), 1).expect("it is made").certificate);
    let made = node(folders[1].path(), "one", &["127.0.0.1".into()], 1).expect("it is made");
    let files = Files { authority: new.clone(), certificate: made.certificate, key: made.key };
    let api = api(&Arc::new(Double::new(1)), Access::everybody(), None);
    let served = serve(api, listener(), Some(&files)).expect("it is served");
    let at = served.address().to_string();
    let peers = Peers::new(None, Some(&old)).expect("it is an authority");
    let ask = async || peers.client(&at).get::<ClusterInfo>("/api/v1/cluster").await;
    let error = ask().await.expect_err("its authority is not known");
    assert!(matches!(error, ClientError::Unreachable { .. }), "{error}");
    let both = [&old, &new].map(|file| std::fs::read_to_string(file).expect("it is there"));
    std::fs::write(&old, both.concat()).expect("it is ours");
    peers.look_again();
    ask().await.expect("its authority is known");
}

#[tokio::test]
async fn a_client_uses_another_node_if_one_cannot_be_reached() {
    let pair = pair([b"key", b"key"]);
    let free = listener().local_addr().expect("it is bound").to_string();
    let at = pair.served[1].address().to_string();
    let http = Http::new(None).expect("no file is read");
    let client = http.at(&format!("{free}, {at}"), None);
    for _ in 0..2 {
        let info: ClusterInfo = client.get("/api/v1/cluster").await.expect("node 2 answers");
        assert_eq!((info.node.as_str(), client.address()), ("2", at.as_str()));
    }
    let client = http.at(&format!("{free},{free}"), None);
    let error = client.post::<Done>("/api/v1/apps/1/restart", &json!({})).await;
    let error = error.expect_err("there is no node").to_string();
    assert!(error.contains(&format!("at {free}, {free}: ")), "{error}");
}

#[tokio::test]
async fn a_client_says_when_nobody_is_there_or_somebody_else() {
    let free = listener().local_addr().expect("it is bound").to_string();
    let http = Http::new(None).expect("no file is read");
    let error = http.at(&free, None).get::<ClusterInfo>("/api/v1/cluster").await;
    assert!(matches!(error, Err(ClientError::Unreachable { .. })));
    let error = http.at("not an address", None).post::<ClusterInfo>("/x", &json!({})).await;
    assert!(matches!(error, Err(ClientError::Unreachable { .. })));
    let strange = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("there is a port");
    let at = strange.local_addr().expect("it is bound").to_string();
    tokio::spawn(async move {
        let (mut stream, _) = strange.accept().await.expect("somebody comes");
        let mut request = [0; 1_024];
        tokio::io::AsyncReadExt::read(&mut stream, &mut request).await.expect("it asks");
        let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello";
        tokio::io::AsyncWriteExt::write_all(&mut stream, answer).await.expect("it is read");
    });
    let error = http.at(&at, None).get::<ClusterInfo>("/api/v1/cluster").await;
    assert!(matches!(error, Err(ClientError::Protocol { .. })), "{error:?}");
}
