//! Detects a partition whose uploads do not keep up, whatever the cause. No request need fail for that.

/// A backlog is reported if it has not shrunk in this time.
const WINDOW_MS: u64 = 600_000;

/// The sealed segments that waited for their upload at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Backlog {
    /// In monotonic milliseconds.
    since_ms: u64,
    size_bytes: u64,
    /// The end of the last of those segments.
    end: i64,
}

impl Backlog {
    pub(super) fn new(now_ms: u64, size_bytes: u64, end: i64) -> Backlog {
        Backlog { since_ms: now_ms, size_bytes, end }
    }

    /// The backlog that later ones are compared with. A busy partition always has one, but clears each within the window. The
    /// history of a long log takes longer, but shrinks.
    pub(super) fn advance(self, current: Backlog, tiered_end: i64) -> Backlog {
        let has_recovered = match self.growing_since_ms(current.since_ms) {
            None => tiered_end >= self.end,
            Some(_) => current.size_bytes < self.size_bytes,
        };
        if has_recovered { current } else { self }
    }

    /// Since when it has lasted, if that is too long.
    pub(super) fn growing_since_ms(self, now_ms: u64) -> Option<u64> {
        (now_ms >= self.since_ms + WINDOW_MS).then_some(self.since_ms)
    }

    /// When it must be compared again, even if the partition does not change.
    pub(super) fn due_ms(self) -> u64 {
        self.since_ms + WINDOW_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_backlog_that_neither_clears_nor_shrinks_is_reported() {
        // An offset is a byte. The rates are per minute, and it is compared once per minute.
        for (initial, produced, uploaded, expected) in
            [(5, 10, 10, false), (9_000, 10, 20, false), (5, 0, 0, true), (5, 20, 10, true)]
        {
            let mut backlog = Backlog::new(0, initial as u64, initial);
            let reported = (1..60).find(|minute| {
                let (now_ms, end, tiered_end) =
                    (*minute as u64 * 60_000, initial + produced * minute, uploaded * minute);
                backlog = backlog.advance(Backlog::new(now_ms, (end - tiered_end) as u64, end), tiered_end);
                backlog.growing_since_ms(now_ms).is_some()
            });
            assert_eq!(reported.is_some(), expected, "{initial} {produced} {uploaded}: {reported:?}");
        }
    }
}
