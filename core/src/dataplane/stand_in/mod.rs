//! Stand-ins: test doubles that take the place of a job's sources and sinks, by their names.
//!
//! A stand-in reads and writes [`EncodedRecord`]s. So it needs no type of the job, and the job's
//! operators are compiled only once. The graph stays that of the real connectors.

mod encoding;
mod playback;
mod recording;
mod replaceable;

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::api::record::{Malformed, Record};
use crate::api::sink::{Sink, SinkTask};
use crate::api::source::Source;

pub(crate) use encoding::EncodingReader;
pub use playback::Playback;
pub(crate) use playback::position_of;
pub(crate) use recording::RecordedItem;
pub use recording::Recording;
pub(crate) use replaceable::SourceOrStandIn;

/// The encoding of one record of any type. It does not mark its end, so no batch can hold it.
#[derive(Clone, Copy, Debug)]
pub enum EncodedRecord {}

impl Record for EncodedRecord {
    type View<'a> = &'a [u8];

    fn encode(view: &&[u8], out: &mut Vec<u8>) {
        out.extend_from_slice(view);
    }

    fn decode<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], Malformed> {
        Ok(core::mem::take(input))
    }

    fn type_name(out: &mut String) {
        out.push_str("encoded");
    }
}

/// A reader of encoded records.
pub(crate) type AnyReader = Box<dyn Source<Out = EncodedRecord>>;
pub(crate) type AnyWriter = Box<dyn Sink<In = EncodedRecord>>;
pub(crate) type NewReader = Arc<dyn Fn() -> AnyReader + Send + Sync>;
/// Creates the writer of a task; with `true`, the one for a job that runs at most once.
pub(crate) type NewWriter = Arc<dyn Fn(&SinkTask, bool) -> AnyWriter + Send + Sync>;

/// What a test knows about the type of encoded records.
#[derive(Clone, Copy, Debug)]
pub struct ErasedType {
    fields: fn(&mut String),
    show: fn(&[u8]) -> Result<String, Malformed>,
}

impl ErasedType {
    /// That of `T`.
    #[must_use]
    pub fn of<T: Record>() -> Self {
        let show = |mut bytes: &[u8]| T::decode(&mut bytes).map(|view| format!("{view:?}"));
        Self { fields: T::type_fields, show }
    }

    /// Its name with its fields. Types with the same layout have the same encoding.
    #[must_use]
    pub fn layout(self) -> String {
        let mut layout = String::new();
        (self.fields)(&mut layout);
        layout
    }

    /// An encoded record, as its `Debug` shows it.
    #[must_use]
    pub fn show(self, bytes: &[u8]) -> String {
        (self.show)(bytes).unwrap_or_else(|malformed| format!("({malformed})"))
    }
}
