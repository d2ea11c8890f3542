//! The service that carries out requests against a bucket. Each module adds one job to `Inner`.
//!
//! The requests that each operation makes to the bucket:
//!
//! | Operation | Requests |
//! |---|---|
//! | Append | One PUT for the extent, and one for the manifest, which adds all extents that are ready. One more per 128 extents, for a page |
//! | Read | One GET per block, or per 16 adjacent ones that are read ahead, and one per footer. Manifests, pages and footers are cached |
//! | The first write of a leader, or after a failed append | Also one listing, to delete orphans (`delete.rs`) |

mod adopt;
mod audit;
mod cache;
mod calls;
mod claim;
mod commit;
mod delete;
mod history;
mod journal;
mod load;
mod pace;
mod past;
mod probe;
mod purge;
mod queue;
mod read;
mod relay;
mod replica;
mod restore;
mod restore_journal;
mod restore_point;
mod resume;
mod retention;
mod retire;
mod rewrite;
mod sharing;
mod spare;
mod upload;

pub use purge::{Purgeable, Replaceable};

use crate::bucket::Bucket;
use crate::clock::Clock;
use crate::counters::Counters;
use crate::format::extent::Section;
use crate::manifest::Page;
use crate::request::{Failure, Members, Operation, RemotePartition, Request, Response};
use crate::task::{Reply, Task};
use cache::{Loads, Lru};
use calls::Calls;
use futures_util::future::LocalBoxFuture;
use load::{ObjectId, ReadError, Stored};
use queue::{QueueTicket, Queues};
use spare::Spare;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

const MANIFEST_CACHE_BYTES: usize = 16 << 20;
const PAGE_CACHE_BYTES: usize = 4 << 20;
const FOOTER_CACHE_BYTES: usize = 8 << 20;

/// Orphans that are forgotten beyond this limit are left to the next leader's sweep.
const ORPHAN_KEYS_BYTES: usize = 2 << 20;

type Pending = LocalBoxFuture<'static, Result<Response, Failure>>;

/// Carries out requests. Clones share their state.
#[derive(Clone)]
pub struct Service(Rc<Inner>);

struct Inner {
    calls: Calls,
    queues: Queues,
    relay: relay::Relay,

    manifests: Lru<RemotePartition, Rc<Stored>>,
    manifest_loads: Loads<RemotePartition, Result<Rc<Stored>, Failure>>,
    pages: Lru<ObjectId, Rc<Page>>,
    page_loads: Loads<ObjectId, Result<Rc<Page>, ReadError>>,
    sections: Lru<ObjectId, Rc<Section>>,
    section_loads: Loads<ObjectId, Result<Rc<Section>, ReadError>>,

    has_passed_probe: Cell<bool>,
    probes: Loads<(), Result<(), Failure>>,

    /// See [`Service::set_place`].
    place: Cell<u64>,
    has_renewal_failed: Cell<bool>,

    /// `None` for a tool, which is no node of the cluster.
    members: RefCell<Option<Members>>,
    /// The ids of the clusters that are known to use this bucket.
    shared_by: RefCell<BTreeSet<Arc<str>>>,
    sharing_checks: Loads<Arc<str>, Result<(), Failure>>,

    /// The partitions to sweep after their next write, each with the uploads that this service has given up.
    sweeps_due: Lru<RemotePartition, Vec<String>>,
    spares: Lru<RemotePartition, Vec<Spare>>,
}

impl Service {
    /// A service that has made no request yet.
    pub fn new(bucket: Rc<dyn Bucket>, clock: Rc<dyn Clock>, counters: Arc<Counters>) -> Service {
        Service(Rc::new(Inner {
            calls: Calls::new(bucket, clock, counters),
            queues: Queues::default(),
            relay: relay::Relay::new(),
            manifests: Lru::new(MANIFEST_CACHE_BYTES),
            manifest_loads: Loads::new(),
            pages: Lru::new(PAGE_CACHE_BYTES),
            page_loads: Loads::new(),
            sections: Lru::new(FOOTER_CACHE_BYTES),
            section_loads: Loads::new(),
            has_passed_probe: Cell::new(false),
            probes: Loads::new(),
            place: Cell::new(0),
            has_renewal_failed: Cell::new(false),
            members: RefCell::default(),
            shared_by: RefCell::default(),
            sharing_checks: Loads::new(),
            sweeps_due: Lru::new(ORPHAN_KEYS_BYTES),
            spares: Lru::new(ORPHAN_KEYS_BYTES),
        }))
    }

    /// From now on, the service writes only to a bucket that these brokers share.
    pub fn set_members(&self, members: Members) {
        let mut known = self.0.members.borrow_mut();
        if known.as_ref().is_none_or(|known| known.version <= members.version) {
            *known = Some(members);
        }
    }

