//! The reader or writer of a task: that of the job's connector, or that of a stand-in.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::any::Any;

use super::{AnyReader, AnyWriter, EncodedRecord};
use crate::api::files::Files;
use crate::api::record::{Meta, Record, encoded};
use crate::api::sink::{Answered, ObjectRef, Pending, Sink, SinkContext, Waiting};
use crate::api::source::{
    Advance, ConnectorFigure, Partition, Probed, ReadOrder, Samples, Source, SourceContext,
};
use crate::id::{Epoch, Token};
use crate::request::IoError;
use crate::time::WallTime;

/// In production, it costs one predictable branch for each record.
pub(crate) enum SourceOrStandIn<R, S> {
    Real(R),
    StandIn(S),
}

/// Passes on the methods that do not depend on the type of the records.
macro_rules! forward {
    ($this:ty { $(fn $name:ident($($argument:ident: $type:ty),*) $(-> $out:ty)?;)* }) => {
        $(fn $name(self: $this $(, $argument: $type)*) $(-> $out)? {
            match self {
                Self::Real(it) => it.$name($($argument),*),
                Self::StandIn(it) => it.$name($($argument),*),
            }
        })*
    };
}

type RecordView<'a, T> = <T as Record>::View<'a>;

/// Decodes the samples of a stand-in.
struct SampleDecoder<'a, T>(&'a mut dyn Samples<T>);

impl<T: Record> Samples<EncodedRecord> for SampleDecoder<'_, T> {
    fn take(&mut self, place: u32, meta: Meta, mut record: &[u8]) -> bool {
        T::decode(&mut record).is_ok_and(|view| self.0.take(place, meta, view))
    }
}

#[deny(clippy::missing_trait_methods)]
impl<R: Source> Source for SourceOrStandIn<R, AnyReader> {
    type Out = R::Out;

    forward!(&Self {
        fn is_caught_up() -> bool;
        fn is_in_snapshot() -> Option<bool>;
        fn snapshot_time() -> Option<crate::time::EventTime>;
        fn is_read_once(partition: u32) -> bool;
        fn has_failed_for_good() -> bool;
        fn positions() -> Vec<Partition>;
        fn is_unread(partition: u32) -> bool;
        fn is_read_through(partition: u32) -> Option<bool>;
        fn is_cut_off(partition: u32) -> bool;
        fn lacks_file() -> bool;
        fn silent_since(partition: u32) -> Option<WallTime>;
        fn earliest(partition: u32) -> Option<crate::time::EventTime>;
        fn taken_number() -> Option<u32>;
        fn keyed_state() -> Option<&dyn Any>;
        fn bytes_read() -> u64;
        fn unreadable_input() -> Option<String>;
        fn figures() -> Vec<ConnectorFigure>;
    });

    forward!(&mut Self {
        fn skip_to_end() -> bool;
        fn ask_for_ends(partitions: &[u32]);
        fn set_epochs_held(are_held: bool);
        fn open(partitions: &[Partition], cx: &mut SourceContext<'_>) -> Result<(), String>;
        fn skip(partition: u32, records: u64) -> u64;
        fn set_order(order: ReadOrder<'_>) -> bool;
        fn keyed_state_mut() -> Option<&mut dyn Any>;
        fn saved(epoch: Epoch);
        fn released(epoch: Epoch);
        fn notice() -> Option<String>;
    });

    fn probe(
        &mut self,
        partition: u32,
        samples: &mut dyn Samples<R::Out>,
        cx: &mut SourceContext<'_>,
    ) -> Probed {
        match self {
            Self::Real(it) => it.probe(partition, samples, cx),
            Self::StandIn(it) => it.probe(partition, &mut SampleDecoder(samples), cx),
        }
    }

    fn scan(
        &mut self,
        partition: u32,
        samples: &mut dyn Samples<R::Out>,
        cx: &mut SourceContext<'_>,
    ) -> Probed {
        match self {
            Self::Real(it) => it.scan(partition, samples, cx),
            Self::StandIn(it) => it.scan(partition, &mut SampleDecoder(samples), cx),
        }
    }

    #[inline]
    fn advance(&mut self, cx: &mut SourceContext<'_>) -> Result<Advance, String> {
        match self {
            Self::Real(it) => it.advance(cx),
            Self::StandIn(it) => advance_checked::<R::Out>(it, cx),
        }
    }

    fn advance_with(
        &mut self,
        cx: &mut SourceContext<'_>,
        mut take: impl FnMut(Meta, RecordView<'_, R::Out>),
    ) -> Result<Advance, String> {
        let advance = self.advance(cx)?;
        if matches!(advance, Advance::Record) {
            let (meta, view) = self.current();
            take(meta, view);
        }
        Ok(advance)
    }

    #[inline]
    fn current(&self) -> (Meta, RecordView<'_, R::Out>) {
        match self {
            Self::Real(it) => it.current(),
            Self::StandIn(it) => decoded::<R::Out>(it).expect("`advance` has decoded the record"),
        }
    }

    fn decode_again<'a>(&self, bytes: &'a [u8]) -> Option<Result<RecordView<'a, R::Out>, String>> {
        if let Self::Real(it) = self { it.decode_again(bytes) } else { None }
    }

    fn decode_again_borrowed<'a>(
        &'a mut self,
        bytes: &'a [u8],
    ) -> Option<Result<RecordView<'a, R::Out>, String>> {
        if let Self::Real(it) = self { it.decode_again_borrowed(bytes) } else { None }
    }
}

