//! Memory that two processes share.
//!
//! The peer can change every byte at any time: it may have a defect. So nothing here lends the
//! memory as a slice. Words are atomic, and other bytes are copied before anything looks at them.
//! The file is sealed against another size, because an access behind its end would kill this
//! process (SIGBUS).

#![expect(unsafe_code, reason = "there is no safe way to map memory that others can change")]

use std::ffi::c_void;
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, OwnedFd};
use std::ptr::{NonNull, copy_nonoverlapping, null_mut};
use std::sync::atomic::AtomicU64;

use rustix::fs::fstat;
use rustix::mm::{MapFlags, ProtFlags, mmap, munmap};

use super::system::{is_sealed, sealed_file};

/// A file without a name that consists of memory, mapped into this process.
pub(super) struct Memory {
    start: NonNull<u8>,
    len: usize,
}

impl Memory {
    /// Creates a file of this length, which is all zeros and takes memory only where it is used.
    pub(super) fn create(len: usize) -> io::Result<(Self, OwnedFd)> {
        let file = sealed_file(len)?;
        Ok((Self::open(&file, len)?, file))
    }

    /// Maps a file of the peer, if it has this length and keeps it.
    pub(super) fn open(file: impl AsFd, len: usize) -> io::Result<Self> {
        let file = file.as_fd();
        if !is_sealed(file)? || usize::try_from(fstat(file)?.st_size) != Ok(len) {
            let text = "the peer offers memory of another size, or could change its size";
            return Err(io::Error::new(ErrorKind::InvalidData, text));
        }
        let access = ProtFlags::READ | ProtFlags::WRITE;
        // SAFETY: the kernel chooses a free place, so no other memory changes.
        let start = unsafe { mmap(null_mut(), len, access, MapFlags::SHARED, file, 0)? };
        let start = NonNull::new(start.cast()).ok_or(ErrorKind::OutOfMemory)?;
        Ok(Self { start, len })
    }

    /// The address of a range of bytes.
    ///
    /// # Panics
    /// If the range is not inside of the memory.
    fn range(&self, at: usize, len: usize) -> *mut u8 {
        assert!(at <= self.len && len <= self.len - at, "the range is inside of the memory");
        // SAFETY: the result is inside of the mapping, or directly behind it.
        unsafe { self.start.as_ptr().add(at) }
    }

    /// The word that begins at this byte, a multiple of eight.
    pub(super) fn word(&self, at: usize) -> &AtomicU64 {
        assert!(at.is_multiple_of(size_of::<AtomicU64>()), "the word is aligned");
        let word = self.range(at, size_of::<AtomicU64>());
        // SAFETY: the mapping begins at a page, so the word is aligned. It exists as long as
        // `self`. An atomic word may change at any time, and all its values are valid.
        unsafe { AtomicU64::from_ptr(word.cast()) }
    }

    /// Copies bytes into the memory.
    pub(super) fn write(&self, at: usize, bytes: &[u8]) {
        let to = self.range(at, bytes.len());
        // SAFETY: both ranges exist. They do not overlap, because nothing borrows this memory. If
        // the peer changes these bytes at the same time, it only harms what it reads.
        unsafe { copy_nonoverlapping(bytes.as_ptr(), to, bytes.len()) }
    }

    /// The same for many bytes that another core reads next. They do not enter the cache of this
    /// one.
    ///
    /// An ordinary store first has to take its cache line away from the core that has read it last.
    /// On an AMD EPYC, such a copy reached 2 to 22 GB/s, depending on which two cores took part,
    /// and requests for the lines ahead of it gained nothing. This one reached 13 to 18 GB/s.
    #[cfg(target_arch = "x86_64")]
    pub(super) fn write_past_cache(&self, at: usize, bytes: &[u8]) {
        use std::arch::x86_64::{__m128i, _mm_loadu_si128, _mm_sfence, _mm_stream_si128};
        const WORD: usize = size_of::<__m128i>();

        assert!(at.is_multiple_of(WORD), "the range is aligned");
        let to = self.range(at, bytes.len()).cast::<__m128i>();
        let (words, rest) = bytes.as_chunks::<WORD>();
        // SAFETY: as in `write`, and the mapping begins at a page, so each store is aligned. The
        // fence completes the stores before anything else can use this memory.
        unsafe {
            for (number, word) in words.iter().enumerate() {
                _mm_stream_si128(to.add(number), _mm_loadu_si128(word.as_ptr().cast()));
            }
            _mm_sfence();
        }
        self.write(at + words.len() * WORD, rest);
    }

