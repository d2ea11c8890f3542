//! A node's part in its cluster, which may have no other node: the interface to the host, and the state machines.
//!
//! [`links`] are its connections to other nodes, [`metadata_replica`] its copy of the metadata log, [`member`] its registration and
//! heartbeats, [`health`] the state of its disks. `serve::cluster` drives them; `kafka/broker/design/cluster.md` has the whole picture.

pub(crate) mod clock;
pub(crate) mod context;
pub(crate) mod forward;
pub mod health;
pub(crate) mod links;
pub(crate) mod member;
pub(crate) mod metadata_replica;
pub(crate) mod neighbours;
pub(crate) mod newest_log;
pub(crate) mod probe_files;
pub(crate) mod provenance;
pub(crate) mod review;
pub(crate) mod tiered;

use crate::log_dirs::DirId;
use crate::metadata::MetadataImage;
use crate::settings::BrokerSettings;
use crate::store::Durability;
use protocol::Uuid;
use raft::{Address, DiskOp, OffsetAndEpoch, QuorumState};
use std::sync::Arc;

/// Why nothing can be changed, for clients.
pub(crate) const NO_CONTROLLER: &str =
    "There is no active controller: more than half of the controllers must run and reach each other";

/// One connection from a shard to another node. Never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkId(pub u64);

/// Where a connection goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    /// The listener.
    pub address: Address,
    /// It is a controller's, not a broker's.
    pub is_controller: bool,
}

/// What a node of a cluster wants of its host.
#[derive(Debug)]
pub enum ClusterEffect {
    /// Open a connection.
    Connect(LinkId, Destination),
    /// Send this frame, with its length, behind those before it.
    Send(LinkId, Vec<u8>),
    /// Close a connection; nothing more is to be said of it.
    Close(LinkId),
    /// Do this to the files of the metadata log, then give [`ClusterInput::Disk`]. On shard 0.
    Disk(DiskOp),
    /// Store this snapshot durably, then give [`ClusterInput::SnapshotStored`]. On shard 0.
    StoreSnapshot(OffsetAndEpoch, Vec<u8>),
    /// Keep this shard's [high watermarks](crate::replication::checkpoint) for the next start, then give
    /// [`ClusterInput::HighWatermarksStored`]. A write that a newer one replaces may be skipped.
    StoreHighWatermarks(Vec<u8>),
    /// Write and flush [a few bytes](crate::Broker::probe_contents) in this log directory, then give [`ClusterInput::DirProbed`]. On shard 0.
    ProbeDir(DirId),
}

/// What the host tells it.
#[derive(Debug)]
pub enum ClusterInput<C> {
    /// A frame came, without its length.
    Frame(LinkId, C),
    /// A connection could not be made, or has ended.
    Closed(LinkId, std::io::Error),
    /// A [`DiskOp`] is done, and has read these bytes.
    Disk(Vec<u8>),
    /// A snapshot of so many bytes is durable.
    SnapshotStored(OffsetAndEpoch, u64),
    /// These high watermarks are durable. `None` if a write has failed.
    HighWatermarksStored(Option<Vec<u8>>),
    /// A file of the metadata log was deleted or truncated. It is repeated until a snapshot has replaced that file.
    MetadataFilesLost,
    /// A write to the metadata log found no space. It goes on with reserved space, or waits.
    MetadataDiskFull,
    /// The files of the metadata log cannot be used any more.
    DiskFailed(String),
    /// The process is to end: hand everything over, until [`Broker::may_stop`](crate::Broker::may_stop). On shard 0.
    Leave,
    /// The result of [`ClusterEffect::ProbeDir`].
    DirProbed(DirId, health::Probed),
}

/// What a start found of the metadata log, for shard 0.
#[derive(Clone, Debug, Default)]
pub struct FoundMetadata {
    /// `quorum-state`.
    pub state: QuorumState,
    /// The newest snapshot.
    pub snapshot: Option<(OffsetAndEpoch, Vec<u8>)>,
    /// Where `log` starts.
    pub log_start: i64,
    /// Whole batches.
    pub log: Vec<u8>,
    /// Who had the data folders before.
    pub predecessors: Predecessors,
}

/// The processes that had a node's data folders.
#[derive(Clone, Debug, Default)]
pub struct Predecessors {
    /// The last of ours.
    pub incarnations: Vec<Uuid>,
    /// The broker epoch with which a Kafka stopped cleanly there.
    pub kafka_epoch: Option<i64>,
}

impl Predecessors {
    /// The epoch of this broker's registration in `image`, if the folders with these ids have all that it has acknowledged.
    pub fn vouches_for(&self, image: &MetadataImage, directory_ids: &[Uuid]) -> Option<i64> {
        let id = image.settings().node_id;
        // Logs that flush before they acknowledge lose nothing in a crash, so unlike Kafka this needs no clean stop.
        let mut unsynced = image
            .topics()
            .filter(|topic| topic.settings.durability != Durability::Fsync)
            .flat_map(|topic| &topic.partitions);
        let may_have_lost = unsynced.any(|partition| partition.replicas.len() > 1 && partition.replicas.contains(&id));
        self.last_epoch(image, directory_ids).filter(|epoch| !may_have_lost || self.kafka_epoch == Some(*epoch))
    }

    /// The same epoch, if the directories are as its process left them. Logs that are not flushed may still lack their end.
    pub(crate) fn last_epoch(&self, image: &MetadataImage, directory_ids: &[Uuid]) -> Option<i64> {
        let last = image.members().brokers.get(&image.settings().node_id)?;
        let is_known = self.incarnations.contains(&last.incarnation_id) || self.kafka_epoch == Some(last.broker_epoch);
        (is_known && last.log_dirs.iter().all(|id| directory_ids.contains(id))).then_some(last.broker_epoch)
    }
}

/// What this process registers as.
pub fn incarnation_id(settings: &BrokerSettings) -> Uuid {
    crate::metadata::image::incarnation_id(settings.incarnation)
}

/// The image before the first record. The log does not say the cluster's id; `meta.properties` does.
pub(crate) fn empty_image(settings: &Arc<BrokerSettings>) -> MetadataImage {
    MetadataImage::new(Arc::clone(settings)).of_cluster(settings.cluster_id.as_deref().unwrap_or_default())
}
