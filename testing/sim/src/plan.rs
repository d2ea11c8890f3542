//! The plan of a run. Each seed enables only some of the features, so that no fault is always masked by another.

mod feature;
mod settings;
mod zones;

pub use feature::Feature;
pub(crate) use settings::{GUEST, SESSION_MS, flush_policy};

use clap::ValueEnum;
use engine::io::sim::Rng;
use std::collections::BTreeSet;

/// The transport of the links between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Links {
    /// TCP.
    Tcp,
    /// QUIC.
    Quic,
    /// Each start of a node has one or the other.
    Changing,
}

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed from which all random choices are derived.
    pub seed: u64,
    /// The enabled workloads and faults.
    pub features: BTreeSet<Feature>,
    /// Virtual time until the faults stop, in seconds.
    pub seconds: u64,
    /// The number of brokers. Their ids start at 1.
    pub nodes: usize,
    /// The number of brokers, counted from the first, that are also controllers.
    pub voters: usize,
    /// The number of nodes, counted from the last, that form the follower region. All of them are controllers.
    pub far_nodes: usize,
    /// The transport between the nodes.
    pub links: Links,
    /// Traffic between nodes is corrupted. The only invariant then is that no node panics or spins.
    pub is_garbled: bool,
    /// The size of the workload. A run has half as many producers, a quarter as many consumers, and at most this many
    /// members in a group.
    pub clients: usize,
    /// The shard count of every node. With `None`, each node draws its own.
    pub shards: Option<usize>,
}

impl Plan {
    /// The plan of a seed for one node.
    pub fn of_one_node(seed: u64) -> Plan {
        let mut rng = stream(seed, "plan");
        let features = feature::draw_for_one_node(seed, &mut rng);
        // Simulating QUIC packets takes up to three times as long.
        let seconds = (20 + rng.below(100)) / if features.contains(&Feature::Quic) { 2 } else { 1 };
        let (clients, shards) = (6 + rng.below(11) as usize, Some(1 + rng.below(4) as usize));
        let plan =
            Plan { features, seconds, clients, shards, nodes: 1, voters: 1, links: Links::Tcp, ..Plan::draw(seed) };
        if feature::is_tiered(seed) { plan.with_tiering() } else { plan }
    }

    /// The plan of a seed for three or five nodes.
    pub fn draw(seed: u64) -> Plan {
        let mut plan = Plan::of_several_nodes(seed);
        if feature::has_zones(seed) {
            plan.features.extend(feature::draw_for_zones(seed));
        }
        if feature::is_tiered(seed) { plan.with_tiering() } else { plan }
    }

    /// The part of a seed's plan that needs no bucket.
    fn of_several_nodes(seed: u64) -> Plan {
        let mut rng = stream(seed, "nodes");
        let mut features = feature::draw_for_several_nodes(seed, &mut rng);
        let (nodes, voters) = pick(&mut rng, &[(3, 3), (3, 3), (3, 3), (3, 3), (3, 3), (3, 3), (5, 3), (5, 5)]);
        // Only five nodes give a recovery a choice of survivors. Lower seeds are recorded as regression tests.
        if nodes == 5 && seed >= 4_000_000 && stream(seed, "survivors").coin() {
            features.insert(Feature::LostQuorum);
        }
        let links = pick(
            &mut stream(seed, "links"),
            &[Links::Tcp, Links::Tcp, Links::Tcp, Links::Tcp, Links::Quic, Links::Changing],
        );
        let (seconds, clients) = (10 + rng.below(20), pick(&mut rng, &[4, 6]));
        Plan { seed, features, seconds, nodes, voters, far_nodes: 0, links, is_garbled: false, clients, shards: None }
    }

    /// The same plan with tiered topics, and with the bucket faults that the seed selects.
    pub fn with_tiering(mut self) -> Plan {
        self.features.extend(feature::draw_for_tiering(self.seed));
        // Segments are small and each one is uploaded, so tiered runs are kept short.
        Plan { seconds: self.seconds.min(40), ..self }
    }

    /// The plan of a seed for two regions. Of the faults that need an operator, it has only those of
    /// `regions::mishaps`.
    pub fn of_regions(seed: u64) -> Plan {
        use Feature::*;
        let (mut plan, mut rng) = (Plan::draw(seed), stream(seed, "regions"));
        plan.features
            .retain(|it| [Resharding, Kill, PowerCut, Blackout, Restart, Pause, Resets, SlowDisk].contains(it));
        (plan.voters, plan.far_nodes) = pick(&mut rng, &[(1, 1), (1, 3), (3, 1), (3, 3)]);
        if feature::has_tiered_regions(seed) {
            plan.features.extend(feature::draw_for_tiered_regions(seed));
        }
        Plan {
            nodes: plan.voters + plan.far_nodes,
            links: pick(&mut rng, &[Links::Quic, Links::Quic, Links::Tcp]),
            ..plan
        }
    }

    /// With one node no response is stale and no error is due to an election, but a fault can destroy the only copy of
    /// a record.
    pub(crate) fn is_single(&self) -> bool {
        self.nodes == 1
    }

    /// 1 for a node of the second region, else 0.
    pub(crate) fn region_of(&self, id: i32) -> usize {
        usize::from(id as usize > self.nodes - self.far_nodes)
    }

    /// Whether the feature is enabled.
    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// Whether a node, a link or the bucket may fail or be slow.
    pub(crate) fn has_faults(&self) -> bool {
        use Feature::*;
        self.features.iter().any(|it| *it >= Kill || [FlakyBucket, BucketOutage, DiskDamage, ManualEdits].contains(it))
    }

    /// Whether a wall clock may jump or drift.
    pub(crate) fn has_clock_faults(&self) -> bool {
        [Feature::Clocks, Feature::ClockJumps, Feature::ClockDrift, Feature::WrongClock].iter().any(|it| self.has(*it))
    }

    /// The random stream of one part of the run.
    pub(crate) fn rng(&self, part: &str) -> Rng {
        stream(self.seed, part)
    }
}

/// Picks a random element of `values`, which must not be empty.
pub(crate) fn pick<T: Clone>(rng: &mut Rng, values: &[T]) -> T {
    values[rng.below(values.len() as u64) as usize].clone()
}

fn stream(seed: u64, part: &str) -> Rng {
    let mut hash = 0xCBF2_9CE4_8422_2325_u64;
    for byte in part.bytes() {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01B3);
    }
    Rng::new(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ hash)
}
