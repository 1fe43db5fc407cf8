//! Tests of tables and their snapshots.

mod hostile;
mod model;
