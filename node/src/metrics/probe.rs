//! Requests from other threads for the shards' metrics, and the aggregation of the responses.

use crate::store::StoreDir;
use broker::PartitionKey;
use broker::cluster::health::DirHealth;
use broker::counters::{
    Counters, Latency, QuorumReading, ReplicaReading, ReplicationCounters, ShareCounters, TopicCounts,
};
use broker::internal::SchemaFeed;
use broker::metadata::MetadataImage;
use engine::io::Waker;
use engine::log::DiskWork;
use protocol::sickness::Sickness;
use protocol::{ApiKey, Uuid};
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use transport::TransportCounters;

/// A shard that does not respond within this time is reported as stuck.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// A request to a shard.
#[derive(Debug)]
pub enum Probe {
    /// Return the shard's counters.
    Read(Sender<ShardReading>),
    /// Return the next page of replicas after this partition. An empty page is the last.
    Replicas(Option<PartitionKey>, Sender<Vec<ReplicaReading>>),
    /// Accept connections on the console's [loopback listener](broker::client::loopback).
    Listen(TcpListener),
}

/// The channel for probes to one shard, and its waker.
pub type ProbeSender = (Sender<Probe>, Arc<dyn Waker>);

/// A snapshot of one shard's metrics.
#[derive(Debug)]
#[expect(missing_docs, reason = "each is described at its type")]
pub struct ShardReading {
    pub image: Arc<MetadataImage>,
    pub counters: Counters,
    pub quorum: Option<QuorumReading>,
    pub net: TransportCounters,
    pub disk: DiskWork,
    pub folders: Vec<StoreDir>,
    pub connections: usize,
    pub connections_by_listener: Vec<(String, usize)>,
    /// The bytes that connections hold, that the tail cache holds, and that disk reads wait for.
    pub memory_bytes: [usize; 3],
    pub cpu_seconds: f64,
}

/// Readings that [`ShardReading`] has no field for, since adding one would break its struct literals.
#[derive(Clone, Debug, Default)]
pub(crate) struct Supplement {
    pub(crate) is_isolated: bool,
    pub(crate) records_set_aside: u64,
    pub(crate) repairs_completed: u64,
    pub(crate) read_cache_bytes: usize,
    pub(crate) job_stall: Option<String>,
    pub(crate) has_metadata_conflict: bool,
    pub(crate) regions: Vec<protocol::region::Report>,
    pub(crate) region_skipped_records: u64,
    pub(crate) replication: ReplicationCounters,
    pub(crate) shares: ShareCounters,
    pub(crate) client_memory: Vec<broker::internal::MemoryUsage>,
    pub(crate) tiers: protocol::tiers::Report,
    pub(crate) zones: protocol::internal::calls::zones::Response,
    pub(crate) commits: engine::internal::FlushStats,
    pub(crate) turn_times: engine::internal::LatencyHistogram,
    /// Messages sent to other shards.
    pub(crate) messages: u64,
    pub(crate) wakeups: u64,
    /// Set before the shard serves.
    pub(crate) schema_feed: Option<Arc<SchemaFeed>>,
}

/// A shard updates its slot before it responds to [`Probe::Read`].
pub(crate) type SupplementSlot = Arc<Mutex<Supplement>>;

pub(super) struct Probes(pub(super) Vec<ProbeSender>, pub(super) Vec<SupplementSlot>);

/// The readings of all shards; at least one.
pub(super) struct Readings {
    pub(super) shards: Vec<ShardReading>,
    /// One for each shard.
    pub(super) supplements: Vec<Supplement>,
    /// The replicas of the topics in the metadata image.
    pub(super) replicas: Vec<ReplicaReading>,
}

/// Counts of unhealthy partitions, from the metadata.
#[derive(Default)]
pub(super) struct PartitionCounts {
    /// The cluster's offline, under-replicated and under-min-ISR partitions.
    pub(super) all: [usize; 3],
    /// The same for the partitions that this node leads.
    pub(super) led: [usize; 3],
    /// The same for internal topics.
    pub(super) internal: [usize; 3],
    pub(super) leaders: usize,
}

impl Probes {
    pub(super) fn send(&self, shard: usize, probe: Probe) {
        let (probes, waker) = &self.0[shard];
        let _ = probes.send(probe);
        waker.wake();
    }

    pub(super) fn schema_feeds(&self) -> Vec<Arc<SchemaFeed>> {
        self.1.iter().filter_map(|slot| slot.lock().ok()?.schema_feed.clone()).collect()
    }

    fn request<T>(&self, shard: usize, probe: impl FnOnce(Sender<T>) -> Probe) -> Option<T> {
        let (reply, response) = channel();
        self.send(shard, probe(reply));
        response.recv_timeout(REQUEST_TIMEOUT).ok()
    }

    pub(super) fn read(&self, with_replicas: bool) -> Option<Readings> {
        let shards: Vec<ShardReading> =
            (0..self.0.len()).map(|shard| self.request(shard, Probe::Read)).collect::<Option<_>>()?;
        let mut replicas = Vec::new();
        for shard in (0..self.0.len()).filter(|_| with_replicas) {
            let mut after = None;
            loop {
                let part = self.request(shard, |reply| Probe::Replicas(after, reply))?;
                let Some(last) = part.last() else { break };
                after = Some(last.key);
                replicas.extend(part.into_iter().filter(|it| shards[0].image.topic_by_id(it.key.topic).is_some()));
            }
        }
        let supplement = |shard: usize| Some(self.1.get(shard)?.lock().ok()?.clone());
        let supplements = (0..shards.len()).map(|shard| supplement(shard).unwrap_or_default()).collect();
        Some(Readings { shards, supplements, replicas })
    }
}

