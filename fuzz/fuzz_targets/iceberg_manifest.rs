//! See `gear_fuzz::iceberg_manifest`.
#![cfg_attr(fuzzing, no_main)]
gear_fuzz::target!(iceberg_manifest);
