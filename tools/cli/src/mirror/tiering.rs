//! Mirrors a tiered topic into a target whose disks are smaller than its history: the settings that the copy needs, and
//! the backpressure that keeps the mirror from outrunning the target's uploads.
//!
//! If the target has a bucket, the copy of a tiered topic is tiered too, and the mirror waits for its uploads.

use client::admin::configs::resource::{Entry, Source};
use std::collections::VecDeque;

/// Kafka's list of its remote segments, which means nothing to another cluster.
pub(super) const METADATA_TOPIC: &str = "__remote_log_metadata";
pub(super) const ENABLE: &str = "remote.storage.enable";
/// The settings that are copied with [`ENABLE`]. Those that delay or stop uploads are not: the target's disks would
/// have to hold the history.
const COPIED: [&str; 4] = [ENABLE, "local.retention.bytes", "local.retention.ms", "remote.log.delete.on.disable"];
/// The lowest [`backlog_limit`], so that small segments do not slow the mirror down.
const BACKLOG_BYTES_MIN: u64 = 32 << 20;

/// The settings that make a copy tiered like its source. They are valid only together.
///
/// They are copied once. From then on they are the operator's, and the mirror never disables tiered storage, which
/// would delete records.
pub(super) fn settings_to_copy(source: &[Entry], copy: &[Entry]) -> Vec<(String, String)> {
    let is_overridden = |name: &str| copy.iter().any(|entry| entry.name == name && entry.source == Source::TOPIC);
    if value(source, ENABLE) != Some("true") || is_overridden(ENABLE) {
        return Vec::new();
    }
    let wanted = source.iter().filter(|entry| {
        COPIED.contains(&entry.name.as_str()) && entry.source != Source::DEFAULT && !is_overridden(&entry.name)
    });
    wanted.filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?))).collect()
}

/// How many bytes of a partition may await their upload; `None` unless the copy uploads each segment once it is sealed.
/// The limit exceeds a segment, because the active one is never uploaded.
pub(super) fn backlog_limit(copy: &[Entry]) -> Option<u64> {
    let uploads_at_once = value(copy, ENABLE) == Some("true")
        && value(copy, "remote.log.copy.disable") != Some("true")
        && value(copy, "remote.copy.lag.ms").is_none_or(|lag| lag == "0");
    let segment_bytes: u64 = value(copy, "segment.bytes")?.parse().ok()?;
    uploads_at_once.then(|| segment_bytes.saturating_mul(2).max(BACKLOG_BYTES_MIN))
}

fn value<'a>(entries: &'a [Entry], name: &str) -> Option<&'a str> {
    entries.iter().find(|entry| entry.name == name)?.value.as_deref()
}

/// What this process has copied into one partition, and has not yet seen uploaded.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The end offset and the size in bytes of each append, in order.
    appends: VecDeque<(i64, u64)>,
    /// The sum of those sizes.
    size_bytes: u64,
}

impl Backlog {
    pub(super) fn push(&mut self, end: i64, size_bytes: u64) {
        // Small appends are merged, so that a slow partition needs few entries.
        match self.appends.back_mut() {
            Some(last) if last.1 < 64 << 10 => *last = (end, last.1 + size_bytes),
            _ => self.appends.push_back((end, size_bytes)),
        }
        self.size_bytes += size_bytes;
    }

    pub(super) fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Forgets the appends that end at or below `pending`, the first offset that the target has not uploaded.
    pub(super) fn mark_uploaded(&mut self, pending: i64) {
        while let Some((_, size_bytes)) = self.appends.pop_front_if(|(end, _)| *end <= pending) {
            self.size_bytes -= size_bytes;
        }
    }

    /// The bytes that the target could upload now. Those above the last stable offset must not pause the mirror: they
    /// wait for a transaction marker that it has yet to copy.
    pub(super) fn uploadable_bytes(&self, last_stable_offset: i64) -> u64 {
        self.appends.iter().take_while(|(end, _)| *end <= last_stable_offset).map(|(_, size_bytes)| size_bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overrides(pairs: &[(&str, &str)]) -> Vec<Entry> {
        let entry = |&(name, value): &(&str, &str)| Entry {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            source: Source::TOPIC,
            ..Entry::default()
        };
        pairs.iter().map(entry).collect()
    }

    #[test]
    fn tiering_is_copied_once_and_without_what_stops_uploads() {
        let source = overrides(&[("local.retention.ms", "5"), ("remote.log.copy.disable", "true"), (ENABLE, "true")]);
        let copied = |source: &[Entry], copy: &[(&str, &str)]| {
            Vec::from_iter(settings_to_copy(source, &overrides(copy)).into_iter().map(|(name, _)| name))
        };
        assert_eq!(copied(&source, &[]), ["local.retention.ms", ENABLE]);
        assert_eq!(copied(&source, &[("local.retention.ms", "1")]), [ENABLE]);
        assert!(copied(&source, &[(ENABLE, "false")]).is_empty());
        assert!(copied(&source[..2], &[]).is_empty());
    }

    #[test]
    fn only_a_copy_that_uploads_at_once_has_a_limit() {
        let (tiered, large) = ((ENABLE, "true"), ("segment.bytes", "1073741824"));
        for (copy, limit) in [
            (&[tiered, large][..], Some(2 << 30)),
            (&[tiered, ("segment.bytes", "1048576")], Some(BACKLOG_BYTES_MIN)),
            (&[large], None),
            (&[tiered, large, ("remote.log.copy.disable", "true")], None),
            (&[tiered, large, ("remote.copy.lag.ms", "60000")], None),
        ] {
            assert_eq!(backlog_limit(&overrides(copy)), limit, "{copy:?}");
        }
    }

    #[test]
    fn the_backlog_counts_what_is_stable_and_not_uploaded() {
        let mut backlog = Backlog::default();
        [10, 20, 30].into_iter().for_each(|end| backlog.push(end, 1 << 20));
        backlog.mark_uploaded(-1);
        assert_eq!(backlog.uploadable_bytes(30), 3 << 20);

        backlog.mark_uploaded(15);
        assert_eq!((backlog.size_bytes(), backlog.uploadable_bytes(25)), (2 << 20, 1 << 20));
    }
}