impl Readings {
    pub(super) fn image(&self) -> &MetadataImage {
        &self.shards[0].image
    }

    pub(super) fn sum(&self, of: impl Fn(&ShardReading) -> u64) -> u64 {
        self.shards.iter().map(of).sum()
    }

    pub(super) fn is_fenced(&self) -> bool {
        let settings = self.image().settings();
        settings.cluster.as_ref().is_some_and(|it| it.is_broker) && !self.image().is_unfenced(settings.node_id)
    }

    /// Whether this node is in the ISR of all its partitions, except those that have no leader or are still being
    /// reassigned to it.
    pub(super) fn is_in_sync(&self) -> bool {
        let own = &self.image().settings().node_id;
        let led = self.image().topics().flat_map(|topic| &topic.partitions).filter(|it| it.leader >= 0);
        led.filter(|it| it.replicas.contains(own) && !it.adding_replicas.contains(own)).all(|it| it.isr.contains(own))
    }

    /// Whether a partition with a replica on this node has no leader.
    pub(super) fn has_offline_partition(&self) -> bool {
        let own = &self.image().settings().node_id;
        self.image().topics().flat_map(|topic| &topic.partitions).any(|it| it.leader < 0 && it.replicas.contains(own))
    }

    /// See [`Sickness::CertificateRejected`].
    pub(super) fn has_rejected_store(&self) -> bool {
        self.image().settings().security.has_rejected_store.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Each cause of an unhealthy node: its label, whether it applies, and its description.
    pub(super) fn health_causes(&self) -> [(&'static str, bool, &'static str); 5] {
        let health = self.image().health();
        let is_isolated = health.has_lost_controller && self.supplements.iter().any(|shard| shard.is_isolated);
        let of = |cause: Sickness| (cause.label(), health.suffers(cause), cause.description());
        [
            of(Sickness::DiskHanging),
            ("isolated", is_isolated, "isolated: neither the controller nor the other replicas respond"),
            of(Sickness::DiskFailed),
            of(Sickness::DiskFull),
            of(Sickness::CutOff),
        ]
    }

    /// The description of the first cause that holds.
    pub(super) fn unhealthy_cause(&self) -> Option<&'static str> {
        self.health_causes().into_iter().find(|(_, holds, _)| *holds).map(|(_, _, description)| description)
    }

    /// Whether some log directory can be read, and none hangs.
    pub(super) fn serves_reads(&self) -> bool {
        let health = self.image().health();
        (health.has(DirHealth::Healthy) || health.has(DirHealth::Full)) && !health.has(DirHealth::Hanging)
    }

    /// Whether this node knows of an active controller, and whether it is the active controller.
    pub(super) fn controller(&self) -> (bool, bool) {
        self.shards[0].quorum.map_or((true, true), |it| (it.leader.is_some(), it.state == raft::State::Leader))
    }

    pub(super) fn latency(&self, key: ApiKey) -> Latency {
        let mut sum = Latency::default();
        self.shards.iter().filter_map(|it| it.counters.latencies.get(key as usize)).for_each(|it| sum.add(it));
        sum
    }

    pub(super) fn topics(&self) -> BTreeMap<Uuid, TopicCounts> {
        let mut all: BTreeMap<Uuid, TopicCounts> = BTreeMap::new();
        for (id, own) in self.shards.iter().flat_map(|it| &it.counters.topics) {
            all.entry(*id).or_default().add(own);
        }
        all
    }

    pub(super) fn partition_counts(&self) -> PartitionCounts {
        let (mut partition_counts, own) = (PartitionCounts::default(), self.image().settings().node_id);
        for (topic, it) in self.image().topics().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it))) {
            let facts = [
                it.leader < 0,
                it.isr.len() + it.adding_replicas.len() < it.replicas.len(),
                it.isr.len() < topic.min_isr(it),
            ];
            partition_counts.leaders += usize::from(it.leader == own);
            for (at, holds) in facts.into_iter().enumerate() {
                partition_counts.all[at] += usize::from(holds);
                partition_counts.internal[at] += usize::from(holds && topic.internal);
                partition_counts.led[at] += usize::from(holds && it.leader == own);
            }
        }
        partition_counts
    }

    /// Each log directory's state and free space; blocks.
    pub(super) fn log_dirs(&self) -> Vec<console::LogDirSummary> {
        let describe = |(at, dir): (usize, &StoreDir)| {
            let is_online = self.shards.iter().all(|shard| shard.folders.get(at).is_some_and(|it| it.is_online));
            let volume = nix::sys::statvfs::statvfs(&dir.path).ok();
            let (total_bytes, free_bytes) = volume
                .map_or((0, 0), |it| (it.blocks() * it.fragment_size(), it.blocks_available() * it.fragment_size()));
            console::LogDirSummary { path: dir.path.display().to_string(), is_online, total_bytes, free_bytes }
        };
        self.shards[0].folders.iter().enumerate().map(describe).collect()
    }
}
