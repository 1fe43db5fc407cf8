//! Tests of the file sink.

mod crashes;
mod folders;
mod owner;
mod start_check;
