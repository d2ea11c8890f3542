//! A follower's side of a fetch session (KIP-227): what the leader was told, so that a request has only what changed since.
//!
//! A request that is sent while others are in flight continues them. Both sides then reckon by [`end_of_batches`] which offset its answer is for.

use crate::PartitionKey;
use protocol::ErrorCode;
use protocol::Uuid;
use protocol::batch::iter_batches;
use protocol::messages::FetchRequest;
use protocol::messages::fetch::{FetchPartition, FetchTopic, ForgottenTopic, PartitionData};
use std::collections::{BTreeMap, BTreeSet};

/// What is asked of each partition, in the order of their keys.
pub(crate) type Positions = Vec<(PartitionKey, FetchPartition)>;

/// The offset of a partition that has had an error: the answers in flight behind that one are of no use.
const NOWHERE: i64 = -1;
/// The number of a request that has yet to be sent.
const NOT_YET: u64 = u64::MAX;

/// The positions of one partition; `None` where it is left out.
#[derive(Debug, Default)]
struct Entry {
    /// For the next request.
    wanted: Option<FetchPartition>,
    /// What the leader has from the last request.
    asked: Option<FetchPartition>,
    /// What the next response is for. Only its [`fetch_point`] is kept current.
    answering: Option<FetchPartition>,
    /// The number of the request with which it [joined](Session::join); otherwise 0.
    joined_at: u64,
}

impl Entry {
    fn is_in_step(&self) -> bool {
        self.joined_at == NOT_YET || self.wanted.as_ref().map(fetch_point) == self.answering.as_ref().map(fetch_point)
    }
}

/// The session with one leader.
#[derive(Debug, Default)]
pub(crate) struct Session {
    /// 0 while the leader keeps none.
    id: i32,
    /// 0 makes the next request a full one.
    epoch: i32,
    entries: BTreeMap<PartitionKey, Entry>,
    /// Includes every entry whose positions differ from each other. An incremental request visits only these.
    dirty: BTreeSet<PartitionKey>,
    /// The number of entries with a wanted position.
    wanted_count: usize,
    /// The responses in flight follow one that failed.
    has_failed: bool,
    in_flight: usize,
    /// Requests that have ended. They are numbered from 1.
    ended_count: u64,
    /// The highest `Entry::joined_at`.
    last_joined_at: u64,
    /// The request in flight is a full one.
    is_opening: bool,
    /// The last answer had records.
    is_flowing: bool,
    /// Full requests so far: each begins with another partition, so that none starves where the leader keeps no session.
    full_count: usize,
}

impl Session {
    /// Further requests fetch the partition from this position, or leave it out.
    pub(crate) fn want(&mut self, key: PartitionKey, position: Option<FetchPartition>) {
        if self.wanted(&key) == position.as_ref() {
            return;
        }
        let entry = self.entries.entry(key).or_default();
        self.wanted_count = self.wanted_count + usize::from(position.is_some()) - usize::from(entry.wanted.is_some());
        entry.wanted = position;
        self.dirty.insert(key);
    }

    /// Lets the next request add this partition even if it continues others.
    pub(crate) fn join(&mut self, key: PartitionKey) {
        let entry = self.entries.entry(key).or_default();
        assert!(entry.asked.is_none(), "{key:?} is still in the leader's session");
        (entry.joined_at, self.last_joined_at) = (NOT_YET, NOT_YET);
        self.dirty.insert(key);
    }

    /// Likewise for removing one. Its responses in flight are ignored.
    pub(crate) fn leave(&mut self, key: PartitionKey) {
        self.want(key, None);
        self.entries.entry(key).and_modify(|entry| entry.answering = None);
    }

    /// Whether a partition has joined behind a request that is still in flight.
    pub(crate) fn has_queued_join(&self) -> bool {
        self.in_flight > 0 && self.last_joined_at > self.ended_count + 1
    }

    /// Whether the partition has joined after the request of the last response.
    pub(crate) fn is_joining(&self, key: &PartitionKey) -> bool {
        self.entries.get(key).is_some_and(|entry| entry.joined_at > self.ended_count)
    }

    pub(crate) fn wanted(&self, key: &PartitionKey) -> Option<&FetchPartition> {
        self.entries.get(key)?.wanted.as_ref()
    }

    pub(crate) fn wants_nothing(&self) -> bool {
        self.wanted_count == 0
    }

