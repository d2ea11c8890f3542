//! The watchdog that probes a node's log directories.
//!
//! Every second the watchdog writes and flushes a few bytes in each log directory. This test write, the *probe*, finds
//! a failed, full or hanging disk even when its partitions are idle. The result reaches all shards with the
//! [image](crate::metadata::MetadataImage::health).

use super::disk_forecast::DiskForecast;
use crate::io::Timer;
use crate::log_dirs::{DirId, LogDir, Volume};
use crate::metadata::health::FREE_STEP_PERCENT;
pub use crate::metadata::health::{DirHealth, NodeHealth};

const PROBE_INTERVAL_MS: u64 = 1_000;
/// The interval after a failed probe.
const PROBE_RETRY_MS: u64 = 250;
/// A directory whose probes have failed for this long is offline until a restart.
const FAILED_AFTER_MS: u64 = 2_000;
/// The shortest probe interval, which applies while a volume fills quickly.
const PROBE_INTERVAL_MS_MIN: u64 = 50;
/// A disk whose probes take this long is slow.
const SLOW_MS: u64 = 400;
const WARN_AGAIN_MS: u64 = 60_000;
/// A disk hangs if for this long neither the probe completes nor any flush that it may be queued behind.
const HANGING_AFTER_MS: u64 = 5_000;
/// The reserve is this fraction of a volume, up to [`RESERVE_BYTES_MAX`]. It leaves room for metadata, offsets and markers.
const RESERVE_DIVISOR: u64 = 50;
const RESERVE_BYTES_MAX: u64 = 256 << 20;

impl Volume {
    /// The reserved space. With less free space than this, the volume's partitions reject produce requests.
    #[doc(hidden)]
    pub fn reserve_bytes(&self) -> u64 {
        (self.total_bytes / RESERVE_DIVISOR).min(RESERVE_BYTES_MAX)
    }
}

/// The result of one probe.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Probed {
    /// The write is durable, on a volume of this size.
    Written(Volume),
    /// The volume or quota has no space.
    NoSpace,
    /// The process is short of descriptors or memory, which says nothing about the disk.
    Inconclusive,
    /// The I/O error.
    Failed(String),
    /// The directory was unmounted, moved or deleted, and the text says how that was detected. Its path may still
    /// accept writes.
    Gone(String),
}

/// Calling order: [`Watchdog::poll`] until it returns `None`, and [`Watchdog::probed`] once for each directory that it returned.
#[derive(Debug)]
pub(crate) struct Watchdog {
    dirs: Vec<Watched>,
    /// When a flush last completed in a disk queue that the probes share.
    pub(crate) flushed_ms: u64,
}

#[derive(Debug, Default)]
struct Watched {
    path: String,
    health: DirHealth,
    /// When the next probe starts or, while one is in flight, when it counts as hanging. `u64::MAX` for never.
    due_ms: u64,
    /// When the probe in flight began.
    began_ms: Option<u64>,
    /// The recent peak of the probes' latency. Each faster probe reduces it by a quarter.
    latency_ms: u64,
    /// The number of consecutive slow probes, and when to log the next warning.
    slow_count: u32,
    warn_ms: u64,
    /// The free bytes at the last probe, and its time.
    last_free: (u64, u64),
    /// See [`NodeHealth::free_percents`].
    free_percent: Option<u8>,
    /// Estimates when the free space will have shrunk to the reserve.
    forecast: DiskForecast,
    /// When the current run of failed probes began.
    failing_since_ms: Option<u64>,
    /// See [`Watchdog::record_dir_presence`].
    is_gone: bool,
}

impl Watchdog {
    /// Directories that were offline at startup are not probed.
    pub(crate) fn new(dirs: &[LogDir], now_ms: u64) -> Watchdog {
        let watched = |dir: &LogDir| Watched {
            path: dir.path.clone(),
            due_ms: if dir.is_offline { u64::MAX } else { now_ms },
            last_free: (0, now_ms),
            ..Watched::default()
        };
        Watchdog { dirs: dirs.iter().map(watched).collect(), flushed_ms: 0 }
    }

    pub(crate) fn dirs(&self) -> impl Iterator<Item = DirHealth> {
        self.dirs.iter().map(|dir| dir.health)
    }

    /// The health of a node as far as its disks decide it.
    pub(crate) fn health(&self) -> NodeHealth {
        let is_slow = self.dirs.iter().any(|dir| dir.latency_ms >= SLOW_MS);
        let free_percents = self.dirs.iter().filter(|_| self.dirs.len() > 1).map(|dir| dir.free_percent).collect();
        let is_dir_gone = self.dirs.iter().any(|dir| dir.is_gone);
        NodeHealth { dirs: self.dirs().collect(), free_percents, is_slow, is_dir_gone, ..NodeHealth::default() }
    }

