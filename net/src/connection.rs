//! The two tasks of a connection: one reads, one writes.

use std::cell::Cell;
use std::io::ErrorKind;
use std::rc::Rc;
use std::time::Duration;

use gear_core::cluster::host::process::ProcessInput;
use gear_core::id::ConnectionId;
use gear_core::protocol::wire::follower::Follower;
use tokio::sync::Notify;
use tokio::sync::mpsc::{Sender, UnboundedSender};
use tokio::time::{Instant, sleep, timeout};

use crate::driver::{ReadHalf, WriteHalf};
use crate::event_loop::SocketEvent;
use crate::halves;
use crate::outbox::{Chunk, Outbox};
use crate::pool::Pool;
use crate::runtime::requeue;

/// How long a closed connection may take to deliver the data that was written before.
pub(crate) const LINGER: Duration = Duration::from_secs(1);

/// How long the beginning of a payload waits for its end. It is much less than the silence after
/// which a link gives up a connection, so that a slow one does not seem silent.
const PAYLOAD_PATIENCE: Duration = Duration::from_millis(10);

/// While the time slices of the process are short, no more is read from a connection if this much
/// waits for the loop. A batch is longer, and some messages together are shorter.
const WAITING_BYTES: usize = 16 * 1_024;
/// After this many waits for the loop, the process gets one more time slice before the next read.
/// Most tasks take one item in a time slice, and watermarks and barriers are items, too. Without
/// such turns, more and more batches would wait behind them.
const WAITS_PER_SLICE: u32 = 32;

/// What was read from a connection, and waits for the loop.
#[derive(Debug)]
pub(crate) struct Waiting {
    bytes: Cell<usize>,
    /// No more is read while this many bytes wait.
    most: Cell<usize>,
    taken: Notify,
}

impl Waiting {
    pub(crate) fn new() -> Self {
        Self { bytes: Cell::new(0), most: Cell::new(WAITING_BYTES), taken: Notify::new() }
    }

    /// The loop takes a piece of this length. `is_quick` means that the time slices of its process
    /// are short.
    ///
    /// Most tasks take one batch a time slice. If more came between two time slices, the others
    /// would pile up until the sender has no credit left, and each batch would leave the cache
    /// before its turn. If time slices are long, this costs little in comparison. Then everything
    /// is read as soon as it comes, because the window of a channel depends on how long its batches
    /// wait for the task.
    pub(crate) fn take(&self, bytes: usize, is_quick: bool) {
        self.bytes.set(self.bytes.get() - bytes);
        // Otherwise only the queue of the loop limits what is read.
        self.most.set(if is_quick { WAITING_BYTES } else { usize::MAX });
        self.taken.notify_one();
    }

    fn add(&self, bytes: usize) {
        self.bytes.set(self.bytes.get() + bytes);
    }

    fn has_room(&self) -> bool {
        self.bytes.get() < self.most.get()
    }

    /// Waits until more can be read.
    async fn room(&self) {
        while !self.has_room() {
            self.taken.notified().await;
        }
    }
}

/// Passes received data to the loop, one piece at a time, until the connection ends.
///
/// If the end of a long payload is missing, its beginning waits in the next buffer. So the payload
/// begins a piece, and the process can keep the buffer.
///
/// If too much waits for the loop, more is read when the loop has taken it.
pub(crate) async fn read<R: ReadHalf, T: crate::Transport>(
    mut half: R,
    connection: ConnectionId,
    pool: Rc<Pool>,
    events: Sender<SocketEvent<T>>,
    waiting: Rc<Waiting>,
) {
    let size = pool.read_size(half.part_bytes());
    let mut buffer = pool.take_read(size);
    let mut follower = Follower::new(size);
    let (mut passed, mut waits) = (Instant::now(), 0_u32);
    let refused = loop {
        let before = buffer.len();
        match halves::read(&mut half, &mut buffer).await {
            Ok(0) => break None,
            // A broken connection is normal, but the user should know of a peer that is not from
            // this cluster.
            Err(error) => {
                break (error.kind() == ErrorKind::InvalidData).then(|| error.to_string());
            }
            Ok(_) => {}
        }
        let mut kept = follower.pass(&buffer[before..]);
        if kept == buffer.len() {
            if passed.elapsed() < PAYLOAD_PATIENCE {
                continue;
            }
            follower.let_go();
            kept = 0;
        }
        let bytes = pool.hand_over(&mut buffer, kept, size);
        waiting.add(bytes.len());
        if events.send(SocketEvent::Received { connection, bytes }).await.is_err() {
            return;
        }
        if !waiting.has_room() {
            waiting.room().await;
            waits = waits.wrapping_add(1);
            if waits.is_multiple_of(WAITS_PER_SLICE) {
                requeue().await;
            }
        }
        passed = Instant::now();
    };
    // Both fail if the loop has ended, which does no harm.
    if !buffer.is_empty() {
        waiting.add(buffer.len());
        let _ = events.send(SocketEvent::Received { connection, bytes: buffer }).await;
    }
    let _ = events.send(SocketEvent::Closed { connection, refused }).await;
}