    /// The request for the wanted positions. The caller adds the replica id and the limits.
    pub(crate) fn request(&mut self) -> FetchRequest<'static> {
        let (continues, session_epoch) = (self.in_flight > 0, self.epoch);
        assert!(!(continues && self.has_failed), "a request continues one that has failed");
        (self.in_flight, self.is_opening, self.has_failed) = (self.in_flight + 1, self.epoch == 0, false);

        let number = self.ended_count + self.in_flight as u64;
        self.last_joined_at = self.last_joined_at.min(number);

        let (mut changed, mut gone) = (Positions::new(), Vec::new());
        for key in std::mem::take(&mut self.dirty) {
            let Some(entry) = self.entries.get_mut(&key) else { unreachable!("{key:?} is dirty without an entry") };
            match &entry.wanted {
                _ if self.is_opening || entry.wanted == entry.asked => {}
                Some(position) => changed.push((key, position.clone())),
                None => gone.push((key, key.index)),
            }
            entry.asked.clone_from(&entry.wanted);
            if !continues || entry.joined_at == NOT_YET {
                entry.answering.clone_from(&entry.wanted);
            }
            entry.joined_at = entry.joined_at.min(number);
            assert!(entry.is_in_step(), "{key:?}: a request continues others that were for another position");
            if entry.wanted.is_none() {
                self.entries.remove(&key);
            }
        }

        if self.is_opening {
            changed.extend(self.entries.iter().filter_map(|(key, entry)| Some((*key, entry.wanted.clone()?))));
            self.full_count += 1;
            changed.rotate_left(self.full_count.checked_rem(self.wanted_count).unwrap_or(0));
        } else {
            self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        }
        FetchRequest {
            session_id: self.id,
            session_epoch,
            continues,
            topics: topics(changed),
            forgotten_topics_data: by_topic(gone, |topic_id, partitions| ForgottenTopic {
                topic_id,
                partitions,
                ..Default::default()
            }),
            ..FetchRequest::default()
        }
    }

    /// What the last request asked of a partition, in words or by leaving it as it was.
    pub(crate) fn asked(&self, key: &PartitionKey) -> Option<&FetchPartition> {
        self.entries.get(key)?.asked.as_ref()
    }

    /// The offset at which the next response continues, unless the partition has had an error.
    pub(crate) fn next_offset(&self, key: &PartitionKey) -> Option<i64> {
        Some(self.entries.get(key)?.answering.as_ref()?.fetch_offset).filter(|offset| *offset != NOWHERE)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.in_flight == 0
    }

    /// Whether one more request in flight is worth it, where so many may be.
    pub(crate) fn has_room(&self, in_flight_max: usize) -> bool {
        self.is_flowing && self.epoch != 0 && self.in_flight < in_flight_max
    }

    /// Whether the next response is for exactly the wanted positions.
    pub(crate) fn is_in_step(&self) -> bool {
        !self.has_failed && self.dirty.iter().all(|key| self.entries[key].is_in_step())
    }

    /// The leader has answered the oldest request, with this session id. Its parts follow by [`Session::advance`].
    pub(crate) fn answered(&mut self, id: i32) {
        (self.in_flight, self.is_flowing) = (self.in_flight - 1, false);
        self.ended_count += 1;
        if self.is_opening || id == 0 {
            (self.id, self.epoch) = (id, i32::from(id != 0));
        }
    }

    /// What a part of that answer is for, unless it is to be ignored.
    pub(crate) fn advance(&mut self, key: &PartitionKey, answer: &PartitionData<'_>) -> Option<FetchPartition> {
        let entry =
            self.entries.get_mut(key).filter(|entry| !self.has_failed && entry.joined_at <= self.ended_count)?;
        let next = entry.answering.as_mut().filter(|next| next.fetch_offset != NOWHERE)?;
        self.dirty.insert(*key);
        let asked = next.clone();
        if has_error_or_divergence(answer) {
            next.fetch_offset = NOWHERE;
        } else if let Some(records) = answer.records.bytes().filter(|it| !it.is_empty()) {
            // The leader goes on behind what it has sent. Behind bytes that cannot be read, that would leave a gap in the log.
            (next.fetch_offset, next.last_fetched_epoch) = end_of_batches(records).unwrap_or((NOWHERE, -1));
            self.is_flowing = true;
        }
        Some(asked)
    }

    /// A part of an answer was not taken, and within a session the leader does not say it again: the next request opens another.
    pub(crate) fn missed(&mut self) {
        self.epoch = 0;
    }

    /// The oldest request has failed, so what the leader knows is unknown. Later answers are ignored, and the next request closes the
    /// session and opens another.
    pub(crate) fn failed(&mut self) {
        (self.in_flight, self.epoch) = (self.in_flight - 1, 0);
        self.ended_count += 1;
        self.has_failed = true;
    }
}

