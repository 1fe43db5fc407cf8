//! Models of the servers that a user's own connectors talk to.

use gear_connectors::model::ModelDisk;
use gear_core::api::driver::Driver;

use super::Cluster;
use super::expect::Lines;

/// The model of a server, whatever its type is.
pub(super) trait ServerModel: Sync {
    /// Puts a new server beside a disk.
    fn offer(&self, disk: &mut ModelDisk);

    /// Adds what readers see on the server beside a disk.
    fn add_output(&self, disk: &ModelDisk, lines: &mut Lines);
}

struct Model<N, V> {
    name: String,
    new: N,
    visible: V,
}

impl<D, N, V> ServerModel for Model<N, V>
where
    D: Driver,
    N: Fn() -> D + Sync,
    V: Fn(&D) -> Vec<String> + Sync,
{
    fn offer(&self, disk: &mut ModelDisk) {
        disk.offer((self.new)());
    }

    fn add_output(&self, disk: &ModelDisk, lines: &mut Lines) {
        let visible = disk.model(&self.name).map(&self.visible).unwrap_or_default();
        lines.entry(self.name.clone()).or_default().extend(visible);
    }
}

impl<'a, O> Cluster<'a, O> {
    /// Lets a model of a server stand in for the [`Driver`] with the same name. A simulated job
    /// never uses the real one.
    ///
    /// `new` creates a server for each run, which outlives all crashes. `visible` returns the
    /// output that readers of the server see at the end. It is checked like the lines of a folder
    /// with the driver's name. For a sink of the kit, the model is `kit::Deliverer::new(writer)`,
    /// whose writer has the same `place`.
    #[must_use]
    pub fn driver<D: Driver>(
        mut self,
        new: impl Fn() -> D + Sync + 'a,
        visible: impl Fn(&D) -> Vec<String> + Sync + 'a,
    ) -> Self {
        let name = new().name().to_owned();
        self.servers.push(Box::new(Model { name, new, visible }));
        self
    }
}
