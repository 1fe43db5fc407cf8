//! A node of a cluster: one process that runs a worker, possibly a master, and the REST API.

mod addresses;
mod backend;
pub(crate) mod certificates;
pub(crate) mod checkpoints;
pub(crate) mod cleaning;
mod cluster;
mod config;
mod control;
mod copies;
mod dumps;
mod emptied;
mod files;
pub(crate) mod folder;
mod foreign;
pub(crate) mod greeting;
mod leaving;
mod listening;
mod load;
mod machine;
mod security;
mod stored;
mod vote;
mod watcher;

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use gear_core::cluster::host::{NoFaults, NodeConfig};
use gear_core::cluster::master::founding::{
    Candidate, FIRST_LISTEN, FoundingStep, GossipedNode, Membership, next_step,
};
use gear_core::cluster::master::quorum::Formation;
use gear_core::id::{Incarnation, NodeId};
use gear_core::protocol::control::Address;
use gear_core::scheduler::Scheduler;
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

use addresses::reached_at;
use backend::ThisNode;
use checkpoints::WrongStore;
pub(crate) use cluster::Cluster;
pub(crate) use config::{
    Config, ConfigError, HTTP, LogFormat, SharedMemoryUse, StartOptions, TransportKind,
    parse_job_ports,
};
use control::{Control, Orders, Running};
use folder::{FolderError, Identity};
use foreign::ForeignNodes;
use listening::Listening;
use security::{Secured, SecurityError};
use stored::StoredIdentity;
use watcher::ClusterWatcher;

use crate::cluster::api::{Api, DateNotes, PeerBinaries, Peers, RestServer, ServeError};
use crate::cluster::binaries::Binaries;
use crate::cluster::disk::{DiskError, NodeDisk};
use crate::cluster::gossip::{Gossip, GossipError, LOOK, LocalNode, NodeInfo};
use crate::cluster::logs;
use crate::cluster::security::{Access, LocalSecrets};
use crate::cluster::supervisor::FoundStore;
use crate::cluster::supervisor::cgroups::{self, CgroupError, Cgroups};
use crate::cluster::supervisor::{ChildConfig, ChildTable};
pub(crate) use crate::job::process::ports::PortRange;
use crate::runtime::drivers::store::{CheckpointStore, StoreError};
use crate::runtime::drivers::transport::{Certificates, TransportConfig, TransportError};
use crate::runtime::print;
use crate::runtime::print::log::log_filter;

/// Threads for the REST API, gossip and the transfer of binaries.
const SERVICE_THREADS: usize = 2;
const _: () = assert!(FIRST_LISTEN.as_millis() >= 3 * LOOK.as_millis(), "others call at each look");
/// How long a node that ends waits for a slow disk to take the output of its processes.
const LOGS_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a node that ends waits for calls that block, such as the last change of a file.
const LAST_CALLS_TIMEOUT: Duration = Duration::from_secs(1);
/// The key of gossip for a node without a cluster key, which accepts everybody. It is public, so it
/// protects nothing.
const OPEN_KEY: [u8; 32] = *b"gear gossip with no cluster key.";

