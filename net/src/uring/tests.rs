//! What the conformance suite does not reach: dropped operations, many connections, old kernels.

use std::future::poll_fn;
use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use gear_core::protocol::wire::frame::HEADER_BYTES;
use tokio::task::{JoinSet, yield_now};
use tokio::time::{sleep, timeout};

use super::*;
use crate::conformance::{self, CASES, Case};
use crate::halves;
use crate::runtime::{Runtime, settle};

/// Far longer than anything here takes.
const PATIENCE: Duration = Duration::from_secs(60);

/// Tells the reader and `.ci/run` that this test has not run. The harness would hide `eprintln!`.
fn skip(reason: impl std::fmt::Display) {
    let line = format!("SKIPPED {}: {reason}\n", std::thread::current().name().unwrap_or_default());
    let _ = io::Write::write_all(&mut io::stderr(), line.as_bytes());
}

/// A runtime for each mode that this machine allows.
fn runtimes() -> impl Iterator<Item = Runtime> {
    [Mode::Deferred, Mode::Interrupting]
        .into_iter()
        .filter_map(|mode| Runtime::on_ring(mode).inspect_err(|error| skip(error)).ok())
}

fn in_each_mode(test: impl AsyncFn()) {
    for runtime in runtimes() {
        runtime.block_on(async { timeout(PATIENCE, test()).await }).expect("it comes to an end");
    }
}

async fn listener() -> UringAccepting {
    Uring::default().listen(&Address("127.0.0.1:0".into())).await.expect("there is a port")
}

async fn pair() -> [Connection<Uring>; 2] {
    let mut listener = listener().await;
    let dialed = Uring::default().dial(&listener.address()).await.expect("it listens");
    [dialed, listener.accept().await.expect("it was dialled")]
}

fn operations() -> usize {
    current_ring().expect("the test runs on one").operations()
}

/// Starts a read, and does not wait for it.
async fn begin_read(read: &mut UringRead, buffer: &mut Vec<u8>) {
    assert!(poll_fn(|context| Poll::Ready(read.poll_read(context, buffer))).await.is_pending());
}

/// Writes the frame until a write has to wait, because the peer does not read.
async fn fill(write: &mut UringWrite, frame: &OutgoingFrame) {
    let frames = std::slice::from_ref(frame);
    let mut spare = Vec::new();
    let stuck = Duration::from_millis(100);
    while let Ok(written) = timeout(stuck, halves::write_frames(write, frames, &mut spare)).await {
        written.expect("the peer is there");
    }
}

fn frame() -> OutgoingFrame {
    OutgoingFrame { head: [1; HEADER_BYTES], payload: Arc::new(vec![2; 1_000_000]) }
}

#[test]
fn the_ring_of_older_kernels_conforms() {
    let Ok(runtime) = Runtime::on_ring(Mode::Interrupting) else { return };
    runtime.block_on(async {
        for case in CASES.into_iter().filter(|case| *case != Case::Refused) {
            let (transport, mut listener) = (Uring::default(), listener().await);
            let address = listener.address();
            let sides = tokio::join!(
                conformance::listen::<Uring>(case, &mut listener),
                conformance::dial(case, &transport, &address),
            );
            assert_eq!(sides, (Ok(()), Ok(())));
        }
    });
}

#[test]
fn the_ring_keeps_the_memory_of_a_dropped_half_until_the_kernel_has_finished() {
    in_each_mode(async || {
        let [(mut read, mut write), _peer] = pair().await;
        let frame = frame();
        fill(&mut write, &frame).await;
        drop(write);
        sleep(Duration::from_millis(10)).await;
        begin_read(&mut read, &mut Vec::with_capacity(100)).await;
        assert_eq!((operations(), Arc::strong_count(&frame.payload)), (2, 2));
        drop(read);
        while operations() > 0 {
            yield_now().await;
        }
        assert_eq!(Arc::strong_count(&frame.payload), 1);
    });
}

#[test]
fn a_dropped_write_does_not_reach_the_next_socket_with_the_same_number() {
    in_each_mode(async || {
        let [(read, mut write), _peer] = pair().await;
        let next = std::net::TcpListener::bind("127.0.0.1:0").expect("there is a port");
        let begun = poll_fn(|context| Poll::Ready(write.poll_write(context, &mut vec![1], 0)));
        assert!(begun.await.is_pending());
        // The kernel has not seen the write yet.
        drop((read, write));
        let mut dialed = TcpStream::connect(next.local_addr().expect("it is bound")).expect("open");
        while operations() > 0 {
            yield_now().await;
        }
        dialed.write_all(&[2]).expect("it is open");
        let mut first = [0];
        next.accept().expect("it was dialled").0.peek(&mut first).expect("a byte has come");
        assert_eq!(first, [2]);
    });
}

#[test]
fn a_runtime_that_is_dropped_ends_its_operations_and_frees_their_memory() {
    for runtime in runtimes() {
        let frame = frame();
        let (halves, peer) = runtime.block_on(async {
            let [(mut read, mut write), peer] = pair().await;
            begin_read(&mut read, &mut Vec::with_capacity(100)).await;
            fill(&mut write, &frame).await;
            ((read, write), peer)
        });
        // The halves may outlive their runtime.
        drop(runtime);
        assert_eq!(Arc::strong_count(&frame.payload), 2);
        drop((halves, peer));
        assert_eq!(Arc::strong_count(&frame.payload), 1);
    }
}

