//! How fast replicas outside the ISR may be copied (KIP-73). Each shard has an equal part of its broker's rate.

use crate::config::topic_settings::ThrottledReplicas;
use crate::metadata::MetadataImage;

/// Time that was not used is made up for within so many milliseconds: a throttled fetch is looked at again only when it has waited.
const BURST_MS: u64 = 1_000;

/// The bytes of one direction.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Throttle {
    /// `None`: no limit.
    bytes_per_s: Option<u64>,
    /// When all bytes so far are paid for, in monotonic microseconds.
    free_us: u64,
}

impl Throttle {
    /// Takes the rate of the broker's setting `key`.
    pub(crate) fn configure(&mut self, image: &MetadataImage, key: &str, shards: u16) {
        let bytes_per_s = image.layers().broker_parsed::<u64>(key).map(|all| (all / u64::from(shards)).max(1));
        if bytes_per_s != self.bytes_per_s {
            *self = Throttle { bytes_per_s, free_us: 0 };
        }
    }

    /// When more may go, in monotonic milliseconds.
    pub(crate) fn free_ms(&self) -> u64 {
        self.free_us / 1000
    }

    /// So many bytes went.
    pub(crate) fn charge(&mut self, bytes: usize, now_ms: u64) {
        if let Some(rate) = self.bytes_per_s {
            self.free_us = self.free_us.max(now_ms.saturating_sub(BURST_MS) * 1000) + bytes as u64 * 1_000_000 / rate;
        }
    }
}

impl ThrottledReplicas {
    /// Whether the list names this replica.
    pub(crate) fn has(&self, partition: i32, broker: i32) -> bool {
        match self {
            ThrottledReplicas::All => true,
            ThrottledReplicas::Pairs(pairs) => pairs.contains(&(partition, broker)),
        }
    }
}
