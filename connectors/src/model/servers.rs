//! The models of servers that a simulated disk has beside its files, under the names of the real
//! drivers.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use gear_core::api::driver::{Connection, Driver};
use gear_core::effect::{IoError, IoErrorKind, IoRequest};
use gear_core::id::TaskId;

use super::ModelDisk;
use crate::files::sink::batched;
use crate::fs::io_error;

/// A process, one of its tasks, and the name of a driver.
type Caller = (u64, TaskId, String);

/// The open connections; a clone has none. The mutex only lets threads share a disk to clone it.
pub(super) struct Connections(Mutex<BTreeMap<Caller, Box<dyn Connection>>>);

impl Connections {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }
}

impl Clone for Connections {
    fn clone(&self) -> Self {
        Self::new()
    }
}

impl fmt::Debug for Connections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connections").finish_non_exhaustive()
    }
}

impl ModelDisk {
    /// Lets this model of a server stand in for the driver with the same name. Clones of the disk
    /// share the model.
    pub fn offer(&mut self, model: impl Driver) {
        self.registry.add(Arc::new(model));
    }

    /// The model that was offered under this name.
    #[must_use]
    pub fn model<D: Driver>(&self, name: &str) -> Option<&D> {
        (&**self.registry.driver(name)? as &dyn std::any::Any).downcast_ref()
    }

    /// True if it has a model for the driver with this name.
    pub(crate) fn serves(&self, driver: &str) -> bool {
        driver == batched::SERVICE || self.registry.driver(driver).is_some()
    }

    /// Carries out a request of a task in a process: a call goes to the model of its server, and
    /// any other request to [`Self::perform`]. Files that are written whole get plain text, so that
    /// tests can compare their lines: nothing is compressed, and rows of Parquet are JSON.
    ///
    /// # Errors
    /// The error of the model or the disk, or that no model has the name in the call.
    pub fn answer(
        &mut self,
        process: u64,
        task: TaskId,
        request: &IoRequest,
    ) -> Result<Vec<u8>, IoError> {
        let IoRequest::Call { service, command, body } = request else {
            return self.perform(request).map(|()| Vec::new());
        };
        if service == batched::SERVICE {
            for (path, text) in batched::as_text(command, body)? {
                if self.content(&path).is_none() {
                    self.put(&path, text);
                }
            }
            return Ok(Vec::new());
        }
        let connections = self.connections.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        let connection = match connections.entry((process, task, service.clone())) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(new) => new.insert(self.registry.connect(service).ok_or_else(|| {
                let reason = "the test has no model of this server: give it one with `.driver(..)`";
                io_error(service, reason, IoErrorKind::Other)
            })?),
        };
        connection.call(command, body)
    }
}
