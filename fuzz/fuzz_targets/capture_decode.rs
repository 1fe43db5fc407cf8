//! See `gear_fuzz::capture_decode`.
#![cfg_attr(fuzzing, no_main)]
gear_fuzz::target!(capture_decode);
