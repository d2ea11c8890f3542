//! The coordinator's broker settings, with Kafka's names and defaults.

use super::consumer::settings::ConsumerSettings;
use crate::memory::{MemoryLimit, Pool};
use crate::settings::BrokerSettings;

/// Settings of the coordinator.
#[derive(Clone, Debug)]
pub(crate) struct GroupSettings {
    /// `group.min.session.timeout.ms`.
    pub(crate) session_timeout_ms_min: i32,
    /// `group.max.session.timeout.ms`.
    pub(crate) session_timeout_ms_max: i32,
    /// `group.initial.rebalance.delay.ms`.
    pub(crate) initial_rebalance_delay_ms: u64,
    /// `group.max.size`.
    pub(crate) members_max: usize,
    /// `offset.metadata.max.bytes`; UTF-16 units, as Kafka counts.
    pub(crate) offset_metadata_units_max: usize,
    /// `offsets.retention.minutes`, in milliseconds.
    pub(crate) offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`.
    pub(crate) retention_check_interval_ms: u64,
    /// The maximum batch size of `__consumer_offsets`: the topic's `max.message.bytes`, once it exists.
    pub(crate) batch_bytes_max: usize,
    /// `group.members.bytes.max`, for all shards together.
    pub(crate) member_bytes_max: usize,
    /// `group.offsets.bytes.max`, likewise.
    pub(crate) offset_bytes_max: usize,
    /// The number of the node's shards.
    pub(crate) shards: usize,
    /// `group.consumer.*`.
    pub(crate) consumer: ConsumerSettings,
}

impl GroupSettings {
    /// The settings for one of the node's `shards`.
    pub(crate) fn of_shard(settings: &BrokerSettings, shards: u16) -> Self {
        let count = |value: i32| usize::try_from(value).unwrap_or(0);
        Self {
            session_timeout_ms_min: settings.group_min_session_timeout_ms,
            session_timeout_ms_max: settings.group_max_session_timeout_ms,
            initial_rebalance_delay_ms: u64::try_from(settings.group_initial_rebalance_delay_ms).unwrap_or(0),
            members_max: count(settings.group_max_size),
            offset_metadata_units_max: count(settings.offset_metadata_max_bytes),
            offsets_retention_ms: i64::from(settings.offsets_retention_minutes) * 60_000,
            retention_check_interval_ms: u64::try_from(settings.offsets_retention_check_interval_ms)
                .unwrap_or(0)
                .max(1),
            batch_bytes_max: 1_048_588,
            member_bytes_max: settings.group_members_bytes_max,
            offset_bytes_max: MemoryLimit::Offsets.of_node(&settings.statics).unwrap_or(Pool::UNLIMITED),
            shards: shards.max(1).into(),
            consumer: ConsumerSettings::from(settings),
        }
    }
}

impl Default for GroupSettings {
    fn default() -> Self {
        Self::of_shard(&BrokerSettings::default(), 1)
    }
}
