//! The share coordinator's client (Kafka's `Persister`). It finds the coordinator in the metadata, batches a turn's operations by
//! destination, and retries them.
//!
//! An operation travels as a [`Job`] and comes back with its result, so within a broker nothing is copied, encoded or looked up.

use super::limits::{
    BACKOFF_MS_MAX, BACKOFF_MS_MIN, CALL_JOBS_MAX, CALL_MS, CALLS_MAX, JOBS_MAX, RETRY_MS, SUMMARY_RETRY_MS,
};
use super::{Operation, ShareKey, ShareState, StateResult, wire};
use crate::cluster::links::{Channel, Outcome};
use crate::io::{Now, ShardId};
use crate::metadata::{CoordinatorType, MetadataImage};
use crate::store::Chunk;
use protocol::ErrorCode;
use std::collections::{BTreeMap, HashMap, VecDeque};

type Context<'a> = crate::cluster::context::Context<'a, StateCall>;

/// Who gets the result. The numbers are the caller's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    /// The leader of a share partition.
    Partition,
    /// The group coordinator.
    Group(u64),
    /// A DescribeShareGroupOffsets request, and one of its groups.
    Offsets(u64, usize),
    /// Another broker's request, and a position in it. That broker routes and retries.
    Peer(u64, usize),
}

#[derive(Debug)]
pub(crate) struct Job {
    /// Whose persister it belongs to.
    pub(crate) shard: ShardId,
    caller: Caller,
    pub(super) key: ShareKey,
    pub(super) operation: Operation,
    /// Its partition of `__share_group_state`, once it is routed.
    pub(super) home: i32,
    retry_until_ms: u64,
    backoff_ms: u64,
}

/// A request to another broker. Its jobs have one group, one API, and distinct partitions.
#[derive(Debug)]
pub(crate) struct StateCall {
    broker: i32,
    jobs: Vec<Job>,
}

/// A broker with requests in flight.
#[derive(Debug, Default)]
struct Peer {
    calls: usize,
    /// Routed again after its next response.
    held: Vec<Job>,
}

/// What [`Persister::route`] leaves to the shard.
#[derive(Debug, Default)]
pub(crate) struct Routed {
    /// For this broker's coordinators. Each result goes to [`Persister::handle_result`].
    pub(crate) local: BTreeMap<ShardId, Vec<Job>>,
    /// `__share_group_state` has to be created.
    pub(crate) needs_topic: bool,
}

/// Calling order: [`Persister::submit`]; [`Persister::route`] at [`Persister::next_deadline`]; [`Persister::poll_result`] after that and
/// after each `handle_*`.
#[derive(Debug, Default)]
pub(crate) struct Persister {
    shard: ShardId,
    ready: Vec<Job>,
    /// By the time of their next attempt.
    backing_off: BTreeMap<u64, Vec<Job>>,
    peers: HashMap<i32, Peer>,
    /// Jobs without a result, wherever they are.
    open: usize,
    results: VecDeque<(Caller, ShareKey, StateResult)>,
}

impl Persister {
    pub(crate) fn new(shard: ShardId) -> Self {
        Persister { shard, ..Persister::default() }
    }

    /// Queues an operation, which gets exactly one result. `Ok` means committed. After COORDINATOR_NOT_AVAILABLE the outcome is unknown.
    pub(crate) fn submit(&mut self, now: Now, caller: Caller, key: ShareKey, operation: Operation) {
        // Monitoring must leave room for acknowledgements.
        let is_monitoring = operation == Operation::Summarize && caller != Caller::Partition;
        let (open_max, retry_ms) = if is_monitoring { (JOBS_MAX / 2, SUMMARY_RETRY_MS) } else { (JOBS_MAX, RETRY_MS) };
        if self.open >= open_max {
            return self.results.push_back((caller, key, Err(ErrorCode::CoordinatorNotAvailable)));
        }

        self.open += 1;
        let (retry_until_ms, backoff_ms) = (now.mono_ms + retry_ms, BACKOFF_MS_MIN);
        self.ready.push(Job { shard: self.shard, caller, key, operation, home: -1, retry_until_ms, backoff_ms });
    }

