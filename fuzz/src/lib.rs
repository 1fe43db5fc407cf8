//! The bodies of the fuzz targets. An ordinary test runs them over the committed corpus.
//!
//! A target needs a module here with a function `run`, its name in `targets!` below, a file in
//! `fuzz_targets/`, its `[[bin]]` in the manifest, and inputs in `corpus/NAME/`.
//!
//! To look for new inputs, which are written to the first folder:
//! `cargo +nightly fuzz run NAME /tmp/NAME fuzz/corpus/NAME`.
//! To run single inputs without cargo-fuzz: `cargo run -p gear-fuzz --bin NAME -- FILE...`.

mod script;
pub mod seeds;

macro_rules! targets {
    ($($name:ident),* $(,)?) => {
        $(pub mod $name;)*

        /// The name and the body of every target.
        pub const TARGETS: &[(&str, fn(&[u8]))] = &[$((stringify!($name), $name::run)),*];
    };
}
targets! {
    access_log_decode,
    app_master,
    avro_decode,
    capture_decode,
    commit_log,
    connector_open,
    csv_decode,
    frame_decode,
    graph_validate,
    iceberg_manifest,
    input_clock,
    json_decode,
    kafka_position,
    lsm_read,
    link_receive,
    message_decode,
    parquet_read,
    postgres_decode,
    protobuf_decode,
    quarantine_decode,
    record_decode,
    record_log_decode,
    rest_savepoint,
    rest_submit,
    rest_voters,
    snapshot_open,
    state_show,
    stream_decode,
}

#[cfg(fuzzing)]
#[doc(hidden)]
pub use libfuzzer_sys;

/// Defines the program of a target. Under cargo-fuzz it is libFuzzer's. Otherwise it runs the files
/// that it gets as arguments.
#[macro_export]
macro_rules! target {
    ($name:ident) => {
        #[cfg(fuzzing)]
        $crate::libfuzzer_sys::fuzz_target!(|bytes: &[u8]| $crate::$name::run(bytes));

        #[cfg(not(fuzzing))]
        fn main() -> ::std::io::Result<()> {
            for path in ::std::env::args_os().skip(1) {
                $crate::$name::run(&::std::fs::read(path)?);
            }
            Ok(())
        }
    };
}
