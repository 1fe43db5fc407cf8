//! Derives of `Record` and `Key` for the types that flow through a job.
//!
//! Jobs reach both through `gear_core::api` or `gear_node::core::api`, where the traits are.

mod input;
mod key;
mod record;

use proc_macro::TokenStream;
use syn::{DeriveInput, parse_macro_input};

use crate::input::Input;

/// Derives `Record` for a struct or an enum.
///
/// The encoding consists of the fields, in the order in which they are declared. A type without
/// fields is one zero byte. An enum begins with the position of its variant as a byte, so you can
/// add variants at the end, and nowhere else. Any other change of the type changes what its bytes
/// mean: raise the version with it.
///
/// The type has to be `Clone` and `Debug`. Without a lifetime it is its own view, and its fields
/// are owned records. With one lifetime, such as `Event<'a>`, the record type is `Event<'static>`,
/// and its view is `Event<'a>`, which borrows from the batch. Its fields can then be
/// - `&'a str` and `&'a [u8]`,
/// - other records with the lifetime, such as `Header<'a>`,
/// - tuples of these, and
/// - owned records.
///
/// Type and const parameters are refused, and so is a type that contains itself, because bytes from
/// outside could nest it deeper than the stack.
///
/// # Attribute
/// `#[record(name = "event", version = 2)]` sets the stable name and the version. Both ends of an
/// edge must have the same ones. The defaults are the type's own name and 1.
///
/// `#[record(version = 2, was = OrderV1)]` lets a type read state that its earlier version has
/// written. Keep that version under another name, here `OrderV1`, and implement `From` for it.
/// Without this, a state can only be read by a type with the same name, version and fields.
///
/// `#[record(serde)]` above a field stores it through serde. So it can have a type of another
/// crate, such as `Uuid` or `Option<serde_json::Value>`. The type `Serde` has the rules.
///
/// `#[record(crate = "path::to::core")]` sets the path of the core, if it is neither the dependency
/// `gear-core` nor inside the dependency `gear-node`.
#[proc_macro_derive(Record, attributes(record))]
pub fn derive_record(input: TokenStream) -> TokenStream {
    let input = parse_macro_input!(input as DeriveInput);
    Input::parse(&input, "Record")
        .map_or_else(|error| error.to_compile_error(), |input| record::expand(&input))
        .into()
}

/// Derives `Key` for a struct whose fields are keys, or for an enum without fields. The type also
/// has to derive `Record`.
///
/// The hash chains the fields in the order in which they are declared: each is hashed with the hash
/// so far as its seed. So a struct has the same hash as the tuple of its fields, and a new order of
/// the fields moves its state to other key groups. The hash of an enum is that of the variant's
/// position, as a `u8`.
#[proc_macro_derive(Key, attributes(record))]
pub fn derive_key(input: TokenStream) -> TokenStream {
    let input = parse_macro_input!(input as DeriveInput);
    Input::parse(&input, "Key")
        .and_then(|input| key::expand(&input))
        .unwrap_or_else(|error| error.to_compile_error())
        .into()
}
