//! The part of ListOffsets that concerns the remote tier. It precedes the local log, so it is searched first.
//!
//! ListOffsets -5 and -6 come from the summary, so they may be too low on a new leader.

use super::{Purpose, TierReads};
use crate::io::Offset;
use crate::partition::PartitionKey;
use crate::partition::list_offsets::{MAX_TIMESTAMP, Search, check_can_list, search_batch};
use crate::partition::replica::Partition;
use crate::partition::replicas::FollowUp;
use crate::partition::request::{ListOffsetsParams, PartitionResponse, ReplyTo, TimestampAndOffset};
use crate::store::{Chunk, Storage};
use protocol::ErrorCode;
use std::collections::VecDeque;
use std::ops::Range;
use tiering::request::{Failure, Operation, Response};

/// The most lookups in flight. Each holds one block in the service.
const IN_FLIGHT_MAX: usize = 8;

/// The most lookups that wait for those. Further ones get a retriable error.
const QUEUED_MAX: usize = 16_384;

/// One shard's searches by timestamp.
#[derive(Debug, Default)]
pub(super) struct Lookups {
    queue: VecDeque<Lookup>,
    in_flight_count: usize,
}

/// One partition's search by timestamp.
#[derive(Debug)]
pub(super) struct Lookup {
    reply_to: ReplyTo,
    key: PartitionKey,
    params: ListOffsetsParams,
    /// The remote offsets that the client may read.
    offsets: Range<i64>,
    /// Where the search continues without a match. Local retention may pass it meanwhile.
    remote_end: Offset,
    /// No further request is sent after this time, in monotonic milliseconds.
    deadline_ms: u64,
    /// Present for [`MAX_TIMESTAMP`].
    largest: Option<LargestSearch>,
}

/// Finds the largest timestamp, by searching for the first record at or after a series of timestamps.
///
/// The summary's largest timestamp is only an upper bound, because its record may be deleted or local. It is usually
/// exact, and if not, the largest timestamp is usually in the local log. So both bounds are tried before bisecting.
#[derive(Debug)]
struct LargestSearch {
    /// The result is `best`, unless a record has a timestamp in `low..=high`.
    low: i64,
    high: i64,
    best: Option<TimestampAndOffset>,
    probe_count: u32,
}

impl LargestSearch {
    fn new(low: i64, high: i64) -> Self {
        LargestSearch { low, high, best: None, probe_count: 0 }
    }

    fn is_done(&self) -> bool {
        self.low > self.high
    }

    fn probe(&self) -> i64 {
        match self.probe_count {
            0 => self.high,
            1 => self.low,
            _ => self.low.midpoint(self.high),
        }
    }

    /// `found` has the largest timestamp of the first batch that reaches the probe.
    fn record(&mut self, found: Option<TimestampAndOffset>) {
        match found {
            Some(found) if found.timestamp >= self.high => self.high = -1,
            Some(found) => self.low = found.timestamp + 1,
            None => self.high = self.probe() - 1,
        }
        self.best = found.or(self.best);
        self.probe_count += 1;
    }
}

/// What follows a lookup's response.
enum Step {
    Respond(TimestampAndOffset),
    Probe,
    /// No record below this offset is the result.
    SearchFrom(Offset),
}

impl Lookup {
    fn timestamp(&self) -> i64 {
        self.largest.as_ref().map_or(self.params.timestamp, LargestSearch::probe)
    }

    /// `found` is the result of searching the batch that the service has returned.
    fn advance(&mut self, found: Option<Search>) -> Result<Step, ErrorCode> {
        let timestamp = self.timestamp();
        let found = match found {
            None => None,
            Some(Search::Done(found)) if found.timestamp >= timestamp => Some(found),
            Some(Search::ContinueAt(next)) if next.0 > self.offsets.start => return Ok(Step::SearchFrom(next)),
            // The record was deleted during the lookup.
            Some(_) => return Err(ErrorCode::OffsetNotAvailable),
        };

        let best = match &mut self.largest {
            None => found,
            Some(search) => {
                search.record(found);
                if !search.is_done() {
                    return Ok(Step::Probe);
                }
                search.best
            }
        };
        Ok(best.map_or(Step::SearchFrom(self.remote_end), Step::Respond))
    }
}

