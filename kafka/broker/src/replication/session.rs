//! The follower's side of a fetch session (KIP-227), like Kafka's `FetchSessionHandler`. It remembers the fetch position that the leader
//! has for each partition, so that an incremental fetch lists only what changed. The leader's side is `connections::sessions`.
//!
//! Fetches to a Ringlog leader can be pipelined. A request that is sent while others are in flight has the tagged field `Continues`,
//! and the leader reads each partition from where its previous response ended. Both sides find that offset with [`end_of_batches`].

use crate::PartitionKey;
use crate::io::{LeaderEpoch, Offset};
use protocol::batch::iter_batches;
use protocol::messages::FetchRequest;
use protocol::messages::fetch::{FetchPartition, FetchTopic, ForgottenTopic, PartitionData};
use protocol::{ErrorCode, Uuid};
use rustc_hash::FxHashMap;

/// The fetch positions of one request, sorted by partition.
pub(crate) type Positions = Vec<(PartitionKey, FetchPartition)>;

/// The expected fetch offset of a partition after an error. Its responses that are still in flight are ignored.
const INVALID_OFFSET: i64 = -1;
/// The sequence number of a request that has not been sent yet.
const UNSENT: u64 = u64::MAX;

/// The fetch positions of one partition. `None` means that the partition is not fetched.
#[derive(Debug, Default)]
struct Entry {
    /// The position for the next request.
    desired: Option<FetchPartition>,
    /// The position that the leader has from the last request.
    sent: Option<FetchPartition>,
    /// The position from which the leader reads the next response to arrive. Only its [`offset_and_epochs`] is kept up
    /// to date.
    expected: Option<FetchPartition>,
    /// The sequence number of the request that added the partition after [`FetchSessionHandler::add_pipelined`];
    /// otherwise 0.
    added_at_seq: u64,
    /// A response had data for the partition after it was removed, and before a request told the leader so.
    has_missed_response: bool,
    /// It is in `FetchSessionHandler::dirty`.
    is_dirty: bool,
}

impl Entry {
    fn mark_dirty(&mut self, key: PartitionKey, dirty: &mut Vec<PartitionKey>) {
        if !std::mem::replace(&mut self.is_dirty, true) {
            dirty.push(key);
        }
    }

    fn expects_desired_position(&self) -> bool {
        self.added_at_seq == UNSENT
            || self.desired.as_ref().map(offset_and_epochs) == self.expected.as_ref().map(offset_and_epochs)
    }
}

/// One fetch session with one leader.
///
/// Calling order: [`set_position`](Self::set_position) for the partitions that changed, then [`build_request`](Self::build_request).
/// [`build_continuation`](Self::build_continuation) needs no positions.
/// Requests end in the order in which they were built, each with [`handle_failure`](Self::handle_failure), or with
/// [`handle_response`](Self::handle_response) followed by [`advance`](Self::advance) for each partition in the response.
#[derive(Debug, Default)]
pub(crate) struct FetchSessionHandler {
    /// The session id; 0 while the leader keeps no session.
    id: i32,
    /// The session epoch of the next request; 0 makes it a full fetch.
    epoch: i32,
    entries: FxHashMap<PartitionKey, Entry>,
    /// Invariant: includes every entry whose three positions differ. An incremental fetch visits only these.
    dirty: Vec<PartitionKey>,
    /// The number of entries with a desired position.
    desired_count: usize,
    /// A request has failed, so the responses to those pipelined behind it are ignored.
    has_failed: bool,
    /// The number of requests in flight.
    in_flight: usize,
    /// The number of requests that have ended. Sequence numbers start at 1, so it is also that of the last one.
    ended_count: u64,
    /// The highest `Entry::added_at_seq`.
    last_added_at_seq: u64,
    /// The last request was a full fetch.
    is_full_fetch: bool,
    last_response_had_records: bool,
    /// The number of full fetches so far. Each starts with a different partition, so that none starves if the leader keeps no session.
    full_fetch_count: usize,
}

impl FetchSessionHandler {
    /// Sets the position from which further requests fetch the partition. `None` removes it from the session.
    pub(crate) fn set_position(&mut self, key: PartitionKey, position: Option<FetchPartition>) {
        if self.position(&key) == position.as_ref() {
            return;
        }
        let entry = self.entries.entry(key).or_default();
        self.desired_count =
            self.desired_count + usize::from(position.is_some()) - usize::from(entry.desired.is_some());
        entry.desired = position;
        entry.mark_dirty(key, &mut self.dirty);
        // The partition returns while it is still in the leader's session, where the missed offsets count as sent.
        if std::mem::take(&mut entry.has_missed_response) {
            self.force_full_fetch();
        }
    }

