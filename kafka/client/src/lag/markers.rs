//! Lag that consists only of transaction markers.
//!
//! A consumer that commits the offset after its last record stays one marker short of the end for good. Burrow calls
//! that a fault. Here the lag keeps Kafka's value, but the partition counts as caught up.

use super::rules::{Reason, Status, Verdict};
use super::{GroupVerdict, Partition};
use crate::admin::groups::reset;
use crate::{Client, FetchFrom, FetchLimits};
use protocol::batch::iter_batches;
use std::time::Duration;

/// The largest lag that is checked for markers. Each producer whose transaction was still open leaves one.
pub const MARKERS_MAX: u64 = 4;

/// Room for that many markers. A broker returns the first batch of a response whatever the limit.
const FETCH_BYTES: i32 = 1024;

/// The last markers of an idle partition may be only in tiered storage.
const FETCH_TIMEOUT: Duration = Duration::from_secs(1);

impl Verdict {
    /// Whether it is worth a fetch to find out if this lag is only markers.
    #[must_use]
    pub fn may_be_due_to_markers(&self, lag: u64) -> bool {
        self.status != Status::Ok && lag <= MARKERS_MAX
    }

    /// Records that nothing but markers is left to read.
    pub fn discount_markers(&mut self) {
        (self.status, self.reason) = (Status::Ok, Reason::CaughtUp { lag: 0 });
    }
}

/// Corrects the verdict for `partitions`. A partition that cannot be fetched, for example without READ on its topic,
/// keeps its status.
pub fn discount(client: &mut Client, partitions: &[(String, i32, Partition)], group: &mut GroupVerdict) {
    let mut suspects = Vec::new();
    for ((topic, index, partition), (_, _, verdict)) in partitions.iter().zip(&mut group.partitions) {
        if let Some(last) = partition.window.commits().last()
            && verdict.may_be_due_to_markers(partition.current_lag)
        {
            let from = FetchFrom { topic, partition: *index, offset: last.offset };
            suspects.push((from, last.offset.saturating_add_unsigned(partition.current_lag), verdict));
        }
    }
    if suspects.is_empty() {
        return;
    }

    let places = Vec::from_iter(suspects.iter().map(|(from, ..)| (from.topic.to_owned(), from.partition)));
    let Ok(cluster) = reset::cluster_of(client, &places) else { return };
    let limits = FetchLimits { partition_max_bytes: FETCH_BYTES, ..FetchLimits::default() };
    for leader in cluster.brokers.iter().map(|broker| broker.id) {
        let is_led = |from: &FetchFrom<'_>| cluster.leader(from.topic, from.partition).is_ok_and(|id| id == leader);
        let led = Vec::from_iter(suspects.iter().map(|(from, ..)| *from).filter(is_led));
        if led.is_empty() {
            continue;
        }

        let _ = client.fetch_existing(leader, &led, &limits, FETCH_TIMEOUT, |fetched| {
            let suspect = suspects
                .iter_mut()
                .find(|(from, ..)| from.topic == fetched.topic && from.partition == fetched.partition);
            if let Some((_, end, verdict)) = suspect
                && has_only_markers(&fetched.records, *end)
            {
                verdict.discount_markers();
            }
        });
    }

    let worst = group.partitions.iter().map(|(_, _, verdict)| verdict.status).max();
    group.status = worst.unwrap_or(Status::Ok).min(Status::Err);
}

/// Whether the batches begin with markers that reach the offset `end`.
fn has_only_markers(batches: &[u8], end: i64) -> bool {
    let mut markers = iter_batches(batches).map_while(Result::ok).take_while(|batch| batch.is_control());
    markers.any(|batch| batch.next_offset() >= end)
}
