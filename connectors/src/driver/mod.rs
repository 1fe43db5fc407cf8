//! The registry of a process: the drivers that the connectors of its job have brought, and what the
//! file systems have to know about that job. The modules have the drivers of files and services.

pub mod os;
pub mod schemes;
pub mod services;

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use gear_core::api::driver::{Client, Connection, Driver};
use gear_core::dsl::Job;

/// The drivers of a job by their names, and who owns its output.
///
/// Each thread has a clone. Clones share the drivers, and create their own clients.
pub struct Registry {
    drivers: BTreeMap<String, Arc<dyn Driver>>,
    clients: BTreeMap<String, Client>,
    /// `None` stands for the owner that [`crate::files::set_owner`] has named.
    pub(crate) owner: Option<String>,
}

impl Registry {
    /// A registry without any driver.
    pub(crate) const fn empty() -> Self {
        Self { drivers: BTreeMap::new(), clients: BTreeMap::new(), owner: None }
    }

    /// The registry of a process that runs this job.
    #[must_use]
    pub fn of(job: &Job) -> Self {
        let mut registry = Self::default();
        let sources = job.sources.iter().filter_map(|source| source.connector.driver());
        let sinks = job.sinks.iter().filter_map(|sink| sink.connector.driver());
        sources.chain(sinks).for_each(|driver| registry.add(driver));
        registry
    }

    /// Names the owner of the job's output, which is where the job has its state. A folder belongs
    /// to one owner at a time.
    #[must_use]
    pub fn owned_by(mut self, owner: impl Into<String>) -> Self {
        self.owner = Some(owner.into());
        self
    }

    /// Adds a driver, in place of one with the same name.
    pub(crate) fn add(&mut self, driver: Arc<dyn Driver>) {
        self.clients.remove(driver.name());
        self.drivers.insert(driver.name().to_owned(), driver);
    }

    pub(crate) fn driver(&self, name: &str) -> Option<&Arc<dyn Driver>> {
        self.drivers.get(name)
    }

    /// Opens a connection, if there is a driver for sinks with this name.
    pub(crate) fn connect(&self, name: &str) -> Option<Box<dyn Connection>> {
        self.driver(name)?.connect()
    }

    /// What [`gear_core::api::Files::service`] offers under a name.
    pub(crate) fn service(&mut self, name: &str) -> Option<&mut dyn Any> {
        if !self.clients.contains_key(name) {
            self.clients.insert(name.to_owned(), self.driver(name)?.client()?);
        }
        Some(&mut **self.clients.get_mut(name)?)
    }
}

impl Default for Registry {
    /// The drivers for whole files, and for Kafka if this build has them. Code without a job needs
    /// them, and so does a connector that wraps another one without passing its driver on.
    fn default() -> Self {
        let mut registry = Self::empty();
        crate::kafka::drivers().into_iter().flatten().for_each(|driver| registry.add(driver));
        registry.add(Arc::new(crate::files::sink::batched::WholeFiles));
        registry
    }
}

impl Clone for Registry {
    fn clone(&self) -> Self {
        let owner = self.owner.clone();
        Self { drivers: self.drivers.clone(), clients: BTreeMap::new(), owner }
    }
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registry").field("drivers", &self.drivers.keys()).finish_non_exhaustive()
    }
}