    /// Lets the next request add the partition even if it is pipelined, so that the pipeline need not drain first.
    pub(crate) fn add_pipelined(&mut self, key: PartitionKey) {
        let entry = self.entries.entry(key).or_default();
        assert!(entry.sent.is_none(), "{key:?} is still in the leader's session");
        (entry.added_at_seq, self.last_added_at_seq) = (UNSENT, UNSENT);
        entry.mark_dirty(key, &mut self.dirty);
    }

    /// Lets the next request remove the partition even if it is pipelined. The partition's responses in flight are ignored.
    pub(crate) fn remove_pipelined(&mut self, key: PartitionKey) {
        self.set_position(key, None);
        self.entries.entry(key).and_modify(|entry| entry.expected = None);
    }

    /// Whether the request that adds a partition has to wait behind an earlier one that is still in flight.
    pub(crate) fn has_queued_addition(&self) -> bool {
        self.in_flight > 0 && self.last_added_at_seq > self.ended_count + 1
    }

    /// Whether the partition was added to this fetch session after the most recently completed request was sent.
    pub(crate) fn is_newly_added(&self, key: &PartitionKey) -> bool {
        self.entries.get(key).is_some_and(|entry| entry.added_at_seq > self.ended_count)
    }

    /// The partition's position for the next request.
    pub(crate) fn position(&self, key: &PartitionKey) -> Option<&FetchPartition> {
        self.entries.get(key)?.desired.as_ref()
    }

    /// Whether the last request fetched the partition, by listing it or by leaving it in the session.
    pub(crate) fn is_in_last_request(&self, key: &PartitionKey) -> bool {
        self.entries.get(key).is_some_and(|entry| entry.sent.is_some())
    }

    /// The offset at which the partition's next response starts, unless it has had an error.
    pub(crate) fn next_offset(&self, key: &PartitionKey) -> Option<Offset> {
        let offset = self.entries.get(key)?.expected.as_ref()?.fetch_offset;
        (offset != INVALID_OFFSET).then_some(Offset(offset))
    }

    /// Whether there is no partition to fetch.
    pub(crate) fn is_empty(&self) -> bool {
        self.desired_count == 0
    }

    /// Whether some fetch of this session has not completed.
    pub(crate) fn has_fetch_in_flight(&self) -> bool {
        self.in_flight > 0
    }

    /// Whether to pipeline another request. That needs an open session, and is useful only while records arrive.
    pub(crate) fn can_pipeline(&self, in_flight_max: usize) -> bool {
        self.last_response_had_records && self.epoch != 0 && self.in_flight < in_flight_max
    }

    /// Whether the next response will be for exactly the desired positions. Only then may another request be pipelined.
    pub(crate) fn expects_desired_positions(&self) -> bool {
        !self.has_failed && self.dirty.iter().all(|key| self.entries[key].expects_desired_position())
    }

    /// Builds the request for the desired positions. The caller adds the replica id and the limits.
    pub(crate) fn build_request(&mut self) -> FetchRequest<'static> {
        let (is_pipelined, session_epoch) = (self.in_flight > 0, self.epoch);
        assert!(!(is_pipelined && self.has_failed), "a request is pipelined behind one that has failed");
        self.in_flight += 1;
        self.is_full_fetch = session_epoch == 0;
        self.has_failed = false;

        let sequence = self.ended_count + self.in_flight as u64;
        self.last_added_at_seq = self.last_added_at_seq.min(sequence);

        let (mut listed, mut forgotten) = (Positions::new(), Vec::new());
        self.dirty.sort_unstable();
        for key in self.dirty.drain(..) {
            let Some(entry) = self.entries.get_mut(&key) else { unreachable!("{key:?} is dirty without an entry") };
            match &entry.desired {
                _ if self.is_full_fetch || entry.desired == entry.sent => {}
                Some(position) => listed.push((key, position.clone())),
                None => forgotten.push((key, key.index)),
            }
            entry.sent.clone_from(&entry.desired);
            entry.is_dirty = false;

            // A pipelined request is read from where the previous response ends, except for a partition that it adds.
            if !is_pipelined || entry.added_at_seq == UNSENT {
                entry.expected.clone_from(&entry.desired);
            }
            entry.added_at_seq = entry.added_at_seq.min(sequence);
            assert!(entry.expects_desired_position(), "{key:?}: a request is pipelined behind another position");
            if entry.desired.is_none() {
                self.entries.remove(&key);
            }
        }

