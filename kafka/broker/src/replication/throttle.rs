//! Replication quotas for replicas outside the ISR (KIP-73). The rate applies to the whole broker: its shards share one meter for each
//! direction.

use crate::config::topic_settings::ThrottledReplicas;
use crate::metadata::MetadataImage;
use crate::quota::{Allowance, Kind};

/// A fetch may use the quota of this many milliseconds in advance. Producers' flushes queue behind its write, so
/// many small fetches delay them less.
const FETCH_INTERVAL_MS: u64 = 10;

/// The replication quota for one direction: as leader or as follower.
#[derive(Clone, Debug, Default)]
pub(crate) struct Throttle {
    /// `None` if there is no limit.
    allowance: Option<Allowance>,
}

impl Throttle {
    /// Applies the broker's configured rate or that of the running balancer job, whichever is lower.
    pub(crate) fn configure(&mut self, image: &MetadataImage, direction: Kind, now_ms: u64) {
        let configured = image.layers().broker_parsed(direction.key()).filter(|rate| *rate < i64::MAX.unsigned_abs());
        let rate = configured.into_iter().chain(image.job_throttle()).min();
        self.allowance = rate.map(|rate| {
            image.settings().security.meters.allowance((direction, None, None), rate.max(1) as f64, now_ms)
        });
    }

    /// When the quota allows the next transfer, in monotonic milliseconds.
    pub(crate) fn throttled_until_ms(&self) -> u64 {
        self.allowance.as_ref().map_or(0, Allowance::throttled_until_ms)
    }

    /// The size of the next fetch. It grows with the unused rate, so a long round trip does not lower the throughput.
    pub(crate) fn fetch_bytes(&self, now_ms: u64) -> i32 {
        self.allowance.as_ref().map_or(i32::MAX, |it| it.saved(now_ms + FETCH_INTERVAL_MS) as i32).max(1)
    }

    /// Counts transferred bytes against the quota.
    pub(crate) fn charge(&self, bytes: usize, now_ms: u64) {
        if let Some(allowance) = &self.allowance {
            allowance.charge(bytes as f64, now_ms);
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::resource::ResourceType;
    use crate::metadata::record::config;

    #[test]
    fn a_fetch_is_sized_by_the_unused_rate() {
        let record = config(ResourceType::Broker, "", Kind::ReplicationIn.key(), Some("1000000"));
        let mut throttle = Throttle::default();
        assert_eq!(throttle.fetch_bytes(1000), i32::MAX);

        throttle.configure(&MetadataImage::default().with(&[record], 1).unwrap(), Kind::ReplicationIn, 1000);
        throttle.charge(100_000, 1000);
        assert_eq!([1000, 1040, 9000].map(|now_ms| throttle.fetch_bytes(now_ms)), [10_000, 50_000, 100_000]);
    }

    #[test]
    fn shards_share_the_lower_of_both_rates() {
        for (configured, job) in [("1000", "rebalance throttle=5000"), ("5000", "rebalance throttle=1000")] {
            let records = [(Kind::ReplicationOut.key(), configured), (balancer::job::JOB, job)]
                .map(|(key, value)| config(ResourceType::Broker, "", key, Some(value)));
            let image = MetadataImage::default().with(&records, 2).unwrap();
            let mut shards = [Throttle::default(), Throttle::default()];
            shards.iter_mut().for_each(|shard| shard.configure(&image, Kind::ReplicationOut, 10_000));

            // The first second of the quota was unused, and covers a third of these bytes.
            shards[0].charge(3000, 10_000);
            assert_eq!(shards.map(|shard| shard.throttled_until_ms()), [12_000; 2]);
        }
    }
}
