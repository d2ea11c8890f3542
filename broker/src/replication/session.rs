//! A follower's side of a fetch session (KIP-227): what the leader was told, so that a request has only what changed since.

use crate::PartitionKey;
use protocol::Uuid;
use protocol::messages::FetchRequest;
use protocol::messages::fetch::{FetchPartition, FetchTopic, ForgottenTopic};

/// What is asked of each partition, in the order of their keys.
pub(crate) type Positions = Vec<(PartitionKey, FetchPartition)>;

/// The session with one leader.
#[derive(Debug, Default)]
pub(crate) struct Session {
    /// 0 while the leader keeps none.
    id: i32,
    /// 0 makes the next request a full one.
    epoch: i32,
    asked: Positions,
    /// Full requests so far: each begins with another partition, so that none starves where the leader keeps no session.
    full_count: usize,
}

impl Session {
    /// The request that asks for `wanted`; who asks, and for how much, is left to the caller.
    pub(crate) fn request(&mut self, wanted: Positions) -> FetchRequest<'static> {
        let mut before = std::mem::replace(&mut self.asked, wanted);
        let mut first = 0;
        if self.epoch == 0 {
            before.clear();
            self.full_count += 1;
            first = self.full_count.checked_rem(self.asked.len()).unwrap_or(0);
        }
        let in_turn = self.asked[first..].iter().chain(&self.asked[..first]);
        let changed = in_turn.filter(|(key, position)| find(&before, key) != Some(position)).cloned();
        let gone = before.iter().filter(|(key, _)| self.asked(key).is_none()).map(|(key, _)| (*key, key.index));
        FetchRequest {
            session_id: self.id,
            session_epoch: self.epoch,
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

    /// The leader has answered, with this session id.
    pub(crate) fn answered(&mut self, id: i32) {
        (self.id, self.epoch) = (id, if id == 0 { 0 } else { self.epoch.checked_add(1).unwrap_or(1) });
    }

    /// What the leader knows is unknown: the next request closes the session and opens another.
    pub(crate) fn reset(&mut self) {
        self.epoch = 0;
    }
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
