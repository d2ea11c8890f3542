//! Dead-letter topics (KIP-1191): a dead letter for each record that a group has rejected, or failed to process within its delivery limit.
//!
//! The share partition stores such an offset as archiving first, so a new leader writes it again: at least once. As in Kafka, an
//! offset is archived without its record if the topic is misconfigured or stays unavailable.
//!
//! - A record that retention, compaction or DeleteRecords has already removed gets no dead letter.
//! - The key and value are left out if the original is unreadable, or exceeds the dead-letter topic's
//!   `max.message.bytes`.

mod batch;
mod target;

pub(crate) use target::TOPIC_CONFIGS;

use super::limits::{BACKOFF_MS, DEAD_LETTER_JOBS_MAX, DEAD_LETTER_TIMEOUT_MS};
use super::window::Cause;
use crate::metadata::MetadataImage;
use crate::partition::request::{FetchHint, FetchParams, FetchResult};
use crate::share_state::ShareKey;
use crate::{Chunk, Now, PartitionKey};
use protocol::ErrorCode;
use std::collections::{BTreeMap, VecDeque};
use target::{Target, Unusable};

/// Marks tickets as ours. No request has so many partitions.
pub(crate) const SLOT: u32 = u32::MAX;

/// The least time between two warnings of a shard.
const WARNING_INTERVAL_MS: u64 = 10_000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Letter {
    pub(super) offset: i64,
    pub(super) delivery_count: i16,
    pub(super) cause: Cause,
}

/// The ticket of a Produce request to another broker.
#[derive(Debug)]
pub(crate) struct DeadLetterCall(pub(crate) u64);

#[derive(Debug)]
pub(crate) enum Output {
    /// Create this topic with [`TOPIC_CONFIGS`].
    Create(String),
    /// Respond with [`DeadLetters::handle_read`].
    Read { ticket: u64, source: PartitionKey, ask: FetchParams },
    /// Respond with [`DeadLetters::handle_written`].
    Write { ticket: u64, target: PartitionKey, leader: i32, batch: Vec<u8> },
    /// A job has ended, and these of its offsets can be archived.
    Done(ShareKey, Vec<Letter>),
}

/// One shard's writer. Calling order: [`DeadLetters::poll`] until it is `None`, after every other call and at the deadline.
#[derive(Debug, Default)]
pub(crate) struct DeadLetters {
    /// By when they are due, in monotonic milliseconds, and ticket. A share partition has one job at a time.
    waiting: BTreeMap<(u64, u64), Job>,
    running: BTreeMap<u64, (Job, Target)>,
    outputs: VecDeque<Output>,
    job_count: u64,
    quiet_until_ms: u64,
    pub(crate) written: u64,
    pub(crate) dropped: u64,
}

#[derive(Debug)]
struct Job {
    key: ShareKey,
    /// Ascending, and not empty.
    letters: Vec<Letter>,
    /// How many of them have a record in the batch that is being written.
    record_count: u64,
    failures: u32,
    /// Counted from the first attempt.
    deadline_ms: Option<u64>,
}

impl DeadLetters {
    pub(super) fn submit(&mut self, key: ShareKey, letters: Vec<Letter>, now_ms: u64) {
        assert!(!letters.is_empty(), "{key} has no dead letters");
        self.schedule(Job { key, letters, record_count: 0, failures: 0, deadline_ms: None }, now_ms);
    }

    pub(super) fn next_deadline(&self) -> Option<u64> {
        let next = self.waiting.keys().next().filter(|_| self.running.len() < DEAD_LETTER_JOBS_MAX);
        self.running.values().filter_map(|(job, _)| job.deadline_ms).chain(next.map(|(ms, _)| *ms)).min()
    }

    pub(crate) fn poll(&mut self, now: Now, image: &MetadataImage) -> Option<Output> {
        while self.outputs.is_empty() && self.next_deadline()? <= now.mono_ms {
            if let Some((&ticket, _)) = self.running.iter().find(|(_, (job, _))| job.deadline_ms <= Some(now.mono_ms)) {
                self.handle_written(now, ticket, Err(ErrorCode::RequestTimedOut));
            } else if let Some(((_, ticket), job)) = self.waiting.pop_first() {
                self.start(now, image, ticket, job);
            }
        }
        self.outputs.pop_front()
    }