    /// How long a flush takes in the slowest directory. A probe in flight counts with its age.
    pub(crate) fn latency_ms(&self, now_ms: u64) -> u64 {
        let latency_ms = |dir: &Watched| dir.latency_ms.max(now_ms - dir.began_ms.unwrap_or(now_ms));
        self.dirs.iter().map(latency_ms).max().unwrap_or(0)
    }

    /// The time until the first directory rejects produce requests, at its recent growth rate.
    pub(crate) fn full_in_ms(&self) -> Option<u64> {
        let full_in_ms = |dir: &Watched| match dir.health {
            DirHealth::Full => Some(0),
            DirHealth::Failed => None,
            DirHealth::Healthy | DirHealth::Hanging => dir.forecast.full_in_ms(),
        };
        self.dirs.iter().filter_map(full_in_ms).min()
    }

    /// The next directory to probe.
    pub(crate) fn poll(&mut self, timer: &mut Timer) -> Option<DirId> {
        for (id, dir) in (0..).zip(&mut self.dirs) {
            if !timer.is_due(dir.due_ms) {
                continue;
            }
            if dir.began_ms.is_none() {
                (dir.began_ms, dir.due_ms) = (Some(timer.now_ms), timer.after(HANGING_AFTER_MS));
                return Some(DirId(id));
            }

            // Flushes still complete, so the disk is saturated rather than hanging.
            dir.due_ms = self.flushed_ms + HANGING_AFTER_MS;
            if !timer.is_due(dir.due_ms) {
                continue;
            }

            dir.due_ms = u64::MAX;
            if !marks::injected_bug!("node: keep leading on a hanging disk") {
                dir.health = DirHealth::Hanging;
                tracing::error!(
                    "log directory {} hangs: a flush has not completed in {HANGING_AFTER_MS} ms. Writes to its partitions \
                     wait, or fail over to other brokers, until the disk responds",
                    dir.path
                );
            }
        }
        None
    }

    /// In a single-node cluster, records whether the probe has found the directory. While a directory is missing, its
    /// logs look corrupt, and must not be reported as such.
    pub(crate) fn record_dir_presence(&mut self, id: DirId, result: &Probed) {
        let Some(dir) = self.dirs.get_mut(usize::from(id.0)) else { return };
        match result {
            Probed::Gone(_) if !dir.is_gone => {
                dir.is_gone = true;
                tracing::error!(
                    "log directory {} has vanished, so its records cannot be read. Stop the node, put the directory back, and \
                     start it. Do not discard records that are reported as damaged meanwhile",
                    dir.path
                );
            }
            Probed::Written(_) => dir.is_gone = false,
            _ => {}
        }
    }

    /// Returns how long the probe took, in milliseconds.
    pub(crate) fn probed(&mut self, id: DirId, result: &Probed, now_ms: u64) -> Option<u64> {
        let dir = self.dirs.get_mut(usize::from(id.0))?;
        let latency_ms = now_ms - dir.began_ms.take()?;
        dir.due_ms = now_ms + PROBE_INTERVAL_MS;
        dir.note_latency(latency_ms, now_ms);

        let (was_full, path) = (dir.health == DirHealth::Full, &dir.path);
        let is_full = match result {
            Probed::Written(volume) => {
                let reserve = volume.reserve_bytes();
                let percent = (u128::from(volume.usable_bytes) * 100).checked_div(volume.total_bytes.into());
                dir.free_percent = percent.map(|it| it.min(100) as u8 / FREE_STEP_PERCENT * FREE_STEP_PERCENT);
                dir.forecast.record(volume.usable_bytes.saturating_sub(reserve), now_ms);

                // The next probe comes before half of the free space is gone, so that fast producers do not overrun the reserve.
                let (free_before, then_ms) = std::mem::replace(&mut dir.last_free, (volume.usable_bytes, now_ms));
                let used = free_before.saturating_sub(volume.usable_bytes);
                if let Some(ms) = (volume.usable_bytes / 2).saturating_mul(now_ms - then_ms).checked_div(used) {
                    dir.due_ms = now_ms + ms.clamp(PROBE_INTERVAL_MS_MIN, PROBE_INTERVAL_MS);
                }

                // A full directory counts as healthy again only with twice the reserve free, so that its state does not
                // flap.
                volume.usable_bytes < if was_full { 2 * reserve } else { reserve }
            }
            Probed::NoSpace => true,
            Probed::Inconclusive => was_full,
            Probed::Failed(error) | Probed::Gone(error) => {
                dir.due_ms = now_ms + PROBE_RETRY_MS;
                if now_ms >= *dir.failing_since_ms.get_or_insert(now_ms) + FAILED_AFTER_MS {
                    tracing::error!(
                        "log directory {path} is offline: {error}. Repair or replace the disk, then restart"
                    );
                    (dir.health, dir.due_ms, dir.latency_ms) = (DirHealth::Failed, u64::MAX, 0);
                }
                return Some(latency_ms);
            }
        };

        let health = if is_full { DirHealth::Full } else { DirHealth::Healthy };
        if health != dir.health && is_full {
            tracing::warn!(
                "log directory {path} is nearly full: its partitions refuse producers. Free space, or lower retention"
            );
        } else if health != dir.health {
            tracing::info!("log directory {path} is healthy again");
        }
        (dir.health, dir.failing_since_ms) = (health, None);
        Some(latency_ms)
    }
}

