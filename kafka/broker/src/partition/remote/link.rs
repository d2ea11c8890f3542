//! One shard's exchange of requests and results with the tiering service.

use super::TieringCall;
use super::gate::{Gate, Need};
use super::health::{Access, BucketHealth};
use super::read::ReadCall;
use crate::backup::stream::StreamCall;
use crate::config::remote::RemoteSettings;
use crate::metadata::MetadataImage;
use crate::metadata::backup::WINDOW_CLOCK_MS;
use crate::partition::PartitionKey;
use crate::partition::audit::AuditStep;
use crate::partition::repair::BucketCall;
use std::collections::{BTreeMap, VecDeque};
use tiering::audit::{Audit, Audited};
use tiering::backup;
use tiering::request::{Failure, Operation, RemotePartition, Request, Response};
use tiering::task::{Reply, Task};

/// The purpose of a request to the tiering service. It is returned with the result.
#[derive(Debug)]
pub(crate) enum RemoteCall {
    Tiering(TieringCall),
    Read(ReadCall),
    Repair(BucketCall),
    Backup(StreamCall),
    Audit(AuditStep),
    /// Its result goes to [`BucketLink::point_audit`].
    PointAudit,
    /// Its result goes to [`BucketLink::topic_deletion`].
    DeleteTopic,
    /// Its result goes to [`BucketLink::restore_point`].
    RestorePoint,
    /// Its result goes to [`BucketLink::renewal`].
    History,
}

/// Either kind of request to the tiering service.
#[derive(Debug)]
pub(crate) enum Outgoing {
    Request(Request),
    Task(Task),
}

impl Outgoing {
    fn need(&self) -> Need {
        match self {
            Outgoing::Request(Request::Probe { .. })
            | Outgoing::Request(Request::Partition(
                _,
                Operation::Read { .. } | Operation::ReadRun { .. } | Operation::FindTimestamp { .. },
            ))
            | Outgoing::Task(Task::RenewHistory(_) | Task::Audit(Audit::RestorePoint { .. })) => Need::Nothing,
            Outgoing::Task(Task::RestorePoint { operation: backup::Operation::Begin, .. }) => Need::HistoryIfBegun,
            Outgoing::Request(_) | Outgoing::Task(_) => Need::History,
        }
    }
}

/// The result of a [`Request`].
pub(crate) fn response(result: Result<Reply, Failure>) -> Result<Response, Failure> {
    match result? {
        Reply::Response(response) => Ok(response),
        _ => Err(Failure::Corrupt("the reply does not match the request".to_owned())),
    }
}

