//! The planner's output.

use std::fmt;
use std::sync::Arc;

/// What can be done, and why that is not all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// At most one for each partition, in the order of the input.
    pub moves: Vec<Move>,
    /// The first reason why the goal cannot be reached. The moves are safe all the same.
    pub refusal: Option<Obstacle>,
    /// The first flaw that remains and does not fail the goal.
    pub shortfall: Option<Obstacle>,
}

/// One reassignment. If it only reorders the replicas, it changes the preferred leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition's index.
    pub index: i32,
    /// The replicas before.
    pub from: Vec<i32>,
    /// The replicas afterwards.
    pub to: Vec<i32>,
    /// The size of one replica.
    pub size_bytes: u64,
}

/// Why something cannot be done.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the messages below explain each")]
pub enum Obstacle {
    TooFewBrokers { partition: String, needed: usize, available: usize },
    TooFewRacks { partition: String, needed: usize, available: usize },
    NoRoom { partition: String, size_bytes: u64, percent: u8 },
    BelowMinIsr { topic: String, factor: usize, min_isr: usize },
    Offline { partition: String },
    Paused { broker: i32 },
    StaysFull { broker: i32, percent: u8 },
    Underfilled { broker: i32, percent: u8 },
}

impl Plan {
    /// How many replicas are copied.
    pub fn copy_count(&self) -> usize {
        self.moves.iter().map(|it| it.added().count()).sum()
    }

    /// How many bytes are copied.
    pub fn copy_bytes(&self) -> u64 {
        self.moves.iter().map(Move::copy_bytes).fold(0, u64::saturating_add)
    }
}

impl Move {
    /// The brokers that get a new replica.
    pub fn added(&self) -> impl Iterator<Item = i32> {
        self.to.iter().copied().filter(|id| !self.from.contains(id))
    }

    /// How many bytes are copied.
    pub fn copy_bytes(&self) -> u64 {
        self.size_bytes.saturating_mul(self.added().count() as u64)
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::TooFewBrokers { partition, needed, available } => write!(
                f,
                "too few brokers: {partition} needs replication factor {needed} (eligible brokers: {available}). Add or start \
                 a broker, or take one out of maintenance{}",
                if *available > 0 { ", or use a lower replication factor" } else { "" }
            ),
            Obstacle::TooFewRacks { partition, needed, available } => write!(
                f,
                "too few racks: {partition} needs {needed}, and the available brokers are in {available}. Add or start a broker \
                 in another rack, or use --allow-shared-racks"
            ),
            Obstacle::NoRoom { partition, size_bytes, percent } => write!(
                f,
                "no room: {partition} ({size_bytes} bytes) would fill every eligible broker's disk beyond {percent} %. Free \
                 space, add a broker, or raise balancer.disk.high.percent"
            ),
            Obstacle::BelowMinIsr { topic, factor, min_isr } => write!(
                f,
                "replication factor {factor} is below min.insync.replicas={min_isr} of topic {topic}. Lower that setting first"
            ),
            Obstacle::Offline { partition } => {
                write!(f, "{partition} is offline, so it cannot be copied. Start one of its brokers")
            }
            Obstacle::Paused { broker } => {
                write!(
                    f,
                    "broker {broker} is down or in maintenance. Start it, run `ringlog cluster maintenance off {broker}`, or decommission it"
                )
            }
            Obstacle::StaysFull { broker, percent } => write!(
                f,
                "no room: the disk of broker {broker} stays over {percent} % full. Free space, add a broker, or raise \
                 balancer.disk.high.percent"
            ),
            Obstacle::Underfilled { broker, percent } => write!(
                f,
                "no room: its share of the replicas would fill the disk of broker {broker} beyond {percent} %. Free space \
                 (see `ringlog strays list`), or raise balancer.disk.low.percent"
            ),
        }
    }
}
