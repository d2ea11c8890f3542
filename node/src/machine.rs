//! The CPU, memory and threads that this process may use. As in a JVM, CPU affinity and cgroup limits take precedence
//! over the installed hardware.

use crate::sys;
use std::fs;
use std::path::{Path, PathBuf};

/// Cores and memory of this process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    /// The allowed cores in ascending order; at least one.
    pub cores: Vec<usize>,
    /// The cgroup CPU quota in cores, rounded up, if it is below the number of cores.
    pub quota: Option<usize>,
    /// The memory limit, in bytes.
    pub memory_bytes: u64,
}

/// The memory that is assumed if the system reports none, in bytes.
const MEMORY_UNKNOWN: u64 = 1 << 30;

impl Machine {
    /// Reads the limits. Never fails: a limit that cannot be read gets a conservative default.
    pub fn probe() -> Machine {
        let cores = sys::allowed_cores().ok().filter(|cores| !cores.is_empty()).unwrap_or_else(|| vec![0]);
        let read = |path: &Path| fs::read_to_string(path).ok();
        let quota = quota(&read).filter(|quota| *quota < cores.len());
        Machine { cores, quota, memory_bytes: memory_bytes(&read) }
    }

    /// How many shards can work at a time.
    pub fn parallelism(&self) -> usize {
        self.quota.unwrap_or(self.cores.len())
    }
}

/// How many threads the control groups allow this process; `usize::MAX` without a limit.
pub(crate) fn tasks_max() -> usize {
    tasks(&|path: &Path| fs::read_to_string(path).ok())
}

/// The fewest free tasks in any of this process's cgroups. Other processes in a cgroup count against its limit too.
/// Without a limit, `pids.max` contains `max`.
fn tasks(read: &impl Fn(&Path) -> Option<String>) -> usize {
    let left = groups(read, "pids").into_iter().filter_map(|group| {
        let number = |file: &str| read(&group.dir.join(file))?.trim().parse::<usize>().ok();
        Some(number("pids.max")?.saturating_sub(number("pids.current").unwrap_or(0)))
    });
    left.min().unwrap_or(usize::MAX)
}

/// The tightest of the control groups' limits and the installed memory. `read` gives a file's text.
fn memory_bytes(read: &impl Fn(&Path) -> Option<String>) -> u64 {
    let installed = read(Path::new("/proc/meminfo")).and_then(|text| meminfo_bytes(&text, "MemTotal:"));
    let limits = groups(read, "memory").into_iter().filter_map(|group| {
        let file = if group.is_v1 { "memory.limit_in_bytes" } else { "memory.max" };
        read(&group.dir.join(file))?.trim().parse::<u64>().ok()
    });
    limits.chain(installed).min().unwrap_or(MEMORY_UNKNOWN)
}

/// The memory that this process could take now without swapping or meeting a cgroup's limit; 0 if that is unknown.
pub(crate) fn available_bytes() -> u64 {
    available(&|path: &Path| fs::read_to_string(path).ok())
}

/// A cgroup's usage includes its page cache, whose inactive part the kernel reclaims before it enforces a limit.
fn available(read: &impl Fn(&Path) -> Option<String>) -> u64 {
    let on_machine = read(Path::new("/proc/meminfo")).and_then(|text| meminfo_bytes(&text, "MemAvailable:"));
    let in_groups = groups(read, "memory").into_iter().filter_map(|group| {
        let (limits, usage, inactive) = match group.is_v1 {
            true => (&["memory.limit_in_bytes"][..], "memory.usage_in_bytes", "total_inactive_file "),
            false => (&["memory.max", "memory.high"][..], "memory.current", "inactive_file "),
        };
        let number = |file: &str| read(&group.dir.join(file))?.trim().parse::<u64>().ok();
        let limit = limits.iter().filter_map(|file| number(file)).min()?;
        let stat = read(&group.dir.join("memory.stat")).unwrap_or_default();
        let reclaimable = stat.lines().find_map(|line| line.strip_prefix(inactive)?.parse().ok()).unwrap_or(0);
        Some(limit.saturating_sub(number(usage).unwrap_or(limit).saturating_sub(reclaimable)))
    });
    in_groups.chain(on_machine).min().unwrap_or(0)
}

/// The tightest CPU quota, in whole cores. Without one, cgroup v2 reports `max` and v1 reports -1.
fn quota(read: &impl Fn(&Path) -> Option<String>) -> Option<usize> {
    let quotas = groups(read, "cpu").into_iter().filter_map(|group| {
        let of = |file: &str| read(&group.dir.join(file));
        let text = if group.is_v1 {
            format!("{} {}", of("cpu.cfs_quota_us")?.trim(), of("cpu.cfs_period_us")?)
        } else {
            of("cpu.max")?
        };
        let (quota, period) = text.trim().split_once(' ')?;
        let (quota, period): (usize, usize) = (quota.parse().ok()?, period.trim().parse().ok()?);
        (quota > 0 && period > 0).then(|| quota.div_ceil(period))
    });
    quotas.min()
}

/// Bytes in the line that starts with `label`, such as `MemTotal:  16384 kB`.
fn meminfo_bytes(meminfo: &str, label: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix(label))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1024)
}

/// A control group that limits this process.
struct Group {
    dir: PathBuf,
    is_v1: bool,
}

