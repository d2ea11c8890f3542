//! When a group's missing internal topics are requested, and what members learn of a failure. The shard sends the
//! request, as the client whose heartbeat caused it.

use super::state::StreamsGroup;
use super::status::{Status, summarize};
use crate::group::coordinator::GroupCoordinator;
use crate::group::ids::GroupId;
use crate::group::limits::CREATION_ERROR_BYTES_MAX;
use crate::group::modern::GroupUpdate;
use protocol::btree::CollectBTree;
use protocol::messages::create_topics::{CreatableTopic, CreatableTopicConfig};

/// The attempts to create the topics of one layout.
#[derive(Debug, Default)]
pub(super) struct Creation {
    /// Monotonic milliseconds before which there is no further attempt.
    retry_at_ms: u64,
    /// Why the last attempt failed.
    failure: Option<String>,
}

impl StreamsGroup {
    /// The status of a group whose topics do not match its topology, and the topics to create now.
    pub(super) fn review_topics(
        &mut self,
        update: &GroupUpdate<'_>,
        may_create: &dyn Fn(&str) -> bool,
    ) -> Option<(Status, Vec<CreatableTopic<'static>>)> {
        let (topology, layout) = self.topology.as_ref().zip(self.layout.as_ref())?;
        let mut status = layout.obstacle.clone()?;

        let denied = summarize(layout.missing.iter().filter(|topic| !may_create(topic)), "more");
        if !denied.is_empty() {
            status.detail += &format!("; Unauthorized to CREATE on topics {denied}.");
            return Some((status, Vec::new()));
        }
        if let Some(failure) = &self.creation.failure {
            status.detail += &format!("; Creation failed: {failure}.");
        }

        // As in Kafka, attempts are two heartbeat intervals apart however many members there are.
        let now_ms = update.cx.now.mono_ms;
        if now_ms < self.creation.retry_at_ms {
            return Some((status, Vec::new()));
        }
        self.creation.retry_at_ms =
            now_ms + 2 * update.cx.group_config_u64(update.group, "streams.heartbeat.interval.ms");

        let config = |(name, value): (&String, &String)| CreatableTopicConfig {
            name: name.clone().into(),
            value: Some(value.clone().into()),
        };
        let missing = topology.internal_topics().filter(|(name, _)| layout.missing.contains(*name)).collect_map();
        let topics = missing.into_iter().map(|(name, topic)| CreatableTopic {
            name: name.to_string().into(),
            num_partitions: layout.partitions[name],
            replication_factor: if topic.replication_factor == 0 { -1 } else { topic.replication_factor },
            assignments: Vec::new(),
            configs: topic.configs.iter().map(config).collect(),
        });
        Some((status, topics.collect()))
    }
}

impl GroupCoordinator {
    /// Internal topics of a group were not created, for these reasons. Success shows in the metadata image instead.
    pub(crate) fn on_creation_failed(&mut self, group: &GroupId, errors: &[String]) {
        let Some(state) = self.modern_mut::<StreamsGroup>(group) else { return };
        let failure =
            summarize(errors.iter().map(|it| &it[..it.floor_char_boundary(CREATION_ERROR_BYTES_MAX)]), "more");
        if state.creation.failure.as_ref() != Some(&failure) {
            tracing::warn!(%group, "internal topics of a streams group cannot be created: {}", security::printable(&failure));
        }
        state.creation.failure = Some(failure);
    }
}