    pub(crate) fn handle_read<C: Chunk>(
        &mut self,
        now: Now,
        image: &MetadataImage,
        ticket: u64,
        fetched: &FetchResult<C>,
    ) {
        let Some((job, target)) = self.running.remove(&ticket) else { return };
        match fetched.code {
            // The records wait for the bucket without a time limit. Archiving them would lose their dead letters.
            _ if fetched.hint == FetchHint::AwaitsRemoteRead => {
                self.schedule(Job { deadline_ms: None, ..job }, now.mono_ms + BACKOFF_MS);
            }
            // The next leader writes them.
            ErrorCode::NotLeaderOrFollower => self.outputs.push_back(Output::Done(job.key, Vec::new())),
            // The first offset was deleted. The share partition submits those again that are still in the log.
            ErrorCode::OffsetOutOfRange => self.outputs.push_back(Output::Done(job.key, job.letters[..1].to_vec())),
            // There was no memory for the read.
            ErrorCode::None if fetched.chunks.is_empty() && job.failures < 5 => {
                self.retry(now, job, "the records cannot be read")
            }
            _ => self.write(now, image, ticket, job, target, &Vec::from_iter(fetched.chunks.iter().map(|it| &it[..]))),
        }
    }

    pub(crate) fn handle_written(&mut self, now: Now, ticket: u64, result: Result<(), ErrorCode>) {
        let Some((job, target)) = self.running.remove(&ticket) else { return };
        let Err(code) = result else {
            self.written += job.record_count;
            return self.outputs.push_back(Output::Done(job.key, job.letters));
        };

        let reason = format!("writing to {}-{} fails with {}", target.name, target.key.index, code.name());
        if code.is_retriable() { self.retry(now, job, &reason) } else { self.give_up(now, job, &reason) }
    }

    fn schedule(&mut self, job: Job, due_ms: u64) {
        self.job_count += 1;
        self.waiting.insert((due_ms, self.job_count), job);
    }

    fn start(&mut self, now: Now, image: &MetadataImage, ticket: u64, mut job: Job) {
        job.deadline_ms.get_or_insert(now.mono_ms + DEAD_LETTER_TIMEOUT_MS);
        match Target::of(image, &job.key) {
            // Even without a copy, only the log tells which offsets have a record.
            Ok(target) => {
                let ask = FetchParams::of_leader(job.letters[0].offset, batch::BYTES_MAX, false);
                self.outputs.push_back(Output::Read { ticket, source: job.key.partition, ask });
                self.running.insert(ticket, (job, target));
            }
            Err(Unusable::Missing(name)) => {
                self.retry(now, job, &format!("topic {name} cannot be created"));
                self.outputs.push_back(Output::Create(name));
            }
            Err(Unusable::Misconfigured(reason)) => self.give_up(now, job, &reason),
        }
    }

    fn write(&mut self, now: Now, image: &MetadataImage, ticket: u64, mut job: Job, target: Target, pieces: &[&[u8]]) {
        let source = image.topic_name(job.key.partition.topic);
        let built = batch::build(&job.key, &source, &job.letters, pieces, &target, now.wall_ms);

        // The share partition submits the rest again.
        job.letters.truncate(built.covered);
        job.record_count = built.batch.record_count() as u64;
        if job.record_count == 0 {
            return self.outputs.push_back(Output::Done(job.key, job.letters));
        }

        let batch = built.batch.build();
        self.outputs.push_back(Output::Write { ticket, target: target.key, leader: target.leader, batch });
        self.running.insert(ticket, (job, target));
    }

    fn retry(&mut self, now: Now, job: Job, reason: &str) {
        let due_ms = now.mono_ms + (BACKOFF_MS << job.failures.min(5));
        if job.deadline_ms <= Some(due_ms) {
            return self.give_up(now, job, reason);
        }
        self.schedule(Job { failures: job.failures + 1, ..job }, due_ms);
    }

    fn give_up(&mut self, now: Now, job: Job, reason: &str) {
        if self.quiet_until_ms <= now.mono_ms {
            self.quiet_until_ms = now.mono_ms + WARNING_INTERVAL_MS;
            let (share_partition, first_offset, count) = (&job.key, job.letters[0].offset, job.letters.len());
            tracing::warn!(%share_partition, first_offset, count, "records are archived without a dead letter: {reason}");
        }
        self.dropped += job.letters.len() as u64;
        self.outputs.push_back(Output::Done(job.key, job.letters));
    }
}
