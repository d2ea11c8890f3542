//! Finds out whether a disk is slow and has capacity to spare, from the latency of its group commits. It does no I/O.
//!
//! Such a disk has *headroom*, which the [flush policy](crate::log::write::policy) spends on latency: it journals large group
//! commits too, and overlaps journal blocks. An acknowledgement then waits for one device write instead of two or three. That
//! pays until queueing adds half to the time of a write. Writing twice at most doubles it, so the limit must be lower than that.
//!
//! ```text
//!   no headroom ── a window without queueing, after the backoff ──▶ headroom
//!        ▲──────────────────── a window with queueing ─────────────────┘
//! ```

use crate::time::Mono;
use std::time::Duration;

/// A window lasts at least as long as the period of a cgroup's throttle, so that it includes a stall.
const WINDOW_MIN: Duration = Duration::from_millis(100);
const WINDOW_SAMPLES_MIN: u32 = 8;

/// The latency of a larger write depends on the bandwidth.
const BASELINE_BYTES_MAX: usize = 128 << 10;

/// The baseline is the fastest write since the last this many uncontended ones, or at most twice as many.
const BASELINE_SAMPLES: u32 = 4;

/// Spending the headroom may itself saturate the disk. The backoff grows while that recurs, since each attempt costs a stall.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(64);

/// Headroom that has lasted this long resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(10);

/// A write that makes a group commit durable by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SyncedWrite {
    JournalBlock,
    Segment,
}

impl SyncedWrite {
    /// The most device writes in sequence that it needs. The file system commits its own journal for a segment's new blocks.
    fn device_writes_max(self) -> u32 {
        match self {
            SyncedWrite::JournalBlock => 1,
            SyncedWrite::Segment => 3,
        }
    }
}

/// A completed write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    pub(crate) kind: SyncedWrite,
    pub(crate) bytes: usize,
    pub(crate) latency: Duration,
    /// No other group commit or write-back was in flight when it began.
    pub(crate) is_uncontended: bool,
}

impl Sample {
    /// A lower bound for the latency of one device write.
    fn device_latency(&self) -> Duration {
        self.latency / self.kind.device_writes_max()
    }
}

/// The latency of the disk without a queue. It falls at once, and rises only on the evidence of uncontended writes.
#[derive(Debug, Default)]
struct Baseline {
    /// The fastest write of the previous period, and of the current one.
    fastest: [Option<Sample>; 2],
    uncontended_count: u32,
}

impl Baseline {
    fn observe(&mut self, sample: Sample) {
        let is_evidence = sample.is_uncontended && sample.bytes <= BASELINE_BYTES_MAX;
        let rival = if is_evidence { self.fastest[1] } else { self.get() };
        if rival.map_or(is_evidence, |rival| sample.latency < rival.latency) {
            self.fastest[1] = Some(sample);
        }

        self.uncontended_count += u32::from(is_evidence);
        if self.uncontended_count == BASELINE_SAMPLES {
            *self = Baseline { fastest: [self.fastest[1], None], uncontended_count: 0 };
        }
    }

    fn get(&self) -> Option<Sample> {
        self.fastest.into_iter().flatten().min_by_key(|sample| sample.latency)
    }
}

#[derive(Debug, Default)]
struct Window {
    began: Mono,
    samples: u32,
    /// The sum of the samples' [`Sample::device_latency`].
    busy: Duration,
}

#[derive(Debug)]
pub(crate) struct Headroom {
    /// A disk with faster writes has none: the wait that it would save is not worth writing twice.
    slow_write: Duration,
    baseline: Baseline,
    window: Window,
    /// Since when the disk has had headroom.
    since: Option<Mono>,
    backoff: Duration,
    retry_at: Mono,
}

impl Headroom {
    pub(crate) fn new(slow_write: Duration) -> Headroom {
        let (baseline, window) = Default::default();
        Headroom { slow_write, baseline, window, since: None, backoff: Duration::ZERO, retry_at: Mono(0) }
    }

    /// The latency of one write, if the disk has headroom.
    pub(crate) fn write_latency(&self) -> Option<Duration> {
        self.since.and(self.baseline.get()).map(|sample| sample.device_latency())
    }

