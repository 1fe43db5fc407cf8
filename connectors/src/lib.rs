//! Sources and sinks: files, HDFS, Kafka, standard input and output, TCP lines, generators.
//!
//! A job gets them from `gear_node::prelude`. [`formats`] has the functions that decode and encode
//! records, and [`kit`] makes a source or a sink of your own from async functions.
//!
//! This documentation hides the drivers that carry out the I/O of connectors, and the models that
//! replace them in simulations.

#![deny(unsafe_code)]

pub mod blackhole;
mod codecs;
pub mod collect;
#[doc(hidden)]
pub mod common;
#[doc(hidden)]
pub mod driver;
pub mod files;
pub mod formats;
mod fs;
pub mod generate;
pub mod hdfs;
#[doc(hidden)]
pub mod internal;
pub mod kafka;
pub mod kit;
#[doc(hidden)]
pub mod model;
pub mod socket;
pub mod stdin;
pub mod stdout;
mod stream;

pub use codecs::format::Format;
#[doc(hidden)]
pub use fs::objects;

/// Passes these methods of a trait on to a field.
#[cfg(any(feature = "csv", feature = "json"))]
macro_rules! forward {
    ($field:ident: $(fn $name:ident(&self $(, $argument:ident: $type:ty)*) $(-> $out:ty)?;)*) => {
        $(fn $name(&self $(, $argument: $type)*) $(-> $out)? {
            self.$field.$name($($argument),*)
        })*
    };
}
#[cfg(any(feature = "csv", feature = "json"))]
use forward;
