//! See `gear_fuzz::lsm_read`.
#![cfg_attr(fuzzing, no_main)]
gear_fuzz::target!(lsm_read);