/// The result of an [`Audit`]; `None` after a failure, which the bucket's health reports.
pub(crate) fn audited(result: Result<Reply, Failure>) -> Option<Audited> {
    if let Ok(Reply::Audited(audited)) = result { Some(audited) } else { None }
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

/// What all of a shard's users of the bucket share: its settings, its health, and the requests in flight.
#[derive(Debug, Default)]
pub(crate) struct BucketLink {
    pub(crate) settings: RemoteSettings,
    pub(crate) limits: RemoteLimits,
    /// The interval between the backup stream's objects, while the backup runs. It depends on the size of the cluster.
    pub(crate) stream_interval_ms: Option<u64>,
    /// The result of a [`RemoteCall::DeleteTopic`], until the broker takes it.
    pub(crate) topic_deletion: Option<Result<(), Failure>>,
    /// The result of a [`RemoteCall::RestorePoint`], until the broker takes it.
    pub(crate) restore_point: Option<Result<Response, Failure>>,
    /// The result of a [`RemoteCall::History`], until the broker takes it.
    pub(crate) renewal: Option<Result<Reply, Failure>>,
    /// See [`MetadataImage::window_start_ms`].
    pub(crate) window_start_ms: Option<i64>,
    /// See [`WINDOW_CLOCK_MS`].
    window_clock_ms: Option<i64>,
    pub(crate) gate: Gate,
    /// The result of a [`RemoteCall::PointAudit`], until the broker takes it.
    pub(crate) point_audit: Option<Option<Audited>>,
    /// The version of the metadata whose brokers the tiering service was last given.
    pub(crate) members_version: Option<i64>,
    /// The open partitions that have a remote tier, each with the number that distinguishes it from its predecessors.
    pub(super) replicas: BTreeMap<PartitionKey, u64>,
    /// The same partitions by their names in the bucket, which in a follower region have other topic ids.
    pub(super) by_remote_id: BTreeMap<RemotePartition, PartitionKey>,
    last_replica_number: u64,
    /// Since when `replicas` has not been empty, in monotonic milliseconds.
    pub(super) first_replica_ms: u64,
    outbox: VecDeque<(u64, Request)>,
    task_outbox: VecDeque<(u64, Task)>,
    /// What the gate has not admitted yet, in order, with its ticket and since when.
    held: VecDeque<(u64, Outgoing, u64)>,
    /// The directory that the held requests are for, and the tickets of those that were for an earlier one.
    directory: String,
    obsolete: Vec<u64>,
    /// By ticket.
    in_flight: BTreeMap<u64, InFlight>,
    last_ticket: u64,
    pub(super) health: BucketHealth,
}

#[derive(Debug)]
struct InFlight {
    call: RemoteCall,
    access: Access,
    /// The entry in [`BucketLink::replicas`] of the partition that the request concerns.
    replica: Option<(PartitionKey, u64)>,
}

impl BucketLink {
    /// Queues a request for the tiering service. The node must have a bucket, or no result ever arrives.
    pub(crate) fn send(&mut self, request: Request, call: RemoteCall, now_ms: u64) {
        self.send_any(Outgoing::Request(request), call, now_ms);
    }

    /// As [`BucketLink::send`].
    pub(crate) fn send_task(&mut self, task: Task, call: RemoteCall, now_ms: u64) {
        self.send_any(Outgoing::Task(task), call, now_ms);
    }

    /// As [`BucketLink::send`].
    pub(crate) fn send_any(&mut self, outgoing: Outgoing, call: RemoteCall, now_ms: u64) {
        let key = match &outgoing {
            Outgoing::Request(Request::Partition(id, _)) => self.by_remote_id.get(id).copied(),
            Outgoing::Request(_) | Outgoing::Task(_) => None,
        };
        let replica = key.and_then(|key| Some((key, *self.replicas.get(&key)?)));

        let access = match &outgoing {
            Outgoing::Request(request) => Access::of(request),
            Outgoing::Task(task) => Access::of_task(task),
        };
        self.health.handle_sent(access, now_ms);
        self.last_ticket += 1;
        self.in_flight.insert(self.last_ticket, InFlight { call, access, replica });
        self.route(self.last_ticket, outgoing, now_ms);
    }

    /// Takes what changes with each restore point and each renewal from a new image.
    pub(crate) fn apply_image(&mut self, image: &MetadataImage, now_ms: u64) {
        // A request for the last history's directory must not pass once the next one's gate opens.
        let directory = image.bucket_directory().unwrap_or_default();
        if self.directory != directory {
            directory.clone_into(&mut self.directory);
            self.obsolete.extend(self.held.drain(..).map(|(ticket, ..)| ticket));
        }

        self.window_start_ms = image.window_start_ms();
        self.window_clock_ms = self.window_start_ms.and(image.backup_number(WINDOW_CLOCK_MS));
        self.gate.apply_image(image, now_ms);
        for (ticket, outgoing, since_ms) in std::mem::take(&mut self.held) {
            self.route(ticket, outgoing, since_ms);
        }
    }

    /// Whether the node has a bucket, and a replica of this shard has a remote tier.
    #[inline]
    pub(in crate::partition) fn is_in_use(&self) -> bool {
        !self.replicas.is_empty() && self.settings.has_bucket
    }

    /// Whether the relay may write or sweep. It does not begin a history, but a copy of the cluster changes nothing.
    pub(crate) fn admits_relay(&self) -> bool {
        self.settings.has_bucket && self.gate.admits(Need::HistoryIfBegun)
    }

    /// The time at which an object leaves the latest state. A clock that is behind must not shorten its window.
    pub(in crate::partition) fn removal_time_ms(&self, wall_ms: i64) -> i64 {
        self.window_clock_ms.map_or(wall_ms, |clock_ms| clock_ms.max(wall_ms))
    }

    /// The next request for the tiering service, with its ticket.
    pub(crate) fn poll_request(&mut self) -> Option<(u64, Request)> {
        self.outbox.pop_front()
    }

    /// As [`BucketLink::poll_request`].
    pub(crate) fn poll_task(&mut self) -> Option<(u64, Task)> {
        self.task_outbox.pop_front()
    }

    /// The ticket of a request that will not be sent, and its result.
    pub(crate) fn poll_denial(&mut self, now_ms: u64) -> Option<(u64, Failure)> {
        if let Some(ticket) = self.obsolete.pop() {
            return Some((ticket, Failure::Conflict));
        }
        let is_due = self.next_denial_ms() <= now_ms;
        let (ticket, ..) = self.held.pop_front_if(|_| is_due)?;
        Some((ticket, self.gate.denial()))
    }

    /// When [`BucketLink::poll_denial`] is due, in monotonic milliseconds.
    #[inline]
    pub(crate) fn next_denial_ms(&self) -> u64 {
        let held_ms = self.held.front().map_or(u64::MAX, |(.., since_ms)| self.gate.deadline_ms(*since_ms));
        if self.obsolete.is_empty() { held_ms } else { 0 }
    }

    fn route(&mut self, ticket: u64, outgoing: Outgoing, since_ms: u64) {
        match outgoing {
            _ if self.settings.has_bucket && !self.gate.admits(outgoing.need()) => {
                self.held.push_back((ticket, outgoing, since_ms));
            }
            Outgoing::Request(request) => self.outbox.push_back((ticket, request)),
            Outgoing::Task(task) => self.task_outbox.push_back((ticket, task)),
        }
    }

    /// Ends a request. Returns its purpose, and its replica unless that has been removed or replaced since.
    pub(in crate::partition) fn complete(
        &mut self,
        ticket: u64,
        failure: Option<&Failure>,
        now_ms: u64,
    ) -> Option<(RemoteCall, Option<PartitionKey>)> {
        let InFlight { call, access, replica } = self.in_flight.remove(&ticket)?;
        self.health.handle_result(access, failure, now_ms);
        let current = replica.filter(|(key, number)| self.replicas.get(key) == Some(number));
        Some((call, current.map(|(key, _)| key)))
    }

    pub(super) fn register(&mut self, key: PartitionKey, id: &RemotePartition, now_ms: u64) {
        if self.replicas.is_empty() {
            self.first_replica_ms = now_ms;
        }
        self.by_remote_id.insert(id.clone(), key);
        self.last_replica_number += 1;
        let old = self.replicas.insert(key, self.last_replica_number);
        assert!(old.is_none(), "{key:?} has two remote tiers");
    }

    /// Whether the replica is tiered or backed up, or has been. It costs no access to the partition.
    pub(in crate::partition) fn has_replica(&self, key: PartitionKey) -> bool {
        self.replicas.contains_key(&key)
    }

    pub(super) fn unregister(&mut self, key: PartitionKey, id: &RemotePartition) {
        self.replicas.remove(&key);
        self.by_remote_id.remove(id);
    }
}