    #[inline]
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        if self.ready.is_empty() && self.results.is_empty() {
            self.backing_off.first_key_value().map(|(ms, _)| *ms)
        } else {
            Some(0)
        }
    }

    pub(crate) fn poll_result(&mut self) -> Option<(Caller, ShareKey, StateResult)> {
        self.results.pop_front()
    }

    /// Sends what is due to other brokers, and returns the rest.
    pub(crate) fn route(&mut self, cx: &mut Context<'_>, shards: u16) -> Routed {
        while let Some(due) = self.backing_off.first_entry().filter(|it| *it.key() <= cx.now.mono_ms) {
            self.ready.extend(due.remove());
        }

        let (mut routed, mut remote) = (Routed::default(), Vec::new());
        for mut job in std::mem::take(&mut self.ready) {
            let is_of_peer = matches!(job.caller, Caller::Peer(..));
            let Some(home) = CoordinatorType::ShareState.partition_for(cx.image, &job.key.to_string()) else {
                let result = match job.operation {
                    _ if is_of_peer => Err(ErrorCode::NotCoordinator),
                    Operation::Summarize => Ok(ShareState::NONE),
                    _ => {
                        routed.needs_topic = true;
                        Err(ErrorCode::CoordinatorNotAvailable)
                    }
                };
                self.handle_result(cx.now, cx.image, job, result);
                continue;
            };

            job.home = home.partition_id;
            if is_of_peer || home.leader == cx.settings.node_id {
                routed.local.entry(cx.image.owner(home.topic_id, job.home, shards)).or_default().push(job);
                continue;
            }

            // Kafka serves one request per connection at a time, so pipelining would only make the batches smaller.
            let calls_max = if cx.image.is_ringlog(home.leader) { CALLS_MAX } else { 1 };
            match self.peers.get_mut(&home.leader).filter(|peer| peer.calls >= calls_max) {
                Some(peer) => peer.held.push(job),
                None => remote.push((home.leader, job)),
            }
        }

        for call in batch(remote) {
            self.peers.entry(call.broker).or_default().calls += 1;
            match cx.image.broker_address(call.broker) {
                Some(to) => {
                    cx.links.call(&to, Channel::ShareState, wire::call(&call.jobs), call, cx.now.mono_ms + CALL_MS)
                }
                None => cx.links.fail_unroutable(call),
            }
            cx.wake();
        }
        routed
    }

    pub(crate) fn handle_response(
        &mut self,
        now: Now,
        image: &MetadataImage,
        call: StateCall,
        outcome: &Outcome<impl Chunk>,
    ) {
        let peer = self.peers.entry(call.broker).or_default();
        peer.calls -= 1;
        self.ready.append(&mut peer.held);

        let api = call.jobs[0].operation.api();
        let mut results =
            outcome.read(|reader, version| wire::decode_response(api, reader, version)).unwrap_or_default();
        for job in call.jobs {
            let result = results.remove(&job.key.partition).unwrap_or(Err(ErrorCode::CoordinatorNotAvailable));
            self.handle_result(now, image, job, result);
        }
    }

    /// Ends one attempt.
    pub(crate) fn handle_result(&mut self, now: Now, image: &MetadataImage, mut job: Job, mut result: StateResult) {
        assert!(job.shard == self.shard, "a job returns to its persister");
        let is_transient = match result {
            _ if matches!(job.caller, Caller::Peer(..)) => false,
            Err(
                ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress | ErrorCode::CoordinatorNotAvailable,
            ) => true,
            // The coordinator's metadata is older than ours, or newer.
            Err(ErrorCode::UnknownTopicOrPartition) => image.partition(job.key.partition).is_some(),
            _ => false,
        };

        if is_transient {
            let due_ms = now.mono_ms + job.backoff_ms;
            if due_ms <= job.retry_until_ms {
                job.backoff_ms = BACKOFF_MS_MAX.min(2 * job.backoff_ms);
                return self.backing_off.entry(due_ms).or_default().push(job);
            }
            result = Err(ErrorCode::CoordinatorNotAvailable);
        }
        self.open -= 1;
        self.results.push_back((job.caller, job.key, result));
    }
}

/// Groups jobs, each with its broker, into requests.
fn batch(mut jobs: Vec<(i32, Job)>) -> Vec<StateCall> {
    fn request(broker: i32, job: &Job) -> (i32, i16, &str) {
        (broker, job.operation.api() as i16, &job.key.group)
    }
    jobs.sort_by(|(x, a), (y, b)| (request(*x, a), a.key.partition).cmp(&(request(*y, b), b.key.partition)));

    let mut calls: Vec<StateCall> = Vec::new();
    for (broker, job) in jobs {
        let fits = |call: &&mut StateCall| {
            let follows = |last: &Job| request(call.broker, last) == request(broker, &job) && last.key != job.key;
            call.jobs.len() < CALL_JOBS_MAX && call.jobs.last().is_some_and(follows)
        };
        match calls.last_mut().filter(fits) {
            Some(call) => call.jobs.push(job),
            None => calls.push(StateCall { broker, jobs: vec![job] }),
        }
    }
    calls
}
