//! What Gear's own connectors in other packages share with those here. It is not for jobs, and it
//! changes together with these packages.

#[cfg(feature = "http")]
pub mod http;
#[cfg(feature = "rows")]
pub mod mirror;

#[cfg(any(feature = "avro", feature = "csv", feature = "json", feature = "protobuf"))]
pub use crate::codecs::bounds::reason;
pub use crate::codecs::cells::{Cell, Selection, Unusual, Value};
pub use crate::codecs::doubts::{Doubts, begin_record, check_times, note_bare_time};
pub use crate::codecs::guard::{SKIPPED_PER_TURN, guarded};
pub use crate::codecs::lending::{Arena, Lender};
pub use crate::codecs::logical::{Time, Unit, whole};
#[cfg(feature = "json")]
pub use crate::codecs::names::has_derived_visitor;
pub use crate::codecs::names::{always_empty, dropped_columns, field_of, fields_without_column};
pub use crate::codecs::shape::Shape;
#[cfg(feature = "json")]
pub use crate::codecs::tombstone;
pub use crate::common::random::{SplitMix, mix};
pub use crate::common::runtime::Polled;
pub use crate::files::arrivals::Arrivals;
#[cfg(feature = "rows")]
pub use crate::files::sink::batched::RowFiles;
pub use crate::files::sink::batched::{BLOCK_BYTES, BLOCK_ROWS, BlockEncoder, Compression};
pub use crate::files::sink::own_folders::leave_out;
pub use crate::files::text::access::bytes_at;
pub use crate::fs::local::{OwnerLock, lock_for};
pub use crate::fs::{ONCE, capabilities, durable, io_error};
pub use crate::kafka::sink::prerequisite::PrerequisiteAnswer;
pub use crate::kit::failure::{Outage, call};
pub use crate::kit::sink::key_collisions::{KeyCollisions, KeyedRow};
pub use crate::kit::sink::lineage::{BatchLink, Lineage, LineagePoint, REPAIR, Replacement};
pub use gear_core::api::record::text_of as short_text;

/// Rows as values of Avro, which is how sinks stage them.
#[cfg(feature = "avro")]
pub mod avro {
    #[cfg(feature = "rows")]
    pub use crate::codecs::avro::defaults::{put_omitted, with_defaults};
    #[cfg(feature = "rows")]
    pub use crate::codecs::avro::encode::{
        checked_encode, encode, put_bytes, put_long, take_bytes, take_long, try_encode,
    };
    pub use crate::codecs::avro::logical::Logical;
    pub use crate::codecs::avro::plan::{Member, Named, Part, Plan};
    #[cfg(feature = "rows")]
    pub use crate::codecs::avro::typed::Typed;
    pub use crate::codecs::avro::value::{decode, decode_field, decode_row};
    pub use crate::codecs::logical::{Time, Unit};
}

#[cfg(feature = "cloud")]
pub mod objects {
    pub use object_store::PutPayload;

    #[cfg(feature = "s3")]
    pub use crate::fs::objects::aws::{VendedKeys, sign};
    pub use crate::fs::objects::upload::{ObjectAccess, TIMEOUT, is_object};
}

pub mod versioned {
    pub use crate::common::versioned::{damaged, decode, decode_with_suffix, encode};
}

/// The password or token in a file, without the end of its line.
pub fn secret_in(path: &std::path::Path) -> Result<String, String> {
    let text = std::fs::read_to_string(path).map_err(|it| format!("{}: {it}", path.display()))?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}