        if self.is_full_fetch {
            listed.extend(self.entries.iter().filter_map(|(key, entry)| Some((*key, entry.desired.clone()?))));
            listed.sort_unstable_by_key(|(key, _)| *key);
            self.full_fetch_count += 1;
            listed.rotate_left(self.full_fetch_count.checked_rem(self.desired_count).unwrap_or(0));
        } else {
            self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        }

        let forgotten_topic = |topic_id, partitions| ForgottenTopic { topic_id, partitions, ..Default::default() };
        FetchRequest {
            session_id: self.id,
            session_epoch,
            continues: is_pipelined,
            topics: fetch_topics(listed),
            forgotten_topics_data: by_topic(forgotten, forgotten_topic),
            ..FetchRequest::default()
        }
    }

    /// Builds a pipelined request that lists no partition, so that the leader keeps the positions that it has.
    pub(crate) fn build_continuation(&mut self) -> FetchRequest<'static> {
        assert!(self.in_flight > 0 && self.epoch != 0 && !self.has_failed, "only an intact pipeline continues");
        let session_epoch = self.epoch;
        self.in_flight += 1;
        (self.epoch, self.is_full_fetch) = (session_epoch.checked_add(1).unwrap_or(1), false);
        FetchRequest { session_id: self.id, session_epoch, continues: true, ..FetchRequest::default() }
    }

    /// The oldest request has succeeded, with this session id in its response.
    pub(crate) fn handle_response(&mut self, session_id: i32) {
        self.in_flight -= 1;
        self.ended_count += 1;
        self.last_response_had_records = false;
        if self.is_full_fetch || session_id == 0 {
            (self.id, self.epoch) = (session_id, i32::from(session_id != 0));
        }
    }

    /// Moves a partition's expected position past the records in `data`. Returns the position from which they were read, or `None` if
    /// `data` must be ignored.
    pub(crate) fn advance(&mut self, key: &PartitionKey, data: &PartitionData<'_>) -> Option<FetchPartition> {
        let entry =
            self.entries.get_mut(key).filter(|entry| !self.has_failed && entry.added_at_seq <= self.ended_count)?;
        entry.has_missed_response |= entry.desired.is_none();
        let sent_position = entry.expected.clone().filter(|expected| expected.fetch_offset != INVALID_OFFSET)?;
        entry.mark_dirty(*key, &mut self.dirty);
        let expected = entry.expected.as_mut()?;

        if has_error_or_divergence(data) {
            expected.fetch_offset = INVALID_OFFSET;
        } else if let Some(records) = data.records.bytes().filter(|bytes| !bytes.is_empty()) {
            // The leader continues after what it has sent. If that cannot be parsed to its end, appending the next response would leave
            // a gap in the log.
            (expected.fetch_offset, expected.last_fetched_epoch) =
                end_of_batches(records).map_or((INVALID_OFFSET, -1), |end| (end.offset.0, end.epoch.0));
            self.last_response_had_records = true;
        }
        Some(sent_position)
    }

    /// Makes the next request a full fetch. It is needed after a partition's data was discarded, because within a session the leader
    /// does not repeat it.
    pub(crate) fn force_full_fetch(&mut self) {
        self.epoch = 0;
    }

    /// The oldest request has failed, so the state of the leader's session is unknown. The responses in flight are ignored, and the next
    /// request is a full fetch, which replaces the session.
    pub(crate) fn handle_failure(&mut self) {
        self.in_flight -= 1;
        self.ended_count += 1;
        self.epoch = 0;
        self.has_failed = true;
    }
}

/// The end of a sequence of batches: the offset after the last batch, and that batch's leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OffsetAndEpoch {
    pub(crate) offset: Offset,
    pub(crate) epoch: LeaderEpoch,
}

/// `None` if there are no batches, or the last is incomplete.
pub(crate) fn end_of_batches(batches: &[u8]) -> Option<OffsetAndEpoch> {
    let last = iter_batches(batches).last()?.ok()?;
    Some(OffsetAndEpoch { offset: Offset(last.next_offset()), epoch: LeaderEpoch(last.leader_epoch()) })
}

/// Whether the leader returned an error or a diverging epoch, so that the follower cannot continue from its fetch offset.
pub(crate) fn has_error_or_divergence(data: &PartitionData<'_>) -> bool {
    data.error_code != ErrorCode::None.code() || data.diverging_epoch.epoch >= 0
}

