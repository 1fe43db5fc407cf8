//! Text for people, on standard output and standard error.
//!
//! A terminal may be closed, the disk of a log may be full, and the reader of a pipe may have seen
//! enough. None of this may end a job or block it, so text that cannot be written is dropped.
//! `println!` and `eprintln!` would panic instead.

use std::fmt::Display;
use std::io::{self, IsTerminal as _, Write};
use std::os::fd::BorrowedFd;
use std::panic::PanicHookInfo;

use rustix::stdio;

/// The exit status of a program that a closed pipe has ended, as shells show it: 128 + SIGPIPE.
pub(crate) const BROKEN_PIPE: u8 = 141;

/// Prints a line on standard error.
pub(crate) fn tell(line: impl Display) {
    // With a single write, the lines of several threads do not mix.
    let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
}

/// Prints a text on standard output.
///
/// # Errors
/// The error of the operating system, for a caller whose only purpose is this text.
pub(crate) fn show(text: impl Display) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(text.to_string().as_bytes())?;
    out.flush()
}

/// Standard error as a log: a line that cannot be written is dropped.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogOutput;

impl Write for LogOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let _ = io::stderr().write_all(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// True if standard error is a terminal that understands colour codes, and the user wants them.
pub(crate) fn has_colours() -> bool {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    io::stderr().is_terminal()
        && variable("NO_COLOR").is_none()
        && variable("TERM").is_some_and(|terminal| terminal != "dumb")
}

/// What a panic says about a print of the job's own code that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FailedPrint {
    /// The reader of standard output has gone.
    Unread,
    /// Standard output was a terminal that is closed now.
    NoTerminal,
    /// Standard error cannot be written.
    NoLog,
}

impl FailedPrint {
    fn of(message: &str) -> Option<Self> {
        let is = |error: i32| message.ends_with(&format!("(os error {error})"));
        if message.starts_with("failed printing to stderr") {
            Some(Self::NoLog)
        } else if !message.starts_with("failed printing to stdout") {
            None
        } else if is(rustix::io::Errno::PIPE.raw_os_error()) {
            Some(Self::Unread)
        } else if is(rustix::io::Errno::IO.raw_os_error()) {
            Some(Self::NoTerminal)
        } else {
            // The disk is full, for example. This text is the job's output, and must not be lost in
            // silence.
            None
        }
    }
}

/// Keeps a `println!` or `eprintln!` in the job's own code from ending the job or quarantining
/// records. This is for a program that does nothing else than run a job.
pub(crate) fn forgive_failed_prints() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| match failed_print(panic) {
        Some(FailedPrint::Unread) => std::process::exit(BROKEN_PIPE.into()),
        Some(failed) => {
            // The engine processes the record of a panic once more. All its prints have to succeed
            // then, and both streams are often the same terminal.
            if failed == FailedPrint::NoTerminal || is_closed(stdio::stdout()) {
                discard(stdio::dup2_stdout);
            }
            if failed == FailedPrint::NoLog || is_closed(stdio::stderr()) {
                discard(stdio::dup2_stderr);
            }
        }
        None => before(panic),
    }));
}

fn failed_print(panic: &PanicHookInfo<'_>) -> Option<FailedPrint> {
    FailedPrint::of(panic.payload().downcast_ref::<String>()?)
}

/// True if a stream was a terminal that is closed now: it refuses even an empty text.
fn is_closed(stream: BorrowedFd<'_>) -> bool {
    rustix::io::write(stream, &[]) == Err(rustix::io::Errno::IO)
}

/// Replaces a stream by one that discards everything.
fn discard(replace: impl Fn(std::fs::File) -> rustix::io::Result<()>) {
    // If this fails, the record of the panic is quarantined.
    if let Ok(null) = std::fs::File::options().write(true).open("/dev/null") {
        let _ = replace(null);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_prints_that_nothing_depends_on_are_forgiven() {
        let of = |text: &str| FailedPrint::of(text);
        let message = |stream, error| {
            format!("failed printing to {stream}: {}", io::Error::from_raw_os_error(error))
        };
        assert_eq!(of(&message("stdout", 32)), Some(FailedPrint::Unread));
        assert_eq!(of(&message("stdout", 5)), Some(FailedPrint::NoTerminal));
        assert_eq!(of(&message("stdout", 28)), None);
        assert_eq!(of(&message("stderr", 28)), Some(FailedPrint::NoLog));
        assert_eq!(of("no number"), None);
    }
}