    /// Submits a request.
    ///
    /// A partition's writes take effect and complete in the order of these calls. The host must therefore poll all
    /// futures concurrently. Dropping one abandons its request, which may still take effect.
    pub fn handle(&self, request: Request) -> LocalBoxFuture<'static, Result<Response, Failure>> {
        let inner = Rc::clone(&self.0);
        match request {
            Request::Probe { cluster_id } => {
                Box::pin(async move { inner.probe(&cluster_id).await.map(|()| Response::Done) })
            }
            Request::RestorePoint { cluster_id, writer, operation } => Box::pin(async move {
                inner.write_backup(&cluster_id, writer, operation, None).await.map(Response::RestorePoint)
            }),
            Request::Partition(partition, operation) => {
                let reply = dispatch(Rc::clone(&inner), partition.clone(), operation);
                Box::pin(async move {
                    match reply.await {
                        Err(Failure::Fenced) => Err(inner.explain_fence(&partition).await),
                        result => result,
                    }
                })
            }
            Request::Journal(request) => Box::pin(async move { inner.handle_journal(request).await }),
            Request::DeleteTopic { topic, partition_count } => {
                Box::pin(async move { inner.delete_topic(&topic, partition_count).await.map(|()| Response::Done) })
            }
        }
    }

    /// Submits a task. As with a request, the host must poll all futures concurrently.
    pub fn handle_task(&self, task: Task) -> LocalBoxFuture<'static, Result<Reply, Failure>> {
        let inner = Rc::clone(&self.0);
        match task {
            Task::Audit(audit) => Box::pin(async move { Service(inner).audit(audit).await.map(Reply::Audited) }),
            Task::Relay(terms, task) => Box::pin(async move { inner.relay(terms, task).await.map(Reply::Relay) }),
            Task::RenewHistory(renewal) => {
                Box::pin(async move { inner.renew_history(&renewal).await.map(Reply::History) })
            }
            Task::FindReplicas(partitions) => {
                Box::pin(async move { Service(inner).find_replicas(&partitions).await.map(Reply::Replicas) })
            }
            Task::ReadReplica { replica, offset, next } => {
                Box::pin(
                    async move { Service(inner).read_replica(&replica, offset, next).await.map(Reply::ReplicaRead) },
                )
            }
            Task::RestorePoint { directory, writer, operation, window } => Box::pin(async move {
                let outcome = inner.write_backup(&directory, writer, operation, Some(window)).await?;
                Ok(Reply::Response(Response::RestorePoint(outcome)))
            }),
            Task::ExpireJournal { directory, window_start_ms } => Box::pin(async move {
                let (streams, has_retired) = inner.expire_journal(&directory, window_start_ms).await?;
                Ok(Reply::Retired { stream_count: streams.len(), has_retired })
            }),
            Task::RetireJournal { directory, overdue_before_ms, now_ms, window_start_ms } => {
                Box::pin(
                    async move { inner.retire_journal(&directory, overdue_before_ms, now_ms, window_start_ms).await },
                )
            }
        }
    }
}

/// A write takes its place in the partition's queue here, before its future is first polled.
fn dispatch(inner: Rc<Inner>, partition: RemotePartition, operation: Operation) -> Pending {
    match operation {
        Operation::Describe => Box::pin(async move {
            let stored = inner.fetch_manifest(&partition).await?;
            // A follower writes nothing, so only this shows that its bucket is not the leader's.
            if stored.version.is_none() && inner.node_id().is_some() {
                inner.require_probe(&partition.topic.cluster_id).await?;
            }
            Ok(Response::Summary(stored.live()?.summary()))
        }),
        Operation::Resume { leader_epoch, log, epochs } => {
            let ticket = QueueTicket::for_other_write(&inner.queues, partition, leader_epoch);
            Box::pin(async move { inner.resume(&ticket, log, &epochs).await.map(Response::Resumed) })
        }
        Operation::Append { leader_epoch, log_start, now_ms, extent } => {
            let ticket = QueueTicket::for_append(&inner.queues, partition, leader_epoch);
            Box::pin(async move { inner.append(&ticket, extent, log_start, now_ms).await.map(Response::Summary) })
        }
        Operation::Rewrite { leader_epoch, now_ms, extent } => {
            let ticket = QueueTicket::for_other_write(&inner.queues, partition, leader_epoch);
            Box::pin(async move { inner.rewrite(&ticket, extent, now_ms).await.map(Response::Summary) })
        }
        Operation::PlanRetention(limits) => {
            Box::pin(async move { inner.plan_retention(&partition, limits).await.map(Response::LogStart) })
        }
        Operation::Trim { leader_epoch, log_start, now_ms, grace_ms } => {
            let ticket = QueueTicket::for_other_write(&inner.queues, partition, leader_epoch);
            Box::pin(async move { inner.trim(&ticket, log_start, now_ms, grace_ms).await.map(Response::Summary) })
        }
        Operation::FindFollowerStart { at_least } => {
            Box::pin(async move { inner.find_follower_start(&partition, at_least).await.map(Response::Resumed) })
        }
        Operation::Read { offset, min_sequence } => {
            Box::pin(async move { inner.read(&partition, offset, min_sequence).await.map(Response::Block) })
        }
        Operation::ReadRun { offsets, min_sequence } => {
            Box::pin(async move { inner.read_run(&partition, &offsets, min_sequence).await.map(Response::Blocks) })
        }
        Operation::FindTimestamp { timestamp, offsets, min_sequence } => Box::pin(async move {
            inner.find_timestamp(&partition, timestamp, offsets, min_sequence).await.map(Response::Batch)
        }),
    }
}
