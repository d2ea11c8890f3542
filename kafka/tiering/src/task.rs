//! The requests that came after release 0.4, whose [`Request`](crate::request::Request) cannot grow. They have the same
//! guarantee: exactly one result, in bounded time.

use crate::audit::{Audit, Audited};
use crate::backup::{Operation, Writer};
use crate::history::{Renewal, Verdict};
use crate::past::Window;
use crate::relay::{RelayReply, RelayTask, Terms};
use crate::replica::{BucketReplica, ReplicaRead};
use crate::request::{Failure, RemotePartition, Response};
use crate::summary::EpochStart;
use std::sync::Arc;

/// A request to the service. A `directory` is that of the cluster's [history](crate::history).
#[derive(Debug)]
#[non_exhaustive]
pub enum Task {
    /// Returns [`Reply::Audited`].
    Audit(Audit),
    /// Returns [`Reply::Relay`].
    Relay(Terms, RelayTask),
    /// Returns [`Reply::History`].
    RenewHistory(Renewal),
    /// Finds what the bucket has of these partitions of one cluster. Returns [`Reply::Replicas`].
    FindReplicas(Vec<RemotePartition>),
    /// Reads the next batches that end above `offset`. Returns [`Reply::ReplicaRead`].
    ReadReplica {
        /// The result of [`Task::FindReplicas`].
        replica: Arc<BucketReplica>,
        /// The first offset.
        offset: i64,
        /// A later batch of the reader's log, for [`ReplicaRead::has_epoch`].
        next: Option<EpochStart>,
    },
    /// As [`Request::RestorePoint`](crate::request::Request::RestorePoint), but earlier restore points stay. Returns
    /// [`Reply::Response`].
    RestorePoint {
        /// Where the backup is.
        directory: Arc<str>,
        /// The controller.
        writer: Writer,
        /// What to write.
        operation: Operation,
        /// What a later restore of this point needs, and which points have expired.
        window: Window,
    },
    /// As [`JournalRequest::Collect`](crate::journal::JournalRequest::Collect), but the objects are only marked as
    /// retired, because earlier restore points need them. Returns [`Reply::Retired`].
    RetireJournal {
        /// Where the journal is.
        directory: Arc<str>,
        /// See [`JournalRequest::Collect`](crate::journal::JournalRequest::Collect).
        overdue_before_ms: i64,
        /// The time, in milliseconds since the Unix epoch.
        now_ms: i64,
        /// The objects that were retired up to this time are deleted.
        window_start_ms: i64,
    },
    /// Only the deletions of [`Task::RetireJournal`], which read no object. Returns [`Reply::Retired`].
    ExpireJournal {
        /// Where the journal is.
        directory: Arc<str>,
        /// The objects that were retired up to this time are deleted.
        window_start_ms: i64,
    },
}

/// The result of a successful [`Task`].
#[derive(Debug)]
#[non_exhaustive]
pub enum Reply {
    /// That of the equivalent request.
    Response(Response),
    /// That of a relay task.
    Relay(RelayReply),
    /// What an audit has found.
    Audited(Audited),
    /// One for each partition of the request, in its order.
    Replicas(Vec<Result<Arc<BucketReplica>, Failure>>),
    /// The batches, or why there are none.
    ReplicaRead(ReplicaRead),
    /// Whose history the bucket has.
    History(Verdict),
    /// What is left of the journal.
    Retired {
        /// How many streams have objects that are not retired.
        stream_count: usize,
        /// Whether any retired object awaits its deletion.
        has_retired: bool,
    },
}
