//! Repairs a shard's damaged replicas in place, by fetching the unreadable ranges from any other replica that has them, or
//! from the [bucket](bucket_peer).
//!
//! A [`Repair`] runs in [`passes`], which are retried until no damage is left. Its status decides how the replica behaves meanwhile:
//!
//! | Damage | Active | Stalled | Failed |
//! |---|---|---|---|
//! | Found in service | The replica keeps its role. Reads of the range get a retriable error | They get CORRUPT_MESSAGE | The log is replaced, if the ISR can spare it |
//! | [Oldest segments lost](missing_start) | A follower stays out of the ISR | It may join. Reads of the range still get a retriable error | As when stalled |
//! | Found by recovery | The replica is unwritable but stays eligible, and elections wait for it | Elections do not wait | The log is replaced |
//!
//! The other two values of [`Status`] follow these columns:
//!
//! - `Blocked` (this broker lacks a resource) follows Stalled. But as with `Failed`, the fault is local, so a leader tries to hand over
//!   its leadership.
//! - `Lost` (no peer has the records) follows Failed. But a leader has no reason to hand over, and lost oldest segments are no longer
//!   expected back, so clients may skip them.
//!
//! [`salvage`] and [`inspection`] give up records that no replica can supply. [`source_check`], [`reassignment`] and
//! [`peer_compaction`] keep the records that a later repair may need. After an unclean election, [`catch_up`] takes the end of
//! the log from the bucket.
//!
//! Limitations:
//!
//! - If one of only two replicas has lost its newest segment and the other has a torn write, the partition can stay
//!   offline until an unclean election.
//! - If two damaged replicas cannot verify each other's batches and there is no third, neither is repaired until the
//!   records are deleted.

mod bucket;
mod bucket_peer;
mod catch_up;
mod inspection;
mod missing_start;
mod passes;
mod peer_compaction;
mod reassignment;
mod salvage;
mod source_check;
mod status;

pub(crate) use bucket::BucketCall;
pub(crate) use status::RepairStatus;

use super::PartitionKey;
use super::remote::BucketLink;
use super::replica::Partition;
use super::replica::status::Health;
use super::replicas::{Change, Replicas};
use crate::io::{LeaderEpoch, Now, Offset, Timer};
use crate::metadata::{MetadataImage, PartitionImage};
use crate::replication::repair::{Repair, Status};
use crate::store::Storage;
use bucket::{BucketReads, Reader};
use bucket_peer::BucketPeer;
use catch_up::CatchUps;
use inspection::Inspection;
use peer_compaction::PendingCompaction;
use protocol::messages::fetch::PartitionData;
use protocol::strays::StrayReason;
use salvage::Salvage;
use source_check::{SourceCheck, SourceCheckQueue};
use std::collections::BTreeSet;

/// A Fetch request for one partition, with the replica id that is reserved for repairs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RepairFetch {
    pub(crate) key: PartitionKey,
    /// The broker to fetch from.
    pub(crate) peer: i32,
    pub(crate) offset: i64,
    pub(crate) purpose: FetchPurpose,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum FetchPurpose {
    /// The batches of an unreadable range. `id` identifies the fetch, and `next_epoch` is the leader epoch of the batch after the
    /// range.
    Range { id: u64, next_epoch: i32 },
    /// See [`source_check`].
    SourceCheck { leader_epoch: i32 },
    /// See [`peer_compaction`].
    FirstDirty,
}

/// The repair state of one replica. A healthy replica has no repair in progress, but may have checks and a data loss epoch.
#[derive(Debug, Default)]
pub(crate) struct RepairState {
    /// Present from the discovery of damage until none is left.
    progress: Option<Box<Repair>>,
    inspection: Option<Box<Inspection>>,
    source_check: Option<Box<SourceCheck>>,
    salvage: Salvage,
    /// Present from a pass's first fetch from the bucket until the end of the pass.
    bucket_peer: Option<Box<BucketPeer>>,
    /// The last leader epoch that began with a [`catch_up`].
    catch_up_epoch: Option<LeaderEpoch>,
    /// The log start offset that a catch-up has found, until the high watermark has reached it.
    pending_log_start: Option<Offset>,
    /// The log's directory is missing, so all its records are to come from the bucket.
    is_rebuilding: bool,
    /// A reassignment waits for this replica to verify its log.
    is_awaited_by_reassignment: bool,
    /// This log has records that its leader lacks, and is about to be set aside with this reason.
    loss: Option<StrayReason>,
}

