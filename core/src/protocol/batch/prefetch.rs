//! Asks the processor for cache lines before they are used.

/// Bytes of a cache line.
const LINE: usize = 64;
/// How many bytes ahead of the writer lines are requested: about ten records of 100 bytes. In the
/// time that these take, a line arrives from another core. The buffer of a batch has more room than
/// this beyond a full batch, unless there are many readers. A request beyond a buffer does no harm.
const AHEAD: usize = 1_024;

/// Requests two lines ahead of the content of `buffer`. A record of 100 bytes writes to two lines.
/// The copy of a longer record has enough stores in flight without help.
///
/// When a buffer comes back from a reader on another core, its lines are in that core's cache, and
/// stores wait for each other in their order. If the lines are requested in time, they arrive while
/// records are created.
#[inline(always)]
pub(crate) fn for_writing(buffer: &[u8]) {
    let at = buffer.as_ptr_range().end.wrapping_add(AHEAD);
    write(at);
    write(at.wrapping_add(LINE));
}

/// Requests the lines in which a value begins and ends. An address without a value does no harm, so
/// the caller does not check it.
///
/// A processor also waits for several loads at the same time, but only for those that are among the
/// next few hundred instructions. Requests do not count there.
#[inline(always)]
pub(crate) fn for_reading<T>(value: *const T) {
    let at = value.cast::<u8>();
    read(at);
    if align_of::<T>() < LINE {
        read(at.wrapping_add(size_of::<T>().saturating_sub(1)));
    }
}

/// Requests one line, to write to it.
#[cfg(target_arch = "x86_64")]
#[inline(always)]
#[expect(unsafe_code, reason = "there is no safe way to say it")]
fn write(at: *const u8) {
    // SAFETY: the instruction changes nothing that a program can see, whatever the address.
    unsafe {
        core::arch::asm!("prefetchw [{}]", in(reg) at, options(nostack, preserves_flags, readonly));
    }
}

/// Requests one line, to read it.
#[cfg(target_arch = "x86_64")]
#[inline(always)]
#[expect(unsafe_code, reason = "there is no safe way to say it")]
fn read(at: *const u8) {
    // SAFETY: the instruction changes nothing that a program can see, whatever the address.
    unsafe {
        core::arch::asm!(
            "prefetcht0 [{}]",
            in(reg) at,
            options(nostack, preserves_flags, readonly)
        );
    }
}

/// Requests one line, to write to it.
#[cfg(target_arch = "aarch64")]
#[inline(always)]
#[expect(unsafe_code, reason = "there is no safe way to say it")]
fn write(at: *const u8) {
    // SAFETY: the instruction changes nothing that a program can see, whatever the address.
    unsafe {
        core::arch::asm!(
            "prfm pstl1keep, [{}]",
            in(reg) at,
            options(nostack, preserves_flags, readonly)
        );
    }
}

/// Requests one line, to read it.
#[cfg(target_arch = "aarch64")]
#[inline(always)]
#[expect(unsafe_code, reason = "there is no safe way to say it")]
fn read(at: *const u8) {
    // SAFETY: the instruction changes nothing that a program can see, whatever the address.
    unsafe {
        core::arch::asm!(
            "prfm pldl1keep, [{}]",
            in(reg) at,
            options(nostack, preserves_flags, readonly)
        );
    }
}

/// Other processors have no such instruction here, so stores take their normal time.
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
fn write(_: *const u8) {}

/// The same for loads.
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
fn read(_: *const u8) {}