impl<S: Storage> TierReads<'_, S> {
    /// Searches the remote tier from `from` on, and then the local log. Returns false, and does nothing, if the result cannot be in
    /// the remote tier.
    pub(in crate::partition) fn start_lookup(
        &mut self,
        reply_to: ReplyTo,
        key: PartitionKey,
        params: &ListOffsetsParams,
        from: Offset,
    ) -> bool {
        let Some(partition) = self.replicas.table.get(&key) else { return false };
        let Some(remote) = partition.tiered() else { return false };
        let remote_end = partition.searchable_local_start(self.replicas.store);
        let readable_end = partition.readable_end(params.read_committed);
        let offsets = from.max(partition.offsets.log_start()).0..remote_end.min(readable_end).0;

        // For the largest timestamp, a remote record also wins a tie with the local log, since the lowest offset is the
        // result.
        let is_largest = params.timestamp == MAX_TIMESTAMP;
        let local_max =
            || self.replicas.store.max_timestamp(partition.log).map_or(0, |(timestamp, _)| timestamp.max(0));
        let low = if is_largest { local_max() } else { params.timestamp };
        let summary = remote.summary().filter(|summary| summary.offsets.end >= offsets.end);
        let high = summary.map_or(i64::MAX, |summary| summary.max_timestamp);
        if offsets.is_empty() || high < low {
            return false;
        }

        if self.state.lookups.queue.len() >= QUEUED_MAX {
            self.replicas.respond(reply_to, PartitionResponse::ListOffsets(Err(ErrorCode::OffsetNotAvailable)));
            return true;
        }
        let deadline_ms = self.replicas.now_ms.saturating_add(self.bucket.settings.list_offsets_timeout_ms);
        let largest = is_largest.then(|| LargestSearch::new(low, high));
        let lookup = Lookup { reply_to, key, params: *params, offsets, remote_end, deadline_ms, largest };
        self.state.lookups.queue.push_back(lookup);
        self.send_lookups();
        true
    }

    pub(super) fn handle_lookup_result(&mut self, mut lookup: Lookup, result: Result<Response, Failure>) {
        self.state.lookups.in_flight_count -= 1;
        let Lookup { reply_to, key, params, .. } = lookup;
        let batch = match result.inspect_err(|failure| self.handle_read_failure(key, failure)) {
            Ok(Response::Batch(batch)) => Ok(batch.map(S::Chunk::from_vec)),
            Ok(_) | Err(_) => Err(ErrorCode::KafkaStorageError),
        };

        // The replica may have lost its leadership meanwhile.
        let step = self.replicas.partition(&key).and_then(|partition| {
            check_can_list(partition, &params)?;
            lookup.advance(batch?.map(|batch| search_batch(partition, &params, &[batch])).transpose()?)
        });
        match step {
            Ok(Step::Respond(found)) => self.replicas.respond(reply_to, PartitionResponse::ListOffsets(Ok(found))),
            Ok(Step::Probe) => self.state.lookups.queue.push_front(lookup),
            Ok(Step::SearchFrom(offset)) => {
                self.replicas.follow_up(FollowUp::SearchTimestamp { reply_to, key, params, from: offset })
            }
            Err(code) => self.replicas.respond(reply_to, PartitionResponse::ListOffsets(Err(code))),
        }
    }

    /// Sends queued lookups while fewer than the limit are in flight.
    pub(in crate::partition) fn send_lookups(&mut self) {
        while self.state.lookups.in_flight_count < IN_FLIGHT_MAX
            && let Some(lookup) = self.state.lookups.queue.pop_front()
        {
            if self.replicas.now_ms >= lookup.deadline_ms {
                self.replicas.respond(lookup.reply_to, PartitionResponse::ListOffsets(Err(ErrorCode::RequestTimedOut)));
                continue;
            }
            self.state.lookups.in_flight_count += 1;
            let (key, timestamp, offsets) = (lookup.key, lookup.timestamp(), lookup.offsets.clone());
            let operation = |min_sequence| Operation::FindTimestamp { timestamp, offsets, min_sequence };
            self.send_read(key, operation, Purpose::Lookup(Box::new(lookup)));
        }
    }
}

