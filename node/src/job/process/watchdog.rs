//! Runs the watchdog of an executor on a thread of its own, which no call of the job can hold up.

use std::sync::mpsc::{Sender, channel};

use gear_connectors::driver::schemes::AnyFiles;
use gear_core::cluster::host::PulseProcess;
use gear_core::protocol::control::{Address, Reason};
use gear_net::clock::SystemClock;
use gear_net::runtime::spawned;
use gear_net::{Drivers, EventLoop, Limits, Listener, Platform, Transport};

use super::ports::{JobPorts, cannot_listen};
use super::watch::WatchdogGuard;
use crate::runtime::drivers::transport::{ProcessTransport, TransportConfig};
use crate::runtime::drivers::{Nothing, notice};

/// The machine of a watchdog, which only has connections.
struct WatchdogMachine;

impl Platform for WatchdogMachine {
    type Transport = ProcessTransport;
    type Disk = Nothing;
    type Store = Nothing;
    type Io = Nothing;
    type Children = Nothing;
    type Clock = SystemClock;
    type Files = AnyFiles;
    type Guard = WatchdogGuard;
}

/// Starts the thread of a watchdog, and returns the address at which the watchdog listens. The
/// thread ends with this process.
pub(super) fn run_watchdog(
    watchdog: PulseProcess,
    wiring: TransportConfig,
    at: JobPorts,
    guard: WatchdogGuard,
) -> Result<Address, Reason> {
    let (started, starting) = channel();
    let thread = std::thread::Builder::new().name("gear-watchdog".into());
    let spawned = thread.spawn(move || {
        if let Err(reason) = run(watchdog, &wiring, &at, guard, &started) {
            // The receiver waits for the first message.
            let _ = started.send(Err(reason));
        }
    });
    spawned.map_err(|error| format!("a thread cannot be started: {error}"))?;
    starting.recv().unwrap_or_else(|_| Err("the thread of its watchdog has failed".into()))
}

fn run(
    watchdog: PulseProcess,
    wiring: &TransportConfig,
    at: &JobPorts,
    guard: WatchdogGuard,
    started: &Sender<Result<Address, Reason>>,
) -> Result<(), Reason> {
    let (runtime, transport) = wiring.connect().map_err(|error| error.to_string())?;
    runtime.block_on(async {
        let listener = at.listen(&transport).await.map_err(cannot_listen)?;
        let address = Listener::<ProcessTransport>::address(&listener);
        // This fails only if the executor has given up already.
        let _ = started.send(Ok(address));
        serve(watchdog, transport, listener, guard).await;
        Ok(())
    })
}

/// Lets a watchdog answer on this listener, for as long as the future lives.
pub(crate) async fn serve(
    watchdog: PulseProcess,
    transport: ProcessTransport,
    listener: <ProcessTransport as Transport>::Listener,
    guard: WatchdogGuard,
) -> String {
    let drivers = Drivers::<WatchdogMachine> {
        transport,
        disk: Nothing,
        store: Nothing,
        io: Nothing,
        children: Nothing,
        clock: SystemClock::default(),
        files: AnyFiles::new(notice),
        guard,
        notice: Box::new(notice),
    };
    spawned(EventLoop::new(watchdog, listener, drivers, Limits::default()).run()).await.text
}
