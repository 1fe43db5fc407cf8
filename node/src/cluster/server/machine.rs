//! The drivers of a node: its transport, disk, store, clock, files and child processes.

use std::time::Duration;

use gear_connectors::driver::os::OsFiles;
use gear_core::effect::{StoreReply, StoreRequest};
use gear_net::clock::SystemClock;
use gear_net::{Drivers, Platform, Store};
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::cluster::disk::NodeDisk;
use crate::cluster::supervisor::Children;
use crate::runtime::drivers::guard::CatchPanic;
use crate::runtime::drivers::store::CheckpointStore;
use crate::runtime::drivers::transport::ProcessTransport;
use crate::runtime::drivers::{Nothing, notice};

/// A request of a check is dropped after this time. The check has failed long before, and the
/// client of a silent store would repeat the request for minutes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The checkpoint store, as far as the node checks whether it reaches it.
#[derive(Clone)]
pub(super) struct CheckedStore {
    /// Performs the requests, so that they take no time from the control thread.
    pub(super) runtime: Handle,
    pub(super) store: CheckpointStore,
}

impl Store for CheckedStore {
    async fn perform(&self, request: StoreRequest) -> StoreReply {
        let store = self.store.clone();
        let performing = async move { timeout(REQUEST_TIMEOUT, store.perform(request)).await };
        match self.runtime.spawn(performing).await {
            Ok(Ok(reply)) => reply,
            _ => StoreReply::Failed { reason: "no answer".into(), retriable: true },
        }
    }
}

/// The machine of a node.
pub(super) struct NodeMachine;

impl Platform for NodeMachine {
    type Transport = ProcessTransport;
    type Disk = NodeDisk;
    type Store = CheckedStore;
    type Io = Nothing;
    type Children = Children;
    type Clock = SystemClock;
    type Files = OsFiles;
    type Guard = CatchPanic;
}

/// The drivers of a node.
pub(super) fn of_node(
    transport: ProcessTransport,
    disk: NodeDisk,
    store: CheckedStore,
    children: Children,
) -> Drivers<NodeMachine> {
    Drivers {
        transport,
        disk,
        store,
        io: Nothing,
        children,
        clock: SystemClock::default(),
        files: OsFiles::default(),
        guard: CatchPanic::new(),
        notice: Box::new(notice),
    }
}
