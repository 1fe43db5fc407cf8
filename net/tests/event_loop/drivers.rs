//! Simple drivers for tests, with the sockets of the operating system.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use gear_core::api::files::NoFiles;
use gear_core::cluster::host::process::{DiskReply, DiskRequest};
use gear_core::dataplane::flow::chain::push::Unguarded;
use gear_core::effect::{IoError, IoRequest, Notice, StoreReply, StoreRequest};
use gear_core::id::{AppId, ExecutorId, TaskId};
use gear_core::protocol::control::{AppSpec, LaunchOrder, ProcessId, Role};
use gear_core::time::{Time, WallTime};
use gear_net::tcp::Tcp;
use gear_net::{ChildEvents, Children, Clock, Disk, Drivers, Io, Platform, Store};
use tokio::time::sleep;

use crate::anywhere;

/// The state that a test can inspect.
#[derive(Clone, Default)]
pub(crate) struct Machine {
    pub(crate) notices: Rc<RefCell<Vec<Notice>>>,
    disk: Rc<RefCell<BTreeMap<String, Vec<u8>>>>,
    alert: Duration,
    /// How often the thread has slept until a deadline.
    pub(crate) sleeps: Rc<Cell<u32>>,
}

impl Machine {
    /// A machine whose threads poll for this long before they sleep.
    pub(crate) fn polling(alert: Duration) -> Self {
        Self { alert, ..Self::default() }
    }
}

pub(crate) struct Toy;

impl Platform for Toy {
    type Transport = Tcp;
    type Disk = MapDisk;
    type Store = NoStore;
    type Io = SlowIo;
    type Children = Babies;
    type Clock = Real;
    type Files = NoFiles;
    type Guard = Unguarded;
}

pub(crate) fn drivers(machine: &Machine) -> Drivers<Toy> {
    let notices = Rc::clone(&machine.notices);
    Drivers {
        transport: Tcp::new(),
        disk: MapDisk(Rc::clone(&machine.disk)),
        store: NoStore,
        io: SlowIo,
        children: Babies::default(),
        clock: Real {
            begun: Instant::now(),
            alert: machine.alert,
            sleeps: Rc::clone(&machine.sleeps),
        },
        files: NoFiles,
        guard: Unguarded,
        notice: Box::new(move |notice| notices.borrow_mut().push(notice)),
    }
}

/// The first request takes longest, so that a correct order is not a coincidence.
fn wait(number: usize) -> Duration {
    Duration::from_millis(if number == 0 { 20 } else { 0 })
}

pub(crate) struct MapDisk(Rc<RefCell<BTreeMap<String, Vec<u8>>>>);

impl Disk for MapDisk {
    async fn perform(&mut self, request: DiskRequest) -> DiskReply {
        let entries = self.0.borrow().len();
        sleep(wait(entries)).await;
        let mut map = self.0.borrow_mut();
        match request {
            DiskRequest::Load => DiskReply::Loaded { entries: map.clone().into_iter().collect() },
            DiskRequest::Write { entries } => {
                for (name, value) in entries {
                    match value {
                        Some(value) => map.insert(name, value),
                        None => map.remove(&name),
                    };
                }
                DiskReply::Written
            }
        }
    }
}

#[derive(Clone)]
pub(crate) struct NoStore;

impl Store for NoStore {
    async fn perform(&self, request: StoreRequest) -> StoreReply {
        let panics = matches!(&request, StoreRequest::Get { name } if name == "panic");
        assert!(!panics, "the store is on fire");
        StoreReply::Missing
    }
}

#[derive(Clone)]
pub(crate) struct SlowIo;

impl Io for SlowIo {
    async fn perform(&self, _: TaskId, request: IoRequest) -> Result<Vec<u8>, IoError> {
        match request {
            IoRequest::Remove { path } => {
                sleep(wait(path.parse().expect("paths are numbers"))).await;
            }
            IoRequest::Ask(question) => sleep(question.timeout).await,
            _ => {}
        }
        Ok(Vec::new())
    }
}

pub(crate) fn order() -> LaunchOrder {
    let process = ProcessId { app: AppId(1), role: Role::Executor(ExecutorId(1)) };
    LaunchOrder { process, spec: AppSpec::default(), token: 0 }
}

#[derive(Default)]
pub(crate) struct Babies(Vec<(ProcessId, ChildEvents)>);

impl Children for Babies {
    fn spawn(&mut self, order: LaunchOrder, events: ChildEvents) {
        events.running(order.process, anywhere());
        self.0.push((order.process, events));
    }

    fn kill(&mut self, process: ProcessId) {
        for (_, events) in self.0.iter().filter(|(child, _)| *child == process) {
            events.exited(process, "killed".into());
        }
    }
}

pub(crate) struct Real {
    begun: Instant,
    alert: Duration,
    sleeps: Rc<Cell<u32>>,
}

impl Clock for Real {
    fn now(&self) -> Time {
        Time::ZERO + self.begun.elapsed()
    }

    fn wall(&self) -> WallTime {
        WallTime(0)
    }

    async fn breathe(&self) {
        tokio::task::yield_now().await;
    }

    fn alert(&self) -> Duration {
        self.alert
    }

    async fn sleep(&self, span: Duration) {
        self.sleeps.set(self.sleeps.get() + 1);
        sleep(span).await;
    }
}