    pub(crate) fn observe(&mut self, now: Mono, sample: Sample) {
        self.baseline.observe(sample);
        self.window.samples += 1;
        self.window.busy += sample.device_latency();
        let length = now.since(self.window.began);
        if length < WINDOW_MIN || self.window.samples < WINDOW_SAMPLES_MIN {
            return;
        }

        let window = std::mem::replace(&mut self.window, Window { began: now, ..Window::default() });
        let Some(baseline) = self.baseline.get() else { return };
        // A slow write on a disk that is mostly idle is an outlier, not a queue.
        let is_queueing = 2 * window.busy > 3 * baseline.latency * window.samples && window.busy > length / 2;
        match self.since {
            _ if baseline.device_latency() < self.slow_write => self.since = None,
            Some(since) if is_queueing => self.back_off(now, since),
            None if !is_queueing && now >= self.retry_at => self.since = Some(now),
            Some(_) | None => {}
        }
    }

    fn back_off(&mut self, now: Mono, since: Mono) {
        let was_stable = now.since(since) >= STABLE_AFTER;
        self.backoff = if was_stable { BACKOFF_MIN } else { (4 * self.backoff).clamp(BACKOFF_MIN, BACKOFF_MAX) };
        (self.since, self.retry_at) = (None, now + self.backoff);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONE: Sample =
        Sample { kind: SyncedWrite::JournalBlock, bytes: 4096, latency: Duration::ZERO, is_uncontended: true };
    const CONTENDED: Sample = Sample { is_uncontended: false, ..LONE };

    struct Disk {
        headroom: Headroom,
        now: Mono,
    }

    impl Disk {
        fn new() -> Disk {
            Disk { headroom: Headroom::new(Duration::from_micros(500)), now: Mono(0) }
        }

        fn write(&mut self, sample: Sample, latency_us: u64) -> bool {
            let latency = Duration::from_micros(latency_us);
            self.now = self.now + latency;
            self.headroom.observe(self.now, Sample { latency, ..sample });
            self.headroom.write_latency().is_some()
        }

        /// Writes back to back for 400 ms, and returns whether it ends with headroom.
        fn load(&mut self, sample: Sample, latency_us: u64) -> bool {
            (0..400_000 / latency_us).map(|_| self.write(sample, latency_us)).fold(false, |_, last| last)
        }
    }

    #[test]
    fn only_a_slow_disk_has_headroom_and_its_speed_may_change() {
        let mut disk = Disk::new();
        assert_eq!([200, 1_500, 200].map(|us| disk.load(LONE, us)), [false, true, false]);

        let segment = Sample { kind: SyncedWrite::Segment, ..LONE };
        assert_eq!([900, 3_000].map(|us| disk.load(segment, us)), [false, true]);
    }

    #[test]
    fn a_queue_or_a_large_write_is_not_mistaken_for_a_slow_disk() {
        let mut disk = Disk::new();
        assert!(!disk.load(CONTENDED, 5_000));
        assert!(!disk.load(Sample { bytes: 1 << 20, ..LONE }, 5_000));

        assert!(disk.load(LONE, 1_000));
        assert!(disk.load(CONTENDED, 1_400));
        assert!((0..100).all(|_| !disk.load(CONTENDED, 1_600)));
        assert!(disk.load(CONTENDED, 1_000));
    }

    #[test]
    fn an_outlier_on_an_idle_disk_keeps_the_headroom() {
        let mut disk = Disk::new();
        assert!(disk.load(LONE, 1_000));
        for latency_us in [1_000, 1_000, 1_000, 30_000].repeat(20) {
            disk.now = disk.now.plus_millis(50);
            assert!(disk.write(LONE, latency_us));
        }
    }

    #[test]
    fn a_disk_that_is_saturated_by_spending_its_headroom_is_rarely_tried_again() {
        let mut disk = Disk::new();
        let (mut has_headroom, mut attempts) = (disk.load(LONE, 1_000), 0);
        while disk.now < Mono(0).plus_millis(200_000) {
            let before = has_headroom;
            has_headroom = disk.write(CONTENDED, if before { 3_000 } else { 1_000 });
            attempts += u32::from(has_headroom && !before);
        }
        // After 0.25, 1, 4, 16, 64 and 64 s.
        assert_eq!(attempts, 6);
    }
}