impl RepairState {
    pub(super) fn is_scheduled(&self) -> bool {
        self.progress.is_some()
    }

    /// Whether there is a repair, and it may still succeed.
    pub(super) fn may_succeed(&self) -> bool {
        self.status().is_some_and(|status| !matches!(status, Status::Failed | Status::Lost))
            && !marks::injected_bug!("follower: copy a damaged replica again instead of repairing it")
    }

    /// Whether the repair fails for a cause on this broker, so that another replica can probably serve the records.
    pub(super) fn is_failing_locally(&self) -> bool {
        matches!(self.status(), Some(Status::Blocked | Status::Failed))
    }

    /// Ends the backoff before the next pass, if there is a repair.
    pub(super) fn retry_now(&mut self) {
        self.progress.iter_mut().for_each(|repair| repair.retry_now());
    }

    /// Discards the peers' responses so far, unless a pass is running.
    pub(super) fn start_over(&mut self) {
        if !self.is_pass_running() {
            self.progress.iter_mut().for_each(|repair| **repair = Repair::new());
        }
    }

    pub(super) fn record_loss(&mut self, reason: StrayReason) {
        self.loss = Some(reason);
    }

    pub(super) fn loss(&self) -> Option<StrayReason> {
        self.loss
    }

    fn status(&self) -> Option<Status> {
        self.progress.as_ref().map(|repair| repair.status())
    }

    fn is_pass_running(&self) -> bool {
        self.progress.as_ref().is_some_and(|repair| repair.due_ms().is_none())
    }
}

/// The repair state of one shard.
#[derive(Debug, Default)]
pub(super) struct ShardRepairs {
    /// The partitions that have a [`Repair`].
    scheduled: BTreeSet<PartitionKey>,
    /// The partitions whose logs have failed to load, or have become unwritable. Some may be repaired by now.
    unusable: BTreeSet<PartitionKey>,
    /// The damaged replicas that were replaced since the process started. Each is replaced only once, so that a bad disk does not
    /// fill up with stray directories.
    replaced: BTreeSet<PartitionKey>,
    /// The outdated replicas that were replaced, until they are in sync. Their unfinished copies are not worth keeping.
    recopying: BTreeSet<PartitionKey>,
    /// The id of the last range fetch.
    fetch_id: u64,
    source_checks: SourceCheckQueue,
    pending_compactions: Vec<PendingCompaction>,
    bucket: BucketReads,
    catch_ups: CatchUps,
    /// The repaired partitions whose coordinators could not load them.
    to_reload: Vec<PartitionKey>,
}

impl ShardRepairs {
    /// Whether [`Repairs::drive`] is due.
    #[inline]
    pub(super) fn has_work(&self) -> bool {
        self.bucket.has_news || self.has_unsent_fetches()
    }

    pub(super) fn was_replaced(&self, key: PartitionKey) -> bool {
        self.replaced.contains(&key)
    }

    pub(super) fn is_recopying(&self, key: PartitionKey) -> bool {
        self.recopying.contains(&key)
    }
}

/// The machine that repairs one shard's replicas.
///
/// Calling order in each turn: [`Repairs::poll_ended_pass`] and [`Repairs::advance_inspection`] until the former
/// returns `None`, then [`Repairs::drive`]. Each fetch that it returns gets one [`Repairs::handle_response`].
pub(crate) struct Repairs<'a, S: Storage> {
    state: &'a mut ShardRepairs,
    bucket: &'a mut BucketLink,
    replicas: Replicas<'a, S>,
}

impl<'a, S: Storage> Repairs<'a, S> {
    pub(super) fn new(state: &'a mut ShardRepairs, bucket: &'a mut BucketLink, replicas: Replicas<'a, S>) -> Self {
        Repairs { state, bucket, replicas }
    }

    /// Reacts to a change of one replica.
    pub(super) fn handle(&mut self, key: PartitionKey, change: Change<'_>) {
        match change {
            Change::Opened { health: Health::Healthy, .. } => {}
            Change::Opened { .. } | Change::Unwritable => _ = self.state.unusable.insert(key),
            Change::RoleChanged(state) => {
                if state.isr.contains(&self.replicas.settings.node_id) {
                    self.state.recopying.remove(&key);
                }
                self.update_catch_up(key, state);
                self.rebuild_from_backup(key);
            }
            // The backup may have just begun to run.
            Change::Reconfigured { .. } => {
                self.rebuild_from_backup(key);
                if !self.replicas.has_peers {
                    self.handle_damage(key);
                }
            }
            Change::MayBeDamaged => self.handle_damage(key),
            Change::CompactionDue => self.handle_compaction_due(key),
            Change::Replaced(Health::NeedsMoveToStray) => _ = self.state.recopying.insert(key),
            Change::Replaced(_) => _ = self.state.replaced.insert(key),
            Change::Closed { .. } => {
                self.state.scheduled.remove(&key);
                self.state.unusable.remove(&key);
                self.state.bucket.forget(key, Reader::Pass);
                self.forget_catch_up(key);
            }
            _ => {}
        }
    }

