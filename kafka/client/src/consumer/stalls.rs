//! Reports partitions that cannot be read. The consumer keeps retrying, since a failover or a repair may help.

use super::assign::PartitionKey;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A leader change completes within this time, and is not worth a notice.
const NOTICE_DELAY: Duration = Duration::from_secs(3);
const NOTICE_INTERVAL: Duration = Duration::from_secs(60);
/// The pause between attempts once a stall lasts. The leader logs each failed read.
const BACKOFF: Duration = Duration::from_secs(1);
/// The most partitions that one report names. A dead broker may have led thousands.
const REPORTED_MAX: usize = 5;

#[derive(Default)]
pub(super) struct Stalls(BTreeMap<PartitionKey, Stall>);

struct Stall {
    reason: String,
    began: Instant,
    last_failed: Instant,
    report_at: Instant,
    is_reported: bool,
}

impl Stalls {
    /// An attempt to read the partition has failed.
    pub(super) fn fail(&mut self, place: &PartitionKey, reason: String, now: Instant) {
        let first = Stall {
            reason: String::new(),
            began: now,
            last_failed: now,
            report_at: now + NOTICE_DELAY,
            is_reported: false,
        };
        let stall = self.0.entry(place.clone()).or_insert(first);
        (stall.reason, stall.last_failed) = (reason, now);
    }

    /// Whether a partition has been failing for most of a consumer's `timeout`, unlike in a leader change just before
    /// its end.
    pub(super) fn has_lasted(&self, timeout: Duration) -> bool {
        self.0.values().any(|it| it.began.elapsed() >= NOTICE_DELAY.min(timeout / 2))
    }

    /// Whether the partition is left out of fetches for now, so that it does not hold up the others.
    pub(super) fn is_backing_off(&self, place: &PartitionKey) -> bool {
        self.0
            .get(place)
            .is_some_and(|it| it.last_failed >= it.began + NOTICE_DELAY && it.last_failed.elapsed() < BACKOFF)
    }

    /// Ends a partition's stall. Returns a notice if the stall had been reported.
    pub(super) fn end(&mut self, place: &PartitionKey) -> Option<String> {
        self.0
            .remove(place)
            .filter(|stall| stall.is_reported)
            .map(|_| format!("{}-{} is readable again", place.0, place.1))
    }

    /// The notices that are due. `offset_of` is `None` for a partition that is no longer read.
    pub(super) fn poll(&mut self, now: Instant, offset_of: impl Fn(&PartitionKey) -> Option<i64>) -> Vec<String> {
        let (mut notices, mut unnamed) = (Vec::new(), 0);
        self.0.retain(|place @ (topic, partition), stall| {
            let Some(offset) = offset_of(place) else { return false };
            if now < stall.report_at {
                return true;
            }

            stall.report_at = now + NOTICE_INTERVAL;
            if notices.len() < REPORTED_MAX {
                stall.is_reported = true;
                notices.push(format!("{topic}-{partition} cannot be read at offset {offset}: {}", stall.reason));
            } else {
                unnamed += 1;
            }
            true
        });
        notices.extend((unnamed > 0).then(|| format!("further partitions that cannot be read: {unnamed}")));
        notices
    }

    /// Makes all unreported stalls due at once, because the consumer is about to stop.
    pub(super) fn report_now(&mut self, now: Instant) {
        self.0.values_mut().filter(|stall| !stall.is_reported).for_each(|stall| stall.report_at = now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_failure_is_reported_and_not_at_every_retry() {
        let (mut stalls, place, start) = (Stalls::default(), ("t".to_owned(), 0), Instant::now());
        stalls.fail(&place, "moved".to_owned(), start);
        assert_eq!(stalls.end(&place), None);

        let counts = [0, 2, 3, 4, 63].map(|seconds| {
            let now = start + Duration::from_secs(seconds);
            stalls.fail(&place, "corrupt".to_owned(), now);
            stalls.poll(now, |_| Some(7)).len()
        });
        assert_eq!(counts, [0, 0, 1, 0, 1]);
        assert_eq!(stalls.end(&place).unwrap(), "t-0 is readable again");
    }
}
