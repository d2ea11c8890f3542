//! The settings of one share group that the data path uses, resolved from the metadata.

use crate::config::group::{self, duration_ms};
use crate::config::value::boolean;
use crate::metadata::MetadataImage;
use crate::partition::list_offsets::{EARLIEST, LATEST};

/// The level of `share.version` that has dead-letter topics (KIP-1191).
const DEAD_LETTERS_SINCE: i16 = 2;

#[derive(Clone, Copy, Debug)]
pub(super) struct ShareConfig {
    /// The version of the metadata image that the rest was read from.
    pub(super) version: i64,
    pub(super) lock_ms: u64,
    pub(super) delivery_limit: i16,
    pub(super) locks_max: i64,
    pub(super) read_committed: bool,
    pub(super) allows_renew: bool,
    pub(super) has_dead_letters: bool,
}

impl ShareConfig {
    pub(super) fn of(image: &MetadataImage, group: &str) -> ShareConfig {
        let text = |key| image.group_value(group, key).unwrap_or_default();
        let number = |key| bounded(image, group, key).unwrap_or(1).max(1);
        ShareConfig {
            version: image.end_offset(),
            lock_ms: number("share.record.lock.duration.ms").unsigned_abs(),
            delivery_limit: number("share.delivery.count.limit").try_into().unwrap_or(i16::MAX),
            locks_max: number("share.partition.max.record.locks"),
            read_committed: text("share.isolation.level").eq_ignore_ascii_case("read_committed"),
            allows_renew: boolean(&text("share.renew.acknowledge.enable")) != Some(false),
            has_dead_letters: image.share_version() >= DEAD_LETTERS_SINCE
                && !text("errors.deadletterqueue.topic.name").is_empty(),
        }
    }

    pub(super) fn refresh(&mut self, image: &MetadataImage, group: &str) {
        if self.version != image.end_offset() {
            *self = ShareConfig::of(image, group);
        }
    }
}

/// `share.auto.offset.reset` as a timestamp of ListOffsets.
pub(super) fn reset_timestamp(image: &MetadataImage, group: &str, wall_ms: i64) -> i64 {
    let strategy = image.group_value(group, "share.auto.offset.reset").unwrap_or_default();
    match strategy.strip_prefix("by_duration:").and_then(duration_ms) {
        Some(ms) => wall_ms.saturating_sub(ms).max(0),
        None if strategy == "earliest" => EARLIEST,
        None => LATEST,
    }
}

/// The broker's bounds may have changed since the group's own value was validated.
fn bounded(image: &MetadataImage, group: &str, name: &str) -> Option<i64> {
    let key = group::find(name)?;
    let value = image.group_number(group, name).or_else(|| key.default.parse().ok())?.into();
    if image.group_configs(group).is_none_or(|own| !own.contains_key(name)) {
        return Some(value);
    }

    let bound = |bound: group::Bound| bound.and_then(|(name, _)| image.layers().broker_parsed::<i64>(name));
    Some(value.max(bound(key.min()).unwrap_or(i64::MIN)).min(bound(key.max()).unwrap_or(i64::MAX)))
}
