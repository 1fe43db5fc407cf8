//! How much may wait on the channels that lead to the tasks of an executor.
//!
//! Behind a slow task, all channels fill up. A stream by key has a channel for each pair of tasks,
//! so twice the parallelism has four times the channels. With the same window for each, they would
//! need more than the memory budget, which ends the job. So all channels that lead to an executor
//! share a part of its budget, and a slow task makes its senders wait.
//!
//! Any window lets at least one batch pass, and barriers need no credit. A task that waits for the
//! barrier of one channel holds back only those channels whose senders have sent theirs to all of
//! their readers. So an epoch passes with any window.
//!
//! Between two processes, the link chooses the windows: see
//! [`credit`](crate::protocol::link::credit). The channels from other processes share another part
//! of the budget, which limits these windows.
//!
//! These windows are in bytes. Each sender also keeps a window in records, which limits how long
//! they wait. Here it gets its floor and its target.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec;

use super::wiring::task_count;
use super::{ChannelRoute, Executor, HostedTask};
use crate::common::dag::Graph;
use crate::common::fault::{Faults, Rare};
use crate::common::limits::{
    CHANNEL_IN_FLIGHT_TARGET, CHANNEL_RECORDS_MIN, CHANNEL_TARGETS_MAX, CHANNEL_WINDOW_BYTES,
    CHANNELS_PER_STEP, READER_RECORDS_MIN, WAITING_MEMORY_PARTS,
};
use crate::dataplane::flow::outputs::{DelayBounds, ReaderKind};
use crate::id::{ChannelId, ExecutorId, TaskId};

impl<F: Faults> Executor<F> {
    /// Sets the windows of the channels on which new tasks will send to tasks of the same process.
    /// With `is_alone`, no other process has executors of the app.
    pub(super) fn set_windows(&mut self, is_alone: bool) {
        // Simulators give no budget, and sometimes small windows.
        let memory = F::choose(Rare::ChannelMemory, self.memory, &[1, 50_000]);
        if memory == 0 {
            return;
        }
        let (here, channels) = (self.id, self.channels_by_reader());
        let window_to = |executor: ExecutorId| {
            let channels = channels.get(&executor).copied().unwrap_or_default();
            window(memory, channels)
        };
        for there in &mut self.tasks {
            let HostedTask { task, routes, .. } = there;
            task.set_input_window(window_to(here));
            task.set_windows(|slot| match routes[slot] {
                ChannelRoute::Local { .. } => window_to(here),
                ChannelRoute::Remote(executor) if is_alone => window_to(executor),
                ChannelRoute::Remote(_) => CHANNEL_WINDOW_BYTES,
            });
        }
    }

    /// Gives the channels of new tasks their windows by delay.
    pub(super) fn bound_delays(&mut self, is_alone: bool) {
        for HostedTask { task, routes, .. } in &mut self.tasks {
            let asking = task.asking_processors();
            task.bound_delays(|slot, channel| {
                let is_remote = match routes[slot] {
                    ChannelRoute::Remote(to) if self.without_receipts.contains(&to) => return None,
                    ChannelRoute::Remote(_) => !is_alone,
                    ChannelRoute::Local { .. } => false,
                };
                let bounds = delay_bounds(&self.program.graph, channel, is_remote, &asking);
                // In one process, each of these many tasks has a thread. Their delays are mostly
                // waits for a core, which small batches make longer. Their credit is small anyway.
                (!is_alone || bounds.target == CHANNEL_IN_FLIGHT_TARGET).then_some(bounds)
            });
        }
    }

    /// Says whether another executor sends receipts. If it does not, only credit limits what is
    /// sent to it: it would wait for more records than a small window has.
    pub(crate) fn expect_receipts(&mut self, from: ExecutorId, are_sent: bool) {
        if are_sent {
            self.without_receipts.remove(&from);
        } else if self.without_receipts.insert(from) {
            for HostedTask { task, routes, .. } in &mut self.tasks {
                task.forget_delays(
                    |slot| matches!(routes[slot], ChannelRoute::Remote(to) if to == from),
                );
            }
        }
    }

    /// How large the window of each channel can get on which another process sends, in bytes; none
    /// without a budget.
    pub(crate) fn largest_window(&self) -> Option<usize> {
        let from_elsewhere = |channel: &ChannelId| self.senders.get(*channel).is_none();
        let channels = self.receivers.channels().filter(from_elsewhere).count();
        (self.memory > 0).then(|| self.memory / WAITING_MEMORY_PARTS / channels.max(1))
    }

