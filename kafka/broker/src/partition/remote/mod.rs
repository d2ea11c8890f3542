//! Tiered storage (KIP-405) on one shard. `kafka/tiering/README.md` explains the design.
//!
//! [`Tiering`] keeps each replica's remote tier up to date, and [`read::TierReads`] serves clients from it.
//!
//! | Module | Job |
//! |---|---|
//! | [`link`] | The requests to the tiering service, which reads and the backup share |
//! | [`gate`] | Which requests the cluster's history allows |
//! | [`state`] | What a replica knows of the bucket, and when that is durable |
//! | [`mod@file`] | The format of the remote state file |
//! | [`lifecycle`] | Opening a tiered replica; enabling and disabling tiering |
//! | [`verify`] | Checking the manifest against the local log, and handling a gap between them |
//! | [`upload_wait`] | When a replica reads the manifest for a segment that is due for deletion |
//! | [`health`] | Whether the bucket is failing, and since when |
//! | [`probe`] | Checking the bucket at the node's start |
//! | [`report`] | What operators see of each partition |
//! | [`epochs`] | The leader epochs of the whole log |
//! | [`read`] | Fetches and searches by timestamp below the local log |
//! | [`restart`] | Starting a local log in the middle of the partition's history |
//! | [`rewind`] | Truncating a log to an offset in the bucket, at a region's failback |
//! | [`leader`] | Uploads, total retention and trimming |

mod backoff;
mod epochs;
mod file;
mod gate;
mod health;
pub(super) mod leader;
mod lifecycle;
mod link;
mod probe;
mod producers;
pub(super) mod read;
mod report;
mod restart;
mod rewind;
pub(super) mod state;
#[cfg(test)]
mod tests;
mod upload_wait;
mod verify;

pub(crate) use file::stored_log_start;
pub use health::BucketFailure;
pub(crate) use link::{BucketLink, Outgoing, RemoteCall, RemoteLimits, audited, response};
pub use report::RemoteStats;
pub(crate) use report::TieringStatus;
pub(super) use restart::initial_snapshot;

use super::PartitionKey;
use super::region::ShardRegion;
use super::replicas::{Change, Replicas};
use super::table::PartitionTable;
use crate::backup::stream::BackupStream;
use crate::io::{Now, Offset};
use crate::store::Storage;
use leader::{LeaderCall, TieringLeaders};
use probe::Probe;
use restart::FollowerStartCall;
use rewind::RewindCall;
use std::collections::BTreeSet;
use tiering::request::{Failure, RemotePartition, Request, Response};
use verify::DescribeCall;

/// The purpose of a request that [`Tiering`] has sent.
#[derive(Debug)]
pub(crate) enum TieringCall {
    Probe(Probe),
    Describe(DescribeCall),
    FollowerStart(FollowerStartCall),
    Rewind(RewindCall),
    /// The producer state below this offset.
    Producers(Offset),
    Leader(LeaderCall),
}

/// The state of one shard's [`Tiering`].
#[derive(Debug, Default)]
pub(super) struct ShardTiering {
    /// The replicas whose state files are newer than the metadata.
    awaiting_metadata: BTreeSet<PartitionKey>,
    /// When replicas read their manifests again, in monotonic milliseconds.
    manifest_checks: BTreeSet<(u64, PartitionKey)>,
    /// Absent while the probe is in flight, and once it has passed.
    waiting_probe: Option<Probe>,
    leaders: TieringLeaders,
}

impl ShardTiering {
    /// When [`Tiering::drive_probe`] or [`Tiering::drive`] is due, in monotonic milliseconds.
    #[inline]
    pub(super) fn next_deadline<C>(&self, bucket: &BucketLink, table: &PartitionTable<C>) -> u64 {
        let check_ms = self.manifest_checks.first().map_or(u64::MAX, |(due_ms, _)| *due_ms);
        let probe_ms = self.waiting_probe.as_ref().map_or(u64::MAX, Probe::due_ms);
        check_ms.min(probe_ms).min(self.leaders.next_deadline(bucket, table))
    }

    pub(super) fn leaders_mut(&mut self) -> &mut TieringLeaders {
        &mut self.leaders
    }
}

