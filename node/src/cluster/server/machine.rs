//! The drivers of a node: its transport, disk, clock, files and child processes.

use gear_connectors::os::OsFiles;
use gear_net::clock::SystemClock;
use gear_net::{Drivers, Platform};

use crate::cluster::disk::NodeDisk;
use crate::cluster::supervisor::Children;
use crate::job::drivers::transport::ProcessTransport;
use crate::job::drivers::{Nothing, notice};
use crate::job::embedded::CatchPanic;

/// The machine of a node.
pub(super) struct NodeMachine;

impl Platform for NodeMachine {
    type Transport = ProcessTransport;
    type Disk = NodeDisk;
    type Store = Nothing;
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
    children: Children,
) -> Drivers<NodeMachine> {
    Drivers {
        transport,
        disk,
        store: Nothing,
        io: Nothing,
        children,
        clock: SystemClock::default(),
        files: OsFiles::default(),
        guard: CatchPanic::new(),
        notice: Box::new(notice),
    }
}
