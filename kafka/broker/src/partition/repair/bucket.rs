//! Reads the bucket as a replica: finds what it has of a partition, and downloads batches. Each [`Reader`] polls for its
//! results, so a late response or a timeout needs no handling there.
//!
//! ```text
//! Queued ---> Finding ---> Found <---> Reading ---> Read ---> Found          (any failure ---> Failed or ReadFailed)
//! ```

use super::Repairs;
use crate::io::Timer;
use crate::partition::PartitionKey;
use crate::partition::remote::RemoteCall;
use crate::partition::replica::Partition;
use crate::store::Storage;
use std::collections::BTreeMap;
use std::sync::Arc;
use tiering::replica::{BucketReplica, ReplicaRead};
use tiering::request::Failure;
use tiering::summary::EpochStart;
use tiering::task::{Reply, Task};

/// A search reads all footers of the journal.
const FIND_TIMEOUT_MS: u64 = 300_000;
const READ_TIMEOUT_MS: u64 = 60_000;
/// An operator's command polls far more often, unless it has been interrupted.
const OPERATOR_RESULT_EXPIRY_MS: u64 = 30_000;

/// Who reads. Each has its own view of the bucket, which is no older than its first poll after [`BucketReads::forget`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reader {
    Pass,
    CatchUp,
    Operator,
}

/// Identifies a request. A shard never reuses it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BucketCall(u64);

/// One shard's reads.
#[derive(Debug, Default)]
pub(super) struct BucketReads {
    by_reader: BTreeMap<(PartitionKey, Reader), Entry>,
    last_call: BucketCall,
    /// A reader can advance, so [`Repairs::drive`] is due.
    pub(super) has_news: bool,
}

#[derive(Debug)]
struct Entry {
    state: State,
    /// When a request times out, or its result for an operator expires. In monotonic milliseconds.
    deadline_ms: u64,
}

#[derive(Debug)]
enum State {
    Queued,
    /// Has the partition's position in the request.
    Finding(BucketCall, usize),
    Found(Arc<BucketReplica>),
    /// Has the requested offset, as the next one does.
    Reading(BucketCall, Arc<BucketReplica>, i64),
    Read(Arc<BucketReplica>, i64, ReplicaRead),
    Failed(String),
    /// A read has failed for a cause that does not outdate the search.
    ReadFailed(Arc<BucketReplica>, String),
}

impl BucketReads {
    /// The reader's next poll starts over. A failure is returned until then.
    pub(super) fn forget(&mut self, key: PartitionKey, reader: Reader) {
        self.by_reader.remove(&(key, reader));
    }

    /// Drops the reader's failure or download. Its next poll searches only if the last result is of no use.
    pub(super) fn retry(&mut self, key: PartitionKey, reader: Reader) {
        let Some(Entry { state, .. }) = self.by_reader.remove(&(key, reader)) else { return };
        match state {
            State::Found(replica)
            | State::Reading(_, replica, _)
            | State::Read(replica, ..)
            | State::ReadFailed(replica, _) => {
                self.by_reader.insert((key, reader), Entry { state: State::Found(replica), deadline_ms: u64::MAX });
            }
            State::Queued | State::Finding(..) | State::Failed(_) => {}
        }
    }

    /// Whether the reader has a download in flight, or one that it has not taken.
    pub(super) fn is_reading(&self, key: PartitionKey, reader: Reader) -> bool {
        self.by_reader.get(&(key, reader)).is_some_and(|it| matches!(it.state, State::Reading(..) | State::Read(..)))
    }

    /// What the bucket has of the partition. `None` until that is known.
    pub(super) fn poll_replica(
        &mut self,
        key: PartitionKey,
        reader: Reader,
    ) -> Result<Option<Arc<BucketReplica>>, String> {
        let entry = self.by_reader.entry((key, reader)).or_insert_with(|| {
            self.has_news = true;
            Entry { state: State::Queued, deadline_ms: u64::MAX }
        });
        match &entry.state {
            State::Queued | State::Finding(..) => Ok(None),
            State::Found(replica) | State::Reading(_, replica, _) | State::Read(replica, ..) => {
                Ok(Some(Arc::clone(replica)))
            }
            State::Failed(reason) | State::ReadFailed(_, reason) => Err(reason.clone()),
        }
    }

    fn next_call(&mut self) -> BucketCall {
        self.last_call.0 += 1;
        self.last_call
    }
}

