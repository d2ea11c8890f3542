//! A log's end offset over time, which gives a lower bound for how long a record has waited.

/// The most points that are kept for one log.
const POINTS_MAX: usize = 32;

/// Pairs of time and end offset, oldest first. The time is when that offset was first seen.
#[derive(Clone, Debug, Default)]
pub(super) struct EndOffsetHistory(Vec<(i64, i64)>);

impl EndOffsetHistory {
    pub(super) fn record(&mut self, now_ms: i64, end: i64) {
        // A log whose end offset has decreased was recreated or truncated, so the higher points are void.
        self.0.retain(|(_, seen)| *seen <= end);
        if self.latest() != Some(end) {
            thin(&mut self.0, POINTS_MAX, |(at_ms, _)| now_ms - at_ms);
            self.0.push((now_ms, end));
        }
    }

    pub(super) fn latest(&self) -> Option<i64> {
        self.0.last().map(|(_, end)| *end)
    }

    /// The end offset at time `ms`, or the oldest that is known.
    pub(super) fn at(&self, ms: i64) -> Option<i64> {
        self.0.iter().rfind(|(at_ms, _)| *at_ms <= ms).or(self.0.first()).map(|(_, end)| *end)
    }

    /// Whether the log was seen before it had the record at `offset`.
    pub(super) fn has_seen_arrive(&self, offset: i64) -> bool {
        self.0.first().is_some_and(|(_, end)| *end <= offset)
    }

    /// The time by which the record at `offset` had been appended; `None` if it has not been yet.
    pub(super) fn arrival_ms(&self, offset: i64) -> Option<i64> {
        self.0.iter().find(|(_, end)| *end > offset).map(|(at_ms, _)| *at_ms)
    }
}

/// Makes room for one more point if there are `count_max`. It removes the point whose neighbours are closest together
/// relative to its age, and never the oldest.
pub(super) fn thin<P>(points: &mut Vec<P>, count_max: usize, age: impl Fn(&P) -> i64) {
    let gap = |at: &usize| (age(&points[at - 1]) - age(&points[at + 1])) * 1024 / age(&points[*at]).max(1);
    if let Some(at) = (points.len() >= count_max).then(|| (1..points.len() - 1).min_by_key(gap)).flatten() {
        points.remove(at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimated_age_is_within_a_third_at_any_age() {
        let (mut ends, now) = (EndOffsetHistory::default(), 3_600);
        (0..=now).for_each(|second| ends.record(second * 1_000, second * 10));
        assert_eq!((ends.0.len(), ends.arrival_ms(now * 10)), (POINTS_MAX, None));
        for waited in [5, 60, 600, 3_000] {
            let estimate = now - ends.arrival_ms((now - waited) * 10 - 1).unwrap() / 1_000;
            assert!(estimate <= waited && estimate * 3 >= waited * 2, "{estimate} for {waited}");
        }
        ends.record(now * 1_000 + 1, 0);
        assert_eq!((ends.latest(), ends.at(0)), (Some(0), Some(0)));
    }
}