/// Why a node cannot start, or has stopped.
#[derive(Debug, thiserror::Error)]
enum StartError {
    /// An option is not valid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// Its data folder is not usable.
    #[error(transparent)]
    Folder(#[from] FolderError),
    /// Its master's disk is not usable.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The checkpoint store is not usable.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The checkpoint store is not that of the cluster.
    #[error(transparent)]
    WrongStore(#[from] WrongStore),
    /// Gossip cannot start.
    #[error(transparent)]
    Gossip(#[from] GossipError),
    /// The node cannot connect to other nodes and processes.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The node would be open to everybody, or a certificate cannot be used.
    #[error(transparent)]
    Security(#[from] SecurityError),
    /// Control groups are required, but cannot be used.
    #[error("--cgroups required: {0}")]
    Cgroups(#[from] CgroupError),
    /// The REST API cannot be served.
    #[error(transparent)]
    Http(#[from] ServeError),
    /// No port for jobs can be used.
    #[error("the node cannot listen at a port for jobs: {0}")]
    JobPorts(std::io::Error),
    /// The operating system reports an error.
    #[error("the node cannot start: {0}")]
    System(#[from] std::io::Error),
    /// The control thread of the node has ended.
    #[error("the node stopped unexpectedly: {0}")]
    Ended(String),
    /// The addresses of `--join` belong to two clusters.
    #[error(
        "the addresses of --join belong to two clusters, {one:016x} and {other:016x}: give only \
         addresses of one cluster"
    )]
    TwoClusters {
        /// One.
        one: u64,
        /// The other.
        other: u64,
    },
}

/// Runs a node with these scheduling strategies until a signal stops it.
pub(crate) fn start_with(options: StartOptions, scheduler: Scheduler) -> ExitCode {
    let ended = Config::resolve(options).map_err(StartError::from).and_then(|mut config| {
        config.scheduler = scheduler;
        start_logging(&config);
        files::allow_open_files();
        dumps::avoid_core_dumps();
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(SERVICE_THREADS)
            .thread_name("gear-services")
            .enable_all()
            .build()?;
        run_to_end(runtime, serve(config))
    });
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print::tell(format_args!("gear-node: {error}"));
            ExitCode::FAILURE
        }
    }
}

/// Runs a future to its end. By default, a runtime then waits for all calls that block, and a disk,
/// a mount or a name server may never answer. The node would not end, and no supervisor would start
/// it again.
fn run_to_end<F: Future>(runtime: Runtime, future: F) -> F::Output {
    let output = runtime.block_on(future);
    runtime.shutdown_timeout(LAST_CALLS_TIMEOUT);
    output
}

fn start_logging(config: &Config) {
    let filter = log_filter(&config.log_level, "info");
    match config.log {
        LogFormat::Text => print::log::as_text(filter),
        LogFormat::Json => print::log::as_json(filter),
    }
}

async fn serve(config: Config) -> Result<(), StartError> {
    crate::cluster::supervisor::pass_variables(&config.pass_variables);
    let stored = Arc::new(StoredIdentity::open(&config)?);
    // This process holds the lock of the folder, so any process that runs in the node's control
    // groups is left over from an earlier start.
    let groups = cgroups::set_up(config.cgroups, stored.identity().node).await?;
    let ended = run_node(config, stored, groups.clone()).await;
    if let Some(groups) = groups {
        groups.close().await;
    }
    ended
}

async fn run_node(
    config: Config,
    stored: Arc<StoredIdentity>,
    groups: Option<Arc<Cgroups>>,
) -> Result<(), StartError> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let identity = stored.identity();
    let secured = Secured::new(&config, &stored.folder.secrets(), LocalSecrets::of_user)?;
    let peers = secured.peers()?;
    let transport = transport_config(&config, &secured);
    let control = Control::listen(config.listen, config.ports_of_jobs(), transport)?;
    let listen = control.address().clone();
    let http = crate::cluster::api::listen(config.http)?;
    let (access, owner) = secured.access(http.local_addr()?)?;
    let mut watching = JoinSet::new();
    let probe_port = control.probe_port().clone();
    let me = LocalNode {
        node: identity.node,
        life: identity.life,
        listen: listen.clone(),
        http: reached_at(http.local_addr()?, &listen),
        cluster: identity.cluster,
    };
    let key = secured.gossip_key().unwrap_or(OPEN_KEY);
    let (gossip, checkpoints) = tokio::select! {
        biased;
        _ = interrupt.recv() => return Ok(()),
        _ = terminate.recv() => return Ok(()),
        connected = connect(&config, &stored, me, &peers, key) => connected?,
    };
    gossip.publish_probe_port(&probe_port).await;
    let cluster = Cluster::new(cluster::Parts {
        config: config.clone(),
        folder: Arc::clone(&stored.folder),
        node: identity.node,
        probe_port,
        transport: control.transport_config().clone(),
        gossip: gossip.clone(),
        table: ChildTable::default(),
        binaries: Binaries::open(stored.folder.binaries())?,
        checkpoints,
        dates: DateNotes::open(stored.folder.dates()),
    });
    let is_named = config.voters.contains(&listen.0);
    cluster.set_missing_vote(is_named.then(|| "this node has not claimed its vote yet".into()));
    let warning = secured.exposure.warning();
    let known = cluster.expiry().clone();
    if let Some(ends) = secured.ends {
        known.set(ends);
    }
    let files = secured.files.clone();
    let served = serve_rest(&cluster, &secured, access, peers, http)?;
    let (folder, owner) = (stored.folder.root(), owner.as_ref());
    addresses::show(&listen, served.address(), files.is_some(), owner, folder);
    if let Some(files) = files {
        let (at, gossip) = (reached_at(served.address(), &listen), gossip.clone());
        watching.spawn(certificates::watch(files, at, known, gossip, served.certificate()));
    }
    let unreached = addresses::warning(&config, &listen).await;
    [warning.map(str::to_owned), unreached].into_iter().flatten().for_each(|it| warn(&it));
    let joined = tokio::select! {
        biased;
        _ = interrupt.recv() => return Ok(()),
        _ = terminate.recv() => return Ok(()),
        joined = start_in_cluster(&config, &stored, control, gossip, &cluster, groups) => joined?,
    };
    watching.spawn(cleaning::clean(cluster.clone()));
    if is_named {
        watching.spawn(vote::keep(cluster.clone()));
    }
    let JoinedNode { mut running, mut watcher } = joined;
    let mut leaves = false;
    let mut outcome = tokio::select! {
        biased;
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => {
            leaves = true;
            Ok(())
        }
        reason = &mut running.ended => Err(ended(reason)),
        error = watcher.watch() => Err(error),
    };
    if leaves {
        outcome = tokio::select! {
            biased;
            _ = interrupt.recv() => Ok(()),
            _ = terminate.recv() => Ok(()),
            reason = &mut running.ended => Err(ended(reason)),
            () = leaving::leave(&cluster, &stored, config.drain_timeout) => Ok(()),
        };
    }
    tracing::info!(target: "gear", "the node is shutting down");
    served.end();
    tokio::task::block_in_place(|| stop(running, &cluster));
    outcome
}

/// Begins to gossip with other nodes, and opens the checkpoint store. This takes long if another
/// machine, a name server or the store does not answer.
async fn connect(
    config: &Config,
    stored: &StoredIdentity,
    me: LocalNode,
    peers: &Peers,
    key: [u8; 32],
) -> Result<(Gossip, CheckpointStore), StartError> {
    // The other nodes would take a second process with this identity for the first one.
    copies::note_address(stored, &me.http, peers).await?;
    let seeds = seeds(config, &stored.identity(), &me.listen);
    let gossip = Gossip::start(config.listen, me, &seeds, key).await?;
    let url = config.checkpoints.clone();
    let url = url.unwrap_or_else(|| CheckpointStore::url_of(&stored.folder.checkpoints()));
    let checkpoints = checkpoints::open_with(url, CheckpointStore::open).await?;
    Ok((gossip, checkpoints))
}

fn transport_config(config: &Config, secured: &Secured) -> TransportConfig {
    let certificates = secured.transport.as_ref().map(|files| Certificates {
        authority: files.authority.clone(),
        certificate: files.certificate.clone(),
        key: files.key.clone(),
    });
    let (transport, advertise) = (config.transport.name().into(), config.advertise.clone());
    TransportConfig { transport, advertise, certificates }
}

/// The addresses of other nodes that this one knows at its start: of `--join`, and of the voters.
fn seeds(config: &Config, identity: &Identity, me: &Address) -> Vec<String> {
    let voters = identity.voters.values().map(|at| &at.0);
    config.join.iter().chain(voters).filter(|at| **at != me.0).cloned().collect()
}

/// Warns the operator, in the log and next to the addresses of the node.
fn warn(warning: &str) {
    let _ = print::show(format_args!("{warning}\n"));
    tracing::warn!(target: "gear", "{warning}");
}

/// Stops the node with its child processes, and waits until their output is in their logs.
fn stop(running: Running, cluster: &Cluster) {
    running.stop();
    let folder = cluster.logs();
    if !logs::wait_until_written(&folder, LOGS_TIMEOUT) {
        tracing::warn!(
            target: "gear",
            "the last output of some processes is missing in their logs, because the disk with {} \
             was too slow",
            folder.display()
        );
    }
}

/// The error for a control thread that has ended without being told to.
fn ended(reason: Result<String, tokio::sync::oneshot::error::RecvError>) -> StartError {
    StartError::Ended(reason.unwrap_or_else(|_| "its control thread has failed".into()))
}

/// Starts the REST API. Until the cluster is formed, it answers what the node is waiting for.
fn serve_rest(
    cluster: &Cluster,
    secured: &Secured,
    access: Access,
    peers: Peers,
    listener: std::net::TcpListener,
) -> Result<RestServer, StartError> {
    let (Secured { exposure, files, .. }, ends) = (secured, cluster.expiry().clone());
    let (me, nodes) = (cluster.node(), cluster.clone());
    let others = move || nodes.nodes().into_iter().filter(|it| it.node != me).collect();
    cluster.binaries().set_source(Arc::new(PeerBinaries::new(peers.clone(), others)));
    let backend =
        Arc::new(ThisNode { cluster: cluster.clone(), warning: exposure.warning(), ends });
    let origins = cluster.config().origins.clone();
    let api = Api::with_origins(backend, access, peers, origins);
    Ok(crate::cluster::api::serve(api, listener, files.as_ref())?)
}

/// A node that takes part in its cluster.
struct JoinedNode {
    running: Running,
    watcher: ClusterWatcher,
}

/// Waits until the cluster is known, then starts the node's part in it.
async fn start_in_cluster(
    config: &Config,
    stored: &Arc<StoredIdentity>,
    control: Control,
    mut gossip: Gossip,
    cluster: &Cluster,
    cgroups: Option<Arc<Cgroups>>,
) -> Result<JoinedNode, StartError> {
    let (id, voters) = join_cluster(config, stored, &control, &mut gossip, cluster).await?;
    cluster.joins();
    let store = find_store(config, stored, &mut gossip, cluster).await?;
    let identity = stored.identity();
    let is_master = voters.contains_key(&identity.node);
    let formation = match (is_master, identity.formed) {
        (_, true) => Formation::Before,
        (true, false) => Formation::First,
        (false, false) => Formation::Joins,
    };
    let disk = NodeDisk::open(&stored.folder.masters())?;
    let marks = Arc::clone(stored);
    let disk = disk.on_first_write(move || {
        marks.change(|identity| identity.formed = true).map_err(std::io::Error::other)
    });
    let masters = Arc::new(Mutex::new(voters.clone()));
    let children = ChildConfig {
        cluster: id,
        masters: Arc::clone(&masters),
        checkpoints: cluster.checkpoints().url().to_owned(),
        store,
        ports: config.ports_of_jobs(),
        transport_config: control.transport_config().clone(),
        shared_memory: config.shared_memory == SharedMemoryUse::Auto,
        cache: stored.folder.cache(),
        logs: stored.folder.logs(),
        log: config.log_level.clone(),
        repeats_logs: config.log_jobs,
        binaries: cluster.binaries().clone(),
        table: cluster.children().clone(),
        cgroups,
        expiry: cluster.expiry().clone(),
    };
    let node = NodeConfig {
        cluster: id,
        node: identity.node,
        incarnation: Incarnation(crate::cluster::security::draw()),
        address: control.address().clone(),
        masters: voters.clone(),
        formation: Some(formation),
        seed: crate::cluster::security::draw(),
        capacity: config.capacity,
        labels: config.labels.clone(),
    };
    // Other nodes join when they hear of the voters. By then they can hear of the store, too.
    gossip.publish_cluster(id, &voters, is_master).await;
    let scheduler = config.scheduler.clone();
    let runtime = tokio::runtime::Handle::current();
    let store = machine::CheckedStore { runtime, store: cluster.checkpoints().clone() };
    let joined = control.run(Orders { config: node, scheduler, disk, store, children }).await;
    let failed = || StartError::Ended("its control thread has failed".into());
    let (handle, running) = joined.ok_or_else(failed)?;
    cluster.formed(id, handle.clone());
    tracing::info!(target: "gear", "this node is part of cluster {id:016x}");
    let probe_port = cluster.probe_port();
    tracing::info!(target: "gear", "other nodes test the ports of its jobs at {probe_port}");
    let watcher = ClusterWatcher {
        cluster: cluster.clone(),
        id,
        stored: Arc::clone(stored),
        gossip,
        handle,
        masters,
        foreign: ForeignNodes::default(),
        accepts: false,
    };
    Ok(JoinedNode { running, watcher })
}

/// Checks the checkpoint store. Returns it if processes must not start while it lacks its id.
async fn find_store(
    config: &Config,
    stored: &Arc<StoredIdentity>,
    gossip: &mut Gossip,
    cluster: &Cluster,
) -> Result<Option<FoundStore>, StartError> {
    let store = cluster.checkpoints();
    match checkpoints::check(store, config.checkpoints.is_none(), stored, gossip).await {
        Ok(None) => Ok(None),
        Ok(Some(id)) => {
            gossip.publish_store(&id).await;
            Ok(FoundStore::new(store, &id))
        }
        Err(WrongStore::Empty { id, .. }) if config.accept_empty_store => {
            let found = FoundStore::awaited(store, &id);
            tokio::spawn(emptied::reset(cluster.clone(), Arc::clone(stored), gossip.clone(), id));
            Ok(Some(found))
        }
        Err(wrong) => Err(wrong.into()),
    }
}

/// Waits until the node knows its cluster, and stores that.
async fn join_cluster(
    config: &Config,
    stored: &StoredIdentity,
    control: &Control,
    gossip: &mut Gossip,
    cluster: &Cluster,
) -> Result<(u64, BTreeMap<NodeId, Address>), StartError> {
    let me = Candidate {
        node: stored.identity().node,
        listen: control.address().clone(),
        join: config.join.clone(),
        masters: config.masters,
        voters: config.voters.clone(),
        new_cluster: crate::cluster::security::draw(),
    };
    let mut said = String::new();
    let mut listening = Listening::default();
    loop {
        let Identity { cluster: id, voters, .. } = stored.identity();
        let known = id.map(|cluster| Membership { cluster, voters });
        let heard = gossip.nodes().into_iter().map(|it| {
            let NodeInfo { node, listen, cluster, voters, suspected, .. } = it;
            GossipedNode { node, listen, cluster, voters, suspected }
        });
        match next_step::<NoFaults>(&me, known.as_ref(), &Vec::from_iter(heard), listening.time()) {
            FoundingStep::Announce(Membership { cluster, voters }) => return Ok((cluster, voters)),
            FoundingStep::Store(Membership { cluster, voters }) => {
                stored.change(|it| (it.cluster, it.voters) = (Some(cluster), voters))?;
            }
            FoundingStep::TwoClusters { one, other } => {
                return Err(StartError::TwoClusters { one, other });
            }
            FoundingStep::Wait(reason) => {
                if reason != said {
                    tracing::info!(target: "gear", "the cluster is not formed yet: {reason}");
                    cluster.waits(&reason);
                    said = reason;
                }
                if listening.time() < FIRST_LISTEN {
                    listening.go_on(gossip, FIRST_LISTEN).await;
                } else {
                    gossip.changed().await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::sync::oneshot;
    use tokio::time::Instant;

    use super::*;

    #[test]
    fn a_node_ends_although_a_mount_does_not_answer() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build();
        let (answers, answered) = mpsc::channel::<()>();
        let (begins, begun) = oneshot::channel();
        let began = Instant::now();
        run_to_end(runtime.expect("there is a thread"), async {
            tokio::task::spawn_blocking(move || {
                begins.send(()).expect("the test waits for it");
                answered.recv_timeout(Duration::from_secs(60))
            });
            begun.await.expect("it has begun");
        });
        assert!(began.elapsed() < Duration::from_secs(30), "it took {:?}", began.elapsed());
        drop(answers);
    }
}