impl Watched {
    fn note_latency(&mut self, latency_ms: u64, now_ms: u64) {
        // The length of a hang says nothing about the disk afterwards.
        self.latency_ms = latency_ms.min(HANGING_AFTER_MS).max(self.latency_ms * 3 / 4);
        self.slow_count = if latency_ms < SLOW_MS { 0 } else { self.slow_count.saturating_add(1) };
        if self.slow_count >= 3 && now_ms >= self.warn_ms {
            self.warn_ms = now_ms + WARN_AGAIN_MS;
            tracing::warn!(
                "the disk of log directory {} is slow: a flush took {latency_ms} ms. Writes and elections wait for it; check \
                 its load and health",
                self.path
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn free(usable_bytes: u64) -> Probed {
        Probed::Written(Volume { total_bytes: 5_000, usable_bytes })
    }

    /// Completes each probe with the given latency and result, and lists every change of state.
    fn states(probes: &[(u64, Probed)]) -> Vec<DirHealth> {
        let mut watchdog = Watchdog::new(&[LogDir { path: "/data".into(), is_offline: false }], 0);
        let (mut probes, mut in_flight, mut seen) = (probes.iter(), None, Vec::new());
        for now_ms in (0..30_000).step_by(10) {
            if watchdog.poll(&mut Timer { now_ms, wake_ms: u64::MAX }).is_some() {
                let Some((takes_ms, result)) = probes.next() else { break };
                in_flight = Some((now_ms + takes_ms, result));
            }
            if let Some((_, result)) = in_flight.take_if(|(done_ms, _)| *done_ms <= now_ms) {
                watchdog.probed(DirId(0), result, now_ms);
            }
            seen.extend(watchdog.dirs());
        }
        seen.dedup();
        seen
    }

    #[test]
    fn a_slow_disk_is_healthy_and_a_hanging_one_recovers() {
        use DirHealth::*;
        assert_eq!(states(&[(4_900, free(900)), (4_900, free(900))]), [Healthy]);
        assert_eq!(states(&[(9_000, free(900))]), [Healthy, Hanging, Healthy]);
    }

    #[test]
    fn a_probe_that_waits_behind_other_flushes_does_not_hang() {
        let mut watchdog = Watchdog::new(&[LogDir { path: "/data".into(), is_offline: false }], 0);
        let hangs = [(0, 0), (6_000, 4_000), (12_000, 10_000), (15_000, 10_000)].map(|(now_ms, flushed_ms)| {
            watchdog.flushed_ms = flushed_ms;
            watchdog.poll(&mut Timer { now_ms, wake_ms: u64::MAX });
            watchdog.health().has(DirHealth::Hanging)
        });
        assert_eq!(hangs, [false, false, false, true]);
    }

    #[test]
    fn a_volume_that_fills_quickly_is_probed_sooner() {
        let mut watchdog = Watchdog::new(&[LogDir { path: "/data".into(), is_offline: false }], 0);
        for (now_ms, bytes) in [(0, 1_400), (1_000, 400)] {
            watchdog.poll(&mut Timer { now_ms, wake_ms: u64::MAX });
            watchdog.probed(DirId(0), &free(bytes), now_ms);
        }
        assert_eq!(watchdog.dirs[0].due_ms, 1_200);
    }

    #[test]
    fn a_disk_is_full_below_its_reserve_until_twice_that_is_free() {
        use DirHealth::*;
        assert_eq!(states(&[100, 99, 199].map(|bytes| (0, free(bytes)))), [Healthy, Full]);
        assert_eq!(states(&[(0, Probed::NoSpace), (0, Probed::Inconclusive), (0, free(200))]), [Full, Healthy]);
    }

    #[test]
    fn only_persistent_errors_take_a_directory_offline_and_it_stays_offline() {
        use DirHealth::*;
        let errors = |count| [vec![(0, Probed::Failed("EIO".into())); count], vec![(0, free(900))]].concat();
        assert_eq!(states(&[errors(8), errors(8)].concat()), [Healthy]);
        assert_eq!(states(&errors(9)), [Healthy, Failed]);
    }
}
