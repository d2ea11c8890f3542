//! The operations of a run, and how the seed draws them.

use crate::plan::pick;
use engine::io::sim::Rng;
use engine::log::{LogConfig, LogLimits};

/// One operation on the shard. Its log is drawn when it is executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Create,
    Append { batches: u64 },
    Read,
    FindTime,
    Cut,
    AdvanceStart,
    Snapshot,
    Delete,
    Wait { ms: u64 },
    Stop { then_power_fails: bool },
    Kill,
    PowerFails,
}

impl Step {
    /// Draws the next step. Appends are the most frequent, and about 3% of the steps end the process.
    pub(crate) fn choose(rng: &mut Rng) -> Step {
        match rng.below(1000) {
            0..500 => Step::Append { batches: 1 + rng.below(6) },
            500..700 => Step::Read,
            700..750 => Step::FindTime,
            750..790 => Step::Cut,
            790..830 => Step::AdvanceStart,
            830..870 => Step::Snapshot,
            870..890 => Step::Create,
            890..897 => Step::Delete,
            897..960 => Step::Wait { ms: 1 + rng.below(300) },
            960..970 => Step::Wait { ms: 1 + rng.below(120_000) },
            970..978 => Step::Stop { then_power_fails: rng.coin() },
            978..984 => Step::Kill,
            _ => Step::PowerFails,
        }
    }
}

/// One thing that a follower does to a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FollowerStep {
    Fetch { batches: u64 },
    FetchWithoutGaps { batches: u64 },
    NewLeader,
    Read,
    AdvanceStart,
    Cut,
    CutByEpoch,
    Empty,
    Aim(CrashPoint),
}

/// A crash point that independently drawn steps hardly ever hit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CrashPoint {
    /// A base offset is written across two sectors, and still ascends without its leading bytes.
    TornOffset,
    /// A batch is written up to the end of a block, in a segment that was begun while files waited to be recycled.
    OldBlockFollows,
    /// A log that had files to recycle was truncated fully, and creates its first segment.
    AfterEmptying,
    /// A checkpoint is written while a truncation searches for its position.
    CheckpointInCut,
    /// Records are durable in a segment that a killed process was creating.
    AfterKill,
}

impl FollowerStep {
    pub(crate) fn choose(rng: &mut Rng) -> FollowerStep {
        match rng.below(100) {
            0..30 => FollowerStep::Fetch { batches: 1 + rng.below(8) },
            30..48 => FollowerStep::FetchWithoutGaps { batches: 1 + rng.below(8) },
            48..51 => FollowerStep::Aim(CrashPoint::TornOffset),
            51..55 => FollowerStep::Aim(CrashPoint::OldBlockFollows),
            55..56 => FollowerStep::Aim(CrashPoint::AfterEmptying),
            56..58 => FollowerStep::Aim(CrashPoint::CheckpointInCut),
            58..59 => FollowerStep::Aim(CrashPoint::AfterKill),
            59..67 => FollowerStep::NewLeader,
            67..82 => FollowerStep::Read,
            82..89 => FollowerStep::AdvanceStart,
            89..93 => FollowerStep::Cut,
            93..97 => FollowerStep::CutByEpoch,
            _ => FollowerStep::Empty,
        }
    }

    /// Whether the process crashes during the step, and after how many turns.
    pub(crate) fn turns_to_crash(self, rng: &mut Rng) -> Option<u64> {
        let (one_in, turns) = match self {
            FollowerStep::Fetch { .. } | FollowerStep::FetchWithoutGaps { .. } => (20, 30),
            FollowerStep::Aim(CrashPoint::TornOffset | CrashPoint::OldBlockFollows | CrashPoint::AfterKill) => (1, 2),
            FollowerStep::Aim(CrashPoint::AfterEmptying) => (1, 8),
            FollowerStep::Aim(CrashPoint::CheckpointInCut) => (1, 50),
            FollowerStep::Cut | FollowerStep::CutByEpoch | FollowerStep::Empty => (3, 120),
            FollowerStep::NewLeader | FollowerStep::Read | FollowerStep::AdvanceStart => return None,
        };
        (rng.below(one_in) == 0).then(|| 1 + rng.below(turns))
    }
}

/// Draws log settings that exercise many code paths with little data.
pub(crate) fn log_config(rng: &mut Rng) -> LogConfig {
    LogConfig {
        segment_bytes: pick(rng, &[4 << 10, 16 << 10, 64 << 10]),
        segment_ms: pick(rng, &[1_000, 60_000, i64::MAX]),
        retention_bytes: pick(rng, &[-1, -1, 30 << 10, 100 << 10]),
        retention_ms: pick(rng, &[-1, -1, 5_000, 600_000]),
        index_interval_bytes: pick(rng, &[512, 4096]),
        file_delete_delay_ms: pick(rng, &[0, 100, 60_000]),
        preallocate: rng.below(4) == 0,
        segment_index_bytes: pick(rng, &[24, 120, 10 << 20]),
        ..LogConfig::default()
    }
}

/// Draws the shard's limits, including very tight ones.
pub(crate) fn log_limits(rng: &mut Rng) -> LogLimits {
    LogLimits {
        tail_cache_bytes: pick(rng, &[16 << 10, 64 << 10, 64 << 20]),
        write_bytes_max: pick(rng, &[8 << 10, 4 << 20]),
        writes_in_flight_max: pick(rng, &[1, 4]),
        read_files_max: pick(rng, &[2, 256]),
        idle_ms: pick(rng, &[50, 10_000]),
        retention_check_ms: pick(rng, &[2, 50, 300_000]),
        checkpoint_ms: pick(rng, &[1, 5, 5_000]),
        spares_max: pick(rng, &[0, 2]),
        spare_rate_min: pick(rng, &[0, 8 << 20]),
        scrub_interval_ms: pick(rng, &[0, 200, 5_000]),
        synced_writes: rng.coin(),
        journal_flushes_min: pick(rng, &[1, 10, 200]),
        journal_bytes: pick(rng, &[0, 128 << 10, 128 << 10, 1 << 20]),
        ..LogLimits::default()
    }
}
