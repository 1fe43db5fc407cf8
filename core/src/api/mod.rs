//! The traits for authors of records, keys, state, sources, sinks and operators.
//!
//! Every type that these traits mention is here, in a submodule, or in [`time`](crate::time).

mod by_serde;
mod collections;
pub mod conversion;
pub mod dead_letter;
#[doc(hidden)]
pub mod derived;
pub mod driver;
pub mod either;
pub mod files;
pub mod key;
pub mod operator;
pub mod process;
pub mod record;
pub mod sink;
pub mod source;
pub mod state;
pub mod table;
mod text;
pub mod window;

pub use by_serde::Serde;
pub use dead_letter::DeadLetter;
pub use driver::{Connection, Driver};
pub use either::Either;
pub use files::{FileInfo, Files};
pub use gear_derive::{Key, Record};
pub use key::Key;
pub use operator::{Operator, OperatorContext, StateScope};
pub use process::{ListState, MapState, Process, ProcessContext, States, ValueState};
pub use record::{Malformed, Owned, Record, Ref};
pub use sink::{Sink, SinkConnector, SinkContext, SinkTask};
pub use source::{Advance, ConnectorFigure, Source, SourceConnector, SourceContext};
pub use state::State;
pub use table::TableProcess;
pub use window::{Calendar, Firing, Window};

#[doc(inline)]
pub use crate::id::{Attempt, Epoch, Token};
#[doc(inline)]
pub use crate::request::{
    AnswerFuture, Answering, Blob, BlockingCall, IoError, IoErrorKind, IoRequest, KeptConnection,
    Question, Service,
};
