//! What the core lends to a [feature](super::features), and the changes that it reports to them.

use super::fetch::delayed::DelayedFetches;
use super::fetch::disk::DiskReads;
use super::produce::AppendQueues;
use super::replica::Partition;
use super::replica::purgatory::Waiter;
use super::replica::status::Health;
use super::request::{FetchParams, ListOffsetsParams, PartitionResponse, ReplyTo};
use super::stats::PartitionCounters;
use super::table::PartitionTable;
use super::{PartitionKey, PartitionOutput, not_open_error};
use crate::io::Offset;
use crate::metadata::{MetadataImage, PartitionImage, TopicImage};
use crate::settings::BrokerSettings;
use crate::store::Storage;
use protocol::ErrorCode;
use protocol::messages::fetch::PartitionData;
use std::collections::{BTreeSet, VecDeque};
use tiering::request::RemotePartition;

/// Something that has happened to one replica. Every feature gets every change, and picks those that concern it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Change<'a> {
    /// It is in the table. It has no role yet.
    Opened {
        image: &'a MetadataImage,
        topic: &'a TopicImage,
        health: Health,
    },
    /// Its topic's settings may differ. Storage has them already.
    Reconfigured {
        image: &'a MetadataImage,
        topic: &'a TopicImage,
    },
    /// It has taken its role, replicas and ISR from this state.
    RoleChanged(&'a PartitionImage),
    SegmentSealed,
    /// Storage wants to compact its log.
    CompactionDue,
    /// A segment is due for local deletion, but is not known to be uploaded.
    UploadHoldReached,
    /// A write of its remote state file is durable.
    RemoteStateDurable,
    /// Storage has truncated its log. Its offsets still describe the old one.
    Truncated,
    /// Storage has run recovery on the log again, and its producer state was rebuilt.
    Recovered,
    /// Its log accepts no more appends.
    Unwritable,
    /// Storage may know of damage in its log.
    MayBeDamaged,
    /// A repair has found that no other replica has local records below this offset.
    PeersStartAt(Offset),
    /// Its next records are only in the bucket, because its leader's local log begins at this offset.
    LeaderStartsAt(Offset),
    /// It is an observer, and must truncate its log to this offset, which is only in the bucket.
    DivergedInRemoteTier(Offset),
    /// The bucket lacks an offset that the replica takes to be there.
    RemoteOffsetMissing,
    /// Its local log is verified, and a reassignment waits for the same of its remote tier.
    VerifiedLocally,
    /// The audit has found one of its objects missing or corrupt.
    BucketLost(BucketLoss),
    /// It is an observer, and has applied this response of the other region to its log.
    SourceResponded(&'a PartitionData<'a>),
    /// Its log has this health, and is about to be set aside for a new copy.
    Replaced(Health),
    /// It has left the table. `remote_id` was its name in the bucket, if it had one.
    Closed {
        remote_id: Option<&'a RemotePartition>,
    },
}

/// An object that a leader may be able to replace.
#[derive(Clone, Copy, Debug)]
pub(super) enum BucketLoss {
    Manifest,
    Extent {
        start: i64,
        end: i64,
    },
    /// It had records above the tiered end.
    Journal,
}

/// Work that may involve any feature, so the core does it once the current one has returned.
#[derive(Debug)]
pub(super) enum FollowUp {
    /// One feature has found something that concerns another.
    Report(PartitionKey, Change<'static>),
    /// What the waiter needed has happened.
    Complete(PartitionKey, Waiter),
    /// Read one partition of a fetch again.
    Fetch { reply_to: ReplyTo, key: PartitionKey, params: FetchParams },
    /// Continue a search by timestamp. No record below `from` is its result.
    SearchTimestamp { reply_to: ReplyTo, key: PartitionKey, params: ListOffsetsParams, from: Offset },
    /// Start a compaction pass.
    Compact(PartitionKey, PeerLimits),
}

/// What the other replicas allow a compaction pass.
#[derive(Clone, Copy, Debug)]
pub(super) struct PeerLimits {
    /// Their lowest first dirty offset. Tombstones and markers are kept from here on.
    pub(super) first_dirty: Offset,
    /// The offset below which the leader's backup allows compaction, if the leader has responded.
    pub(super) backup_limit: Option<Offset>,
}

/// A shard's replicas, for the length of one call.
///
/// Its methods are the core's commands. Those with logic of their own are beside the code that they belong to, as
/// [`Replicas::advance_log_start`] is beside DeleteRecords. None of them runs a feature's machine.
pub(super) struct Replicas<'a, S: Storage> {
    pub(super) table: &'a mut PartitionTable<S::Chunk>,
    pub(super) store: &'a mut S,
    pub(super) settings: &'a BrokerSettings,
    pub(super) counters: &'a mut PartitionCounters,
    /// In monotonic milliseconds.
    pub(super) now_ms: u64,
    pub(super) has_peers: bool,
    pub(super) permits_expiry: bool,
    /// Only for the commands.
    pub(super) queues: Queues<'a, S::Chunk>,
}

/// Where the commands leave their results. See the fields of the same names in the core.
pub(super) struct Queues<'a, C> {
    pub(super) outputs: &'a mut VecDeque<PartitionOutput<C>>,
    pub(super) follow_ups: &'a mut Vec<FollowUp>,
    pub(super) appends: &'a mut AppendQueues,
    pub(super) delayed_fetches: &'a mut DelayedFetches,
    pub(super) disk_reads: &'a mut DiskReads<C>,
    pub(super) followers_to_wake: &'a mut BTreeSet<PartitionKey>,
    pub(super) changed_followers: &'a mut BTreeSet<PartitionKey>,
    pub(super) needs_replica_check: &'a mut bool,
    pub(super) needs_checkpoint: &'a mut bool,
}

impl<S: Storage> Replicas<'_, S> {
    pub(super) fn partition(&self, key: &PartitionKey) -> Result<&Partition<S::Chunk>, ErrorCode> {
        self.table.get(key).ok_or(not_open_error(self.has_peers))
    }

    /// The partition, if it passes [`Partition::check_leader`].
    pub(super) fn led_partition(&self, key: &PartitionKey, epoch: i32) -> Result<&Partition<S::Chunk>, ErrorCode> {
        let partition = self.partition(key)?;
        partition.check_leader(epoch).map(|_| partition)
    }

    pub(super) fn respond(&mut self, reply_to: ReplyTo, response: PartitionResponse<S::Chunk>) {
        self.queues.outputs.push_back(PartitionOutput::Response(reply_to, response));
    }

    pub(super) fn follow_up(&mut self, follow_up: FollowUp) {
        self.queues.follow_ups.push(follow_up);
    }

    /// The followers of a leader get a response at the end of this turn.
    pub(super) fn wake_followers(&mut self, key: PartitionKey) {
        self.queues.followers_to_wake.insert(key);
    }

    /// The replica's next fetch or acknowledgement is due.
    pub(super) fn mark_follower_changed(&mut self, key: PartitionKey) {
        self.queues.changed_followers.insert(key);
    }

    pub(super) fn request_replica_check(&mut self) {
        *self.queues.needs_replica_check = true;
    }

    pub(super) fn request_checkpoint(&mut self) {
        *self.queues.needs_checkpoint = true;
    }
}
