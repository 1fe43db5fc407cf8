//! Standard input and pipes. They can be read only once, and a read may wait for ever: a thread
//! reads, and the source takes the bytes from a queue.

use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::sync::LazyLock;
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};
use std::thread;

/// Bytes per read: what a pipe holds.
const BLOCK_BYTES: usize = 64 * 1_024;
/// Size of the queue, 512 KiB. When it is full, the thread waits, and so does the writer.
const QUEUE_BLOCKS: usize = 8;

/// The number of the file system in which the kernel writes files.
static PROC: LazyLock<Option<u64>> = LazyLock::new(|| {
    #[cfg(target_os = "linux")]
    let is_there =
        rustix::fs::statfs("/proc").is_ok_and(|it| it.f_type == rustix::fs::PROC_SUPER_MAGIC);
    #[cfg(not(target_os = "linux"))]
    let is_there = false;
    fs::metadata("/proc").ok().filter(|_| is_there).map(|found| found.dev())
});

/// True for what has other content when it is read again: standard input, called `-`, pipes,
/// terminals, and files that the kernel writes.
pub(crate) fn is_once(path: &str) -> bool {
    let is_other = |metadata: Metadata| is_stream(&metadata) || is_from_kernel(&metadata);
    path == "-" || fs::metadata(path).is_ok_and(is_other)
}

/// True for standard input and for paths of pipes and terminals, which a thread has to read.
pub(super) fn may_wait(path: &str) -> bool {
    path == "-" || fs::metadata(path).is_ok_and(|metadata| is_stream(&metadata))
}

/// True for a file such as `/proc/meminfo`. The kernel writes it while it is read, so its length is
/// not known before.
pub(super) fn is_from_kernel(metadata: &Metadata) -> bool {
    metadata.is_file() && metadata.len() == 0 && *PROC == Some(metadata.dev())
}

/// True for pipes, terminals and other streams.
pub(super) fn is_stream(metadata: &Metadata) -> bool {
    let kind = metadata.file_type();
    kind.is_fifo() || kind.is_char_device() || kind.is_socket()
}

/// True if the path is the standard input of this process, whatever that is.
pub(crate) fn is_stdin(path: &str) -> bool {
    matches!(path, "-" | "/dev/stdin" | "/dev/fd/0" | "/proc/self/fd/0")
}

/// A pipe that is being read.
#[derive(Debug)]
pub(crate) struct Once {
    blocks: Receiver<io::Result<Vec<u8>>>,
    block: Vec<u8>,
    /// How much of `block` has been given.
    given: usize,
}

impl Once {
    pub(super) fn open(path: &str) -> io::Result<Self> {
        let own = path.to_owned();
        Self::start(path, move || match is_stdin(&own) {
            true => Ok(Box::new(io::stdin())),
            false => Ok(Box::new(File::open(&own)?)),
        })
    }

    /// Starts the thread. It calls `open`, so that may block.
    pub(crate) fn start(
        name: &str,
        open: impl FnOnce() -> io::Result<Box<dyn Read + Send>> + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, blocks) = sync_channel(QUEUE_BLOCKS);
        thread::Builder::new().name(format!("read {name}")).spawn(move || {
            let result = open().and_then(|mut stream| {
                loop {
                    let mut block = vec![0; BLOCK_BYTES];
                    let read = match stream.read(&mut block) {
                        Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                        read => read?,
                    };
                    block.truncate(read);
                    // Sending fails only if the source no longer exists.
                    if read == 0 || sender.send(Ok(block)).is_err() {
                        return Ok(());
                    }
                }
            });
            if let Err(error) = result {
                let _ = sender.send(Err(error));
            }
        })?;
        Ok(Self { blocks, block: Vec::new(), given: 0 })
    }

    /// The next bytes; 0 at the end, and `WouldBlock` if there are none yet.
    pub(crate) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.given == self.block.len() {
            // Emptied first: if there are no bytes yet, the old ones must not be given again.
            (self.block, self.given) = (Vec::new(), 0);
            self.block = match self.blocks.try_recv() {
                Ok(block) => block?,
                Err(TryRecvError::Disconnected) => Vec::new(),
                Err(TryRecvError::Empty) => return Err(io::ErrorKind::WouldBlock.into()),
            };
        }
        let len = buffer.len().min(self.block.len() - self.given);
        buffer[..len].copy_from_slice(&self.block[self.given..self.given + len]);
        self.given += len;
        Ok(len)
    }
}
