//! The exponential backoffs between one replica's requests to the bucket.

use crate::io::Offset;

const DELAY_MS_MIN: u64 = 500;
const DELAY_MS_MAX: u64 = 30_000;

/// Times are monotonic milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backoff {
    delay_ms: u64,
    until_ms: u64,
}

impl Backoff {
    pub(super) fn until_ms(self) -> u64 {
        self.until_ms
    }

    /// Delays the next attempt. Returns true for the first of a series, which is worth logging. A long pause ends a series.
    pub(super) fn extend(&mut self, now_ms: u64) -> bool {
        let is_first = self.delay_ms == 0 || now_ms > self.until_ms + 2 * DELAY_MS_MAX;
        self.delay_ms = if is_first { DELAY_MS_MIN } else { (self.delay_ms * 2).min(DELAY_MS_MAX) };
        self.until_ms = now_ms + self.delay_ms;
        is_first
    }
}

/// Spaces out the reads of a manifest that does not yet cover a segment which is due for deletion.
///
/// Replicas roll at different offsets, so that segment may end in the leader's active one, which an idle partition never uploads.
/// The pauses of an idle log therefore grow without a limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct UploadWait {
    tiered_end: Offset,
    since_ms: u64,
    /// The time of the last read, and the log end offset then.
    last_read: (u64, Offset),
}

impl UploadWait {
    /// The state after a read at `now_ms`; `None` if it is too early for one.
    pub(super) fn next_read(wait: Option<Self>, tiered_end: Offset, log_end: Offset, now_ms: u64) -> Option<Self> {
        let last_read = (now_ms, log_end);
        let Some(wait) = wait.filter(|wait| wait.tiered_end == tiered_end) else {
            return Some(UploadWait { tiered_end, since_ms: now_ms, last_read });
        };

        let (read_ms, read_log_end) = wait.last_read;
        // An append may have sealed the leader's segment, so a long wait before it no longer counts.
        let earliest_ms = if log_end == read_log_end { 0 } else { now_ms.saturating_sub(2 * DELAY_MS_MAX) };
        let since_ms = wait.since_ms.max(earliest_ms);
        let pause_ms = (read_ms.saturating_sub(since_ms) / 2).max(DELAY_MS_MIN);
        (now_ms >= read_ms + pause_ms).then_some(UploadWait { tiered_end, since_ms, last_read })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_log_reads_its_manifest_ever_more_rarely() {
        const DAY_MS: u64 = 86_400_000;
        let (mut wait, mut read_count) = (None, 0);
        for now_ms in (0..100 * DAY_MS).step_by(300_000) {
            let next = UploadWait::next_read(wait, Offset(5), Offset(9), now_ms);
            read_count += usize::from(next.is_some());
            wait = next.or(wait);
        }
        assert!((20..30).contains(&read_count), "{read_count}");

        let now_ms = wait.unwrap().last_read.0 + DELAY_MS_MAX;
        for (tiered_end, log_end, is_due) in [(5, 9, false), (5, 10, true), (6, 9, true)] {
            assert_eq!(UploadWait::next_read(wait, Offset(tiered_end), Offset(log_end), now_ms).is_some(), is_due);
        }
    }

    #[test]
    fn the_delay_doubles_up_to_its_limit_and_starts_over_after_a_pause() {
        let mut backoff = Backoff::default();
        let attempts = [0; 8].map(|now_ms| (backoff.extend(now_ms), backoff.until_ms()));
        assert_eq!(attempts.map(|(_, until_ms)| until_ms), [500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]);
        assert_eq!(attempts.iter().filter(|(is_first, _)| *is_first).count(), 1);
        assert_eq!((backoff.extend(100_000), backoff.until_ms()), (true, 100_500));
    }
}