#[cold]
fn advance_checked<T: Record>(
    reader: &mut AnyReader,
    cx: &mut SourceContext<'_>,
) -> Result<Advance, String> {
    match reader.advance(cx)? {
        Advance::Record => decoded::<T>(reader).map(|_| Advance::Record),
        other => Ok(other),
    }
}

#[inline(never)]
fn decoded<T: Record>(reader: &AnyReader) -> Result<(Meta, T::View<'_>), String> {
    let (meta, mut bytes) = reader.current();
    let view = T::decode(&mut bytes);
    Ok((meta, view.map_err(|error| format!("the input of the test has another type: {error}"))?))
}

#[deny(clippy::missing_trait_methods)]
impl<R: Sink> Sink for SourceOrStandIn<R, AnyWriter> {
    type In = R::In;

    forward!(&Self {
        fn is_open() -> bool;
        fn has_room() -> bool;
        fn objects() -> Vec<ObjectRef>;
        fn waiting() -> Waiting;
    });

    forward!(&mut Self {
        fn check(pending: &[Pending], from: Epoch, files: &mut dyn Files) -> Result<bool, String>;
        fn open(pending: &[Pending], cx: &mut SinkContext<'_>) -> Result<(), String>;
        fn idle(cx: &mut SinkContext<'_>);
        fn prepare(epoch: Epoch, last: bool, cx: &mut SinkContext<'_>) -> Result<Vec<u8>, String>;
        fn answered(token: Token, result: Result<Vec<u8>, IoError>, cx: &mut SinkContext<'_>)
            -> Result<Answered, String>;
        fn commit(epoch: Epoch, cx: &mut SinkContext<'_>) -> Result<(), String>;
    });

    fn write(
        &mut self,
        meta: Meta,
        view: RecordView<'_, R::In>,
        cx: &mut SinkContext<'_>,
    ) -> Result<(), String> {
        match self {
            Self::Real(it) => it.write(meta, view, cx),
            Self::StandIn(it) => write_encoded::<R::In>(it, meta, view, cx),
        }
    }

    #[inline(always)]
    fn write_with_files(
        &mut self,
        meta: Meta,
        view: RecordView<'_, R::In>,
        cx: &mut SinkContext<'_>,
        files: &mut dyn Files,
    ) -> Result<(), String> {
        match self {
            Self::Real(it) => it.write_with_files(meta, view, cx, files),
            Self::StandIn(it) => write_encoded::<R::In>(it, meta, view, cx),
        }
    }

    #[inline(always)]
    fn write_ref(&mut self, view: &RecordView<'_, R::In>, cx: &mut SinkContext<'_>) -> bool {
        if let Self::Real(it) = self { it.write_ref(view, cx) } else { false }
    }
}

#[cold]
#[inline(never)]
fn write_encoded<T: Record>(
    writer: &mut AnyWriter,
    meta: Meta,
    view: T::View<'_>,
    cx: &mut SinkContext<'_>,
) -> Result<(), String> {
    writer.write(meta, &encoded::<T>(&view), cx)
}
