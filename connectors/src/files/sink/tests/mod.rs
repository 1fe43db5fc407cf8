//! Tests of the file sink.

mod crashes;
mod owner;