    /// Other processors copy as usual.
    #[cfg(not(target_arch = "x86_64"))]
    pub(super) fn write_past_cache(&self, at: usize, bytes: &[u8]) {
        self.write(at, bytes);
    }

    /// Appends a copy of bytes in the memory to a buffer.
    pub(super) fn read(&self, at: usize, len: usize, buffer: &mut Vec<u8>) {
        let from = self.range(at, len);
        buffer.reserve(len);
        let held = buffer.len();
        // SAFETY: there is room for `len` more bytes, and the buffer is not in this memory. If the
        // peer changes the bytes at the same time, the copy has any bytes, all of which are valid.
        // They are read only here, so that later checks see what later code uses.
        unsafe {
            copy_nonoverlapping(from, buffer.as_mut_ptr().add(held), len);
            buffer.set_len(held + len);
        }
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        let start: *mut c_void = self.start.as_ptr().cast();
        // SAFETY: this is the whole mapping, and nothing can borrow it any more. It cannot fail.
        let _ = unsafe { munmap(start, self.len) };
    }
}

#[cfg(test)]
mod tests {
    use rustix::fs::{MemfdFlags, ftruncate, memfd_create};

    use std::sync::atomic::Ordering;

    use super::*;

    const LEN: usize = 10_000;

    #[test]
    fn both_sides_see_the_same_bytes() {
        let (here, file) = Memory::create(LEN).expect("there is memory");
        let there = Memory::open(&file, LEN).expect("it is sealed");
        here.write(LEN - 3, b"end");
        let mut read = b"the ".to_vec();
        there.read(LEN - 3, 3, &mut read);
        assert_eq!(read, b"the end");
        there.word(8).store(7, Ordering::Relaxed);
        assert_eq!(here.word(8).load(Ordering::Relaxed), 7);
        drop((here, file));
        assert_eq!(there.word(8).load(Ordering::Relaxed), 7, "it outlives its creator");
    }

    #[test]
    fn bytes_that_pass_the_cache_arrive_whatever_their_length() {
        let (memory, _file) = Memory::create(LEN).expect("there is memory");
        let bytes: Vec<u8> = (1..=200).collect();
        for len in 0..bytes.len() {
            memory.write(64, &[0; 200]);
            memory.write_past_cache(64, &bytes[1..=len]);
            let mut read = Vec::new();
            memory.read(64, len + 1, &mut read);
            assert_eq!(read, [&bytes[1..=len], &[0]].concat());
        }
    }

    #[test]
    fn the_file_keeps_its_size_and_others_are_refused() {
        let (_memory, file) = Memory::create(LEN).expect("there is memory");
        for len in [0, LEN as u64 - 1, LEN as u64 + 1] {
            ftruncate(&file, len).expect_err("it is sealed");
        }
        assert!(Memory::open(&file, LEN + 1).is_err(), "it is shorter");
        let open = memfd_create("open", MemfdFlags::ALLOW_SEALING).expect("there is memory");
        ftruncate(&open, LEN as u64).expect("it is not sealed");
        assert!(Memory::open(&open, LEN).is_err(), "its owner could cut it");
        let (socket, _peer) = std::os::unix::net::UnixStream::pair().expect("two sockets");
        assert!(Memory::open(&socket, LEN).is_err(), "it is not a file");
    }

    #[test]
    #[should_panic(expected = "inside of the memory")]
    fn no_byte_behind_the_end_is_read() {
        let (memory, _file) = Memory::create(LEN).expect("there is memory");
        memory.read(LEN - 3, 4, &mut Vec::new());
    }

    #[test]
    #[should_panic(expected = "inside of the memory")]
    fn no_length_overflows() {
        let (memory, _file) = Memory::create(LEN).expect("there is memory");
        memory.read(1, usize::MAX, &mut Vec::new());
    }
}
