//! What a controller stores of its cluster, besides the records: the restore point, with its checkpoint and its metadata
//! snapshot. `BACKUP.md` explains the design, and the [service](crate::service::Service::read_backup) reads and writes them.

use crate::format::Span;
use std::fmt::Debug;
use std::sync::Arc;

/// The only object of a backup that is ever replaced. The active controller writes it once per interval, also while it has
/// no new restore point, which shows that the cluster is alive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// Who wrote it.
    pub writer: Writer,
    /// 1 in the first head, and one more with each write.
    pub sequence: u64,
    /// Set by a restore. The writer does not write again until it is released.
    pub claim: Option<Claim>,
    /// `None` until the bucket first has every partition.
    pub point: Option<RestorePoint>,
}

/// An active controller, at one of its writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Writer {
    /// Random, and stored in the cluster's metadata. It tells the cluster from a later one with the same cluster id.
    pub backup_id: u64,
    /// The cluster's `region.generation`. A head keeps that of its restore point.
    pub generation: i32,
    /// The controller's epoch.
    pub controller_epoch: i32,
    /// The time, in milliseconds since the Unix epoch.
    pub now_ms: i64,
    /// The interval between its writes.
    pub interval_ms: u64,
}

/// A restore has taken the backup over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The id of the new cluster.
    pub cluster_id: String,
    /// When the restore began, in milliseconds since the Unix epoch.
    pub claimed_ms: i64,
}

/// A state of the cluster for which the bucket has every record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestorePoint {
    /// When the controller began to take the checkpoint, in milliseconds since the Unix epoch.
    pub taken_ms: i64,
    /// The [`Checkpoint`].
    pub checkpoint: StoredObject,
    /// The encrypted [`Snapshot`].
    pub snapshot: StoredObject,
}

/// An immutable object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredObject {
    /// Relative to the store's URL.
    pub key: String,
    /// The whole object.
    pub span: Span,
}

/// The offsets of a restore point. They name only topics that its [`Snapshot`] lists as existing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checkpoint {
    /// Ordered by topic id and index. Partitions that were created after the checkpoint are missing.
    pub partitions: Vec<PartitionCheckpoint>,
    /// Ordered by name.
    pub groups: Vec<GroupCheckpoint>,
}

/// One partition, of a user's topic or an internal one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionCheckpoint {
    /// The topic id, which may differ from [`Topic::remote_id`].
    pub topic_id: [u8; 16],
    /// The partition index.
    pub index: i32,
    /// The bucket has all offsets from the log start offset up to this one, and usually more.
    pub high_watermark: i64,
    /// The baseline: no transaction that a restore can revoke has a record below this offset.
    pub scan_from: i64,
    /// The baseline: a transaction with its decision or a marker below this offset is complete in the bucket.
    pub settled_below: i64,
    /// The checkpoint has not waited for this partition, so groups may have committed output that it lacks.
    pub is_waived: bool,
}

/// One group's committed offsets, or a share group's start offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupCheckpoint {
    /// The group id.
    pub name: String,
    /// Whether it is a share group.
    pub is_share_group: bool,
    /// None exceeds its partition's high watermark.
    pub offsets: Vec<GroupOffset>,
}

/// A group's offset in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupOffset {
    /// The topic id.
    pub topic_id: [u8; 16],
    /// The partition index.
    pub index: i32,
    /// The committed offset.
    pub offset: i64,
    /// The committed leader epoch, or -1.
    pub leader_epoch: i32,
    /// The committed metadata.
    pub metadata: Option<String>,
}

/// The cluster's metadata, without brokers, replicas and leaders.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// Ordered by name, including internal topics.
    pub topics: Vec<Topic>,
    /// Deleted topics whose objects are still in the bucket. Several may have the same name.
    pub deleted_topics: Vec<DeletedTopic>,
    /// Kafka's metadata records for feature levels, the dynamic configs of everything but topics, quotas, SCRAM
    /// credentials, delegation tokens and ACLs. Each is the value of a record in a metadata log.
    pub records: Vec<Vec<u8>>,
}

/// One topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// Its topic id.
    pub id: [u8; 16],
    /// Its [id in the bucket](crate::request::RemoteTopic::id).
    pub remote_id: [u8; 16],
    /// How many partitions it has.
    pub partition_count: i32,
    /// That of its first partition.
    pub replication_factor: u16,
    /// Whether its cleanup policy, which may be a cluster-wide default, includes compaction.
    pub is_compacted: bool,
    /// Its overrides, including private ones.
    pub configs: Vec<Config>,
}

/// One override.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Its key.
    pub key: String,
    /// Its value.
    pub value: String,
}

/// A topic as it was when it was deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTopic {
    /// The topic.
    pub topic: Topic,
    /// In milliseconds since the Unix epoch.
    pub deleted_at_ms: i64,
}

/// The records hold credentials.
impl Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Snapshot { topics, deleted_topics, .. } = self;
        f.debug_struct("Snapshot").field("topics", topics).field("deleted", deleted_topics).finish_non_exhaustive()
    }
}

/// Authenticated encryption with the key of a password and a salt. A call may block, to derive that key.
pub trait Cipher: Debug + Send + Sync {
    /// `None` if the plaintext is too long.
    fn encrypt(&self, salt: &[u8], nonce: [u8; 12], plaintext: Vec<u8>) -> Option<Vec<u8>>;

    /// `None` if the ciphertext is not authentic.
    fn decrypt(&self, salt: &[u8], nonce: [u8; 12], ciphertext: Vec<u8>) -> Option<Vec<u8>>;
}

/// A restore point, read and verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    /// The head that names it.
    pub head: Head,
    /// [`RestorePoint::taken_ms`].
    pub taken_ms: i64,
    /// Its offsets.
    pub checkpoint: Checkpoint,
    /// Its metadata.
    pub snapshot: Snapshot,
}

/// What the active controller asks of the service.
#[derive(Debug)]
pub enum Operation {
    /// Creates the head if the bucket has none, and takes it over from the previous controller if it is this cluster's.
    Begin,
    /// Takes over the head of a running backup, which must exist.
    Continue,
    /// Follows either, with a new restore point if there is one.
    Write(Option<NewPoint>),
}

/// The contents of a restore point that is to be written.
#[derive(Debug)]
pub struct NewPoint {
    /// [`RestorePoint::taken_ms`].
    pub taken_ms: i64,
    /// `None` if it equals that of this controller's previous write, and that has succeeded.
    pub checkpoint: Option<Arc<Checkpoint>>,
    /// As `checkpoint`.
    pub snapshot: Option<Arc<Snapshot>>,
    /// Encrypts the snapshot.
    pub cipher: Arc<dyn Cipher>,
}

/// The result of an [`Operation`] that the bucket has not failed.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The backup has begun or continues, with the checkpoint of its restore point if that can be read.
    Begun(Option<Checkpoint>),
    /// The head is written.
    Written,
    /// Nothing was written.
    Denied(Denial),
}

/// Why a controller may not write the head.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Denial {
    /// Another cluster with the same cluster id wrote it.
    OtherCluster,
    /// A restore has claimed this cluster's backup.
    Claimed(Claim),
    /// A later controller of this cluster has written it.
    Deposed,
    /// It has disappeared since the backup began.
    Missing,
}
