//! The files of this machine as a [`FileSystem`].

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use gear_core::api::Files;

use super::{IoPerformer, LocalFiles};
use crate::fs::{Capabilities, FileSystem, Performer, Tell};

/// Local disks and mounted folders.
pub(crate) struct Local;

impl FileSystem for Local {
    fn scheme(&self) -> &'static str {
        ""
    }

    fn capabilities(&self) -> &'static Capabilities {
        &Capabilities {
            is_remote: false,
            keeps_identity: true,
            only_grows: false,
            split_bytes_min: 0,
            has_leases: false,
            continued_files_max: usize::MAX,
            allows_colons: true,
            renames: true,
        }
    }

    fn files(&self, owner: Option<&str>, _: Tell) -> Box<dyn Files + Send> {
        Box::new(LocalFiles::new(owner))
    }

    fn performer(&self, _: Tell, _: Arc<AtomicBool>) -> Performer {
        let mut performer = IoPerformer::default();
        Box::new(move |request| performer.perform(request))
    }
}
