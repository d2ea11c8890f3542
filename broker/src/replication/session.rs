//! A follower's side of a fetch session (KIP-227): what the leader was told, so that a request has only what changed since.
//!
//! A request that is sent while others are in flight continues them. Both sides then reckon by [`end_of`] which offset its answer is for.

use crate::PartitionKey;
use protocol::ErrorCode;
use protocol::Uuid;
use protocol::batch::iter_batches;
use protocol::messages::FetchRequest;
use protocol::messages::fetch::{FetchPartition, FetchTopic, ForgottenTopic, PartitionData};

/// What is asked of each partition, in the order of their keys.
pub(crate) type Positions = Vec<(PartitionKey, FetchPartition)>;

/// The offset of a partition that has had an error: the answers in flight behind that one are of no use.
const NOWHERE: i64 = -1;

/// The session with one leader.
#[derive(Debug, Default)]
pub(crate) struct Session {
    /// 0 while the leader keeps none.
    id: i32,
    /// 0 makes the next request a full one.
    epoch: i32,
    asked: Positions,
    /// What the next answer is for.
    answering: Positions,
    in_flight: usize,
    /// The request in flight is a full one.
    is_opening: bool,
    /// The last answer had records.
    is_flowing: bool,
    /// Full requests so far: each begins with another partition, so that none starves where the leader keeps no session.
    full_count: usize,
}

impl Session {
    /// The request that asks for `wanted`; who asks, and for how much, is left to the caller.
    pub(crate) fn request(&mut self, wanted: Positions) -> FetchRequest<'static> {
        let (continues, session_epoch) = (self.in_flight > 0, self.epoch);
        if !continues {
            self.answering.clone_from(&wanted);
        }
        (self.in_flight, self.is_opening) = (self.in_flight + 1, self.epoch == 0);
        let mut before = std::mem::replace(&mut self.asked, wanted);
        let mut first = 0;
        if self.epoch == 0 {
            before.clear();
            self.full_count += 1;
            first = self.full_count.checked_rem(self.asked.len()).unwrap_or(0);
        } else {
            self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        }
        let in_turn = self.asked[first..].iter().chain(&self.asked[..first]);
        let changed = in_turn.filter(|(key, position)| find(&before, key) != Some(position)).cloned();
        let gone = before.iter().filter(|(key, _)| self.asked(key).is_none()).map(|(key, _)| (*key, key.index));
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
        find(&self.asked, key)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.in_flight == 0
    }

    /// Whether one more request in flight is worth it, where so many may be.
    pub(crate) fn has_room(&self, in_flight_max: usize) -> bool {
        self.is_flowing && self.epoch != 0 && self.in_flight < in_flight_max
    }

    /// Whether the next answer is for just these positions.
    pub(crate) fn is_in_step(&self, wanted: &Positions) -> bool {
        let key_and_place = |(key, at): &(PartitionKey, FetchPartition)| (*key, place(at));
        wanted.iter().map(key_and_place).eq(self.answering.iter().map(key_and_place))
    }

    /// The leader has answered the oldest request, with this session id. Its parts follow by [`Session::advance`].
    pub(crate) fn answered(&mut self, id: i32) {
        (self.in_flight, self.is_flowing) = (self.in_flight - 1, false);
        if self.is_opening || id == 0 {
            (self.id, self.epoch) = (id, i32::from(id != 0));
        }
    }

    /// What a part of that answer is for, unless it is to be ignored.
    pub(crate) fn advance(&mut self, key: &PartitionKey, answer: &PartitionData<'_>) -> Option<FetchPartition> {
        let index = self.answering.binary_search_by_key(key, |(key, _)| *key).ok()?;
        let next = Some(&mut self.answering[index].1).filter(|next| next.fetch_offset != NOWHERE)?;
        let asked = next.clone();
        if is_setback(answer) {
            next.fetch_offset = NOWHERE;
        } else if let Some(records) = answer.records.bytes().filter(|it| !it.is_empty()) {
            // The leader goes on behind what it has sent. Behind bytes that cannot be read, that would leave a gap in the log.
            (next.fetch_offset, next.last_fetched_epoch) = end_of(records).unwrap_or((NOWHERE, -1));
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
        self.answering.clear();
    }
}

/// Whether the follower cannot go on from where it asked.
pub(crate) fn is_setback(answer: &PartitionData<'_>) -> bool {
    answer.error_code != ErrorCode::None.code() || answer.diverging_epoch.epoch >= 0
}

/// The offset behind these batches, and the epoch of the last; `None` unless all are whole.
pub(crate) fn end_of(batches: &[u8]) -> Option<(i64, i32)> {
    iter_batches(batches).last()?.ok().map(|last| (last.next_offset(), last.leader_epoch()))
}

/// What of a position decides which records the answer has.
pub(crate) fn place(at: &FetchPartition) -> (i32, i64, i32) {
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
    fn answers_go_on_behind_each_other_until_one_cannot_be_read_to_its_end() {
        let session = &mut Session::default();
        let at = |fetch_offset| vec![(KEY, FetchPartition { fetch_offset, ..Default::default() })];
        session.request(at(0));
        assert_eq!(answer(session, &batch(0)), Some(0));
        assert_eq!([(); 3].map(|()| session.request(at(1)).continues), [false, true, true]);
        assert_eq!(answer(session, &batch(1)), Some(1));
        assert_eq!(answer(session, &[&batch(2)[..], &batch(3)[..30]].concat()), Some(2));
        assert!(!session.is_in_step(&at(3)));
        assert_eq!(answer(session, &batch(4)), None, "offset 3 would be missing");
        session.missed();
        assert_eq!(session.request(at(3)).session_epoch, 0);
    }
}
