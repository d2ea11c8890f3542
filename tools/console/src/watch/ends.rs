//! A log's end offset over time, which gives a lower bound for how long a record has waited.

/// Points that are kept of one log.
const POINTS_MAX: usize = 32;

/// Each end with the first moment at which it was seen, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Ends(Vec<(i64, i64)>);

impl Ends {
    pub(super) fn note(&mut self, now_ms: i64, end: i64) {
        // A log that has shrunk is another one, or was cut.
        self.0.retain(|(_, seen)| *seen <= end);
        if self.now() != Some(end) {
            thin(&mut self.0, POINTS_MAX, |(at_ms, _)| now_ms - at_ms);
            self.0.push((now_ms, end));
        }
    }

    pub(super) fn now(&self) -> Option<i64> {
        self.0.last().map(|(_, end)| *end)
    }

    /// At that moment, or at the first that is known.
    pub(super) fn at(&self, ms: i64) -> Option<i64> {
        self.0.iter().rfind(|(at_ms, _)| *at_ms <= ms).or(self.0.first()).map(|(_, end)| *end)
    }

    /// Whether the log was seen before it had the record at `offset`.
    pub(super) fn has_seen_arrive(&self, offset: i64) -> bool {
        self.0.first().is_some_and(|(_, end)| *end <= offset)
    }

    /// By when the record at `offset` was there; `None` if it is not yet.
    pub(super) fn arrival_ms(&self, offset: i64) -> Option<i64> {
        self.0.iter().find(|(_, end)| *end > offset).map(|(at_ms, _)| *at_ms)
    }
}

/// Makes room for one more among `most` points: that one goes whose neighbours are closest for its age. The oldest stays.
pub(super) fn thin<P>(points: &mut Vec<P>, most: usize, age: impl Fn(&P) -> i64) {
    let gap = |at: &usize| (age(&points[at - 1]) - age(&points[at + 1])) * 1024 / age(&points[*at]).max(1);
    if let Some(at) = (points.len() >= most).then(|| (1..points.len() - 1).min_by_key(gap)).flatten() {
        points.remove(at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_known_within_a_third_however_long_it_is() {
        let (mut ends, now) = (Ends::default(), 3_600);
        (0..=now).for_each(|second| ends.note(second * 1_000, second * 10));
        assert_eq!((ends.0.len(), ends.arrival_ms(now * 10)), (POINTS_MAX, None));
        for waited in [5, 60, 600, 3_000] {
            let told = now - ends.arrival_ms((now - waited) * 10 - 1).unwrap() / 1_000;
            assert!(told <= waited && told * 3 >= waited * 2, "{told} for {waited}");
        }
        ends.note(now * 1_000 + 1, 0);
        assert_eq!((ends.now(), ends.at(0)), (Some(0), Some(0)));
    }
}
