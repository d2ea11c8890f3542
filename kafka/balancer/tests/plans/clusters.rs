//! Seeded random clusters, for the tests and the benchmark.

use balancer::{Broker, Cluster, Partition};

/// SplitMix64.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }
}

pub(crate) struct Shape {
    pub(crate) brokers: usize,
    /// Only the first so many brokers have replicas.
    pub(crate) filled: usize,
    pub(crate) racks: usize,
    pub(crate) partitions: usize,
    pub(crate) factor: usize,
}

impl Shape {
    /// Topics of 30 equal partitions, placed without regard to racks. Broker ids count from 0.
    pub(crate) fn cluster(&self, random: &mut Random) -> Cluster {
        let broker = |id: usize| Broker { rack: Some((id % self.racks).to_string()), ..Broker::new(id as i32) };
        let partition = |number: usize| {
            let mut free: Vec<i32> = (0..self.filled as i32).collect();
            let replicas = (0..self.factor).map(|_| free.swap_remove(random.below(free.len()))).collect();
            let topic = format!("t{}", number / 30).into();
            Partition { size_bytes: 100, ..Partition::new(topic, number as i32 % 30, replicas) }
        };
        Cluster {
            brokers: (0..self.brokers).map(broker).collect(),
            partitions: (0..self.partitions).map(partition).collect(),
            ..Cluster::default()
        }
    }
}
