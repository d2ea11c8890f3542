//! A topic's retention, and the log configuration that carries it out.

use super::limits::{RETENTION_CHECK_MS, SEGMENT_BYTES};
use crate::log::LogConfig;
use std::time::Duration;

/// When the oldest records of each partition are deleted: as soon as either limit allows it. The default keeps everything.
///
/// As in Kafka, only whole segments are deleted. New segments span half of each limit, within 64 KiB to 256 MiB, so a partition
/// holds up to about 1.5 times its limit. Segments that were written before a limit was set keep their size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Retention {
    /// Records older than this may be deleted (`retention.ms`).
    pub age: Option<Duration>,
    /// Records before a partition's newest `bytes` may be deleted (`retention.bytes`).
    pub bytes: Option<u64>,
}

impl Retention {
    /// A limit on age alone.
    pub const fn age(age: Duration) -> Retention {
        Retention { age: Some(age), bytes: None }
    }

    /// A limit on size alone.
    pub const fn bytes(bytes: u64) -> Retention {
        Retention { age: None, bytes: Some(bytes) }
    }

    /// Adds a limit on age.
    #[must_use]
    pub const fn or_age(self, age: Duration) -> Retention {
        Retention { age: Some(age), ..self }
    }

    pub(super) fn log_config(self) -> LogConfig {
        let defaults = LogConfig::default();
        let age_ms = self.age.map(|age| i64::try_from(age.as_millis()).unwrap_or(i64::MAX));
        LogConfig {
            retention_ms: age_ms.unwrap_or(-1),
            retention_bytes: self.bytes.map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX)),
            segment_ms: (age_ms.unwrap_or(i64::MAX) / 2).clamp(RETENTION_CHECK_MS as i64, defaults.segment_ms),
            segment_bytes: (self.bytes.unwrap_or(u64::MAX) / 2).clamp(*SEGMENT_BYTES.start(), *SEGMENT_BYTES.end()),
            // A read that loses its segment is repeated, so nothing needs a delay.
            file_delete_delay_ms: 0,
            ..defaults
        }
    }
}
