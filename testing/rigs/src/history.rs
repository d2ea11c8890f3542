//! The clients' history for one trial: what they sent, what was acknowledged at which offset, and what a consumer saw.
//! It survives faults, and [`check`](crate::check) compares the log with it.

use crate::check::Violation;
use crate::wire::WireError;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// An acknowledged batch: `count` records of `producer` from sequence `first` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acked {
    /// The offset of the first record, or `None` if the broker only reported a duplicate.
    pub offset: Option<i64>,
    /// The producer.
    pub producer: u32,
    /// The first record's sequence.
    pub first: u64,
    /// How many records.
    pub count: u32,
}

/// A batch as a consumer saw it, by its base offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    /// The offset after the batch.
    pub next: i64,
    /// Its checksum, which covers its records, producer and sequence.
    pub crc: u32,
}

/// The history of one partition.
#[derive(Clone, Debug, Default)]
pub struct PartitionHistory {
    /// For each producer, the sequence after the last one sent.
    pub sent: BTreeMap<u32, u64>,
    /// Every acknowledged batch.
    pub acked: Vec<Acked>,
    /// How many of `acked` were found again after a fault.
    pub checked: usize,
    /// Batches acknowledged after a power cut; see [`History::begin_power_cut`].
    pub late: Vec<Acked>,
    /// Batches that a consumer saw.
    pub seen: BTreeMap<i64, Seen>,
    /// The offset after the last of them.
    pub seen_end: i64,
    /// The highest offset sent in a commit request.
    pub commit_requested: i64,
    /// The highest offset whose commit was acknowledged.
    pub committed: i64,
}

/// The state of a topic that is created and deleted under load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicState {
    /// A request to create or delete it got no response, so it may or may not exist.
    Unknown,
    /// Its creation was acknowledged.
    Created,
    /// Its deletion was acknowledged.
    Deleted,
}

/// The history of one trial, shared by all clients.
#[derive(Debug)]
pub struct History {
    /// Distinguishes this trial's record values from those of other trials.
    pub salt: u64,
    partitions: Vec<Mutex<PartitionHistory>>,
    shared: Mutex<Shared>,
    is_power_cut: AtomicBool,
}

#[derive(Debug, Default)]
struct Shared {
    producer_ids: BTreeSet<i64>,
    topics: BTreeMap<String, TopicState>,
    violations: Vec<Violation>,
}

impl History {
    /// An empty history for `partitions` partitions.
    pub fn new(salt: u64, partitions: usize) -> History {
        let partitions = (0..partitions).map(|_| Mutex::default()).collect();
        History { salt, partitions, shared: Mutex::default(), is_power_cut: AtomicBool::new(false) }
    }

    /// Marks the start of a power cut. A real machine would stop responding, but the process under test keeps running
    /// briefly, and a file system that is shutting down may still report a flush as successful: XFS on Linux 6.18 did
    /// so for 41 of 20,000 fdatasync calls in 250 cuts of a thirty-line test program. Clients therefore check this flag
    /// after each response, and treat the response as never received if it is set.
    pub fn begin_power_cut(&self) {
        self.is_power_cut.store(true, Ordering::SeqCst);
    }

    /// Marks the end of a power cut.
    pub fn end_power_cut(&self) {
        self.is_power_cut.store(false, Ordering::SeqCst);
    }

    /// Whether the power is cut, so that a response that has just arrived must be disregarded.
    pub fn is_power_cut(&self) -> bool {
        self.is_power_cut.load(Ordering::SeqCst)
    }

    /// Locks the history of one partition.
    pub fn partition(&self, partition: usize) -> MutexGuard<'_, PartitionHistory> {
        self.partitions[partition].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records an allocated producer id. Each id may be allocated only once per trial.
    pub fn note_producer_id(&self, producer_id: i64) {
        if !self.is_power_cut() && !self.shared().producer_ids.insert(producer_id) {
            self.report(Violation::DuplicateProducerId { producer_id });
        }
    }

    /// Records a violation that a client observed.
    pub fn report(&self, violation: Violation) {
        self.shared().violations.push(violation);
    }

    /// Reports the error that ended a client, unless a fault explains it.
    pub fn report_error(&self, result: Result<(), WireError>) {
        if let Err(error) = result
            && error.is_violation()
        {
            self.report(Violation::Node(error.to_string()));
        }
    }

    /// Everything reported since the last call.
    pub fn take_reports(&self) -> Vec<Violation> {
        std::mem::take(&mut self.shared().violations)
    }

    /// Records a topic's current state.
    pub fn note_topic(&self, name: &str, state: TopicState) {
        self.shared().topics.insert(name.to_owned(), state);
    }

    /// Every topic that was created or deleted under load.
    pub fn topics(&self) -> BTreeMap<String, TopicState> {
        self.shared().topics.clone()
    }

    /// The number of batches acknowledged so far.
    pub fn acknowledged(&self) -> usize {
        (0..self.partitions.len()).map(|at| self.partition(at).acked.len()).sum()
    }

    fn shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
