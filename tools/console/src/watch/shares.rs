//! The progress of share groups. They commit nothing to `__consumer_offsets`, so each round samples their start
//! offsets, and the lag rules treat a sample as a commit.

use super::round::{BURROW_INTERVAL_MS, GROUPS_PER_REQUEST, TopicPartition};
use client::Client;
use client::admin::groups::share::{self, Offsets};
use client::lag::{Commit, Window};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// A share group as ListGroups reports it.
pub(super) struct Listed {
    pub(super) id: String,
    pub(super) coordinator: i32,
    pub(super) has_members: bool,
}

/// The samples of one group.
#[derive(Default)]
pub(super) struct Samples {
    pub(super) windows: BTreeMap<TopicPartition, Arc<Window>>,
    /// The lag that this round's response reported. It excludes records that were acknowledged out of order.
    pub(super) lags: HashMap<TopicPartition, u64>,
}

/// Adds a sample to each listed group, and drops the others. A failed request leaves the earlier samples, and does not
/// fail the round.
pub(super) fn sample(all: &mut HashMap<String, Samples>, client: &mut Client, listed: &[Listed], slots: usize) {
    let mut before = std::mem::take(all);
    for part in listed.chunk_by(|a, b| a.coordinator == b.coordinator).flat_map(|it| it.chunks(GROUPS_PER_REQUEST)) {
        let ids = Vec::from_iter(part.iter().map(|it| it.id.as_str()));
        let mut described = share::offsets_on(client, part[0].coordinator, &ids).unwrap_or_default();

        for group in part {
            let mut samples = before.remove(&group.id).unwrap_or_default();
            samples.lags.clear();
            if let Some(Ok(offsets)) = described.remove(&group.id) {
                samples.add(group, offsets, slots, crate::now_ms());
            }
            all.insert(group.id.clone(), samples);
        }
    }
}

impl Samples {
    fn add(&mut self, group: &Listed, offsets: Offsets, slots: usize, now_ms: i64) {
        let mut before = std::mem::take(&mut self.windows);
        for ((topic, partition), start) in offsets {
            let topic_partition: TopicPartition = (topic.into(), partition);
            let window = before.remove(&topic_partition);
            let Ok(Some(start)) = start else {
                self.windows.extend(window.filter(|_| start.is_err()).map(|window| (topic_partition, window)));
                continue;
            };

            // A client can set any start offset, and the rules subtract offsets.
            let (offset, lag) = (start.offset.min(i64::MAX / 2), start.lag.map(i64::unsigned_abs));
            let mut window = window.unwrap_or_else(|| Arc::new(Window::new(slots, BURROW_INTERVAL_MS)));
            // As with auto-commit, only a group with members repeats an offset. That distinguishes STALL from STOP.
            if group.has_members || window.commits().last().is_none_or(|last| last.offset != offset) {
                Arc::make_mut(&mut window).push(Commit { offset, timestamp_ms: now_ms, lag });
            }
            self.lags.extend(lag.map(|lag| (topic_partition.clone(), lag)));
            self.windows.insert(topic_partition, window);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::admin::groups::share::StartOffset;
    use client::lag::Partition;
    use client::lag::rules::{Status, Tolerance, evaluate};

    #[test]
    fn a_backlog_that_does_not_shrink_is_stalled_or_stopped() {
        for (has_members, per_second, expect) in
            [(true, 1, Status::Ok), (true, 0, Status::Stall), (false, 0, Status::Stop)]
        {
            let (group, mut samples) = (Listed { id: "g".into(), coordinator: 1, has_members }, Samples::default());
            for second in 0..=100 {
                let offset = second * per_second;
                let start = StartOffset { offset, leader_epoch: None, lag: Some(1000 - offset) };
                samples.add(&group, [(("t".into(), 0), Ok(Some(start)))].into(), 10, second * 1000);
            }

            let (topic_partition, window) = samples.windows.pop_first().unwrap();
            let partition = Partition {
                window: Window::clone(&window),
                broker_offsets: vec![1000],
                current_lag: samples.lags[&topic_partition],
            };
            assert_eq!(evaluate(&partition, 100_000, Tolerance::default()).status, expect);
        }
    }
}
