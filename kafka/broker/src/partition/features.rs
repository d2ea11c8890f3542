//! The only interface between the partition *core*, which handles produce, fetch and replication, and the optional
//! *features*: tiering, backup, audits, repair and regions.
//!
//! A feature is a state machine with its own state, which borrows the shard's [`Replicas`] for one call. It cannot name
//! [`Partitions`] or another feature's state machine; `xtask/src/layering/partition.rs` checks that.
//!
//! ```text
//!              report(Change), with_*()
//!   Partitions ───────────────────────► feature ──► Replicas: table, store, time, commands
//!        ▲                                              │
//!        └────────── FollowUp, after the call ──────────┘
//! ```

use super::audit::{Audits, ShardAudits};
use super::backup::BackupWriter;
use super::region::{Regions, ShardRegion};
use super::remote::read::{RemoteReads, TierReads};
use super::remote::{BucketLink, RemoteCall, ShardTiering, Tiering, TieringStatus, audited, response};
use super::repair::{RepairFetch, RepairStatus, Repairs, ShardRepairs};
use super::replicas::{Change, FollowUp, Queues, Replicas};
use super::table::PartitionTable;
use super::{PartitionKey, Partitions};
use crate::backup::stream::BackupStream;
use crate::io::{Now, Timer};
use crate::metadata::MetadataImage;
use crate::store::Storage;
use tiering::request::Failure;
use tiering::task::Reply;

/// The features' state. The core may read some of it, but changes it only through the features' state machines.
#[derive(Debug)]
pub(super) struct Features<C> {
    tiering: ShardTiering,
    reads: RemoteReads<C>,
    backup: BackupStream,
    audits: ShardAudits,
    repairs: ShardRepairs,
    region: ShardRegion,
}

impl<C> Features<C> {
    pub(super) fn new() -> Self {
        let (tiering, backup, repairs, region) = Default::default();
        Features { tiering, reads: RemoteReads::new(), backup, audits: ShardAudits::default(), repairs, region }
    }

    /// When [`Partitions::drive_remote`] is due, in monotonic milliseconds.
    #[inline]
    pub(super) fn next_remote_deadline(&self, bucket: &BucketLink, table: &PartitionTable<C>, now: Now) -> u64 {
        let write_ms = self.tiering.next_deadline(bucket, table).min(self.backup.next_deadline());
        let write_ms = write_ms.min(bucket.next_denial_ms()).min(self.audits.next_deadline(bucket));
        write_ms.max(now.mono_ms).min(self.reads.next_deadline())
    }

    pub(super) fn reads(&self) -> &RemoteReads<C> {
        &self.reads
    }

    pub(super) fn repairs(&self) -> &ShardRepairs {
        &self.repairs
    }

    pub(super) fn region(&self) -> &ShardRegion {
        &self.region
    }

    /// See [`ShardRegion::permits_producer_expiry`].
    pub(super) fn permits_producer_expiry(&mut self) -> bool {
        self.region.permits_producer_expiry()
    }
}

/// Builds a [`Replicas`] from the individual fields of [`Partitions`], so that a feature's state can be borrowed at the
/// same time.
macro_rules! replicas {
    ($core:ident) => {{
        debug_assert!($core.follow_ups.is_empty(), "an earlier call has left {:?}", $core.follow_ups);
        Replicas {
            table: &mut $core.table,
            store: &mut $core.store,
            settings: &$core.settings,
            counters: &mut $core.counters,
            now_ms: $core.now_ms,
            has_peers: $core.has_peers,
            permits_expiry: $core.permits_expiry,
            queues: Queues {
                outputs: &mut $core.outputs,
                follow_ups: &mut $core.follow_ups,
                appends: &mut $core.appends,
                delayed_fetches: &mut $core.delayed_fetches,
                disk_reads: &mut $core.disk_reads,
                followers_to_wake: &mut $core.followers_to_wake,
                changed_followers: &mut $core.changed_followers,
                needs_replica_check: &mut $core.needs_replica_check,
                needs_checkpoint: &mut $core.needs_checkpoint,
            },
        }
    }};
}

impl<S: Storage> Partitions<S> {
    /// Lets every feature react to a change of one replica.
    pub(super) fn report(&mut self, key: PartitionKey, change: Change<'_>) {
        self.with_tiering(|tiering| tiering.handle(key, change));
        self.with_tier_reads(|reads| reads.handle(key, change));
        self.with_audits(|audits| audits.handle(key, change));
        self.with_repairs(|repairs| repairs.handle(key, change));
        self.with_regions(|regions| regions.handle(key, change));
    }

