//! Tiered storage (KIP-405) on one shard. `kafka/tiering/README.md` explains the design.
//!
//! This module exchanges requests and results with the tiering service. Its children have the state of each partition:
//!
//! | Module | Job |
//! |---|---|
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
//! | [`leader`] | Uploads, total retention and trimming |
//! | [`journal`] | The backup of the records that no extent has yet |

mod backoff;
mod epochs;
mod file;
mod health;
mod journal;
pub(super) mod leader;
mod lifecycle;
mod probe;
pub(super) mod read;
mod report;
mod restart;
pub(super) mod state;
#[cfg(test)]
mod tests;
mod upload_wait;
mod verify;

pub(crate) use file::stored_log_start;
pub use health::BucketFailure;
pub(super) use restart::initial_snapshot;

use super::{PartitionKey, Partitions};
use crate::config::remote::RemoteSettings;
use crate::io::Now;
use crate::store::Storage;
use health::{Access, BucketHealth};
use journal::{Journal, JournalCall};
use leader::{LeaderCall, TierSizes, TieringLeaders};
use probe::Probe;
use read::ReadCall;
use restart::FollowerStartCall;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use tiering::request::{Failure, RemotePartition, Request, Response};
use verify::DescribeCall;

/// The purpose of a request to the tiering service. It is returned with the result.
#[derive(Debug)]
pub(crate) enum RemoteCall {
    Probe(Probe),
    Describe(DescribeCall),
    FollowerStart(FollowerStartCall),
    Read(ReadCall),
    /// Its result goes to [`ShardRemote::topic_deletion`].
    DeleteTopic,
    /// Its result goes to [`ShardRemote::restore_point`].
    RestorePoint,
    Leader(LeaderCall),
    Journal(JournalCall),
}

/// The memory that one shard may use for tiered storage.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RemoteLimits {
    /// For the extents that are being read or uploaded.
    pub(crate) upload_bytes: usize,
    /// For downloaded blocks.
    pub(crate) cache_bytes: usize,
}

impl Default for RemoteLimits {
    fn default() -> Self {
        RemoteLimits { upload_bytes: 64 << 20, cache_bytes: 32 << 20 }
    }
}

/// The state of one shard's tiered storage, for metrics and the cluster status. Sizes count the partitions that it leads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemoteStats {
    /// Present while requests fail, uploads are held back for long, or a tiered replica has no bucket.
    pub failing: Option<BucketFailure>,
    /// The size of the batches in the bucket.
    pub remote_bytes: u64,
    /// The size of the extents that unclean leader elections have left outside their logs.
    pub set_aside_bytes: u64,
    /// The size of the sealed segments that are not known to be uploaded.
    pub pending_upload_bytes: u64,
    /// For how long the oldest committed record that the backup lacks has been waiting; 0 if there is none.
    pub backup_lag_ms: u64,
}

/// The tiered storage state of one shard.
#[derive(Debug, Default)]
pub(crate) struct ShardRemote {
    pub(crate) settings: RemoteSettings,
    pub(crate) limits: RemoteLimits,
    /// The interval between journal objects, while the backup runs. It depends on the size of the cluster.
    pub(crate) journal_interval_ms: Option<u64>,
    /// The result of a [`RemoteCall::DeleteTopic`], until the broker takes it.
    pub(crate) topic_deletion: Option<Result<(), Failure>>,
    /// The result of a [`RemoteCall::RestorePoint`], until the broker takes it.
    pub(crate) restore_point: Option<Result<Response, Failure>>,
    /// The version of the metadata whose brokers the tiering service was last given.
    pub(crate) members_version: Option<i64>,
    /// The open partitions that have a [`state::RemoteLog`], each with the number that distinguishes it from its predecessors.
    replicas: BTreeMap<PartitionKey, u64>,
    /// The same partitions by their names in the bucket, which in a follower region have other topic ids.
    by_remote_id: BTreeMap<RemotePartition, PartitionKey>,
    last_replica_number: u64,
    /// Since when `replicas` has not been empty, in monotonic milliseconds.
    first_replica_ms: u64,
    /// The replicas whose state files are newer than the metadata.
    awaiting_metadata: BTreeSet<PartitionKey>,
    /// When replicas read their manifests again, in monotonic milliseconds.
    manifest_checks: BTreeSet<(u64, PartitionKey)>,
    /// Absent while the probe is in flight, and once it has passed.
    waiting_probe: Option<Probe>,
    leaders: TieringLeaders,
    journal: Journal,
    outbox: VecDeque<(u64, Request)>,
    /// By ticket.
    in_flight: BTreeMap<u64, InFlight>,
    last_ticket: u64,
    health: BucketHealth,
}

