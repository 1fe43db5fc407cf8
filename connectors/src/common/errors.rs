//! The errors that file systems and connectors have in common.

use std::error::Error;

use gear_core::effect::{IoError, IoErrorKind, Question};

/// The drivers that a build can lack; each has a cargo feature with the same name.
const KNOWN: [&str; 1] = ["kafka"];

/// The error for a server that this program has no connector for.
#[must_use]
pub fn missing(service: &str) -> IoError {
    let reason = if KNOWN.contains(&service) {
        format!(
            "this program was built without this connector; build the job with `cargo build \
             --features gear-node/{service}`"
        )
    } else {
        "no connector of this job has a driver with this name; a sink brings it with \
         `SinkConnector::driver`"
            .to_owned()
    };
    IoError { path: service.to_owned(), reason, kind: IoErrorKind::Other }
}

/// The error for an operator's request that came to a driver of files.
pub(crate) fn misdirected(request: &Question) -> IoError {
    let reason = "its request came to the driver of files; this is a defect of Gear: please \
                  report it";
    request.failed(reason.to_owned())
}

/// An error with its causes, in one line. Clients of HTTP name the reason only in the last one.
pub(crate) fn with_causes(error: &dyn Error) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |error| (*error).source()) {
        let more = cause.to_string();
        if !text.contains(&more) {
            text.push_str(": ");
            text.push_str(&more);
        }
    }
    text
}