    /// How many channels lead to the tasks of each executor.
    fn channels_by_reader(&self) -> BTreeMap<ExecutorId, usize> {
        let graph = &self.program.graph;
        let mut channels: BTreeMap<ExecutorId, usize> = BTreeMap::new();
        for edge in &graph.edges {
            let mut inputs = vec![0_usize; task_count(graph, edge.to) as usize];
            graph.channels_of_edge(edge).for_each(|(_, to)| inputs[to as usize] += 1);
            for (index, inputs) in (0..).zip(inputs) {
                let task = TaskId { processor: edge.to, index };
                if let Some((executor, _)) = self.placement.get(&task) {
                    *channels.entry(*executor).or_default() += inputs;
                }
            }
        }
        channels
    }
}

fn delay_bounds(
    graph: &Graph,
    channel: ChannelId,
    is_remote: bool,
    asking: &[String],
) -> DelayBounds {
    let edge = &graph.edges[channel.edge as usize];
    let readers = edge.partitioner.receivers(channel.from, task_count(graph, edge.to)).len();
    let senders = task_count(graph, edge.from).max(1);
    let (shared, targets) = match readers {
        0 | 1 => (0, 1),
        _ => (READER_RECORDS_MIN, senders.div_ceil(CHANNELS_PER_STEP as u32)),
    };
    let asks = |id| graph.processor(id).is_some_and(|it| asking.contains(&it.uid));
    let reader = match asking {
        [] => ReaderKind::Plain,
        _ if asks(edge.to) => ReaderKind::Asking,
        _ if graph.edges.iter().any(|it| it.from == edge.to && asks(it.to)) => {
            ReaderKind::BeforeAsking
        }
        _ => ReaderKind::Plain,
    };
    DelayBounds {
        floor: shared.div_ceil(u64::from(senders)).max(CHANNEL_RECORDS_MIN),
        target: CHANNEL_IN_FLIGHT_TARGET * targets.min(CHANNEL_TARGETS_MAX),
        readers,
        is_remote,
        reader,
    }
}

/// The window of each of the channels that lead to an executor whose tasks can hold `memory` bytes.
fn window(memory: usize, channels: usize) -> usize {
    let share = memory / WAITING_MEMORY_PARTS / channels.max(1);
    // The batch that uses up the credit can be as large as the window.
    (share / 2).clamp(1, CHANNEL_WINDOW_BYTES)
}

#[cfg(test)]
mod tests {
    use alloc::sync::Arc;
    use alloc::vec::Vec;

    use super::*;
    use crate::common::limits::BATCH_BYTES_MIN;
    use crate::dataplane::executor::Program;
    use crate::dataplane::task::{QuarantinePolicy, TaskOptions};

    const GIB: usize = 1 << 30;

    /// The window in a job in one process that has this many threads, and on each of them a source,
    /// a task that reads all sources by key, and the sink of this task.
    fn window_with(tasks: usize, memory: usize) -> usize {
        window(memory / tasks, tasks + 1)
    }

    #[test]
    fn a_few_tasks_have_the_largest_window() {
        // The default of `--memory` on a machine with 4 GiB.
        assert!((1..=10).all(|tasks| window_with(tasks, GIB) == CHANNEL_WINDOW_BYTES));
    }

    #[test]
    fn what_waits_for_200_tasks_takes_less_than_half_of_their_memory() {
        // The same with 8 GiB.
        let memory = 2 * GIB;
        for tasks in 1..=200 {
            let window = window_with(tasks, memory);
            let waits = (tasks + 1) * (window + window.max(BATCH_BYTES_MIN));
            let with_buffers = 2 * waits;
            assert!(with_buffers < memory / tasks / 2, "{tasks} tasks: {with_buffers} bytes");
        }
    }

    /// The share of each channel from other processes, if this many channels lead to an executor.
    fn share(memory: usize, from_here: u32, from_elsewhere: u32) -> Option<usize> {
        let options = TaskOptions { align: true, quarantine: QuarantinePolicy::Keep };
        let program = Program { graph: Graph::default(), factories: Vec::new(), options };
        let mut executor: Executor = Executor::new(ExecutorId(0), Arc::new(program), memory);
        let channel = |from| ChannelId { edge: 0, from, to: 0 };
        executor.receivers.add(0, (0..from_here + from_elsewhere).map(channel));
        (0..from_here).for_each(|from| executor.senders.add(1 + from as usize, [channel(from)]));
        // It also sends to other processes.
        executor.senders.add(0, [ChannelId { edge: 1, from: 0, to: 0 }]);
        executor.largest_window()
    }

    #[test]
    fn channels_from_other_processes_share_an_eighth_of_the_memory() {
        assert_eq!(share(GIB, 0, 1), Some(GIB / 8));
        assert_eq!(share(GIB, 3, 4), Some(GIB / 32));
        assert_eq!(share(GIB, 3, 0), Some(GIB / 8), "nothing comes from elsewhere");
        assert_eq!(share(0, 3, 4), None, "there is no budget");
    }
}