impl<S: Storage> Repairs<'_, S> {
    /// The batches from `offset` on, once they have arrived. [`BucketReads::poll_replica`] must have returned the replica.
    pub(super) fn poll_bucket_read(
        &mut self,
        (key, reader): (PartitionKey, Reader),
        offset: i64,
        next: Option<EpochStart>,
    ) -> Option<ReplicaRead> {
        let (reads, now_ms) = (&mut self.state.bucket, self.replicas.now_ms);
        let mut entry = reads.by_reader.remove(&(key, reader))?;
        let mut result = None;
        entry.state = match entry.state {
            State::Read(replica, from, read) if from == offset => {
                result = Some(read);
                State::Found(replica)
            }
            State::Found(replica) | State::Read(replica, ..) => {
                let call = reads.next_call();
                let task = Task::ReadReplica { replica: Arc::clone(&replica), offset, next };
                self.bucket.send_task(task, RemoteCall::Repair(call), now_ms);
                entry.deadline_ms = now_ms + READ_TIMEOUT_MS;
                State::Reading(call, replica, offset)
            }
            other => other,
        };
        reads.by_reader.insert((key, reader), entry);
        result
    }

    /// Handles the result of a request.
    pub(in crate::partition) fn handle_bucket_result(&mut self, call: BucketCall, result: Result<Reply, Failure>) {
        let (mut found, mut read, mut failure) =
            (Vec::new(), None, "the response does not match the request".to_owned());
        let is_transient = matches!(result, Err(Failure::Unavailable(_) | Failure::Refused(_)));
        match result {
            Ok(Reply::Replicas(replicas)) => found = replicas,
            Ok(Reply::ReplicaRead(it)) => read = Some(it),
            Ok(_) => {}
            Err(it) => failure = it.to_string(),
        }

        for ((_, reader), entry) in &mut self.state.bucket.by_reader {
            let state = match &entry.state {
                State::Finding(own, index) if *own == call => found.get(*index).map(|found| match found {
                    Ok(replica) => State::Found(Arc::clone(replica)),
                    Err(failure) => State::Failed(failure.to_string()),
                }),
                State::Reading(own, replica, _) if *own == call && is_transient => {
                    Some(State::ReadFailed(Arc::clone(replica), failure.clone()))
                }
                State::Reading(own, replica, offset) if *own == call => {
                    read.take().map(|read| State::Read(Arc::clone(replica), *offset, read))
                }
                _ => continue,
            };
            entry.complete(state.unwrap_or_else(|| State::Failed(failure.clone())), *reader, self.replicas.now_ms);
            self.state.bucket.has_news = true;
        }
    }

    /// Times requests out, and starts one search for all partitions that wait for one.
    pub(super) fn drive_bucket_reads(&mut self, timer: &mut Timer) {
        let (reads, now_ms) = (&mut self.state.bucket, timer.now_ms);
        reads.by_reader.retain(|(_, reader), entry| {
            if !timer.is_due(entry.deadline_ms) {
                return true;
            }
            let is_in_flight = matches!(entry.state, State::Finding(..) | State::Reading(..));
            let reason = "the bucket has not responded in time".to_owned();
            let state = match &entry.state {
                State::Reading(_, replica, _) => State::ReadFailed(Arc::clone(replica), reason),
                _ => State::Failed(reason),
            };
            entry.complete(state, *reader, now_ms);
            reads.has_news = true;
            is_in_flight
        });
        let has = |wanted: fn(&State) -> bool| reads.by_reader.values().any(|entry| wanted(&entry.state));
        if has(|it| matches!(it, State::Finding(..))) || !has(|it| matches!(it, State::Queued)) {
            return;
        }

        let (call, mut partitions) = (reads.next_call(), Vec::new());
        for ((key, reader), entry) in reads.by_reader.iter_mut().filter(|(_, it)| matches!(it.state, State::Queued)) {
            let remote = self.replicas.table.get(key).and_then(|partition| partition.remote.as_deref());
            if let Some(remote) = remote.filter(|_| self.bucket.settings.has_bucket) {
                *entry =
                    Entry { state: State::Finding(call, partitions.len()), deadline_ms: timer.after(FIND_TIMEOUT_MS) };
                partitions.push(remote.id().clone());
            } else {
                entry.complete(State::Failed("this broker has no remote.log.storage.url".to_owned()), *reader, now_ms);
                reads.has_news = true;
            }
        }
        if !partitions.is_empty() {
            self.bucket.send_task(Task::FindReplicas(partitions), RemoteCall::Repair(call), now_ms);
        }
    }
}

impl Entry {
    fn complete(&mut self, state: State, reader: Reader, now_ms: u64) {
        let deadline_ms = if reader == Reader::Operator { now_ms + OPERATOR_RESULT_EXPIRY_MS } else { u64::MAX };
        *self = Entry { state, deadline_ms };
    }
}

impl<C> Partition<C> {
    /// Whether the partition is tiered or backed up, so that the bucket may have its records.
    pub(in crate::partition) fn has_bucket_replica(&self) -> bool {
        self.tiered().is_some() || self.is_backed_up()
    }

    /// Whether a running backup has the partition.
    pub(in crate::partition) fn is_backed_up(&self) -> bool {
        self.remote.as_deref().is_some_and(|remote| remote.config().is_backed_up)
    }
}