    /// Runs `call` on the replicas, and then the follow-up work that it has queued for tiering, repair and regions.
    #[inline]
    pub(super) fn with_replicas<R>(&mut self, call: impl FnOnce(&mut Replicas<'_, S>) -> R) -> R {
        let result = call(&mut replicas!(self));
        self.run_follow_ups();
        result
    }

    pub(crate) fn with_tiering<R>(&mut self, call: impl FnOnce(&mut Tiering<'_, S>) -> R) -> R {
        let Features { tiering, backup, region, .. } = &mut self.features;
        let result = call(&mut Tiering::new(tiering, &mut self.bucket, backup, region, replicas!(self)));
        self.run_follow_ups();
        result
    }

    pub(super) fn with_tier_reads<R>(&mut self, call: impl FnOnce(&mut TierReads<'_, S>) -> R) -> R {
        let result = call(&mut TierReads::new(&mut self.features.reads, &mut self.bucket, replicas!(self)));
        self.run_follow_ups();
        result
    }

    pub(super) fn with_backup<R>(&mut self, call: impl FnOnce(&mut BackupWriter<'_, S>) -> R) -> R {
        let Features { tiering, backup, .. } = &mut self.features;
        let result = call(&mut BackupWriter::new(backup, &mut self.bucket, tiering.leaders_mut(), replicas!(self)));
        self.run_follow_ups();
        result
    }

    fn with_audits<R>(&mut self, call: impl FnOnce(&mut Audits<'_, S>) -> R) -> R {
        let Features { audits, backup, .. } = &mut self.features;
        let result = call(&mut Audits::new(audits, &mut self.bucket, backup, replicas!(self)));
        self.run_follow_ups();
        result
    }

    pub(crate) fn with_repairs<R>(&mut self, call: impl FnOnce(&mut Repairs<'_, S>) -> R) -> R {
        let result = call(&mut Repairs::new(&mut self.features.repairs, &mut self.bucket, replicas!(self)));
        self.run_follow_ups();
        result
    }

    pub(crate) fn with_regions<R>(&mut self, call: impl FnOnce(&mut Regions<'_, S>) -> R) -> R {
        let result = call(&mut Regions::new(&mut self.features.region, replicas!(self)));
        self.run_follow_ups();
        result
    }

    pub(crate) fn tiering_status(&self) -> TieringStatus<'_, S> {
        let Partitions { features, bucket, table, store, now_ms, .. } = self;
        let Features { tiering, backup, audits, .. } = features;
        TieringStatus { state: tiering, backup, audits, bucket, table, store, now_ms: *now_ms }
    }

    pub(crate) fn repair_status(&self) -> RepairStatus<'_, S> {
        RepairStatus::new(&self.features.repairs, &self.table, &self.store)
    }

    /// Runs the timers of the features that use the bucket.
    pub(crate) fn drive_remote(&mut self, now: Now) {
        self.with_tiering(|tiering| tiering.drive_probe(now.mono_ms));
        self.with_tier_reads(|reads| reads.drive());
        self.with_tiering(|tiering| tiering.drive(now));
        self.with_backup(|backup| backup.drive(now));
        self.with_audits(|audits| audits.drive(now));
    }

    /// Passes a result of the tiering service to the sender of its request.
    pub(crate) fn handle_remote_reply(&mut self, now: Now, ticket: u64, result: Result<Reply, Failure>) {
        let Some((call, key)) = self.bucket.complete(ticket, result.as_ref().err(), now.mono_ms) else { return };
        match call {
            RemoteCall::Tiering(call) => {
                self.with_tiering(|tiering| tiering.handle_result(call, key, response(result)))
            }
            RemoteCall::Read(call) => {
                // The result may continue a search by timestamp, which may queue another lookup.
                self.with_tier_reads(|reads| reads.handle_result(call, response(result)));
                self.with_tier_reads(|reads| reads.send_lookups());
            }
            RemoteCall::Repair(call) => self.with_repairs(|repairs| repairs.handle_bucket_result(call, result)),
            RemoteCall::Backup(call) => self.with_backup(|backup| backup.handle_result(now, call, result)),
            RemoteCall::Audit(step) => self.with_audits(|audits| audits.handle_result(step, audited(result))),
            RemoteCall::PointAudit => self.bucket.point_audit = Some(audited(result)),
            RemoteCall::DeleteTopic => self.bucket.topic_deletion = Some(result.map(drop)),
            RemoteCall::RestorePoint => self.bucket.restore_point = Some(response(result)),
            RemoteCall::History => self.bucket.renewal = Some(result),
        }
    }

    /// Handles storage's repair events, and starts what is due. Returns the fetches to send.
    pub(crate) fn drive_repairs(&mut self, now: Now, image: &MetadataImage, timer: &mut Timer) -> Vec<RepairFetch> {
        // A *pass* is one attempt to repair a replica. The end of a pass restarts the replays of that log. The
        // replica's inspection for corruption advances only afterwards, because a replay may find more corruption.
        while let Some((key, result)) = self.with_repairs(|repairs| repairs.poll_ended_pass(now, image)) {
            self.with_repairs(|repairs| repairs.advance_inspection(key, &result));
        }
        self.with_repairs(|repairs| repairs.drive(now, image, timer))
    }

    /// Runs the queued follow-up work. The queue is emptied first, so that the work that one follow-up queues runs
    /// before the next follow-up.
    #[inline]
    fn run_follow_ups(&mut self) {
        if self.follow_ups.is_empty() {
            return;
        }
        for follow_up in std::mem::take(&mut self.follow_ups) {
            match follow_up {
                FollowUp::Report(key, change) => self.report(key, change),
                FollowUp::Complete(key, waiter) => self.complete_waiter(key, waiter),
                FollowUp::Fetch { reply_to, key, params } => self.fetch_again(reply_to, key, &params),
                FollowUp::SearchTimestamp { reply_to, key, params, from } => {
                    self.search_timestamp(reply_to, key, &params, from)
                }
                FollowUp::Compact(key, peers) => self.start_compaction(key, peers),
            }
        }
    }
}