/// Whether the follower cannot go on from where it asked.
pub(crate) fn has_error_or_divergence(answer: &PartitionData<'_>) -> bool {
    answer.error_code != ErrorCode::None.code() || answer.diverging_epoch.epoch >= 0
}

/// The offset behind these batches, and the epoch of the last; `None` unless all are whole.
pub(crate) fn end_of_batches(batches: &[u8]) -> Option<(i64, i32)> {
    iter_batches(batches).last()?.ok().map(|last| (last.next_offset(), last.leader_epoch()))
}

/// What of a position decides which records the answer has.
pub(crate) fn fetch_point(at: &FetchPartition) -> (i32, i64, i32) {
    (at.current_leader_epoch, at.fetch_offset, at.last_fetched_epoch)
}

/// What is asked of one partition.
pub(crate) fn find<'a>(positions: &'a Positions, key: &PartitionKey) -> Option<&'a FetchPartition> {
    positions.binary_search_by_key(key, |(key, _)| *key).ok().map(|at| &positions[at].1)
}

/// Positions as a request lists them.
pub(crate) fn topics(positions: impl IntoIterator<Item = (PartitionKey, FetchPartition)>) -> Vec<FetchTopic<'static>> {
    by_topic(positions, |topic_id, partitions| FetchTopic { topic_id, partitions, ..FetchTopic::default() })
}

/// Makes one `topic` of each run of partitions of the same topic.
pub(crate) fn by_topic<P, T>(
    partitions: impl IntoIterator<Item = (PartitionKey, P)>,
    topic: impl Fn(Uuid, Vec<P>) -> T,
) -> Vec<T> {
    let mut runs: Vec<(Uuid, Vec<P>)> = Vec::new();
    for (key, partition) in partitions {
        match runs.last_mut() {
            Some((id, run)) if *id == key.topic => run.push(partition),
            _ => runs.push((key.topic, vec![partition])),
        }
    }
    runs.into_iter().map(|(id, run)| topic(id, run)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::Records;
    use protocol::batch::BatchBuilder;

    const KEY: PartitionKey = PartitionKey { topic: Uuid::ZERO, index: 0 };

    fn batch(offset: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new().position(offset, 3);
        builder.append(0, None, Some(b"x"), &[]);
        builder.build()
    }

    /// The offset that an answer with these bytes is taken to be for.
    fn answer(session: &mut Session, bytes: &[u8]) -> Option<i64> {
        session.answered(7);
        let answer = PartitionData { records: Records::Bytes(bytes), ..Default::default() };
        session.advance(&KEY, &answer).map(|asked| asked.fetch_offset)
    }

    #[test]
    fn a_partition_that_leaves_and_rejoins_ignores_its_earlier_responses() {
        let session = &mut Session::default();
        let at = |fetch_offset| Some(FetchPartition { fetch_offset, ..Default::default() });
        session.want(KEY, at(0));
        session.request();
        answer(session, &[]);
        session.request();

        session.leave(KEY);
        assert_eq!(session.request().forgotten_topics_data.len(), 1);
        session.join(KEY);
        session.want(KEY, at(5));
        assert!(session.is_in_step() && session.request().continues && session.has_queued_join());

        assert_eq!([answer(session, &batch(0)), answer(session, &[])], [None, None]);
        assert!(!session.has_queued_join());
        assert_eq!(answer(session, &batch(5)), Some(5));
    }

    #[test]
    fn answers_go_on_behind_each_other_until_one_cannot_be_read_to_its_end() {
        let session = &mut Session::default();
        let at = |fetch_offset| Some(FetchPartition { fetch_offset, ..Default::default() });
        session.want(KEY, at(0));
        session.request();
        assert_eq!(answer(session, &batch(0)), Some(0));
        session.want(KEY, at(1));
        assert_eq!([(); 3].map(|()| session.request().continues), [false, true, true]);
        assert_eq!(answer(session, &batch(1)), Some(1));
        assert_eq!(answer(session, &[&batch(2)[..], &batch(3)[..30]].concat()), Some(2));
        session.want(KEY, at(3));
        assert!(!session.is_in_step());
        assert_eq!(answer(session, &batch(4)), None, "offset 3 would be missing");
        session.missed();
        assert_eq!(session.request().session_epoch, 0);
    }
}
