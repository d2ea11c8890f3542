//! The clients' history for one life: what they sent, what was acknowledged at which offset, and what a consumer saw.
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
pub struct PlaceHistory {
    /// For each producer, the sequence after the last one sent.
    pub sent: BTreeMap<u32, u64>,
    /// Every acknowledged batch.
    pub acked: Vec<Acked>,
    /// How many of `acked` were found again after a fault.
    pub checked: usize,
    /// Batches acknowledged after a power cut; see [`History::goes_dark`].
    pub late: Vec<Acked>,
    /// Batches that a consumer saw.
    pub seen: BTreeMap<i64, Seen>,
    /// The offset after the last of them.
    pub seen_end: i64,
    /// The highest offset sent in a commit request.
    pub commit_asked: i64,
    /// The highest offset whose commit was acknowledged.
    pub committed: i64,
}

/// The state of a topic that is created and deleted under load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicState {
    /// A request to create or delete it got no response, so it may or may not exist.
    Unknown,
    /// Its creation was acknowledged.
    Made,
    /// Its deletion was acknowledged.
    Gone,
}

/// The history of one life, shared by all clients.
#[derive(Debug)]
pub struct History {
    /// Distinguishes this life's record values from those of other lives.
    pub salt: u64,
    places: Vec<Mutex<PlaceHistory>>,
    shared: Mutex<Shared>,
    is_dark: AtomicBool,
}

#[derive(Debug, Default)]
struct Shared {
    producer_ids: BTreeSet<i64>,
    topics: BTreeMap<String, TopicState>,
    violations: Vec<Violation>,
}

impl History {
    /// An empty history for `places` partitions.
    pub fn new(salt: u64, places: usize) -> History {
        let places = (0..places).map(|_| Mutex::default()).collect();
        History { salt, places, shared: Mutex::default(), is_dark: AtomicBool::new(false) }
    }

    /// Marks the start of a power cut. A real machine would stop responding, but the process under test keeps running
    /// briefly, and a file system that is shutting down may still report a flush as successful: XFS on Linux 6.18 did
    /// so for 41 of 20,000 fdatasync calls in 250 cuts of a thirty-line test program. Clients therefore check this flag
    /// after each response, and treat the response as never received if it is set.
    pub fn goes_dark(&self) {
        self.is_dark.store(true, Ordering::SeqCst);
    }

    /// Power is back.
    pub fn is_lit_again(&self) {
        self.is_dark.store(false, Ordering::SeqCst);
    }

    /// Whether the power is cut, so that a response that has just arrived must be disregarded.
    pub fn is_dark(&self) -> bool {
        self.is_dark.load(Ordering::SeqCst)
    }

    /// Locks the history of one partition.
    pub fn place(&self, place: usize) -> MutexGuard<'_, PlaceHistory> {
        self.places[place].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records an allocated producer id. Each id may be allocated only once per life.
    pub fn handed_out(&self, producer_id: i64) {
        if !self.is_dark() && !self.shared().producer_ids.insert(producer_id) {
            self.report(Violation::IdTwice { producer_id });
        }
    }

    /// Records a violation that a client observed.
    pub fn report(&self, violation: Violation) {
        self.shared().violations.push(violation);
    }

    /// Reports the error that ended a client, unless a fault explains it.
    pub fn report_wrong(&self, result: Result<(), WireError>) {
        if let Err(error) = result
            && error.is_wrong()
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
        (0..self.places.len()).map(|at| self.place(at).acked.len()).sum()
    }

    fn shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