/// Writes the content of the outbox, until it is closed and empty.
pub(crate) async fn write<W: WriteHalf>(
    mut half: W,
    connection: ConnectionId,
    outbox: Rc<Outbox>,
    pool: Rc<Pool>,
    completions: UnboundedSender<ProcessInput>,
) {
    let (mut written, mut spare) = (0, Vec::new());
    while let Some(mut chunk) = outbox.next(written).await {
        written = chunk.len();
        let done = match &mut chunk {
            Chunk::Bytes(bytes) => halves::write_all(&mut half, bytes).await,
            Chunk::Frames(frames) => halves::write_frames(&mut half, frames, &mut spare).await,
        };
        if done.is_err() {
            // The last data of the peer may still be unread, so the reader gets this much time to
            // end the connection itself.
            sleep(LINGER).await;
            let _ = completions.send(ProcessInput::Closed { connection });
            return;
        }
        if let Chunk::Bytes(bytes) = chunk {
            pool.give_written(bytes);
        }
    }
    // This fails if the peer has ended the connection already, which does no harm.
    let _ = halves::shutdown(&mut half).await;
}

/// Runs a writer to its end. Once the outbox is closed, the writer has only `LINGER` left.
pub(crate) async fn lingering(writing: impl Future<Output = ()>, closed: Rc<Outbox>) {
    tokio::pin!(writing);
    tokio::select! {
        biased;
        () = &mut writing => return,
        () = closed.closed() => {}
    }
    let _ = timeout(LINGER, writing).await;
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::future::poll_fn;
    use std::io;
    use std::task::{Context, Poll};

    use gear_core::common::limits::BATCH_BYTES;
    use gear_core::id::{Attempt, ChannelId, Epoch};
    use gear_core::protocol::wire::frame::{FrameHeader, FrameKind, HEADER_BYTES, encode};
    use gear_core::protocol::wire::stream::encode_entry;
    use gear_core::protocol::wire::{Decoder, WireEntry};
    use tokio::io::{AsyncWriteExt as _, DuplexStream, duplex};
    use tokio::sync::mpsc::channel;

    use super::*;
    use crate::halves::TokioRead;
    use crate::tcp::Tcp;

    /// A frame with a full batch.
    fn frame(number: u64) -> Vec<u8> {
        let header = FrameHeader {
            kind: FrameKind::Batch,
            timed: false,
            channel: ChannelId::default(),
            attempt: Attempt(1),
            number,
            epoch: Epoch(1),
            count: 1,
        };
        let mut bytes = Vec::new();
        encode(&header, &vec![number as u8; BATCH_BYTES], &mut bytes).expect("it is short");
        bytes
    }

    /// The pieces that the loop gets from a connection.
    async fn received(half: DuplexStream) -> Vec<Vec<u8>> {
        let (events, mut queue) = channel::<SocketEvent<Tcp>>(1);
        let (pool, waiting) = (Rc::new(Pool::new(256 * 1_024)), Rc::new(Waiting::new()));
        let reading = read(TokioRead(half), ConnectionId(1), pool, events, Rc::clone(&waiting));
        let receiving = async {
            let mut pieces = Vec::new();
            while let Some(SocketEvent::Received { bytes, .. }) = queue.recv().await {
                waiting.take(bytes.len(), true);
                pieces.push(bytes);
            }
            pieces
        };
        tokio::join!(reading, receiving).1
    }

    #[tokio::test]
    async fn a_payload_stays_in_the_buffer_into_which_it_was_read() {
        const FRAMES: usize = 10;
        let sent: Vec<u8> = (0..FRAMES as u64).flat_map(frame).collect();
        let (mut peer, half) = duplex(sent.len());
        peer.write_all(&sent).await.expect("there is room");
        drop(peer);
        let mut decoder = Decoder::new();
        decoder.admit();
        let mut stayed = Vec::new();
        for mut bytes in received(half).await {
            let place = bytes.as_ptr();
            decoder.adopt(&mut bytes);
            let mut rest = bytes.as_slice();
            while let Some(entry) = decoder.next(&mut rest).expect("they are entries") {
                let WireEntry::Frame { payload, .. } = entry else { panic!("{entry:?}") };
                stayed.push(payload.as_ptr() == place);
            }
        }
        // The first payload came in one piece with its head.
        assert_eq!(stayed, [vec![false], vec![true; FRAMES - 1]].concat());
    }

    /// A half in which data of these lengths waits, each for a read of its own.
    struct Reads(VecDeque<usize>);

    impl ReadHalf for Reads {
        fn poll_read(
            &mut self,
            _: &mut Context<'_>,
            buffer: &mut Vec<u8>,
        ) -> Poll<io::Result<usize>> {
            let len = self.0.pop_front().unwrap_or(0);
            buffer.resize(buffer.len() + len, 1);
            Poll::Ready(Ok(len))
        }
    }

    #[tokio::test]
    async fn a_quick_process_gets_one_batch_at_a_time_and_a_slow_one_all() {
        let (events, mut queue) = channel::<SocketEvent<Tcp>>(16);
        let (pool, waiting) = (Rc::new(Pool::new(256 * 1_024)), Rc::new(Waiting::new()));
        let half = Reads([vec![100, 100], vec![BATCH_BYTES; 64]].concat().into());
        let reading = read(half, ConnectionId(1), pool, events, Rc::clone(&waiting));
        let mut reading = Box::pin(reading);
        let mut pieces = Vec::new();
        for is_quick in [true, true, false, false, true, true] {
            let polled = poll_fn(|context| Poll::Ready(reading.as_mut().poll(context)));
            assert!(polled.await.is_pending());
            pieces.push(queue.len());
            while let Ok(SocketEvent::Received { bytes, .. }) = queue.try_recv() {
                waiting.take(bytes.len(), is_quick);
            }
        }
        // Short pieces do not count, and the queue has room for 16.
        assert_eq!(pieces, [3, 1, 1, 16, 16, 1]);
    }

    #[tokio::test]
    async fn a_quick_process_sometimes_gets_a_turn_without_a_new_batch() {
        const WAITS: usize = WAITS_PER_SLICE as usize;
        let (events, mut queue) = channel::<SocketEvent<Tcp>>(16);
        let (pool, waiting) = (Rc::new(Pool::new(256 * 1_024)), Rc::new(Waiting::new()));
        let half = Reads(vec![BATCH_BYTES; 2 * WAITS].into());
        let reading = read(half, ConnectionId(1), pool, events, Rc::clone(&waiting));
        let mut reading = Box::pin(reading);
        let mut pieces = Vec::new();
        for _ in 0..WAITS + 2 {
            let polled = poll_fn(|context| Poll::Ready(reading.as_mut().poll(context)));
            assert!(polled.await.is_pending());
            pieces.push(queue.len());
            while let Ok(SocketEvent::Received { bytes, .. }) = queue.try_recv() {
                waiting.take(bytes.len(), true);
            }
        }
        assert_eq!(pieces, [vec![1; WAITS], vec![0, 1]].concat());
    }

    #[tokio::test]
    async fn everything_that_comes_is_passed_on_in_order() {
        let mut sent = Vec::new();
        for number in 0..6 {
            sent.extend(frame(number));
            encode_entry(9, &vec![7_u8; 60 * number as usize], &mut sent).expect("it is short");
        }
        // The connection ends in the middle of a payload.
        sent.extend(&frame(6)[..30_000]);
        for room in [1_000, 30_000, 1_000_000] {
            let (mut peer, half) = duplex(room);
            let writing = async {
                peer.write_all(&sent).await.expect("it is read");
                drop(peer);
            };
            let ((), pieces) = tokio::join!(writing, received(half));
            assert!(pieces.concat() == sent, "with room for {room} bytes");
        }
    }

    #[tokio::test]
    async fn a_payload_that_comes_slowly_is_passed_on_in_parts() {
        let sent = frame(1);
        let (mut peer, half) = duplex(sent.len());
        let writing = async {
            for part in [&sent[..HEADER_BYTES + 1_000], &sent[HEADER_BYTES + 1_000..][..2_000]] {
                peer.write_all(part).await.expect("there is room");
                sleep(10 * PAYLOAD_PATIENCE).await;
            }
            drop(peer);
        };
        let ((), pieces) = tokio::join!(writing, received(half));
        let sizes: Vec<usize> = pieces.iter().map(Vec::len).collect();
        assert_eq!(sizes, [HEADER_BYTES, 3_000]);
    }
}
