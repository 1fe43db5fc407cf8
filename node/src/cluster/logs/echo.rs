//! Repeats the lines of a job's process in the log of its node, where `kubectl logs` and collectors
//! of logs find them.

use gear_core::protocol::control::ProcessId;

/// A longer line is split. Container runtimes split lines at 16 KiB, which would break the JSON.
const LINE_BYTES_MAX: usize = 8 * 1_024;

/// Turns the output of a process into events of the log. The last line follows when it is dropped.
pub(super) struct LogEcho {
    name: String,
    process: ProcessId,
    /// The line that has not ended yet.
    line: Vec<u8>,
}

impl LogEcho {
    /// `name` is that of the app.
    pub(super) const fn new(name: String, process: ProcessId) -> Self {
        Self { name, process, line: Vec::new() }
    }

    pub(super) fn write(&mut self, output: &[u8]) {
        for byte in output {
            let begins_character = byte & 0xc0 != 0x80;
            let most = if begins_character { LINE_BYTES_MAX } else { LINE_BYTES_MAX + 3 };
            if *byte == b'\n' || self.line.len() >= most {
                self.end_line();
            }
            self.line.extend((*byte != b'\n').then_some(byte));
        }
    }

    fn end_line(&mut self) {
        if !self.line.is_empty() {
            let (app, line) = (self.name.as_str(), String::from_utf8_lossy(&self.line));
            tracing::info!(target: "gear::job", app, process = %self.process, "{line}");
        }
        self.line.clear();
    }
}

impl Drop for LogEcho {
    fn drop(&mut self) {
        self.end_line();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use gear_core::id::{AppId, ExecutorId};
    use gear_core::protocol::control::Role;
    use serde_json::Value;

    use super::*;

    #[test]
    fn each_line_is_one_event_however_the_output_arrives() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let log = tracing_subscriber::fmt().json().with_writer(Arc::new(file.reopen().unwrap()));
        let long = format!("a{}", "é".repeat(LINE_BYTES_MAX / 2));
        tracing::subscriber::with_default(log.finish(), || {
            let process = ProcessId { app: AppId(1), role: Role::Executor(ExecutorId(2)) };
            let mut echo = LogEcho::new("words".into(), process);
            let output = format!("one \"1\"\n\n{long}é\nlast");
            output.as_bytes().chunks(3).for_each(|part| echo.write(part));
        });
        let written = std::fs::read_to_string(file.path()).unwrap();
        let events = written.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let fields: Vec<Value> = events.map(|event| event["fields"].clone()).collect();
        assert!(fields.iter().map(|it| &it["message"]).eq(&["one \"1\"", &long, "é", "last"]));
        assert!(fields.iter().all(|it| it["app"] == "words"), "{written}");
    }
}
