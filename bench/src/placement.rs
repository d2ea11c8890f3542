//! Which CPUs the broker, the nodes of a cluster and the load generator get.
//!
//! [`Placement::choose`] is a pure function of the [`Topology`]. Processes are pinned in [`peers`](crate::peers).

use crate::peers::cluster::NODES;
use nix::sched::{CpuSet, sched_getaffinity};
use nix::unistd::Pid;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::str::FromStr;
use std::{fmt, fs};

/// The CPUs of the broker and of the load generator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// A single broker's. It runs a shard on each.
    pub broker: CpuList,
    /// The load generator's. It runs up to a thread on each.
    pub load: CpuList,
    /// The broker's cores, divided among the nodes of a cluster. Empty if there are too few.
    nodes: Vec<CpuList>,
}

impl Placement {
    /// Gives the broker half of the CPUs and the load generator the rest, without dividing a core between them.
    ///
    /// A list that the user named is taken as it is, and the other side then gets as many CPUs of other cores.
    pub fn choose(topology: &Topology, broker: Option<CpuList>, load: Option<CpuList>) -> Placement {
        let (broker, load) = match (broker, load) {
            (Some(broker), Some(load)) => (broker, load),
            (Some(broker), None) => (broker.clone(), topology.counterpart(&broker)),
            (None, Some(load)) => (topology.counterpart(&load), load),
            (None, None) => topology.halves(),
        };

        let cores = topology.cores_of(&broker);
        let nodes = match cores.len() / NODES {
            0 => Vec::new(),
            each => cores.chunks(each).take(NODES).map(|cores| cores.concat().into_iter().collect()).collect(),
        };
        Placement { broker, load, nodes }
    }

    /// The CPUs of both sides.
    pub fn all(&self) -> CpuList {
        self.broker.iter().chain(self.load.iter()).collect()
    }

    /// Whether the nodes of a cluster share all CPUs with each other and with the load generator.
    pub fn nodes_share_cpus(&self) -> bool {
        self.nodes.is_empty()
    }

    /// The CPUs and the shard count of a cluster's node.
    pub fn node(&self, id: usize) -> (CpuList, usize) {
        self.nodes.get(id).map_or_else(|| (self.all(), 1), |cpus| (cpus.clone(), cpus.count()))
    }

    /// What results record of it.
    pub fn to_json(&self) -> Value {
        let node = |(cpus, shards): (CpuList, usize)| json!({"cpus": cpus.to_string(), "shards": shards});
        let nodes: Vec<Value> = (0..NODES).map(|id| node(self.node(id))).collect();
        json!({"broker": self.broker.to_string(), "shards": self.broker.count(), "load": self.load.to_string(), "nodes": nodes})
    }
}

/// The CPUs that this process may use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    /// The CPUs of the affinity mask, with hyperthread siblings together. There is at least one.
    pub cores: Vec<Vec<usize>>,
    /// How many of them may be busy at once. A cgroup's CPU quota lowers it.
    pub busy_max: usize,
}

impl Topology {
    /// Reads the affinity mask, the cgroup's quota and the siblings. Call it before pinning the thread.
    pub fn detect() -> Topology {
        let allowed = |mask: CpuSet| (0..CpuSet::count()).filter(move |cpu| mask.is_set(*cpu) == Ok(true));
        let cpus: Vec<usize> = sched_getaffinity(Pid::from_raw(0)).map_or(vec![0], |mask| allowed(mask).collect());
        let siblings = |cpu| {
            let path = format!("/sys/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list");
            fs::read_to_string(path).ok()?.trim().parse().ok()
        };

        // The standard library reads the quota, in both versions of cgroups.
        let busy_max = std::thread::available_parallelism().map_or(cpus.len(), usize::from);
        Topology { cores: group_siblings(&cpus, siblings), busy_max }
    }

