//! How busy the CPUs are that this node may use.

use std::fs;
use std::path::Path;
use std::time::Instant;

/// Measures the load: against the CPU quota of a container or a unit, or else that of the machine.
#[derive(Debug, Default)]
pub(super) struct LoadMeter {
    /// When the quota was last looked at, and the microseconds of CPU time that were used by then.
    last: Option<(Instant, f64)>,
}

impl LoadMeter {
    /// The load from 0 to 1; 0 if the machine does not report it.
    pub(super) fn measure(&mut self) -> f64 {
        self.measure_below(Path::new("/"), Instant::now()).unwrap_or(0.0).clamp(0.0, 1.0)
    }

    fn measure_below(&mut self, root: &Path, now: Instant) -> Option<f64> {
        let Some(CpuQuota { cores, used }) = CpuQuota::find(root) else {
            // The load average counts the tasks of the whole host, so all its CPUs count too.
            let load: f64 = read(root, "proc/loadavg")?.split(' ').next()?.parse().ok()?;
            let stat = read(root, "proc/stat")?;
            let is_cpu = |line: &&str| line.starts_with("cpu") && !line.starts_with("cpu ");
            return Some(load / stat.lines().filter(is_cpu).count().max(1) as f64);
        };
        let (then, before) = self.last.replace((now, used))?;
        Some((used - before) / (now - then).as_micros().max(1) as f64 / cores)
    }
}

/// The nearest control group above this process that has a CPU quota.
struct CpuQuota {
    cores: f64,
    /// The CPU time of its processes so far, in microseconds.
    used: f64,
}

impl CpuQuota {
    fn find(root: &Path) -> Option<Self> {
        let groups = read(root, "proc/self/cgroup")?;
        let own = Path::new(groups.lines().find_map(|line| line.strip_prefix("0::/"))?);
        own.ancestors().find_map(|group| {
            let folder = root.join("sys/fs/cgroup").join(group);
            let (limit, stat) = (read(&folder, "cpu.max")?, read(&folder, "cpu.stat")?);
            let (quota, period) = limit.trim().split_once(' ')?;
            let used = stat.lines().find_map(|line| line.strip_prefix("usage_usec "))?;
            let cores = quota.parse::<f64>().ok()? / period.parse::<f64>().ok()?;
            Some(Self { cores, used: used.parse().ok()? })
        })
    }
}

fn read(folder: &Path, name: &str) -> Option<String> {
    fs::read_to_string(folder.join(name)).ok()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn an_idle_pod_on_a_busy_host_is_idle() {
        let root = tempfile::tempdir().unwrap();
        let put = |name: &str, text: &str| {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        put("proc/loadavg", "3.00 2.00 1.00 4/500 77\n");
        put("proc/stat", "cpu  1 2\ncpu0 1\ncpu1 1\ncpu2 1\ncpu3 1\nintr 5\n");
        put("proc/self/cgroup", "0::/node\n");
        put("sys/fs/cgroup/node/cpu.max", "max 100000\n");
        put("sys/fs/cgroup/node/cpu.stat", "usage_usec 5\n");
        let (mut meter, now) = (LoadMeter::default(), Instant::now());
        assert_eq!(meter.measure_below(root.path(), now), Some(0.75), "the load average counts");

        put("sys/fs/cgroup/cpu.max", "50000 100000\n");
        let loads = [(0, 900_000), (5, 900_000), (10, 2_150_000)].map(|(seconds, used)| {
            put("sys/fs/cgroup/cpu.stat", &format!("usage_usec {used}\nuser_usec 1\n"));
            meter.measure_below(root.path(), now + Duration::from_secs(seconds))
        });
        assert_eq!(loads, [None, Some(0.0), Some(0.5)]);
    }
}
