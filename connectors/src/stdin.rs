//! Standard input.

use std::io;
use std::sync::Arc;

use gear_core::api::{Files, SourceConnector};
use gear_core::effect::IoError;

use crate::stream::LineStream;

/// Reads the lines of standard input, as `Ref<str>`. Input that is compressed with gzip, zstd or
/// bzip2 is read too, and so is UTF-16 with its mark.
///
/// Standard input cannot be read again. After a crash, the lines that were read since the last
/// epoch are lost, so the guarantee is at most once.
#[must_use]
pub const fn lines() -> Stdin {
    Stdin
}

/// A source for standard input; made by [`lines`].
#[derive(Clone, Copy, Debug)]
pub struct Stdin;

impl SourceConnector for Stdin {
    type Source = LineStream;

    fn partitions(&self, _: &mut dyn Files) -> Result<Vec<String>, IoError> {
        Ok(vec!["stdin".to_owned()])
    }

    fn is_sequential(&self) -> bool {
        true
    }

    fn source(&self) -> LineStream {
        LineStream::new("stdin".to_owned(), Arc::new(|| Ok(Box::new(io::stdin()))))
    }

    fn needs_server(&self) -> bool {
        true
    }

    fn rewinds(&self) -> bool {
        false
    }

    fn reads_stdin(&self) -> bool {
        true
    }

    fn has_event_time(&self) -> bool {
        false
    }
}