#[derive(Debug)]
struct InFlight {
    call: RemoteCall,
    access: Access,
    /// The entry in [`ShardRemote::replicas`] of the partition that the request concerns.
    replica: Option<(PartitionKey, u64)>,
}

impl ShardRemote {
    /// When [`Partitions::drive_remote`] is due, in monotonic milliseconds.
    pub(super) fn next_deadline(&self) -> u64 {
        let check_ms = self.manifest_checks.first().map_or(u64::MAX, |(due_ms, _)| *due_ms);
        let check_ms = check_ms.min(self.journal.next_deadline());
        self.waiting_probe.as_ref().map_or(check_ms, |probe| check_ms.min(probe.due_ms()))
    }

    pub(super) fn handle_closed(&mut self, key: PartitionKey, id: &RemotePartition, now_ms: u64) {
        self.journal.retire(key, now_ms);
        self.replicas.remove(&key);
        self.by_remote_id.remove(id);
        self.awaiting_metadata.remove(&key);
        self.leaders.forget(key);
    }

    fn register(&mut self, key: PartitionKey, id: &RemotePartition, now_ms: u64) {
        if self.replicas.is_empty() {
            self.first_replica_ms = now_ms;
        }
        self.by_remote_id.insert(id.clone(), key);
        self.last_replica_number += 1;
        self.replicas.insert(key, self.last_replica_number);
    }
}

impl<S: Storage> Partitions<S> {
    /// Queues a request for the tiering service. The node must have a bucket, or no result ever arrives.
    pub(crate) fn send_remote(&mut self, request: Request, call: RemoteCall) {
        let remote = &mut self.remote;
        let key = match &request {
            Request::Partition(id, _) => remote.by_remote_id.get(id).copied(),
            Request::Probe { .. }
            | Request::Journal(_)
            | Request::RestorePoint { .. }
            | Request::DeleteTopic { .. } => None,
        };
        let replica = key.and_then(|key| Some((key, *remote.replicas.get(&key)?)));

        let access = Access::of(&request);
        remote.health.handle_sent(access, self.now_ms);
        remote.last_ticket += 1;
        remote.in_flight.insert(remote.last_ticket, InFlight { call, access, replica });
        remote.outbox.push_back((remote.last_ticket, request));
    }

    /// The next request for the tiering service, with its ticket.
    pub(crate) fn poll_remote_request(&mut self) -> Option<(u64, Request)> {
        self.remote.outbox.pop_front()
    }

    /// Passes a result to the code that sent its request.
    pub(crate) fn handle_remote_result(&mut self, now: Now, ticket: u64, result: Result<Response, Failure>) {
        let Some(InFlight { call, access, replica }) = self.remote.in_flight.remove(&ticket) else { return };
        self.remote.health.handle_result(access, result.as_ref().err(), now.mono_ms);

        // There is no key if the replica has been removed or replaced since.
        let key = replica.filter(|(key, number)| self.remote.replicas.get(key) == Some(number)).map(|(key, _)| key);
        match (call, key) {
            (RemoteCall::Probe(probe), _) => self.handle_probe_result(probe, result),
            (RemoteCall::Read(call), _) => self.handle_read_result(call, result),
            (RemoteCall::RestorePoint, _) => self.remote.restore_point = Some(result),
            (RemoteCall::DeleteTopic, _) => self.remote.topic_deletion = Some(result.map(drop)),
            (RemoteCall::Describe(call), Some(key)) => self.handle_manifest(key, call, result),
            (RemoteCall::FollowerStart(call), Some(key)) => self.handle_follower_start(key, call, result),
            (RemoteCall::Journal(call), _) => self.handle_journal_result(now, call, result),
            (RemoteCall::Leader(call), _) => self.handle_leader_result(call, result),
            (RemoteCall::Describe(_) | RemoteCall::FollowerStart(_), None) => {}
        }
    }

    /// Runs the timers of tiered storage.
    pub(crate) fn drive_remote(&mut self, now: Now) {
        self.drive_probe(now.mono_ms);
        self.drive_remote_reads();
        while let Some(&(due_ms, key)) = self.remote.manifest_checks.first()
            && due_ms <= now.mono_ms
        {
            self.remote.manifest_checks.pop_first();
            self.handle_manifest_check_due(key);
        }
        self.drive_tiering_leaders(now);
        self.drive_journal(now);
    }

    pub(crate) fn remote_stats(&self) -> RemoteStats {
        let TierSizes { remote_bytes, set_aside_bytes, pending_bytes } = self.remote.leaders.sizes();
        let failing = self.bucket_failure();
        let backup_lag_ms = self.remote.journal.lag_ms(self.now_ms);
        RemoteStats { failing, remote_bytes, set_aside_bytes, pending_upload_bytes: pending_bytes, backup_lag_ms }
    }
}
