//! The log of a process, on standard error. Each event is one line, whatever text it quotes.

use std::fmt;
use std::io::{self, IsTerminal as _, Write};

use gear_core::common::escape::one_line;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

/// Logs events as text. A program that has set up logging already keeps its own.
pub(crate) fn as_text(filter: EnvFilter) {
    let _ = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(has_colours())
        .with_target(false)
        .fmt_fields(EscapedFields)
        .with_writer(|| Lossy)
        .try_init();
}

/// Logs events as JSON. A program that has set up logging already keeps its own.
#[cfg(feature = "server")]
pub(crate) fn as_json(filter: EnvFilter) {
    let json = tracing_subscriber::fmt().json().with_env_filter(filter);
    let _ = json.with_writer(|| EscapedJson(Lossy)).try_init();
}

/// True if standard error is a terminal that understands colour codes, and the user wants them.
fn has_colours() -> bool {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    io::stderr().is_terminal()
        && variable("NO_COLOR").is_none()
        && variable("TERM").is_some_and(|terminal| terminal != "dumb")
}

/// Writes the message and the other fields of an event without control characters. The library
/// escapes only some of these, and only in the message.
struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut to: Writer<'writer>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        to.write_str(&one_line(text))
    }
}

/// Escapes the control characters that JSON allows in a string. Each write is a whole event.
#[cfg(feature = "server")]
struct EscapedJson<W>(W);

#[cfg(feature = "server")]
impl<W: Write> Write for EscapedJson<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let event = gear_core::common::escape::with_layout(&String::from_utf8_lossy(bytes));
        self.0.write_all(event.as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Standard error as a log: a line that cannot be written is dropped.
struct Lossy;

impl Write for Lossy {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let _ = io::stderr().write_all(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// What a log level or a filter shows; `otherwise` if it is invalid. To the crate `tracing`, a word
/// that is not a level is the name of a module, so `warning` would hide all warnings without the
/// first part.
pub(crate) fn log_filter(level: &str, otherwise: &str) -> EnvFilter {
    EnvFilter::try_new(format!("warn,{level}")).unwrap_or_else(|_| EnvFilter::new(otherwise))
}

pub(crate) fn start_logging(level: &str) {
    // The few successes that people wait for, such as the end of a copy, show by default.
    let level = if level == "warn" { "gear::progress=info" } else { level };
    as_text(log_filter(level, "warn"));
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn an_event_is_one_line_whatever_its_fields_hold() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let to = Arc::new(file.reopen().unwrap());
        let log = tracing_subscriber::fmt().with_ansi(false).with_target(false).without_time();
        let log = log.fmt_fields(EscapedFields).with_writer(to).finish();
        let (reason, path) = ("one\r\nERROR two\u{202e}", "a\x1b[2J\n");
        tracing::subscriber::with_default(log, || tracing::warn!(path = %path, "{reason}"));
        let written = std::fs::read_to_string(file.path()).unwrap();
        assert_eq!(written.trim(), r"WARN one\r\nERROR two\u202e path=a\u001b[2J\n");
    }

    #[cfg(feature = "server")]
    #[test]
    fn an_event_as_json_keeps_its_values() {
        let event = serde_json::json!({ "message": "a\n\\\u{9b}\x7f\u{202e}" });
        let mut log = EscapedJson(Vec::new());
        log.write_all(format!("{event}\n").as_bytes()).unwrap();
        assert!(log.0.is_ascii() && !log.0.contains(&0x7f) && log.0.ends_with(b"}\n"));
        assert_eq!(serde_json::from_slice::<serde_json::Value>(&log.0).unwrap(), event);
    }

    #[test]
    fn a_log_level_that_does_not_exist_hides_no_warning() {
        for (level, has_warnings) in
            [("warning", true), ("gear=debug", true), ("error", false), ("off", false)]
        {
            let filter = log_filter(level, "info").to_string();
            assert_eq!(filter.split(',').any(|part| part == "warn"), has_warnings, "{filter}");
        }
    }
}
