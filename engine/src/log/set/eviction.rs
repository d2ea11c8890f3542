//! Deletes the uploaded segments of tiered logs ahead of their local retention, when their volume is nearly full.
//!
//! This module only chooses the segments. `retention` deletes them, so every retention hold applies. Each shard measures
//! the volume for itself, and frees its share from its own oldest segments.

use super::LogSet;
use super::retention::retention_timestamp;
use super::tasks::DirOutcome;
use crate::log::config::LogId;
use crate::log::disk::file_ops::{self, VolumeSpace};
use crate::log::limits::FREE_SPACE_MS;
use crate::log::state::Log;
use crate::time::{Mono, Wall};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;

/// Eviction keeps this share of a volume free, up to [`FREE_BYTES_MAX`]. That is at least four times the space at which
/// a broker refuses producers, because a follower must first verify its segments.
const FREE_PERCENT: u64 = 8;
const FREE_BYTES_MAX: u64 = 10 << 30;

/// The interval between measurements while more than [`AMPLE_FACTOR`] times that space is free.
const AMPLE_INTERVAL_MS: u64 = 1_000;
const AMPLE_FACTOR: u64 = 4;

/// The minimum time between two warnings for one log directory.
const WARNING_INTERVAL_MS: u64 = 600_000;

/// One shard's eviction in one log directory.
#[derive(Default)]
pub(super) struct DirEviction {
    phase: Phase,
    /// The volume has too little free space. The tasks that delay the unlinking of tiered segments watch this.
    pub(super) is_space_low: Rc<Cell<bool>>,
    next_warning_at: Mono,
}

#[derive(Clone, Copy, Default)]
enum Phase {
    /// The shard has never had a tiered log.
    #[default]
    Off,
    Waiting(Mono),
    Measuring,
}

impl DirEviction {
    /// The shard has a tiered log, which may also move here later.
    pub(super) fn start(&mut self, now: Mono) {
        if matches!(self.phase, Phase::Off) {
            self.phase = Phase::Waiting(now);
        }
    }

    /// When the next measurement is due.
    pub(super) fn deadline(&self) -> Option<Mono> {
        if let Phase::Waiting(at) = self.phase { Some(at) } else { None }
    }
}

/// A sealed segment of a tiered log.
struct Candidate {
    id: LogId,
    end: i64,
    /// The largest timestamp up to this segment, so that a log's segments stay in order.
    timestamp: i64,
    /// What deleting it now would free: nothing while a hold or a pending snapshot keeps it.
    freed_bytes: u64,
}

impl LogSet {
    /// Measures the volume of the log directory `index`, if that is due.
    pub(super) fn poll_eviction(&mut self, index: usize) {
        let dir = &mut self.dirs[index];
        if dir.eviction.deadline().is_none_or(|at| at > self.now) {
            return;
        }
        if self.is_closing.get() {
            dir.eviction.phase = Phase::Off;
            return;
        }
        dir.eviction.phase = Phase::Measuring;
        let (io, path) = (self.io.clone(), dir.path.clone());
        self.tasks.spawn_for_dir(dir, async move { DirOutcome::Volume(file_ops::volume_space(&io, &path).await) });
    }

    pub(super) fn handle_volume_space(&mut self, index: usize, result: io::Result<VolumeSpace>) {
        // A volume that cannot be measured counts as having enough space.
        let VolumeSpace { free_bytes, total_bytes } = result.unwrap_or_default();
        let wanted_bytes = (total_bytes / 100 * FREE_PERCENT).min(FREE_BYTES_MAX);
        let interval_ms = if free_bytes < AMPLE_FACTOR * wanted_bytes { FREE_SPACE_MS } else { AMPLE_INTERVAL_MS };

        let eviction = &mut self.dirs[index].eviction;
        eviction.phase = Phase::Waiting(self.now.plus_millis(interval_ms));
        eviction.is_space_low.set(free_bytes < wanted_bytes);
        if free_bytes < wanted_bytes && !self.is_closing.get() {
            self.evict(index, (wanted_bytes - free_bytes).div_ceil(self.devices.shards().max(1) as u64));
        }
    }

    /// Deletes the oldest uploaded segments in the log directory `index`, until `bytes` are freed.
    fn evict(&mut self, index: usize, bytes: u64) {
        // A symbolic link may lead to another volume.
        let is_tiered_here =
            |log: &&Log| log.dir.log_dir == index && !log.dir.is_symlink && log.retention.holds.is_tiered();
        let logs = Vec::from_iter(self.logs.iter().filter(is_tiered_here).filter(|log| log.status.is_stable()));
        // The measurement lacks the space that a removal is about to free.
        if logs.iter().any(|log| log.retention.obsolete.removal_recycles.is_some()) {
            return;
        }
        let mut candidates = Vec::from_iter(logs.into_iter().flat_map(|log| candidates_of(log, self.wall)));
        candidates.sort_by_key(|candidate| candidate.timestamp);

        // A segment that is held counts as due too, so that its owner checks whether it is uploaded.
        let (mut ends, mut freed_bytes) = (BTreeMap::new(), 0);
        for candidate in candidates {
            if freed_bytes >= bytes {
                break;
            }
            ends.insert(candidate.id, candidate.end);
            freed_bytes += candidate.freed_bytes;
        }

        let dir = &mut self.dirs[index];
        if freed_bytes > 0 && dir.eviction.next_warning_at <= self.now {
            dir.eviction.next_warning_at = self.now.plus_millis(WARNING_INTERVAL_MS);
            tracing::warn!(
                "log directory {} is low on space, so segments that are in the bucket are deleted ahead of their local \
                 retention. Add space, or lower local.retention.ms or local.retention.bytes",
                dir.path.display()
            );
        }
        self.apply_retention_to(ends);
    }
}

/// The segments of `log` that replication no longer needs, oldest first.
fn candidates_of(log: &Log, wall: Wall) -> impl Iterator<Item = Candidate> {
    let holds = log.retention.holds;
    let deletable_end = holds.lowest().0.min(log.snapshots.replay_start().unwrap_or(i64::MAX));
    let segments = log.segments.iter().take_while(move |it| it.is_sealed && it.end <= holds.replication().0);
    segments.scan(i64::MIN, move |timestamp, segment| {
        *timestamp = retention_timestamp(log, segment, wall).max(*timestamp);
        let freed_bytes = if segment.end <= deletable_end { segment.bytes } else { 0 };
        Some(Candidate { id: log.id, end: segment.end, timestamp: *timestamp, freed_bytes })
    })
}
