//! Where a broker sends the requests of a client that names a zone, and when that has changed.
//!
//! A producer pipelines its batches, and relies on one connection reaching one log: if a batch is rejected, so are those
//! behind it. Through an entry, the next could reach a new leader and be appended first. So a connection that is older than
//! a change of the route is *fenced*: its next Produce closes it, and the producer starts again from its oldest batch.

use crate::io::PartitionKey;
use crate::metadata::image::{changed_topics, removed_topics};
use crate::metadata::{MetadataImage, TopicImage};
use protocol::Uuid;
use rustc_hash::{FxHashMap, FxHashSet};

/// Why a fenced connection is closed.
pub(crate) const NEW_ROUTE: &str = "its partition has a new route (replication.path=bucket), so it must reconnect";

/// How long a change or a fence matters. By then a client has seen the responses to all that it sent before.
const HAZARD_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(crate) struct Routes {
    /// The topics for which `replication.path=bucket` is in effect. It is empty on a broker that cannot take part.
    topics: FxHashSet<Uuid>,
    /// When each route last changed, in monotonic milliseconds.
    changed_ms: FxHashMap<PartitionKey, u64>,
    /// Until when a change or a fence matters.
    hazard_until_ms: u64,
}

impl Routes {
    pub(super) fn apply_image(&mut self, old: Option<&MetadataImage>, new: &MetadataImage, now_ms: u64) {
        let settings = new.settings();
        if settings.rack.is_none() || !new.has_bucket(settings.node_id) {
            return;
        }
        let Some(old) = old.filter(|old| old.supports_relay() == new.supports_relay()) else {
            self.topics = new.topics().filter(|topic| new.is_relayed(topic)).map(|topic| topic.id).collect();
            return;
        };

        self.changed_ms.retain(|_, ms| now_ms < *ms + HAZARD_MS);
        removed_topics(old, new).for_each(|topic| _ = self.topics.remove(&topic.id));
        for (before, topic) in changed_topics(old, new) {
            let is_relayed = new.is_relayed(topic);
            let was_relayed = if is_relayed { !self.topics.insert(topic.id) } else { self.topics.remove(&topic.id) };
            let Some(before) = before.filter(|_| is_relayed || was_relayed) else { continue };

            // A new partition has no earlier route. `early_batches` keeps its first batches in order.
            for index in (0..).take(before.partitions.len()) {
                let route = |topic, is_relayed| other_leader(settings.node_id, topic, index).filter(|_| is_relayed);
                if route(before, was_relayed) != route(topic, is_relayed) {
                    self.changed_ms.insert(PartitionKey { topic: topic.id, index }, now_ms);
                    self.note_hazard(now_ms);
                }
            }
        }
    }

    pub(crate) fn is_relayed(&self, topic: Uuid) -> bool {
        self.topics.contains(&topic)
    }

    pub(crate) fn has_topics(&self) -> bool {
        !self.topics.is_empty()
    }

    pub(super) fn is_in_use(&self, now_ms: u64) -> bool {
        self.has_topics() || now_ms < self.hazard_until_ms
    }

    /// The leader, if this broker forwards to it.
    pub(crate) fn forwards_to(&self, image: &MetadataImage, key: PartitionKey) -> Option<i32> {
        let topic = self.is_relayed(key.topic).then(|| image.topic_by_id(key.topic))??;
        other_leader(image.settings().node_id, topic, key.index).map(|(leader, _)| leader)
    }

    /// Whether a connection that was opened at `opened_ms` may have used an earlier route.
    pub(crate) fn has_changed_since(&self, key: PartitionKey, opened_ms: u64, now_ms: u64) -> bool {
        self.changed_ms.get(&key).is_some_and(|ms| opened_ms <= *ms && now_ms < ms + HAZARD_MS)
    }

    /// A connection has been fenced, or will be.
    pub(crate) fn note_hazard(&mut self, now_ms: u64) {
        self.hazard_until_ms = now_ms + HAZARD_MS;
    }
}

/// The leader and its epoch, if broker `me` is its in-sync follower.
fn other_leader(me: i32, topic: &TopicImage, index: i32) -> Option<(i32, i32)> {
    let state = topic.partition(index)?;
    (state.leader >= 0 && state.leader != me && state.isr.contains(&me)).then_some((state.leader, state.leader_epoch))
}
