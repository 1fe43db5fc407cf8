//! Finds out which nodes have the input of a job on their disks, so that its executors can run
//! there.
//!
//! HDFS stores each block of a file on several machines. A name node says over WebHDFS on which.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures_util::StreamExt as _;
use gear_core::id::NodeId;
use gear_core::protocol::control::{AppSpec, ClientRequest, ClusterStatus};
use serde::Deserialize;
use tokio::time::timeout;
use url::Url;

use crate::cluster::api::{Api, Peers};
use crate::cluster::client::{ClientError, with_parameter};
use crate::job::process::InputFile;

/// The strategies that do not look at the input.
const WITHOUT_INPUT: [&str; 2] = ["spread", "pack"];
/// Time limit for the whole search. After that, what has been found is used.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(4);
/// Time limit for the leader to take the result. The app is submitted also without that.
const TELL_TIME_MAX: Duration = Duration::from_secs(1);
/// Time limit for a name node, which has the answer in memory.
const NAME_NODE_TIME_MAX: Duration = Duration::from_secs(1);
/// Bytes at the beginning of each file whose place is asked for. A name node describes this many in
/// a few megabytes.
const BYTES_LOOKED_UP_MAX: u64 = 1 << 40;
/// How many files are looked up at once.
const FILES_AT_ONCE: usize = 8;
/// The environment variables that name the user of HDFS, the first one that is set.
const USER: [&str; 2] = ["HADOOP_USER_NAME", "USER"];

/// The answer of a name node.
#[derive(Debug, Deserialize)]
struct BlockLocations {
    #[serde(rename = "BlockLocations")]
    list: BlockList,
}

#[derive(Debug, Deserialize)]
struct BlockList {
    #[serde(rename = "BlockLocation")]
    blocks: Vec<Block>,
}

/// A part of a file.
#[derive(Debug, Deserialize)]
struct Block {
    /// The host names of the machines that have it.
    hosts: Vec<String>,
    /// Their addresses, with ports.
    names: Vec<String>,
    /// Its bytes.
    length: u64,
}

impl Block {
    /// The names and the addresses of the machines that have it.
    fn machines(&self) -> BTreeSet<&str> {
        let addresses = self.names.iter().filter_map(|name| Some(name.rsplit_once(':')?.0));
        self.hosts.iter().map(String::as_str).chain(addresses).collect()
    }
}

/// Tells the leader which nodes have the input of an app that is about to be submitted. This is
/// only a hint, and may be incomplete.
pub(super) async fn tell_input(api: &Api, spec: &AppSpec) {
    if WITHOUT_INPUT.contains(&spec.strategy.as_str()) {
        return;
    }
    let mut machines = BTreeMap::new();
    let search = async {
        let files = api.describer().input_files(spec).await;
        find_machines(api.others().peers(), files, &mut machines).await;
    };
    let _ = timeout(SEARCH_TIME_MAX, search).await;
    let tell = async {
        let Ok(cluster) = api.cluster().await else { return };
        // Also if there are none: when the same job was submitted before, there may have been
        // some.
        let nodes = bytes_by_node(&machines, &cluster);
        let _ = api.execute(ClientRequest::Input { job: spec.job(), nodes }).await;
    };
    let _ = timeout(TELL_TIME_MAX, tell).await;
}

/// Adds how many bytes of these files each machine has, by its names and addresses.
async fn find_machines(peers: &Peers, files: Vec<InputFile>, machines: &mut BTreeMap<String, u64>) {
    let silent = &Mutex::default();
    let ask = |file: InputFile| async move { blocks(peers, &file, silent).await };
    let mut answers =
        futures_util::stream::iter(files.into_iter().map(ask)).buffer_unordered(FILES_AT_ONCE);
    while let Some(blocks) = answers.next().await {
        for block in &blocks {
            for machine in block.machines() {
                let bytes = machines.entry(machine.to_owned()).or_default();
                *bytes = bytes.saturating_add(block.length);
            }
        }
    }
}

/// The blocks of a file. Empty if no name node says them: only the active one does. Those that do
/// not answer are added to `silent`, so that other files do not wait for them again.
async fn blocks(peers: &Peers, file: &InputFile, silent: &Mutex<BTreeSet<String>>) -> Vec<Block> {
    let silent = || silent.lock().unwrap_or_else(PoisonError::into_inner);
    let question = question(&file.path);
    for name_node in &file.name_nodes {
        if silent().contains(name_node) {
            continue;
        }
        let client = peers.outsider(&format!("http://{name_node}")).within(NAME_NODE_TIME_MAX);
        match client.get(&question).await {
            Ok(BlockLocations { list }) => return list.blocks,
            Err(ClientError::Unreachable { .. }) => {
                silent().insert(name_node.clone());
            }
            Err(_) => {}
        }
    }
    Vec::new()
}

