//! The node that runs, as the REST API sees it.

use std::io;

use async_trait::async_trait;
use gear_core::cluster::host::process::{Answer, Command};
use gear_core::id::{AppId, RequestId};
use gear_core::protocol::control::{ClientRequest, ProcessId};

use super::Cluster;
use crate::cluster::api::backend::{Backend, NodeProperties, RunningNode};
use crate::cluster::api::{DateNotes, LedTerms};
use crate::cluster::binaries::Binaries;
use crate::cluster::metrics::Recorder;
use crate::cluster::security::CertificateExpiry;
use crate::cluster::security::own::KnownExpiry;
use crate::cluster::types::node::{KnownNode, LocalProcess, LogTail, ProcessExit, TurnedAway};
use crate::runtime::drivers::store::CheckpointStore;

/// The backend of a real node.
pub(crate) struct ThisNode {
    pub(crate) cluster: Cluster,
    /// Every user sees it.
    pub(crate) warning: Option<&'static str>,
    pub(crate) ends: KnownExpiry,
}

#[async_trait]
impl Backend for ThisNode {
    fn here(&self) -> NodeProperties {
        NodeProperties {
            node: self.cluster.node(),
            cluster: self.cluster.id(),
            warning: self.warning,
            started: self.cluster.started(),
        }
    }

    fn turned_away(&self) -> TurnedAway {
        let (connections, datagrams) = (self.cluster.turned_away(), self.cluster.gossip_dropped());
        TurnedAway { connections, datagrams }
    }

    fn certificates(&self) -> Option<CertificateExpiry> {
        self.ends.get()
    }

    async fn request(&self, id: RequestId, request: ClientRequest) -> Answer {
        self.cluster.ask(id, request).await
    }

    async fn readmit(&self) -> Answer {
        self.cluster.readmit().await
    }

    fn nodes(&self) -> Vec<KnownNode> {
        self.cluster.nodes().into_iter().map(KnownNode::from).collect()
    }

    fn processes(&self) -> Vec<LocalProcess> {
        self.cluster.children().running()
    }

    fn exits(&self) -> Vec<ProcessExit> {
        self.cluster.children().exits()
    }

    fn recorder(&self) -> Option<&Recorder> {
        Some(self.cluster.children().recorder())
    }

    fn dates(&self) -> Option<&DateNotes> {
        Some(self.cluster.dates())
    }

    fn led_terms(&self) -> Option<&LedTerms> {
        Some(self.cluster.led_terms())
    }

    fn running_node(&self) -> Option<&dyn RunningNode> {
        Some(&self.cluster)
    }

    async fn command(&self, process: ProcessId, command: Command) -> Answer {
        self.cluster.children().command(process, command).await
    }

    async fn logs(&self, app: AppId, of: Option<&str>, bytes: u64) -> io::Result<Vec<LogTail>> {
        let (folder, of) = (self.cluster.logs(), of.map(str::to_owned));
        let read = move || crate::cluster::logs::tails(&folder, app, of.as_deref(), bytes);
        tokio::task::spawn_blocking(read).await.map_err(io::Error::other)?
    }

    fn binaries(&self) -> &Binaries {
        self.cluster.binaries()
    }

    fn checkpoints(&self) -> &CheckpointStore {
        self.cluster.checkpoints()
    }
}