/// The fields of a position that decide which records the response has: current leader epoch, fetch offset and last fetched epoch.
pub(crate) fn offset_and_epochs(position: &FetchPartition) -> (LeaderEpoch, Offset, LeaderEpoch) {
    let FetchPartition { current_leader_epoch, fetch_offset, last_fetched_epoch, .. } = *position;
    (LeaderEpoch(current_leader_epoch), Offset(fetch_offset), LeaderEpoch(last_fetched_epoch))
}

pub(crate) fn find_position<'a>(positions: &'a Positions, key: &PartitionKey) -> Option<&'a FetchPartition> {
    positions.binary_search_by_key(key, |(key, _)| *key).ok().map(|index| &positions[index].1)
}

/// Groups positions into the topics of a Fetch request.
pub(crate) fn fetch_topics(
    positions: impl IntoIterator<Item = (PartitionKey, FetchPartition)>,
) -> Vec<FetchTopic<'static>> {
    by_topic(positions, |topic_id, partitions| FetchTopic { topic_id, partitions, ..FetchTopic::default() })
}

/// Groups consecutive partitions of the same topic, and calls `topic` for each group.
pub(crate) fn by_topic<P, T>(
    partitions: impl IntoIterator<Item = (PartitionKey, P)>,
    topic: impl Fn(Uuid, Vec<P>) -> T,
) -> Vec<T> {
    let mut groups: Vec<(Uuid, Vec<P>)> = Vec::new();
    for (key, partition) in partitions {
        match groups.last_mut() {
            Some((id, group)) if *id == key.topic => group.push(partition),
            _ => groups.push((key.topic, vec![partition])),
        }
    }
    groups.into_iter().map(|(id, group)| topic(id, group)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::Records;
    use protocol::batch::BatchBuilder;

    const KEY: PartitionKey = PartitionKey { topic: Uuid::ZERO, index: 0 };

    fn at(fetch_offset: i64) -> Option<FetchPartition> {
        Some(FetchPartition { fetch_offset, ..Default::default() })
    }

    fn batch(offset: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new().position(offset, 3);
        builder.append(0, None, Some(b"x"), &[]);
        builder.build()
    }

    /// Delivers a response with these records, and returns the fetch offset that the session attributes it to.
    fn respond(session: &mut FetchSessionHandler, records: &[u8]) -> Option<i64> {
        session.handle_response(7);
        let data = PartitionData { records: Records::Bytes(records), ..Default::default() };
        session.advance(&KEY, &data).map(|position| position.fetch_offset)
    }

    #[test]
    fn a_partition_that_leaves_and_rejoins_ignores_its_earlier_responses() {
        let session = &mut FetchSessionHandler::default();
        session.set_position(KEY, at(0));
        session.build_request();
        respond(session, &[]);
        session.build_request();

        session.remove_pipelined(KEY);
        assert_eq!(session.build_request().forgotten_topics_data.len(), 1);
        session.add_pipelined(KEY);
        session.set_position(KEY, at(5));
        assert!(
            session.expects_desired_positions() && session.build_request().continues && session.has_queued_addition()
        );

        assert_eq!([respond(session, &batch(0)), respond(session, &[])], [None, None]);
        assert!(!session.has_queued_addition());
        assert_eq!(respond(session, &batch(5)), Some(5));
    }

    /// A replica that leaves the ISR and rejoins it moves to another fetcher and back.
    #[test]
    fn a_partition_that_returns_after_missing_a_response_gets_a_full_fetch() {
        for misses_response in [false, true] {
            let session = &mut FetchSessionHandler::default();
            session.set_position(KEY, at(0));
            session.build_request();
            respond(session, &[]);
            session.build_request();

            session.set_position(KEY, None);
            if misses_response {
                respond(session, &[]);
            } else {
                session.handle_response(7);
            }
            session.set_position(KEY, at(0));
            assert_eq!(session.build_request().session_epoch == 0, misses_response);
        }
    }

    #[test]
    fn pipelined_responses_are_contiguous_until_one_ends_in_a_partial_batch() {
        let session = &mut FetchSessionHandler::default();
        session.set_position(KEY, at(0));
        session.build_request();
        assert_eq!(respond(session, &batch(0)), Some(0));

        session.set_position(KEY, at(1));
        assert_eq!([(); 3].map(|()| session.build_request().continues), [false, true, true]);
        assert_eq!(respond(session, &batch(1)), Some(1));
        assert_eq!(respond(session, &[&batch(2)[..], &batch(3)[..30]].concat()), Some(2));

        session.set_position(KEY, at(3));
        assert!(!session.expects_desired_positions());
        assert_eq!(respond(session, &batch(4)), None, "offset 3 would be missing");
        session.force_full_fetch();
        assert_eq!(session.build_request().session_epoch, 0);
    }
}