/// The path and the parameters with which WebHDFS is asked for the blocks of a file.
fn question(file: &str) -> String {
    let mut url = Url::parse("http://name-node").expect("it is a URL");
    let names = file.split('/').filter(|name| !name.is_empty());
    let names = ["webhdfs", "v1"].into_iter().chain(names);
    url.path_segments_mut().expect("it has a host").extend(names);
    let path = format!("{}?op=GETFILEBLOCKLOCATIONS&length={BYTES_LOOKED_UP_MAX}", url.path());
    let user = USER.iter().find_map(|name| std::env::var(name).ok());
    with_parameter(&path, "user.name", user.as_deref())
}

/// How many bytes each worker has, which the host in its address identifies.
fn bytes_by_node(
    machines: &BTreeMap<String, u64>,
    cluster: &ClusterStatus,
) -> BTreeMap<NodeId, u64> {
    let bytes = cluster.workers.iter().filter_map(|(node, worker)| {
        let (host, _) = worker.address.0.rsplit_once(':')?;
        Some((*node, *machines.get(host)?))
    });
    bytes.collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::cluster::api::tests::answering::answering;
    use crate::cluster::api::tests::double::{Double, api};
    use crate::cluster::security::Access;

    const STANDBY: &str = r#"{"RemoteException": {"exception": "StandbyException"}}"#;
    const ACTIVE: &str = r#"{"BlockLocations": {"BlockLocation": [
        {"cachedHosts": [], "corrupt": false, "hosts": ["one", "two"], "length": 100,
         "names": ["127.0.0.1:9866", "10.0.0.2:9866"], "offset": 0,
         "storageTypes": ["DISK", "DISK"], "topologyPaths": ["/r/one", "/r/two"]},
        {"hosts": ["127.0.0.1"], "length": 50, "names": ["127.0.0.1:9866"], "offset": 100}
    ]}}"#;

    #[tokio::test]
    async fn the_active_name_node_says_which_nodes_have_the_input() {
        let name_nodes = vec![
            answering(|_| ("403 Forbidden", STANDBY)).await,
            answering(|_| ("200 OK", ACTIVE)).await,
        ];
        let api = api(&Arc::new(Double::new(1)), Access::everybody(), None);
        let file = InputFile { path: "/in/a".into(), name_nodes };
        let lost = InputFile { path: "/in/b".into(), name_nodes: Vec::new() };
        let mut machines = BTreeMap::new();
        find_machines(api.others().peers(), vec![file, lost], &mut machines).await;
        let expected = [("10.0.0.2", 100), ("127.0.0.1", 150), ("one", 100), ("two", 100)];
        assert_eq!(machines, expected.map(|(name, bytes)| (name.to_owned(), bytes)).into());
        let cluster = api.cluster().await.expect("it answers");
        assert_eq!(bytes_by_node(&machines, &cluster), [(NodeId(1), 150)].into());
    }

    #[tokio::test]
    async fn a_name_node_that_does_not_answer_is_asked_for_few_files() {
        // The system accepts connections for this listener, but nothing ever answers them.
        let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("there is a port");
        let silent_at = silent.local_addr().expect("it is bound").to_string();
        let name_nodes = vec![silent_at, answering(|_| ("200 OK", ACTIVE)).await];
        let file = InputFile { path: "/in/a".into(), name_nodes };
        let api = api(&Arc::new(Double::new(1)), Access::everybody(), None);
        let mut machines = BTreeMap::new();
        find_machines(api.others().peers(), vec![file; 5 * FILES_AT_ONCE], &mut machines).await;
        assert_eq!(machines["one"], 5 * FILES_AT_ONCE as u64 * 100);
        silent.set_nonblocking(true).expect("it is ours");
        let asked = silent.incoming().map_while(Result::ok).count();
        assert!((1..=FILES_AT_ONCE).contains(&asked), "it was asked for {asked} files");
    }

    #[test]
    fn any_path_can_be_asked_for() {
        let question = question("/in/a b#c?");
        let expected = "/webhdfs/v1/in/a%20b%23c%3F?op=GETFILEBLOCKLOCATIONS";
        assert!(question.starts_with(expected), "{question}");
    }
}
