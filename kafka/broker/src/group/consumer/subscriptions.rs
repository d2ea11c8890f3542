//! Resolves subscriptions to existing topics. Regular expressions are matched again periodically, and when topics
//! change. The metadata hash (KIP-1101) shows whether a subscribed topic was created, deleted or expanded.

use super::member::{ConsumerMember, MemberMetadata};
use super::records;
use super::state::ConsumerGroup;
use crate::Client;
use crate::access::Access;
use crate::group::limits::{MATCHED_TOPIC_BYTES, PATTERN_REFRESH_MS_MIN};
use crate::group::modern::{GroupUpdate, hash_topics};
use crate::memory::MemoryLimit;
use crate::metadata::MetadataImage;
use crate::pattern::Pattern;
use protocol::btree::CollectBTree;
use protocol::{ApiKey, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

/// The result of matching a regular expression.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Resolved {
    /// The names of the matching topics.
    pub(crate) topics: Arc<BTreeSet<Arc<str>>>,
    /// The metadata log offset of the image that the regular expression was matched against. Kafka's record calls it
    /// `Version`.
    pub(crate) version: i64,
    /// When it was matched, in wall-clock milliseconds.
    pub(crate) matched_wall_ms: i64,
}

/// The topics that match and that `principal` may describe. `None` while an authorizer needs a principal and there is
/// none.
pub(super) fn matching_topics(
    image: &MetadataImage,
    pattern: &Pattern,
    principal: Option<&Client>,
) -> Option<BTreeSet<Arc<str>>> {
    let access = principal.map(|client| Access::new(image, client, ApiKey::ConsumerGroupHeartbeat));
    if access.is_none() && image.settings().security.authorizer.is_some() {
        return None;
    }
    let is_wanted = |name: &&Arc<str>| pattern.matches(name) && access.is_none_or(|it| it.topic_name(name).is_ok());
    // Regular expressions never match shadow topics. Those are Ringlog's copies of another region's internal topics,
    // which only a region failover reads.
    let names = image.topics().filter(|topic| !topic.is_shadow()).map(|topic| &topic.name);
    Some(names.filter(is_wanted).cloned().collect_set())
}

impl ConsumerGroup {
    /// Checks the regular expressions and topics again if anything may have changed. Returns whether the subscribed
    /// topics have changed.
    pub(super) fn refresh_topics(&mut self, update: &mut GroupUpdate<'_>, subscription_changed: bool) -> bool {
        let topics_changed = self.checked_topics_version != update.cx.topics_version;
        let since_ms = update.cx.now.mono_ms.saturating_sub(self.matched_ms);
        let is_old = since_ms >= update.cx.settings.consumer.regex_refresh_interval_ms;

        // Matching scans all topics, so a burst of topic changes must not trigger it for each one.
        let should_rematch =
            !self.patterns.is_empty() && (is_old || (topics_changed && since_ms >= PATTERN_REFRESH_MS_MIN));
        if !(subscription_changed || topics_changed || should_rematch) {
            return false;
        }
        // The metadata hash covers the group's topics as a whole. It does not change if a regular expression newly
        // matches a topic that another member already subscribes to, so changed matches are tracked separately.
        let matches_changed = should_rematch && self.match_all(update);

        // If the regex refresh was rate-limited, keep the old `checked_topics_version`, so that a later heartbeat
        // retries it.
        if self.patterns.is_empty() || should_rematch {
            self.checked_topics_version = update.cx.topics_version;
        }
        let hash = hash_topics(&update.cx.image, self.topic_names());
        std::mem::replace(&mut self.metadata_hash, hash) != hash || matches_changed
    }

    /// Matches all regular expressions again. Returns whether any of them matches other topics than before.
    fn match_all(&mut self, update: &mut GroupUpdate<'_>) -> bool {
        let written = update.records.len();
        self.matched_ms = update.cx.now.mono_ms;
        for text in self.patterns.keys().cloned().collect::<Vec<_>>() {
            self.match_one(update, &text);
        }
        update.records.len() > written
    }