    fn halves(&self) -> (CpuList, CpuList) {
        let cpus = self.cores.concat();
        let half = cpus.len() / 2;

        // The sides meet at the last core boundary in the first half. Only a host's single core is divided.
        let boundaries = (1..self.cores.len()).map(|count| self.cores[..count].iter().map(Vec::len).sum::<usize>());
        let boundary = boundaries.clone().rfind(|at| *at <= half).or(boundaries.min()).unwrap_or(half);

        let broker: CpuList = cpus[..boundary.max(1)].iter().copied().take((self.busy_max / 2).max(1)).collect();
        let left = self.busy_max.saturating_sub(broker.count());
        (broker, cpus[boundary..].iter().copied().take(left.max(1)).collect())
    }

    /// As many CPUs as `named`: of other cores if there are any, else its siblings, else the same ones.
    fn counterpart(&self, named: &CpuList) -> CpuList {
        let other_cores = self.cores.iter().filter(|core| !core.iter().any(|cpu| named.contains(*cpu)));
        let other_cores: Vec<usize> = other_cores.flatten().copied().collect();
        let other_cpus: Vec<usize> = self.cores.concat().into_iter().filter(|cpu| !named.contains(*cpu)).collect();

        let free = [other_cores, other_cpus].into_iter().find(|cpus| !cpus.is_empty());
        free.map_or_else(|| named.clone(), |cpus| cpus.into_iter().take(named.count()).collect())
    }

    fn cores_of(&self, cpus: &CpuList) -> Vec<Vec<usize>> {
        let siblings = |cpu| Some(self.cores.iter().find(|core| core.contains(&cpu))?.iter().copied().collect());
        group_siblings(&Vec::from_iter(cpus.iter()), siblings)
    }
}

/// A CPU whose siblings are unknown counts as a core.
fn group_siblings(cpus: &[usize], siblings: impl Fn(usize) -> Option<CpuList>) -> Vec<Vec<usize>> {
    let mut cores: Vec<Vec<usize>> = Vec::new();
    for &cpu in cpus {
        let siblings = siblings(cpu);
        match cores.iter_mut().find(|core| siblings.as_ref().is_some_and(|it| it.contains(core[0]))) {
            Some(core) => core.push(cpu),
            None => cores.push(vec![cpu]),
        }
    }
    cores
}

/// CPU numbers, written as the kernel and `taskset` write them: `0-3,8`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CpuList(BTreeSet<usize>);

impl CpuList {
    /// The number of CPUs.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// The lowest CPU, for single-threaded work.
    pub fn first(&self) -> usize {
        self.0.first().copied().unwrap_or(0)
    }

    /// The CPUs in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = usize> + '_ {
        self.0.iter().copied()
    }

    fn contains(&self, cpu: usize) -> bool {
        self.0.contains(&cpu)
    }
}

impl FromIterator<usize> for CpuList {
    fn from_iter<I: IntoIterator<Item = usize>>(cpus: I) -> CpuList {
        CpuList(cpus.into_iter().collect())
    }
}

impl FromStr for CpuList {
    type Err = String;

    fn from_str(text: &str) -> Result<CpuList, String> {
        let range = |part: &str| {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let (first, last) = (first.parse::<u16>().ok()?, last.parse::<u16>().ok()?);
            (first <= last).then(|| usize::from(first)..=usize::from(last))
        };
        let ranges: Option<Vec<_>> = text.split(',').map(range).collect();
        let ranges = ranges.ok_or("expected a CPU number, or a list such as 0-3,8")?;
        Ok(ranges.into_iter().flatten().collect())
    }
}

