//! A node's membership in its cluster, which may be a single node: the state machines, and their inputs and effects.
//!
//! [`links`] has the connections to other nodes, [`metadata_replica`] the local copy of the metadata log, [`lifecycle`]
//! broker registration and heartbeats, and [`health`] the state of the disks. `serve::cluster` drives them, and
//! `kafka/broker/design/cluster.md` describes the design.

pub(crate) mod clock;
pub(crate) mod context;
mod disk_forecast;
pub(crate) mod forward;
pub mod health;
pub(crate) mod history;
pub(crate) mod lifecycle;
pub(crate) mod links;
pub(crate) mod metadata_replica;
pub(crate) mod neighbours;
pub(crate) mod newest_log;
pub(crate) mod probe_files;
pub(crate) mod provenance;
pub(crate) mod remote_deletions;
pub(crate) mod replica_check;
mod silence;
pub(crate) mod tiered;

use crate::log_dirs::DirId;
use crate::metadata::MetadataImage;
use crate::settings::BrokerSettings;
use crate::store::Durability;
use protocol::Uuid;
use raft::{Address, DiskOp, OffsetAndEpoch, QuorumState};
use std::sync::Arc;

/// The error message for a client whose request needs a controller while there is none.
pub(crate) const NO_CONTROLLER: &str =
    "There is no active controller: more than half of the controllers must run and reach each other";

/// One connection from a shard to another node. Never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkId(pub u64);

/// The remote end of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    /// The address of the listener.
    pub address: Address,
    /// Whether it is a controller listener rather than a broker listener.
    pub is_controller: bool,
}

/// I/O that the cluster's state machines request from the host, which is the node or the simulator.
#[derive(Debug)]
pub enum ClusterEffect {
    /// Open a connection.
    Connect(LinkId, Destination),
    /// Send this length-prefixed frame after the earlier ones.
    Send(LinkId, Vec<u8>),
    /// Close a connection, and report no further input for it.
    Close(LinkId),
    /// Perform this operation on the metadata log's files, then report [`ClusterInput::Disk`]. Shard 0 only.
    Disk(DiskOp),
    /// Store this snapshot durably, then report [`ClusterInput::SnapshotStored`]. Shard 0 only.
    StoreSnapshot(OffsetAndEpoch, Vec<u8>),
    /// Checkpoint this shard's [high watermarks](crate::replication::checkpoint), then report
    /// [`ClusterInput::HighWatermarksStored`]. A write that a newer one supersedes may be skipped.
    StoreHighWatermarks(Vec<u8>),
    /// Write and flush [a few bytes](crate::Broker::probe_contents) in this log directory, then report
    /// [`ClusterInput::DirProbed`]. Shard 0 only.
    ProbeDir(DirId),
}

/// An event that the host reports to the cluster's state machines.
#[derive(Debug)]
pub enum ClusterInput<C> {
    /// A response frame has arrived. It excludes the length prefix.
    Frame(LinkId, C),
    /// A connection attempt has failed, or a connection has closed.
    Closed(LinkId, std::io::Error),
    /// A [`DiskOp`] has completed, with the bytes that it read.
    Disk(Vec<u8>),
    /// A snapshot is durable, with its size in bytes.
    SnapshotStored(OffsetAndEpoch, u64),
    /// These high watermarks are durable. `None` if a write has failed.
    HighWatermarksStored(Option<Vec<u8>>),
    /// A file of the metadata log was deleted or truncated. This input repeats until a snapshot has replaced that file.
    MetadataFilesLost,
    /// A write to the metadata log found the disk full. It continues in reserved space, or waits.
    MetadataDiskFull,
    /// The files of the metadata log cannot be used any more.
    DiskFailed(String),
    /// Start a controlled shutdown, which is complete when [`Broker::may_stop`](crate::Broker::may_stop) is true. If
    /// the backup to object storage is on, it first writes a final restore point.
    Leave,
    /// The result of [`ClusterEffect::ProbeDir`].
    DirProbed(DirId, health::Probed),
}

/// The metadata log as recovered at startup, for shard 0.
#[derive(Clone, Debug, Default)]
pub struct FoundMetadata {
    /// The contents of the `quorum-state` file.
    pub state: QuorumState,
    /// The newest snapshot.
    pub snapshot: Option<(OffsetAndEpoch, Vec<u8>)>,
    /// The first offset of `log`.
    pub log_start: i64,
    /// The log's record batches, all complete.
    pub log: Vec<u8>,
    /// The processes that previously used the log directories.
    pub predecessors: Predecessors,
}

/// The processes that previously used a node's log directories.
#[derive(Clone, Debug, Default)]
pub struct Predecessors {
    /// The incarnation ids of the most recent Ringlog processes.
    pub incarnations: Vec<Uuid>,
    /// The broker epoch with which a Kafka broker shut down cleanly in these directories.
    pub kafka_epoch: Option<i64>,
}

impl Predecessors {
    /// The epoch of this broker's registration in `image`, if the log directories with these ids still have every
    /// record that the broker acknowledged. It is the registration's `PreviousBrokerEpoch` (KIP-966).
    pub fn last_epoch_if_no_data_lost(&self, image: &MetadataImage, directory_ids: &[Uuid]) -> Option<i64> {
        let id = image.settings().node_id;
        // Logs that flush before they acknowledge lose nothing in a crash, so unlike Kafka this needs no clean
        // shutdown.
        let mut unsynced = image
            .topics()
            .filter(|topic| topic.settings.durability != Durability::Fsync)
            .flat_map(|topic| &topic.partitions);
        let may_have_lost = unsynced.any(|partition| partition.replicas.len() > 1 && partition.replicas.contains(&id));
        self.last_epoch(image, directory_ids).filter(|epoch| !may_have_lost || self.kafka_epoch == Some(*epoch))
    }

    /// The epoch of this broker's registration, if the directories are as that process left them. Logs that do not
    /// flush may still have lost their newest records.
    pub(crate) fn last_epoch(&self, image: &MetadataImage, directory_ids: &[Uuid]) -> Option<i64> {
        let last = image.members().brokers.get(&image.settings().node_id)?;
        let is_known = self.incarnations.contains(&last.incarnation_id) || self.kafka_epoch == Some(last.broker_epoch);
        (is_known && last.log_dirs.iter().all(|id| directory_ids.contains(id))).then_some(last.broker_epoch)
    }
}

/// The incarnation id with which this process registers.
pub fn incarnation_id(settings: &BrokerSettings) -> Uuid {
    crate::metadata::image::incarnation_id(settings.incarnation)
}

/// The metadata image before the first record. The cluster id comes from `meta.properties`, because the log does not
/// have it.
pub(crate) fn empty_image(settings: &Arc<BrokerSettings>) -> MetadataImage {
    MetadataImage::new(Arc::clone(settings)).of_cluster(settings.cluster_id.as_deref().unwrap_or_default())
}