impl<C> Partition<C> {
    /// The last offset that this replica knows to be uploaded (KIP-1005). As in Kafka, deleting the records does not reset it.
    pub(in crate::partition) fn last_tiered_offset(&self) -> Option<Offset> {
        let summary = self.tiered()?.summary().filter(|summary| summary.offsets.end > 0)?;
        Some(Offset(summary.offsets.end - 1))
    }

    /// The first offset that is not uploaded, if this replica knows it (KIP-1023).
    pub(in crate::partition) fn earliest_pending_upload(&self) -> Option<Offset> {
        let log_start = self.offsets.log_start();
        match self.tiered()?.summary().filter(|summary| !summary.offsets.is_empty()) {
            Some(summary) => Some(Offset(summary.offsets.end).max(log_start)),
            None => (log_start == self.offsets.local_start()).then_some(log_start),
        }
    }

    /// For ListOffsets version 0, the remote tier is one segment: its base offset, and the largest timestamp of its oldest extent.
    /// So the result for a timestamp may be too low, but is never too high.
    pub(in crate::partition) fn remote_segment(&self) -> Option<(i64, i64)> {
        let log_start = self.offsets.log_start();
        let remote = self.tiered().filter(|_| log_start < self.offsets.local_start())?;
        let oldest = remote.summary().and_then(|summary| summary.oldest);
        Some((log_start.0, oldest.map_or(-1, |oldest| oldest.max_timestamp)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The offset of the result among records with `timestamps`, and the number of probes.
    fn find_largest(timestamps: &[i64], low: i64, high: i64) -> (Option<i64>, u32) {
        let mut search = LargestSearch::new(low, high);
        while !search.is_done() {
            let found = (0..).zip(timestamps).find(|(_, timestamp)| **timestamp >= search.probe());
            search.record(found.map(|(offset, &timestamp)| TimestampAndOffset { timestamp, offset, epoch: 0 }));
        }
        (search.best.map(|best| best.offset), search.probe_count)
    }

    #[test]
    fn the_usual_cases_of_the_largest_timestamp_need_one_or_two_probes() {
        assert_eq!(find_largest(&[10, 90, 90, 20], 50, 90), (Some(1), 1));
        assert_eq!(find_largest(&[10, 50], 50, 50), (Some(1), 1), "a tie with the local log");
        assert_eq!(find_largest(&[10, 20], 50, 50), (None, 1), "the summary's record is local");
        assert_eq!(find_largest(&[10, 20], 50, 90), (None, 2), "the summary's record is deleted");
        assert_eq!(find_largest(&[i64::MAX], 0, i64::MAX), (Some(0), 1));
    }

    #[test]
    fn the_largest_timestamp_is_exact_below_any_upper_bound() {
        let timestamps = Vec::from_iter((0..200).chain([199, 7]));
        for high in [199, 200, 1_000, i64::MAX] {
            let (offset, probe_count) = find_largest(&timestamps, 5, high);
            assert!(offset == Some(199) && probe_count <= 66, "{high}: {offset:?} after {probe_count} probes");
        }
    }

    #[test]
    fn without_a_match_the_search_continues_where_the_remote_tier_ended() {
        let mut lookup = Lookup {
            reply_to: ReplyTo { shard: crate::io::ShardId(0), request_id: 0, slot: 0 },
            key: PartitionKey { topic: protocol::Uuid::ZERO, index: 0 },
            params: ListOffsetsParams { timestamp: 70, current_epoch: -1, replica_id: -1, read_committed: false },
            offsets: 5..40,
            remote_end: Offset(40),
            deadline_ms: 0,
            largest: None,
        };
        let last = TimestampAndOffset { timestamp: 70, offset: 39, epoch: 3 };
        assert!(matches!(lookup.advance(None), Ok(Step::SearchFrom(Offset(40)))));
        assert!(matches!(lookup.advance(Some(Search::Done(last))), Ok(Step::Respond(found)) if found == last));
        assert!(matches!(lookup.advance(Some(Search::ContinueAt(Offset(9)))), Ok(Step::SearchFrom(Offset(9)))));
        assert!(lookup.advance(Some(Search::Done(TimestampAndOffset::NONE))).is_err());
    }
}