impl fmt::Display for CpuList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cpus = Vec::from_iter(self.iter());
        let runs = cpus.chunk_by(|a, b| a + 1 == *b).map(|run| match run {
            [first, _, .., last] => format!("{first}-{last}"),
            _ => Vec::from_iter(run.iter().map(usize::to_string)).join(","),
        });
        f.write_str(&Vec::from_iter(runs).join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spaces separate the cores.
    fn topology(cores: &str, quota: Option<usize>) -> Topology {
        let cores: Vec<Vec<usize>> =
            cores.split(' ').map(|it| it.parse::<CpuList>().unwrap().iter().collect()).collect();
        Topology { busy_max: quota.unwrap_or(cores.concat().len()), cores }
    }

    #[track_caller]
    fn check(topology: &Topology, named: [Option<&str>; 2], expected: [&str; 2]) -> Placement {
        let [broker, load] = named.map(|list| list.map(|it| it.parse().unwrap()));
        let placement = Placement::choose(topology, broker, load);
        assert_eq!([placement.broker.to_string(), placement.load.to_string()], expected);
        placement
    }

    const EIGHT_CORES: &str = "0,8 1,9 2,10 3,11 4,12 5,13 6,14 7,15";

    #[test]
    fn the_broker_gets_half_of_the_cores() {
        for (cores, expected) in [
            ("5", ["5", "5"]),
            ("0 1", ["0", "1"]),
            ("0,1", ["0", "1"]),
            ("6 9", ["6", "9"]),
            ("0 1 2", ["0", "1,2"]),
            ("0,2 1", ["0", "1"]),
            ("0,2 1,3", ["0,2", "1,3"]),
            ("0,1 2,3 4,5", ["0,1", "2-5"]),
            ("0,1 2,3 4 5 6 7", ["0-3", "4-7"]),
            (EIGHT_CORES, ["0-3,8-11", "4-7,12-15"]),
        ] {
            check(&topology(cores, None), [None, None], expected);
        }
    }

    #[test]
    fn a_quota_limits_both_sides_and_they_still_share_no_core() {
        for (quota, expected) in [(1, ["0", "4"]), (2, ["0", "4"]), (5, ["0,8", "4,5,12"])] {
            check(&topology(EIGHT_CORES, Some(quota)), [None, None], expected);
        }
    }

    #[test]
    fn named_cpus_are_kept_and_the_other_side_gets_as_many() {
        let large = topology(EIGHT_CORES, None);
        check(&large, [Some("3"), Some("3")], ["3", "3"]);
        check(&large, [Some("0"), None], ["0", "1"]);
        check(&large, [None, Some("0,1")], ["2,10", "0,1"]);
        check(&large, [Some("0-7"), None], ["0-7", "8-15"]);
        check(&topology("0", None), [None, Some("0")], ["0", "0"]);
    }

    #[test]
    fn nodes_get_whole_cores_of_the_broker_or_share_everything() {
        let node = |placement: &Placement, id| (placement.node(id).0.to_string(), placement.node(id).1);

        let small = check(&topology("0 1", None), [None, None], ["0", "1"]);
        assert_eq!(node(&small, 2), ("0,1".into(), 1));

        let large = check(&topology(EIGHT_CORES, None), [None, None], ["0-3,8-11", "4-7,12-15"]);
        assert_eq!([0, 1, 2].map(|id| node(&large, id)), ["0,8", "1,9", "2,10"].map(|cpus| (cpus.to_owned(), 2)));
        assert_eq!(large.to_json()["shards"], 8);
    }

    #[test]
    fn siblings_outside_the_affinity_mask_are_left_out() {
        let siblings = |cpu: usize| (cpu < 8).then(|| CpuList::from_iter([cpu % 4, cpu % 4 + 4]));
        assert_eq!(group_siblings(&[1, 2, 5, 7, 9], siblings), [vec![1, 5], vec![2], vec![7], vec![9]]);
    }

    #[test]
    fn a_cpu_list_is_parsed_or_refused() {
        assert_eq!("8,0-3,2,5-6".parse::<CpuList>().unwrap().to_string(), "0-3,5,6,8");
        for bad in ["", "a", "1,", "3-1", "-1", "0-99999999"] {
            assert!(bad.parse::<CpuList>().is_err(), "{bad}");
        }
    }
}