    /// Starts the passes and checks that are due. Returns the fetches to send.
    pub(super) fn drive(&mut self, now: Now, image: &MetadataImage, timer: &mut Timer) -> Vec<RepairFetch> {
        self.state.bucket.has_news = false;
        let mut fetches = self.start_passes(image, timer);
        self.drive_bucket_fetches();
        self.drive_catch_ups(now.wall_ms, timer);
        self.drive_bucket_reads(timer);
        fetches.append(&mut self.poll_peer_compaction(image));
        fetches.extend(std::iter::from_fn(|| self.poll_source_check()));
        fetches
    }

    /// The next internal partition whose coordinator should try again to load it.
    pub(crate) fn poll_reload(&mut self) -> Option<PartitionKey> {
        self.state.to_reload.pop()
    }

    /// Schedules a repair of each log in which storage has met an unreadable batch.
    pub(crate) fn schedule_repairs(&mut self) {
        for log in self.replicas.store.logs_with_read_errors() {
            self.replicas.table.key_of(log).into_iter().for_each(|key| self.handle_damage(key));
        }
    }

    /// Handles the response to a repair fetch; `None` if the request failed.
    pub(crate) fn handle_response(&mut self, fetch: RepairFetch, response: Option<&PartitionData<'_>>) {
        match fetch.purpose {
            FetchPurpose::Range { id, .. } => self.handle_range_response(fetch, id, response),
            FetchPurpose::SourceCheck { .. } => self.handle_source_check_response(fetch, response),
            FetchPurpose::FirstDirty => self.handle_first_dirty_response(fetch, response),
        }
    }

    /// The log may be damaged. Schedules a repair if it is, and if there may be a peer or a bucket to repair it from.
    fn handle_damage(&mut self, key: PartitionKey) {
        let has_bucket_replica =
            || self.bucket.has_replica(key) && self.replicas.table.get(&key).is_some_and(Partition::has_bucket_replica);
        if self.replicas.has_peers || has_bucket_replica() {
            self.schedule_repair(key);
        }
    }

    /// A partition's only replica may have lost its whole directory. One of several is replicated again instead.
    fn rebuild_from_backup(&mut self, key: PartitionKey) {
        let Some(partition) = self.replicas.table.get_mut(&key).filter(|_| self.state.unusable.contains(&key)) else {
            return;
        };
        if partition.is_only_backed_up_leader() {
            partition.repair.is_rebuilding |= self.replicas.store.allow_rebuild(partition.log);
            self.schedule_repair(key);
        }
    }

    /// Does nothing unless storage knows of damage.
    fn schedule_repair(&mut self, key: PartitionKey) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        if !partition.repair.is_scheduled()
            && partition.status.health() <= Health::Unwritable
            && self.replicas.store.needs_repair(partition.log)
        {
            partition.repair.progress = Some(Box::new(Repair::new()));
            self.state.scheduled.insert(key);
            self.replicas.request_replica_check();
            self.replicas.degrade(key, Health::Damaged);
        }
    }
}

impl<C> Partition<C> {
    /// Whether this replica leads, and the backup has the partition's only other copy.
    fn is_only_backed_up_leader(&self) -> bool {
        self.status.is_leader() && !self.metadata.is_replicated() && self.is_backed_up()
    }

    /// Whether a repair is expected to succeed soon.
    pub(super) fn is_repairing(&self) -> bool {
        self.repair.status() == Some(Status::Active) && (self.metadata.is_replicated() || self.has_bucket_replica())
    }
}

/// Whether the replica on broker `me` may be replaced. Its leader may have undiscovered damage, whose repair needs a further copy.
pub(super) fn isr_can_spare(state: &PartitionImage, me: i32) -> bool {
    let others = state.isr.iter().filter(|id| **id != me).count();
    others >= state.replicas.len().saturating_sub(1).clamp(1, 2)
}
