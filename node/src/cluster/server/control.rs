//! The control thread of a node: it runs the node's process, with its sockets, disk and child
//! processes, and the probe port at which other nodes test the ports of its jobs.

use std::io;
use std::net::SocketAddr;
use std::thread::JoinHandle;

use gear_core::cluster::host::{NoFaults, NodeConfig, NodeProcess, PulseProcess};
use gear_core::protocol::control::Address;
use gear_core::scheduler::Scheduler;
use gear_net::runtime::spawned;
use gear_net::{EventLoop, Handle, Limits, Listener, Transport as _};
use tokio::sync::oneshot;

use super::StartError;
use super::machine::{CheckedStore, of_node};
use crate::cluster::disk::NodeDisk;
use crate::cluster::supervisor::{ChildConfig, Children};
use crate::job::process::ports::JobPorts;
use crate::job::process::watchdog::serve;
use crate::runtime::drivers::transport::{ProcessTransport, TransportConfig, TransportError};

/// What the thread needs to run the node, once the cluster is known.
pub(super) struct Orders {
    pub(super) config: NodeConfig,
    pub(super) scheduler: Scheduler,
    pub(super) disk: NodeDisk,
    pub(super) store: CheckedStore,
    pub(super) children: ChildConfig,
}

/// The control thread while it listens but waits for its orders.
pub(super) struct Control {
    address: Address,
    probe_port: Address,
    transport_config: TransportConfig,
    orders: oneshot::Sender<Orders>,
    handle: oneshot::Receiver<Handle>,
    stop: oneshot::Sender<()>,
    ended: oneshot::Receiver<String>,
    thread: JoinHandle<()>,
}

/// The control thread while it runs the node.
pub(super) struct Running {
    stop: oneshot::Sender<()>,
    /// The reason, if the thread ends without being stopped.
    pub(super) ended: oneshot::Receiver<String>,
    thread: JoinHandle<()>,
}

impl Control {
    /// Starts the thread, which begins to listen on this address, and on one of the ports of jobs.
    pub(super) fn listen(
        at: SocketAddr,
        ports: JobPorts,
        transport_config: TransportConfig,
    ) -> Result<Self, StartError> {
        let (bound, binding) = std::sync::mpsc::channel::<Result<_, StartError>>();
        let (orders, ordered) = oneshot::channel();
        let (handling, handle) = oneshot::channel();
        let (stop, stopped) = oneshot::channel();
        let (ending, ended) = oneshot::channel();
        let connecting = transport_config.clone();
        let thread = std::thread::Builder::new().name("gear-control".into()).spawn(move || {
            let (runtime, transport) = match connecting.connect() {
                Ok(connected) => connected,
                Err(error) => return drop(bound.send(Err(error.into()))),
            };
            runtime.block_on(async move {
                let listening = async {
                    let listener = transport.listen(&Address(at.to_string())).await;
                    let listener = listener.map_err(TransportError::Listen)?;
                    Ok((listener, ports.listen(&transport).await.map_err(StartError::JobPorts)?))
                };
                let (listener, probe_port) = match listening.await {
                    Ok(listeners) => listeners,
                    Err(error) => return drop(bound.send(Err(error))),
                };
                let addresses = [&listener, &probe_port].map(Listener::<ProcessTransport>::address);
                let _ = bound.send(Ok(addresses.clone()));
                let Ok(orders) = ordered.await else { return };
                let Orders { config, scheduler, disk, store, children } = orders;
                let watchdog = PulseProcess::witness(config.cluster, config.node);
                let answers = serve(watchdog, transport.clone(), probe_port, Default::default());
                let url = store.store.url().into();
                let drivers = of_node(transport, disk, store, Children::new(children));
                let [_, probe_port] = addresses;
                let process = NodeProcess::<NoFaults>::with_scheduler(config, scheduler);
                let process = process.with_checks(probe_port, url);
                let running = EventLoop::new(process, listener, drivers, Limits::default());
                let _ = handling.send(running.handle());
                tokio::select! {
                    biased;
                    _ = stopped => {}
                    reason = spawned(running.run()) => {
                        let _ = ending.send(reason.text);
                    }
                    // The end of the thread says that it has failed.
                    _ = answers => {}
                }
            });
        })?;
        let gone = || io::Error::other("the control thread has ended");
        let [address, probe_port] = binding.recv().map_err(|_| gone())??;
        Ok(Self { address, probe_port, transport_config, orders, handle, stop, ended, thread })
    }

    /// The address at which others can reach it.
    pub(super) fn address(&self) -> &Address {
        &self.address
    }

    /// The address at which others test whether they would reach its jobs.
    pub(super) fn probe_port(&self) -> &Address {
        &self.probe_port
    }

    /// Its transport configuration.
    pub(super) fn transport_config(&self) -> &TransportConfig {
        &self.transport_config
    }

    /// Lets the thread run the node.
    pub(super) async fn run(self, orders: Orders) -> Option<(Handle, Running)> {
        let Self { orders: to, handle, stop, ended, thread, .. } = self;
        to.send(orders).ok()?;
        let handle = handle.await.ok()?;
        Some((handle, Running { stop, ended, thread }))
    }
}

impl Running {
    /// Stops the node, and with it its connections and child processes.
    pub(super) fn stop(self) {
        let _ = self.stop.send(());
        // If the thread has panicked, it has printed the panic.
        let _ = self.thread.join();
    }
}
