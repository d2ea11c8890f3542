//! Decides where the backup's window starts. What has left the logs before that time is deleted.
//!
//! The window must outlast a wrong clock, which makes retention delete everything too. So it has a clock of its own, which
//! catches up with a jump at twice the speed of time. A cluster that was down for long keeps its restore points that way too.

use crate::metadata::MetadataImage;
use crate::metadata::backup::{PURGED_MS, PURGING_SINCE_MS, WINDOW_CLOCK_MS};

/// The start moves in so many steps per window, because each lists all restore points.
const STEPS_PER_WINDOW: u64 = 100;

/// The window at one restore point. Times are in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct WindowState {
    /// See [`WINDOW_CLOCK_MS`].
    pub(super) clock_ms: i64,
    /// See [`PURGED_MS`].
    pub(super) start_ms: i64,
}

impl WindowState {
    /// `None` before the first restore point.
    pub(super) fn stored(image: &MetadataImage) -> Option<WindowState> {
        let start_ms = image.backup_number(PURGED_MS)?;
        Some(WindowState { clock_ms: image.backup_number(WINDOW_CLOCK_MS)?, start_ms })
    }

    /// The window of a point that is taken `elapsed_ms` after the last one, by the monotonic clock.
    pub(super) fn next(image: &MetadataImage, taken_ms: i64, elapsed_ms: u64, window_ms: u64) -> WindowState {
        if image.backup_value(PURGING_SINCE_MS).is_some() {
            return WindowState { clock_ms: taken_ms, start_ms: taken_ms };
        }
        match WindowState::stored(image) {
            Some(last) => last.advance(taken_ms, elapsed_ms, window_ms),
            None => WindowState { clock_ms: taken_ms, start_ms: taken_ms.saturating_sub_unsigned(window_ms) },
        }
    }

    fn advance(self, taken_ms: i64, elapsed_ms: u64, window_ms: u64) -> WindowState {
        let clock_ms =
            taken_ms.clamp(self.clock_ms, self.clock_ms.saturating_add_unsigned(elapsed_ms.saturating_mul(2)));
        let wanted_ms = clock_ms.min(taken_ms).saturating_sub_unsigned(window_ms);

        // What a purge or a shorter window has given up does not come back.
        let is_due = wanted_ms >= self.start_ms.saturating_add_unsigned(window_ms / STEPS_PER_WINDOW);
        WindowState { clock_ms, start_ms: if is_due { wanted_ms } else { self.start_ms.min(taken_ms) } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_moves_in_steps_and_does_not_follow_a_jump_of_the_clock() {
        let last = WindowState { clock_ms: 50_000, start_ms: 40_000 };
        for (taken_ms, elapsed_ms, window_ms, expected) in [
            (50_090, 90, 10_000, (50_090, 40_000)),
            (50_100, 100, 10_000, (50_100, 40_100)),
            (90_000, 100, 10_000, (50_200, 40_200)),
            (45_000, 100, 10_000, (50_000, 40_000)),
            (1_000, 100, 10_000, (50_000, 1_000)),
            (50_100, 100, 20_000, (50_100, 40_000)),
            (50_100, 100, 0, (50_100, 50_100)),
        ] {
            let next = last.advance(taken_ms, elapsed_ms, window_ms);
            assert_eq!((next.clock_ms, next.start_ms), expected, "{taken_ms} {window_ms}");
        }
    }
}