    /// Matches one regular expression against all topics, and writes a record if the result has changed.
    fn match_one(&mut self, update: &mut GroupUpdate<'_>, text: &Arc<str>) {
        let Ok(pattern) = Pattern::new(text) else {
            // Heartbeats are validated, but a log that Kafka wrote may have an expression that is not supported here.
            tracing::warn!(group = %update.group, pattern = &**text, "unsupported regex; its earlier matches are kept");
            return;
        };
        let Some(topics) = matching_topics(&update.cx.image, &pattern, self.principal.as_deref()) else { return };
        let more = topics.len().saturating_sub(self.patterns.get(text).map_or(0, |known| known.topics.len()));
        if !update.cx.memory.pool.fits_with_reserve(more * MATCHED_TOPIC_BYTES) {
            let consequence = "a consumer group's regular expression misses new topics until it is refreshed";
            return update.cx.memory.pool.warn(update.cx.now.mono_ms, MemoryLimit::Members, consequence);
        }

        let (version, matched_wall_ms) = (update.cx.image.end_offset(), update.cx.now.wall_ms);
        let resolved = Resolved { topics: Arc::new(topics), version, matched_wall_ms };
        let known = self.patterns.get(text).filter(|known| known.matched_wall_ms > 0);
        if known.is_none_or(|known| known.topics != resolved.topics) {
            update.records.push(records::pattern(update.group, text, &resolved));
            self.patterns.insert(text.clone(), resolved);
            self.update_memory_charge(&update.cx.memory);
        }
    }

    /// Updates `patterns` after a member has changed its regular expression. A new one is matched at once, and one that
    /// no member uses is removed.
    pub(super) fn update_patterns(
        &mut self,
        update: &mut GroupUpdate<'_>,
        old_pattern: Option<Arc<str>>,
        new_pattern: Option<Arc<str>>,
    ) {
        if old_pattern == new_pattern {
            return;
        }
        if let Some(text) = old_pattern {
            let has = |member: &ConsumerMember| member.metadata.pattern() == Some(&text);
            if !self.members.values().any(has) && self.patterns.remove(&text).is_some() {
                update.records.push(records::pattern_tombstone(update.group, &text));
            }
        }
        if let Some(text) = new_pattern.filter(|text| !self.patterns.contains_key(text)) {
            self.patterns.insert(text.clone(), Resolved::default());
            self.match_one(update, &text);
        }
    }

    /// Whether a member subscribes to the topic, by name or by pattern.
    pub(super) fn subscribes(&self, metadata: &MemberMetadata, topic: &str) -> bool {
        let matched = metadata.pattern().and_then(|text| self.patterns.get(text));
        metadata.subscribed_topic_names.binary_search_by(|name| (**name).cmp(topic)).is_ok()
            || matched.is_some_and(|resolved| resolved.topics.contains(topic))
    }

    /// The names of all subscribed topics.
    pub(super) fn topic_names(&self) -> BTreeSet<&str> {
        let matched = self.patterns.values().flat_map(|resolved| resolved.topics.iter());
        self.subscribed_topic_names.keys().chain(matched).map(|name| &**name).collect_set()
    }

    /// The ids of the topics that each member subscribes to, without those for which no assignment memory is reserved
    /// (`memory.rs`). Members with equal subscriptions share one list.
    pub(super) fn topics_by_member(&self, image: &MetadataImage) -> Vec<Rc<[Uuid]>> {
        type Key<'a> = (&'a [Arc<str>], Option<&'a Arc<str>>);
        let mut known: BTreeMap<Key<'_>, Rc<[Uuid]>> = BTreeMap::new();
        let ids = |key: &Key<'_>| -> Rc<[Uuid]> {
            let matched = key.1.and_then(|text| self.patterns.get(text)).into_iter().flat_map(|r| r.topics.iter());
            let all: BTreeSet<Uuid> =
                key.0.iter().chain(matched).filter_map(|name| Some(image.topic(name)?.id)).collect_set();
            all.into_iter().filter(|id| self.reservation.topics.contains_key(id)).collect()
        };
        let mut topics = Vec::with_capacity(self.members.len());
        for metadata in self.members.values().map(|member| &member.metadata) {
            let key: Key<'_> = (&metadata.subscribed_topic_names, metadata.pattern());
            topics.push(known.entry(key).or_insert_with(|| ids(&key)).clone());
        }
        topics
    }
}