/// Every cgroup that may limit this process through the cgroup controller `controller`. Lines of `/proc/self/cgroup`
/// are `0::/path` in version 2 and `4:memory:/path` in version 1; the limits of all ancestors apply too. Inside a
/// container, often only the root of that path is visible.
fn groups(read: &impl Fn(&Path) -> Option<String>, controller: &str) -> Vec<Group> {
    let text = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let mut groups = Vec::new();
    for line in text.lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else { continue };
        let is_v1 = !controllers.is_empty();
        if is_v1 && !controllers.split(',').any(|name| name == controller) {
            continue;
        }
        let root = Path::new("/sys/fs/cgroup").join(if is_v1 { controller } else { "" });
        let below = Path::new(path.trim_start_matches('/')).ancestors();
        groups.extend(below.map(|ancestor| Group { dir: root.join(ancestor), is_v1 }));
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(files: &[(&str, &str)], path: &Path) -> Option<String> {
        files.iter().find(|(name, _)| Path::new(name) == path).map(|(_, text)| text.to_string())
    }

    #[test]
    fn the_available_memory_is_the_least_that_any_limit_leaves() {
        let meminfo = ("/proc/meminfo", "MemTotal: 100 kB\nMemAvailable:     50 kB\n");
        let v2 = [meminfo, ("/proc/self/cgroup", "0::/a\n"), ("/sys/fs/cgroup/a/memory.current", "3000\n")];
        let v1 =
            [meminfo, ("/proc/self/cgroup", "4:memory:/\n"), ("/sys/fs/cgroup/memory/memory.usage_in_bytes", "3000")];
        let max = ("/sys/fs/cgroup/a/memory.max", "8000\n");
        for (base, files, bytes) in [
            (&[][..], &[][..], 0),
            (&v2, &[("/sys/fs/cgroup/a/memory.max", "max\n")], 51_200),
            (&v2, &[max], 5000),
            (&v2, &[max, ("/sys/fs/cgroup/a/memory.high", "2000\n")], 0),
            (&v2, &[max, ("/sys/fs/cgroup/a/memory.stat", "active_file 9\ninactive_file 1000\n")], 6000),
            (&v1, &[("/sys/fs/cgroup/memory/memory.limit_in_bytes", "4000\n")], 1000),
        ] {
            let files = [base, files].concat();
            assert_eq!(available(&|path: &Path| text(&files, path)), bytes, "{files:?}");
        }
    }

    #[test]
    fn the_tightest_limit_counts() {
        let meminfo = ("/proc/meminfo", "MemTotal:       16000000 kB\nMemFree: 1 kB\n");
        let v2 = ("/proc/self/cgroup", "0::/a/b\n");
        let v1 = ("/proc/self/cgroup", "5:cpu:/x\n4:memory:/a\n");
        for (files, bytes) in [
            (vec![meminfo], 16_384_000_000),
            (vec![meminfo, v2, ("/sys/fs/cgroup/a/b/memory.max", "max\n")], 16_384_000_000),
            (vec![meminfo, v2, ("/sys/fs/cgroup/a/b/memory.max", "4096\n")], 4096),
            (
                vec![meminfo, v2, ("/sys/fs/cgroup/a/b/memory.max", "8192\n"), ("/sys/fs/cgroup/a/memory.max", "4096")],
                4096,
            ),
            (vec![meminfo, v2, ("/sys/fs/cgroup/memory.max", "512\n")], 512),
            (vec![meminfo, v1, ("/sys/fs/cgroup/memory/a/memory.limit_in_bytes", "1024\n")], 1024),
            (vec![], MEMORY_UNKNOWN),
        ] {
            assert_eq!(memory_bytes(&|path: &Path| text(&files, path)), bytes, "{files:?}");
        }
    }

    #[test]
    fn the_tightest_quota_counts_in_whole_cores() {
        let v2 = ("/proc/self/cgroup", "0::/a/b\n");
        let v1 = ("/proc/self/cgroup", "5:cpu,cpuacct:/x\n4:memory:/a\n");
        let in_container = ("/proc/self/cgroup", "3:cpu,cpuacct:/docker/1234\n");
        for (files, cores) in [
            (vec![], None),
            (vec![v2, ("/sys/fs/cgroup/a/b/cpu.max", "max 100000\n")], None),
            (vec![v2, ("/sys/fs/cgroup/a/b/cpu.max", "50000 100000\n")], Some(1)),
            (vec![v2, ("/sys/fs/cgroup/cpu.max", "250000 100000\n")], Some(3)),
            (
                vec![
                    v2,
                    ("/sys/fs/cgroup/a/b/cpu.max", "800000 100000"),
                    ("/sys/fs/cgroup/a/cpu.max", "400000 200000"),
                ],
                Some(2),
            ),
            (
                vec![
                    v1,
                    ("/sys/fs/cgroup/cpu/x/cpu.cfs_quota_us", "-1\n"),
                    ("/sys/fs/cgroup/cpu/x/cpu.cfs_period_us", "1\n"),
                ],
                None,
            ),
            (
                vec![
                    in_container,
                    ("/sys/fs/cgroup/cpu/cpu.cfs_quota_us", "150000\n"),
                    ("/sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n"),
                ],
                Some(2),
            ),
        ] {
            assert_eq!(quota(&|path: &Path| text(&files, path)), cores, "{files:?}");
        }
    }

    #[test]
    fn the_group_with_the_fewest_free_tasks_counts() {
        let files = [
            ("/proc/self/cgroup", "0::/a/b\n"),
            ("/sys/fs/cgroup/a/b/pids.max", "1024\n"),
            ("/sys/fs/cgroup/a/pids.max", "4096\n"),
            ("/sys/fs/cgroup/a/pids.current", "4000\n"),
            ("/sys/fs/cgroup/pids.max", "max\n"),
        ];
        assert_eq!([1, 2, 5].map(|count| tasks(&|path: &Path| text(&files[..count], path))), [usize::MAX, 1024, 96]);
    }

    #[test]
    fn this_machine_has_a_core_and_memory() {
        let machine = Machine::probe();
        assert!(!machine.cores.is_empty() && machine.memory_bytes > 0);
    }
}
