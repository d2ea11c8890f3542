//! Takes many logs from front to back, such that each journal object is downloaded once: first their extents, and then
//! one [window](tiering::journal::Windows) of the journal after another.

use super::contents::Contents;
use super::source::Source;
use super::stored_log::StoredLog;
use super::workers::{self, Phase};
use cli::failure::{Failure, Outcome};
use cli::progress::ProgressMode;
use std::ops::Range;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;
use tiering::journal::{Downloaded, Windows};

/// The part of a log that one pass reads.
pub(super) struct Pass<'a> {
    pub(super) log: &'a StoredLog,
    /// They begin where the previous pass has ended, and may be empty.
    pub(super) offsets: Range<i64>,
    /// It has the journal's sections for them.
    pub(super) journal: &'a Downloaded,
    pub(super) is_first: bool,
}

impl Pass<'_> {
    pub(super) fn is_last(&self) -> bool {
        self.offsets.end == self.log.offsets.end
    }
}

/// Calls `work` for the passes of each log in order, from the offset that comes with it. `work` returns the offset that
/// it has reached, so that a resumed restore downloads only what it lacks. Returns the total of [`Phase::add_bytes`].
pub(super) fn run<Connections>(
    (source, contents): (&Source, &Contents),
    (progress_mode, what): (ProgressMode, &'static str),
    logs: &[(&StoredLog, i64)],
    connect: impl Fn() -> Result<Connections, Failure> + Sync,
    work: impl Fn(&mut Connections, &Pass<'_>, &Phase) -> Result<i64, Failure> + Sync,
) -> Result<u64, Failure> {
    let phase = Phase::begin(progress_mode, what, logs.len());
    let reached = Vec::from_iter(logs.iter().map(|(_, start)| AtomicI64::new(*start)));
    let advance = |ends: &[(usize, i64)], journal: &Downloaded, is_first: bool| -> Outcome {
        workers::spread(ends, &connect, |connections, &(at, end)| {
            // What follows the last piece is missing, and needs no pass of its own.
            let log = logs[at].0;
            let end = if log.pieces_from(end).is_empty() { log.offsets.end } else { end };
            let pass = Pass { log, offsets: reached[at].load(Relaxed)..end, journal, is_first };
            reached[at].store(work(connections, &pass, &phase)?, Relaxed);
            if pass.is_last() {
                phase.finish_job();
            }
            Ok(())
        })
    };

    let first_end = |log: &StoredLog| if contents.journal.is_empty() { log.extents_end() } else { log.offsets.end };
    advance(&Vec::from_iter(logs.iter().map(|(log, _)| first_end(log)).enumerate()), &contents.journal, true)?;

    let rest = logs.iter().zip(&reached).map(|((log, _), it)| log.pieces_from(first_end(log).max(it.load(Relaxed))));
    let rest = Vec::from_iter(rest);

    // An earlier run has copied all of these, but may not have finished them.
    let copied = (0..logs.len()).filter(|at| rest[*at].is_empty()).map(|at| (at, logs[at].0));
    let copied = copied.filter(|(_, log)| !log.pieces_from(first_end(log)).is_empty());
    advance(&Vec::from_iter(copied.map(|(at, log)| (at, log.offsets.end))), &contents.journal, false)?;

    let bucket = source.connect()?;
    for window in Windows::new(rest, contents.journal_bytes_max) {
        let journal = bucket.run(async |it| it.download_window(&window).await);
        let journal = journal.map_err(|error| source.explain(&error))?;
        advance(&Vec::from_iter(window.ends), &journal, false)?;
    }
    Ok(phase.size_bytes())
}
