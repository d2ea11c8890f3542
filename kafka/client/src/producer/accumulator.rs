//! Accumulates one partition's records into batches, and tracks each batch until it is acknowledged or lost. It is a
//! state machine that does no I/O.
//!
//! ```text
//! append ─► open batch ─► complete ─► [ in flight, in flight, queued, queued ] ─► response: written or failed
//! ```
//!
//! After a failure, nothing is sent until all in-flight batches have their responses. The batches are then retried in
//! their original order, the first one alone: the broker accepts a producer's sequence numbers only without gaps, and
//! acknowledges duplicates without appending them. If a batch fails permanently, the later ones get a new producer id
//! and restart at sequence 0.

use super::batch::{Batch, RequestId, State};
use super::send_error::{Recovery, SendError};
use super::{ProducerSettings, Totals};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::record::ProducerRecord;
use protocol::batch::BatchBuilder;
use std::collections::VecDeque;
use std::time::Instant;

/// Producer id and epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProducerIdAndEpoch {
    pub(super) id: i64,
    pub(super) epoch: i16,
}

/// The batch that records are appended to.
struct OpenBatch {
    builder: BatchBuilder,
    created_at: Instant,
}

/// The unacknowledged batches of one partition, in order.
#[derive(Default)]
pub(super) struct Accumulator {
    open: Option<OpenBatch>,
    queue: VecDeque<Batch>,
    /// `None` if the producer is not idempotent.
    id_and_epoch: Option<ProducerIdAndEpoch>,
    /// The base sequence of the next batch.
    sequence: i32,
    /// A batch has failed, so nothing is sent until the other in-flight batches have their responses.
    is_draining: bool,
    /// An assigned sequence number will never be written, so all later batches need a new producer id.
    has_sequence_gap: bool,
    /// The end of the retry backoff.
    backoff_until: Option<Instant>,
    /// The most recent error.
    last_error: Option<Failure>,
    /// Records written since [`take_written`](Self::take_written).
    written: u64,
}

impl Accumulator {
    pub(super) fn new(id_and_epoch: Option<ProducerIdAndEpoch>) -> Self {
        Accumulator { id_and_epoch, ..Accumulator::default() }
    }