/// The machine that uploads one shard's logs, applies total retention, and checks the manifests against the logs.
///
/// Changes and results mostly set timers. [`Tiering::drive`] does the work, and the link then has the requests.
pub(crate) struct Tiering<'a, S: Storage> {
    state: &'a mut ShardTiering,
    bucket: &'a mut BucketLink,
    /// Leaders report their logs to it.
    backup: &'a mut BackupStream,
    /// An upload waits until no region failover can revoke its transactions.
    region: &'a ShardRegion,
    replicas: Replicas<'a, S>,
}

impl<'a, S: Storage> Tiering<'a, S> {
    pub(super) fn new(
        state: &'a mut ShardTiering,
        bucket: &'a mut BucketLink,
        backup: &'a mut BackupStream,
        region: &'a ShardRegion,
        replicas: Replicas<'a, S>,
    ) -> Self {
        Tiering { state, bucket, backup, region, replicas }
    }

    /// Reacts to a change of one replica.
    pub(super) fn handle(&mut self, key: PartitionKey, change: Change<'_>) {
        match change {
            Change::Opened { image, topic, .. } => self.open_remote_log(image, key, topic),
            Change::Recovered => self.check_producers(key),
            Change::Reconfigured { image, topic } => self.apply_remote_config(image, key, topic),
            Change::RoleChanged(_) => {
                self.drop_deletions_unless_leader(key);
                self.check_manifest_after_unclean_election(key);
                self.wake_leader(key);
            }
            Change::SegmentSealed => self.wake_leader(key),
            // An upload may cover records that are gone.
            Change::Truncated => {
                self.reset_leader(key);
                self.check_manifest_after_failback(key);
            }
            Change::Unwritable => self.reset_leader(key),
            Change::UploadHoldReached => self.handle_upload_hold_reached(key),
            Change::RemoteStateDurable => self.handle_remote_state_durable(key),
            Change::PeersStartAt(start) => self.check_manifest_for_lost_segments(key, start),
            Change::LeaderStartsAt(start) => self.restart_from_remote_tier(key, start),
            Change::DivergedInRemoteTier(offset) => self.rewind(key, offset),
            Change::VerifiedLocally | Change::RemoteOffsetMissing => self.check_manifest(key),
            Change::BucketLost(loss) => self.handle_bucket_loss(key, loss),
            Change::Closed { remote_id: Some(id) } => self.forget(key, id),
            _ => {}
        }
    }

    /// There is no `key` if the request's replica has been removed or replaced since.
    pub(super) fn handle_result(
        &mut self,
        call: TieringCall,
        key: Option<PartitionKey>,
        result: Result<Response, Failure>,
    ) {
        match (call, key) {
            (TieringCall::Probe(probe), _) => self.handle_probe_result(probe, result),
            (TieringCall::Describe(call), Some(key)) => self.handle_manifest(key, call, result),
            (TieringCall::FollowerStart(call), Some(key)) => self.handle_follower_start(key, call, result),
            (TieringCall::Rewind(call), Some(key)) => self.handle_rewind_step(key, call, result),
            (TieringCall::Producers(offset), Some(key)) => self.handle_uploaded_producers(key, offset, result),
            (TieringCall::Leader(call), _) => self.handle_leader_result(call, result),
            (_, None) => {}
        }
    }

    /// Runs the timers of the manifest checks and the leaders.
    pub(super) fn drive(&mut self, now: Now) {
        while let Some(&(due_ms, key)) = self.state.manifest_checks.first()
            && due_ms <= now.mono_ms
        {
            self.state.manifest_checks.pop_first();
            self.handle_manifest_check_due(key);
        }
        self.drive_leaders(now);
    }

    fn send(&mut self, request: Request, call: TieringCall) {
        self.bucket.send(request, RemoteCall::Tiering(call), self.replicas.now_ms);
    }

    /// This shard no longer backs the partition up, at least not from where it was.
    fn retire_from_backup(&mut self, key: PartitionKey) {
        self.backup.retire(key, self.replicas.now_ms);
        if let Some(partition) = self.replicas.table.get(&key) {
            partition.reset_backup_hold(self.replicas.store);
        }
    }

    /// The replica is closed, or no longer has a remote tier.
    fn forget(&mut self, key: PartitionKey, id: &RemotePartition) {
        self.retire_from_backup(key);
        self.bucket.unregister(key, id);
        self.state.awaiting_metadata.remove(&key);
        self.state.leaders.forget(key);
    }
}
