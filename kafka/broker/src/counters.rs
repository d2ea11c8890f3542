//! A shard's counters for metrics. Only the shard's thread writes them, and they never affect behaviour.

use crate::PartitionKey;
use crate::metadata::PartitionImage;
use protocol::{ApiKey, Uuid};
use std::collections::BTreeMap;

/// The upper bounds of the latency histogram's buckets, in microseconds. One more bucket holds everything above.
pub const BOUNDS_US: [u64; 14] =
    [100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 1_000_000, 5_000_000, 30_000_000];

/// A histogram of request latency, from the event loop turn that received a request to the turn that responded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Latency {
    /// The number of requests in each bucket. The counts are not cumulative.
    pub counts: [u64; BOUNDS_US.len() + 1],
    /// The sum of all latencies, in microseconds.
    pub sum_us: u64,
}

/// The counters of one topic, updated when this shard sends a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicCounts {
    /// Produce requests that included the topic.
    pub produces: u64,
    /// Produce requests in which a partition of the topic failed.
    pub failed_produces: u64,
    /// Consumer Fetch requests that included the topic.
    pub fetches: u64,
    /// Consumer Fetch requests in which a partition of the topic failed.
    pub failed_fetches: u64,
    /// Record bytes sent to consumers.
    pub fetched_bytes: u64,
    /// Record bytes sent to followers.
    pub replicated_bytes: u64,
}

/// What producers have appended to a partition since this shard opened it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Appended {
    /// The number of records.
    pub records: u64,
    /// The size of their batches as stored.
    pub bytes: u64,
}

/// The counters of one shard, since it started.
#[derive(Clone, Debug, Default)]
pub struct Counters {
    /// Request latency, indexed by API key.
    pub latencies: Vec<Latency>,
    /// By topic id. The counters of deleted topics are eventually merged under the zero id, so that totals never
    /// decrease.
    pub topics: BTreeMap<Uuid, TopicCounts>,
    /// The total over all partitions, including deleted ones.
    pub appended: Appended,
    /// Successful authentications.
    pub logins: u64,
    /// Failed authentications.
    pub failed_logins: u64,
    /// Operations that ACLs denied.
    pub denials: u64,
    /// The total quota throttle time, in milliseconds.
    pub throttled_ms: u64,
    /// Unclean leader elections by this node's controller.
    pub unclean_elections: u64,
}

/// One shard's counts about replication, since its start.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct ReplicationCounters {
    /// ISR changes that removed a replica from a partition that this node leads.
    pub isr_shrinks: u64,
    /// ISR changes that added a replica.
    pub isr_expands: u64,
    /// The Fetch requests of other nodes.
    pub follower_fetches: Latency,
    /// The remaining Fetch requests. It is derived when the counters are read.
    pub consumer_fetches: Latency,
}

/// One shard's counts about share groups. The first three are current, the others since its start.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct ShareCounters {
    /// Share sessions.
    pub sessions: u64,
    /// Loaded share partitions.
    pub partitions: u64,
    /// Offsets between their start offsets and the last ones delivered.
    pub in_flight: u64,
    /// Deliveries of records.
    pub acquired: u64,
    /// Acknowledged offsets by type: gap, accept, release, reject, renew.
    pub acknowledged: [u64; 5],
    /// Records whose locks have expired.
    pub lock_timeouts: u64,
    /// Writes to share coordinators.
    pub state_writes: u64,
    /// Those that failed.
    pub failed_state_writes: u64,
    /// Records written to dead-letter topics.
    pub dead_letters: u64,
    /// Those that could not be.
    pub dropped_dead_letters: u64,
}

/// The metrics of one replica.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaReading {
    /// The partition.
    pub key: PartitionKey,
    /// The size of the log on disk.
    pub size_bytes: u64,
    /// The log start offset.
    pub start: i64,
    /// The log end offset.
    pub end: i64,
    /// What producers have appended.
    pub appended: Appended,
    /// Whether the replica is damaged or cannot accept appends.
    pub is_ailing: bool,
}

/// This node's state in the metadata quorum.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the fields are standard Raft terms")]
pub struct QuorumReading {
    pub state: raft::State,
    pub leader: Option<i32>,
    pub vote: Option<i32>,
    pub epoch: i32,
    pub log_end: i64,
    pub high_watermark: i64,
}

impl Latency {
    /// Adds another shard's histogram.
    pub fn add(&mut self, other: &Latency) {
        self.counts.iter_mut().zip(other.counts).for_each(|(own, other)| *own += other);
        self.sum_us += other.sum_us;
    }

    /// The requests that are not among `part`.
    pub fn without(&self, part: &Latency) -> Latency {
        Latency {
            counts: std::array::from_fn(|bucket| self.counts[bucket].saturating_sub(part.counts[bucket])),
            sum_us: self.sum_us.saturating_sub(part.sum_us),
        }
    }

    #[inline]
    pub(crate) fn record(&mut self, took_us: u64, count: u64) {
        self.counts[BOUNDS_US.iter().take_while(|bound| **bound < took_us).count()] += count;
        self.sum_us += took_us * count;
    }
}

impl ReplicationCounters {
    /// Counts a change of a partition that this node leads afterwards. That includes the shrinks that the controller makes when it
    /// fences a broker, which it does long before the leader would remove the replica.
    pub(crate) fn count_isr_change(&mut self, old: &PartitionImage, new: &PartitionImage) {
        // A replica that was reassigned has not fallen behind.
        self.isr_shrinks += u64::from(old.isr.iter().any(|id| new.replicas.contains(id) && !new.isr.contains(id)));
        self.isr_expands += u64::from(new.isr.iter().any(|id| !old.isr.contains(id)));
    }
}

impl TopicCounts {
    /// Adds the counters of another shard or topic.
    pub fn add(&mut self, other: &TopicCounts) {
        self.produces += other.produces;
        self.failed_produces += other.failed_produces;
        self.fetches += other.fetches;
        self.failed_fetches += other.failed_fetches;
        self.fetched_bytes += other.fetched_bytes;
        self.replicated_bytes += other.replicated_bytes;
    }
}

impl Counters {
    pub(crate) fn record_responses(&mut self, key: ApiKey, took_us: u64, count: u64) {
        if self.latencies.len() <= key as usize {
            self.latencies.resize(key as usize + 1, Latency::default());
        }
        self.latencies[key as usize].record(took_us, count);
    }

    /// Counts fetches that skipped the topic's idle partitions. The topic may be gone by now.
    pub(crate) fn add_fetches(&mut self, topic: Uuid, count: u64) {
        self.topics.entry(topic).or_default().fetches += count;
    }

    /// The counters of a topic, by `id`, or by `name` if the id is zero. `None` for an unknown topic, so that clients
    /// cannot grow the map.
    pub(crate) fn topic_mut(
        &mut self,
        image: &crate::metadata::MetadataImage,
        id: Uuid,
        name: &str,
    ) -> Option<&mut TopicCounts> {
        let id = if id == Uuid::ZERO { image.topic(name)?.id } else { id };
        if !self.topics.contains_key(&id) {
            image.topic_by_id(id)?;
            if self.topics.len() > 2 * image.topic_count() {
                let mut gone = TopicCounts::default();
                self.topics.extract_if(.., |id, _| image.topic_by_id(*id).is_none()).for_each(|(_, it)| gone.add(&it));
                self.topics.insert(Uuid::ZERO, gone);
            }
        }
        Some(self.topics.entry(id).or_default())
    }
}
