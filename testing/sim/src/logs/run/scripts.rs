//! Crashes and reads of one log that need a combination of limits and steps which seeds seldom draw. The model checks
//! each recovery and each read.

use super::{Role, Run};
use crate::checks::Checked;
use crate::logs::step::CrashPoint;
use crate::logs::violation::Violation;
use engine::log::{LogConfig, LogLimits};

const NAME: &str = "t-0";

pub(crate) fn power_cut_after_the_journal_wraps() -> Checked {
    let mut run = with_journal()?;
    append_slowly(&mut run, 60)?;
    Ok(run.crash(true)?)
}

pub(crate) fn power_cut_in_a_reused_journal() -> Checked {
    let mut run = with_journal()?;
    append_slowly(&mut run, 60)?;
    run.stop(false)?;
    append_slowly(&mut run, 5)?;
    Ok(run.crash(true)?)
}

pub(crate) fn power_cut_after_truncating_journaled_batches() -> Checked {
    let mut run = with_journal()?;
    // A replay skips earlier regions of the journal, so the position of the truncation varies.
    for count in 10..14 {
        append_slowly(&mut run, count)?;
        let (id, to) = (run.ids[NAME], run.logs[NAME].end - 1);
        run.shard().set().truncate_suffix(id, to);
        run.model(NAME).truncating_to = Some(to);
        run.wait(500)?;
        run.crash(true)?;
    }
    Ok(())
}

pub(crate) fn power_cuts_before_a_new_segment_has_its_name() -> Checked {
    let limits = LogLimits { journal_bytes: 128 << 10, journal_flushes_min: 1, spares_max: 0, ..LogLimits::default() };
    let mut run = start(1, limits, LogConfig { segment_bytes: 4 << 10, ..LogConfig::default() })?;
    for _ in 0..8 {
        // These appends make the shard create a journal.
        append_slowly(&mut run, 10)?;

        let id = run.ids[NAME];
        let segments = run.shard().set().segments(id).len();
        while run.shard().set().segments(id).len() == segments {
            run.append_as_follower(NAME, id, |next, _| next.of_decoys(0, 0, 0))?;
            while run.logs[NAME].durable < run.logs[NAME].end {
                run.turn()?;
            }
        }
        run.crash(true)?;
    }
    Ok(())
}

pub(crate) fn kill_when_a_snapshot_is_ahead_of_its_log() -> Checked {
    // The batches then take many more disk operations than the snapshot.
    let limits =
        LogLimits { write_bytes_max: 8 << 10, writes_in_flight_max: 1, journal_bytes: 0, ..LogLimits::default() };
    let mut run = start(1, limits, LogConfig::default())?;
    append_slowly(&mut run, 1)?;
    run.append(200)?;

    let (id, end) = (run.ids[NAME], run.logs[NAME].end);
    let state = run.model(NAME).snapshot(end).ok_or("the log is empty")?;
    run.shard().set().write_snapshot(id, end, state);
    while run.logs[NAME].durable < end
        && !run.world.fs_list().iter().any(|(path, _)| path.file_stem().is_some_and(|it| *it == *format!("{end:020}")))
    {
        run.turn()?;
    }
    Ok(run.crash(false)?)
}

pub(crate) fn power_cuts_in_recycled_files() -> Checked {
    let limits = LogLimits {
        spares_max: 2,
        spare_rate_min: 0,
        retention_check_ms: 50,
        journal_bytes: 0,
        ..LogLimits::default()
    };
    let config = LogConfig { segment_bytes: 16 << 10, file_delete_delay_ms: 0, ..LogConfig::default() };
    for seed in 1..=4 {
        let mut run = start(seed, LogLimits { synced_writes: seed % 2 == 0, ..limits.clone() }, config.clone())?;
        for round in 0..30 {
            run.prepare_crash_point(CrashPoint::OldBlockFollows, NAME, run.ids[NAME])?;
            (0..=round % 2).try_for_each(|_| run.turn())?;
            run.crash(true)?;
        }
    }
    Ok(())
}

pub(crate) fn reads_from_a_gap_while_a_later_segment_is_written_first() -> Checked {
    let limits =
        LogLimits { write_bytes_max: 8 << 10, writes_in_flight_max: 1, journal_bytes: 0, ..LogLimits::default() };
    let mut run = start(1, limits, LogConfig::default())?;

    // The first batch takes over 60 writes in sequence. The second's gap starts a new segment, which takes one.
    let id = run.ids[NAME];
    run.append_as_follower(NAME, id, |next, _| next.of_decoys(5, 1_000, 0))?;
    run.append_as_follower(NAME, id, |next, _| next.of_decoys(1_000, 0, 0))?;
    while run.logs[NAME].durable < run.logs[NAME].end {
        run.read(NAME, id, 0, 1 << 20)?;
        run.turn()?;
    }
    Ok(())
}

fn with_journal() -> Result<Run, Violation> {
    let limits = LogLimits { journal_bytes: 128 << 10, journal_flushes_min: 1, ..LogLimits::default() };
    start(1, limits, LogConfig::default())
}

fn start(seed: u64, limits: LogLimits, config: LogConfig) -> Result<Run, Violation> {
    let mut run = Run { limits, policy: Default::default(), ..Run::new(seed, 1, Role::Leader)? };
    run.boot(super::Ended::Crashed)?;
    run.create_with(|_| config);
    Ok(run)
}

/// Appends small batches, so that each gets its own flush or journal block.
fn append_slowly(run: &mut Run, count: u32) -> Result<(), Violation> {
    for _ in 0..count {
        run.append_as_follower(NAME, run.ids[NAME], |next, _| next.of_decoys(0, 0, 0))?;
        run.wait(100)?;
    }
    Ok(())
}
