//! Text for people, on standard output and standard error.
//!
//! A terminal may be closed, the disk of a log may be full, and the reader of a pipe may have seen
//! enough. None of this may end a job or block it, so text that cannot be written is dropped.
//! `println!` and `eprintln!` would panic instead.
//!
//! Any message can quote a record, a file name or an argument. So control characters are escaped
//! here, where text leaves the process, and callers need not think of them.

pub(crate) mod log;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::ffi::OsString;
use std::fmt::Display;
use std::io::{self, IsTerminal as _, Write as _};
use std::os::fd::BorrowedFd;
use std::panic::PanicHookInfo;

use gear_core::common::escape::{is_control, one_line, with_layout};
use gear_core::effect::Level;
use rustix::fs::{FileType, Mode, fchmod, fstat};
use rustix::stdio;

/// The exit status of a program that a closed pipe has ended, as shells show it: 128 + SIGPIPE.
pub(crate) const BROKEN_PIPE: u8 = 141;

/// What stands between the lines of a message.
const FURTHER_LINE: &str = "\n  | ";

/// Prints a [`message`] on standard error.
pub(crate) fn tell(text: impl Display) {
    // With a single write, the lines of several threads do not mix.
    let _ = io::stderr().write_all(message(&text.to_string()).as_bytes());
}

/// Prints lines of text or of JSON on standard output.
///
/// # Errors
/// The error of the operating system, for a caller whose only purpose is this text.
pub(crate) fn show(text: impl Display) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(with_layout(&text.to_string()).as_bytes())?;
    out.flush()
}

/// Closes a file that a standard stream goes to, as in `>node.log`, to other users. False if they
/// may still read what is printed: a pipe or a socket can lead to any log.
pub(crate) fn make_private(stream: BorrowedFd<'_>) -> bool {
    let is_file = fstat(stream).is_ok_and(|it| FileType::from_raw_mode(it.st_mode).is_file());
    stream.is_terminal() || is_file && fchmod(stream, Mode::RUSR | Mode::WUSR).is_ok()
}

/// The warnings and errors of a running job can quote records, which its log must not give away.
pub(crate) fn before_quoting_records(level: Level) {
    if level != Level::Info {
        make_private(stdio::stderr());
    }
}

/// A message as it is printed. Its further lines begin with a mark, so that a text which it quotes
/// cannot pass for another message.
pub(crate) fn message(text: &str) -> String {
    let lines: Vec<String> = text.lines().map(one_line).collect();
    lines.join(FURTHER_LINE) + "\n"
}

/// Ends the program with what the parser of its command line has to say: a mistake, or the help.
pub(crate) fn exit_with(error: &clap::Error) -> ! {
    // The parser quotes arguments as they are, and a shell can have made them of file names.
    let has_control = |word: OsString| word.to_string_lossy().contains(is_control);
    if error.use_stderr() && std::env::args_os().any(has_control) {
        tell(error.render());
        std::process::exit(error.exit_code());
    }
    error.exit()
}

/// Prints a panic like any other message, because its text can quote a record. A program that has
/// set a hook for panics keeps its own.
pub(crate) fn tell_panics() {
    // To take a hook leaves the standard one in its place.
    let (own, standard) = (std::panic::take_hook(), std::panic::take_hook());
    if !std::ptr::eq(&raw const *own, &raw const *standard) {
        return std::panic::set_hook(own);
    }
    std::panic::set_hook(Box::new(|panic| {
        let thread = std::thread::current();
        let thread = thread.name().unwrap_or("<unnamed>");
        let location = panic.location().map(ToString::to_string).unwrap_or_default();
        let why = panic.payload_as_str().unwrap_or("without a message");
        tell(format_args!("thread '{thread}' panicked at {location}: {why}"));
        let calls = Backtrace::capture();
        if calls.status() == BacktraceStatus::Captured {
            tell(format_args!("stack backtrace:\n{calls}"));
        }
    }));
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

/// Logs a notice for the user.
pub(crate) fn notice(level: Level, text: &str) {
    match level {
        Level::Info => tracing::info!(target: "gear", "{text}"),
        Level::Warning => tracing::warn!(target: "gear", "{text}"),
        Level::Error => tracing::error!(target: "gear", "{text}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_line_of_a_message_can_pass_for_another_message() {
        assert_eq!(message("one"), "one\n");
        let forged = message("`\x1b]0;x\x07\r\nfinished: 0\rquarantined\u{202e}`\n");
        assert_eq!(forged, "`\\u001b]0;x\\u0007\n  | finished: 0\\rquarantined\\u202e`\n");
    }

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