    /// Whether every record was written or has failed.
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_none() && self.queue.is_empty()
    }

    /// The number of buffered bytes.
    pub(super) fn size_bytes(&self) -> usize {
        let open = self.open.as_ref().map_or(0, |open| open.builder.plain_size_bytes());
        open + self.queue.iter().map(|batch| batch.bytes.len()).sum::<usize>()
    }

    /// The number of buffered records.
    pub(super) fn waiting(&self) -> u64 {
        let open = self.open.as_ref().map_or(0, |open| open.builder.record_count());
        u64::try_from(open).unwrap_or(0) + self.queue.iter().map(Batch::count).sum::<u64>()
    }

    /// Appends a record of about `size` bytes. Returns true if that closed a batch.
    pub(super) fn append(
        &mut self,
        record: &ProducerRecord<'_>,
        size: usize,
        timestamp_ms: i64,
        settings: &ProducerSettings,
    ) -> bool {
        let is_over = |open: &OpenBatch| open.builder.plain_size_bytes() + size > settings.batch_size;
        let was_full = self.open.as_ref().is_some_and(is_over);
        if was_full {
            self.complete();
        }
        let open = self.open.get_or_insert_with(|| {
            let builder = BatchBuilder::new().compression(settings.codec, None);
            let builder = if settings.transaction.is_some() { builder.transactional() } else { builder };
            OpenBatch { builder, created_at: Instant::now() }
        });
        open.builder.append(timestamp_ms, record.key.as_deref(), record.value.as_deref(), &record.headers());
        let is_full = open.builder.plain_size_bytes() >= settings.batch_size;
        if is_full {
            self.complete();
        }
        was_full || is_full
    }

    /// Closes the open batch, if there is one, and assigns its sequence numbers.
    pub(super) fn complete(&mut self) {
        let Some(open) = self.open.take() else { return };
        let records = open.builder.record_count();
        let builder = match self.id_and_epoch {
            Some(id_and_epoch) => {
                open.builder.producer(id_and_epoch.id, id_and_epoch.epoch, self.take_sequence(records))
            }
            None => open.builder,
        };
        let batch = Batch::new(builder.build(), records, open.created_at);
        self.queue.push_back(Batch { needs_new_sequence: self.has_sequence_gap, ..batch });
    }

    /// Closes the open batch if `linger.ms` has passed. Returns whether it did.
    pub(super) fn complete_if_due(&mut self, now: Instant, settings: &ProducerSettings) -> bool {
        let is_due = self.linger_end(settings).is_some_and(|end| end <= now);
        if is_due {
            self.complete();
        }
        is_due
    }

    /// The next batch that may be sent now.
    pub(super) fn sendable(&self, now: Instant) -> Option<&Batch> {
        let is_backing_off = self.backoff_until.is_some_and(|until| now < until);
        if self.is_draining || is_backing_off || self.is_retry_in_flight() {
            return None;
        }
        self.queue.iter().find(|batch| matches!(batch.state, State::Queued)).filter(|batch| !batch.needs_new_sequence)
    }

    /// Whether a retry of the first batch is in flight. Nothing may follow until its outcome is known, because the
    /// broker detects duplicates only among a producer's last five batches.
    fn is_retry_in_flight(&self) -> bool {
        self.queue.front().is_some_and(|batch| batch.attempts > 0 && matches!(batch.state, State::InFlight(_)))
    }

    /// Marks the batch that [`sendable`](Self::sendable) returned as in flight.
    pub(super) fn sent(&mut self, request_id: RequestId) {
        if let Some(batch) = self.queue.iter_mut().find(|batch| matches!(batch.state, State::Queued)) {
            batch.state = State::InFlight(request_id);
        }
    }

    /// Like [`sent`](Self::sent), for `acks=0`: the batch counts as written at once.
    pub(super) fn sent_without_acks(&mut self, totals: &mut Totals) {
        if let Some(batch) = self.queue.pop_front() {
            totals.written += batch.count();
            self.written += batch.count();
        }
    }

    /// Whether a batch is in flight in a matching request.
    pub(super) fn has_in_flight(&self, matching: impl Fn(RequestId) -> bool) -> bool {
        self.queue.iter().any(|batch| matches!(batch.state, State::InFlight(request_id) if matching(request_id)))
    }

    /// Applies `outcome` to the batches that are in flight in matching requests.
    pub(super) fn handle_response(
        &mut self,
        matching: impl Fn(RequestId) -> bool,
        outcome: &Result<(), SendError>,
        now: Instant,
        settings: &ProducerSettings,
        totals: &mut Totals,
    ) {
        for at in (0..self.queue.len()).rev() {
            if !matches!(self.queue[at].state, State::InFlight(request_id) if matching(request_id)) {
                continue;
            }
            match outcome {
                Ok(()) => {
                    let count = self.queue.remove(at).map_or(0, |batch| batch.count());
                    totals.written += count;
                    self.written += count;
                }
                Err(error) => {
                    self.queue[at].state = State::Failed(error.clone());
                    self.is_draining = true;
                }
            }
        }
        if self.is_draining && !self.has_in_flight(|_| true) {
            self.handle_failures(now, settings, totals);
        }
    }

    /// Suspends sending until the given time, and records the error that caused it.
    pub(super) fn back_off(&mut self, until: Instant, last_error: &Failure) {
        self.backoff_until = Some(until);
        self.last_error = Some(last_error.clone());
    }

    /// The last error, if it still delays the first queued batch.
    pub(super) fn pending_error(&self) -> Option<&Failure> {
        let is_backing_off = self.backoff_until.is_some_and(|until| Instant::now() < until);
        self.last_error
            .as_ref()
            .filter(|_| self.queue.front().is_some_and(|batch| is_backing_off || batch.attempts > 0))
    }

    /// Ends an elapsed backoff, and fails the batches that have exceeded `delivery.timeout.ms`.
    pub(super) fn expire(&mut self, now: Instant, settings: &ProducerSettings, totals: &mut Totals) {
        // As a deadline in the past, it would make the producer spin whenever a batch waits for its turn.
        self.backoff_until.take_if(|until| *until <= now);

        while let Some(batch) = self.queue.front() {
            let is_old = now.saturating_duration_since(batch.created_at) > settings.delivery_timeout;
            if !is_old || !matches!(batch.state, State::Queued) {
                return;
            }
            let late = || {
                let text = format!("not written within {} ms", settings.delivery_timeout.as_millis());
                Failure::new(Exit::TimedOut, text)
            };
            totals.lost.push((batch.count(), self.last_error.clone().unwrap_or_else(late)));
            self.queue.pop_front();
        }
    }

    /// Whether it waits for [`reset_producer_id`](Self::reset_producer_id). Batches with an unknown outcome must be
    /// resolved first, because only the old producer id lets the broker deduplicate them.
    pub(super) fn needs_producer_id(&self) -> bool {
        self.has_sequence_gap && self.queue.front().is_none_or(|batch| batch.needs_new_sequence)
    }

    /// Rebuilds all queued batches with a new producer id, starting at sequence 0.
    pub(super) fn reset_producer_id(&mut self, id_and_epoch: ProducerIdAndEpoch, settings: &ProducerSettings) {
        (self.id_and_epoch, self.sequence, self.has_sequence_gap) = (Some(id_and_epoch), 0, false);
        for batch in std::mem::take(&mut self.queue) {
            let sequence = self.take_sequence(batch.records);
            self.queue.push_back(batch.with_producer(id_and_epoch, sequence, settings.codec));
        }
    }

    /// The next timer: the end of the linger, of the backoff, or of the delivery timeout.
    pub(super) fn deadline(&self, settings: &ProducerSettings) -> Option<Instant> {
        let open = self.linger_end(settings);
        let waiting = self.queue.iter().find(|batch| matches!(batch.state, State::Queued));
        let backoff_end = waiting.and(self.backoff_until);
        let expiry = waiting.map(|batch| batch.created_at + settings.delivery_timeout);
        [open, backoff_end, expiry].into_iter().flatten().min()
    }

    pub(super) fn take_written(&mut self) -> u64 {
        std::mem::take(&mut self.written)
    }

    /// Drops every record, which counts as lost to the last error.
    pub(super) fn abandon(&mut self, totals: &mut Totals) {
        if !self.is_empty() {
            let last_error = self.last_error.clone().unwrap_or_else(|| Failure::failed("an earlier batch failed"));
            totals.lost.push((self.waiting(), last_error));
            self.open = None;
            self.queue.clear();
        }
    }

    /// Whether a complete batch is still unsent. Ending the next one early would then only make it smaller.
    pub(super) fn is_backlogged(&self) -> bool {
        self.queue.back().is_some_and(|batch| matches!(batch.state, State::Queued))
    }

    fn linger_end(&self, settings: &ProducerSettings) -> Option<Instant> {
        self.open.as_ref().filter(|_| !self.is_backlogged()).map(|open| open.created_at + settings.linger)
    }

    fn take_sequence(&mut self, records: i32) -> i32 {
        let sequence = self.sequence;
        // Sequence numbers wrap from `i32::MAX` to 0.
        self.sequence = sequence.wrapping_add(records) & i32::MAX;
        sequence
    }

    /// Retries, splits or drops each failed batch. It runs once no batch is in flight.
    fn handle_failures(&mut self, now: Instant, settings: &ProducerSettings, totals: &mut Totals) {
        self.is_draining = false;
        let is_idempotent = self.id_and_epoch.is_some();
        let mut is_after_failure = false;
        for mut batch in std::mem::take(&mut self.queue) {
            batch.needs_new_sequence |= self.has_sequence_gap;
            let State::Failed(error) = std::mem::replace(&mut batch.state, State::Queued) else {
                self.queue.push_back(batch);
                continue;
            };
            // A sequence error after an earlier failure is only a consequence of it, and does not count as an attempt.
            let follows = is_after_failure && error.recovery == Recovery::Resequence;
            is_after_failure = true;
            if follows {
                self.queue.push_back(batch);
                continue;
            }
            self.last_error = Some(error.failure.clone());
            batch.attempts += 1;
            match error.recovery {
                Recovery::Split if batch.records > 1 => {
                    self.has_sequence_gap = is_idempotent;
                    let halves = batch.split(settings.codec);
                    self.queue.extend(halves.map(|half| Batch { needs_new_sequence: is_idempotent, ..half }));
                }
                Recovery::Retry | Recovery::Resequence if batch.attempts <= settings.retries => {
                    self.has_sequence_gap |= error.recovery == Recovery::Resequence;
                    batch.needs_new_sequence |= self.has_sequence_gap;
                    self.backoff_until = Some(now + settings.retry_backoff);
                    self.queue.push_back(batch);
                }
                // The outcome is unknown. If the batch was not written, the next one gets a sequence error.
                Recovery::Retry => totals.lost.push((batch.count(), error.failure)),
                Recovery::Split | Recovery::Resequence | Recovery::Fail => {
                    self.has_sequence_gap = is_idempotent;
                    // Name the oversized record, since the user cannot otherwise find it in the input.
                    let which =
                        if error.recovery == Recovery::Split { batch.describe_first_record() } else { String::new() };
                    let failure = error.failure;
                    totals.lost.push((batch.count(), Failure { message: failure.message + &which, ..failure }));
                }
            }
        }
    }
}
