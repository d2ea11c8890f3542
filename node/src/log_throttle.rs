//! Limits the rate of log lines that clients can cause. Otherwise a client that reconnects thousands of times per
//! second could cost a shard CPU and fill the disk.

use engine::time::Mono;
use std::fmt;

/// How many such lines one shard writes per second.
const LINES_PER_SECOND: u32 = 10;

/// The rate limiter of one shard.
#[derive(Debug, Default)]
pub struct LogThrottle {
    /// The second that `lines` counts.
    second: u64,
    lines: u32,
    /// The events suppressed since the last line.
    suppressed: u64,
}

impl LogThrottle {
    /// Returns the suffix for an event's line, or `None` if the line must be suppressed.
    pub fn admit(&mut self, now: Mono) -> Option<Suppressed> {
        let second = now.0 / 1_000_000_000;
        if second != self.second {
            (self.second, self.lines) = (second, 0);
        }
        if self.lines >= LINES_PER_SECOND {
            self.suppressed += 1;
            return None;
        }
        self.lines += 1;
        Some(Suppressed(std::mem::take(&mut self.suppressed)))
    }
}

/// The number of suppressed events, displayed as the suffix of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suppressed(u64);

impl fmt::Display for Suppressed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => Ok(()),
            count => write!(f, " (and {count} more suppressed)"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_limited_and_the_suppressed_lines_are_counted() {
        let mut log = LogThrottle::default();
        let mut written = Vec::new();
        for event in 0..1000 {
            let now = Mono(5_000_000_000).plus_millis(event * 2);
            written.extend(log.admit(now).map(|suppressed| (event, suppressed.0)));
        }
        assert_eq!(written.len(), 20);
        assert_eq!((written[9], written[10], written[11]), ((9, 0), (500, 490), (501, 0)));
    }
}