#[test]
fn a_connection_that_is_not_read_stops_its_writer_and_no_other_connection() {
    in_each_mode(async || {
        let [(_read, mut write), (mut unread, _write)] = pair().await;
        begin_read(&mut unread, &mut Vec::with_capacity(100)).await;
        fill(&mut write, &frame()).await;
        assert_eq!(operations(), 2, "one read has ended, and one write waits");
        let [(_read, mut write), (mut read, _write)] = pair().await;
        let (mut sent, mut came) = (vec![3; 10_000_000], Vec::with_capacity(10_000_000));
        let reading = async {
            while came.len() < came.capacity() {
                assert_ne!(halves::read(&mut read, &mut came).await.expect("it is open"), 0);
            }
        };
        tokio::join!(halves::write_all(&mut write, &mut sent), reading).0.expect("it is read");
        assert!(came == sent);
    });
}

#[test]
fn a_read_of_an_empty_socket_waits_outside_of_the_ring() {
    in_each_mode(async || {
        let [(read_back, mut write), (mut read, _write)] = pair().await;
        let mut came = Vec::with_capacity(10);
        let short = Duration::from_millis(10);
        assert!(timeout(short, halves::read(&mut read, &mut came)).await.is_err());
        while operations() > 0 {
            begin_read(&mut read, &mut came).await;
            yield_now().await;
        }
        // The end comes together with the data, so epoll reports both only once.
        halves::write_all(&mut write, &mut vec![1, 2]).await.expect("there is room");
        drop((read_back, write));
        assert_eq!(halves::read(&mut read, &mut came).await.ok(), Some(2));
        assert_eq!(halves::read(&mut read, &mut came).await.ok(), Some(0));
    });
}

#[test]
fn more_operations_than_the_queues_of_the_kernel_hold_all_end() {
    in_each_mode(async || {
        let mut pairs = Vec::new();
        // Four operations each, and few enough sockets for a limit of 1,024 files.
        for _ in 0..200 {
            pairs.push(pair().await);
        }
        let mut tasks = JoinSet::new();
        for (name, pair) in (0_u8..).zip(pairs) {
            for (mut read, mut write) in pair {
                tasks.spawn_local(async move {
                    let (mut sent, mut came) = (vec![name], Vec::with_capacity(1));
                    let (written, read) = tokio::join!(
                        halves::write_all(&mut write, &mut sent),
                        halves::read(&mut read, &mut came),
                    );
                    written.is_ok() && read.is_ok() && came == [name]
                });
            }
        }
        assert_eq!(tasks.join_all().await, [true; 400]);
    });
}

#[test]
fn all_that_waits_is_written_between_two_turns() {
    in_each_mode(async || {
        let [(_read, mut write), _peer] = pair().await;
        let written = Rc::new(std::cell::Cell::new(0));
        let counted = Rc::clone(&written);
        let turns = async move {
            tokio::task::spawn_local(async move {
                for _ in 0..10 {
                    halves::write_all(&mut write, &mut vec![1; 100]).await.expect("there is room");
                    counted.set(counted.get() + 1);
                }
            });
            settle().await;
        };
        crate::runtime::spawned(turns).await;
        assert_eq!(written.get(), 10);
    });
}

#[test]
fn a_socket_wakes_a_sleeping_thread_without_the_signal_of_the_ring() {
    let Ok(runtime) = Runtime::on_ring(Mode::Deferred) else { return };
    let test = async {
        current_ring().expect("the test runs on one").silence_bell();
        let mut listener = listener().await;
        let mut peer = TcpStream::connect(listener.address().0).expect("it listens");
        let (mut read, mut write) = listener.accept().await.expect("it was dialled");
        let mut came = Vec::with_capacity(10);
        for _ in 0..3 {
            let later = async {
                sleep(Duration::from_millis(20)).await;
                peer.write_all(&[1]).expect("there is room");
            };
            assert_eq!(tokio::join!(halves::read(&mut read, &mut came), later).0.ok(), Some(1));
        }
        // More than the sockets hold, so the write has to wait for room.
        let mut sent = vec![2; 20_000_000];
        peer.set_nonblocking(true).expect("it is open");
        let reading = async {
            loop {
                sleep(Duration::from_millis(5)).await;
                io::copy(&mut peer, &mut io::sink()).expect_err("it would have to wait");
            }
        };
        tokio::select! {
            written = halves::write_all(&mut write, &mut sent) => written.expect("it is read"),
            () = reading => {}
        }
    };
    runtime.block_on(async { timeout(PATIENCE, test).await }).expect("the thread is woken");
}

#[tokio::test]
async fn the_transport_says_what_to_do_outside_of_its_runtime() {
    let listener = listener().await;
    let error = Uring::default().dial(&listener.address()).await.err().expect("it has no ring");
    assert!(error.to_string().contains("Runtime::sockets"), "{error}");
}
