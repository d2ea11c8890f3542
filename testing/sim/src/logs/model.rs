//! The model of one log: every batch that was appended and not truncated, and which of them are durable.

use super::batches::Batch;
use super::violation::Violation;
use engine::io::sim::Rng;
use engine::log::{Epochs, LogConfig, LogOffsets};
use engine::mem::Slice;
use protocol::batch::iter_batches;
use protocol::crc::crc32c;
use std::collections::BTreeMap;
use std::fmt;

/// Batches below the log start offset are kept until a restart shows which of them remain.
#[derive(Default)]
pub(crate) struct Model {
    name: String,
    pub(crate) uid: [u8; 16],
    pub(crate) config: LogConfig,
    batches: Vec<Batch>,
    /// The highest log start offset that was reported.
    pub(crate) start: i64,
    /// Everything below was reported durable.
    pub(crate) durable: i64,
    pub(crate) end: i64,
    /// The target of a truncation that has not completed yet.
    pub(crate) truncating_to: Option<i64>,
    /// If that truncation is a full one, the offset at which the log then starts.
    full_truncation: Option<i64>,
    pub(crate) deleting: bool,
    /// The snapshots that recovery may return.
    snapshots: BTreeMap<i64, Vec<u8>>,
}

/// The result of one log's recovery, apart from its offsets.
#[derive(Clone, Debug, Default)]
pub(crate) struct Recovered {
    pub(crate) snapshot: Option<(i64, Vec<u8>)>,
    /// The base offsets of idempotent producers' batches after the snapshot.
    pub(crate) producers: Vec<i64>,
    pub(crate) read_only: bool,
    pub(crate) report: Vec<String>,
}

/// How the last process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ended {
    Cleanly,
    Crashed,
}

impl Model {
    pub(crate) fn new(name: String, uid: [u8; 16], config: LogConfig) -> Model {
        Model { name, uid, config, ..Model::default() }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn appended(&mut self, batch: Batch) {
        self.end = batch.last + 1;
        self.batches.push(batch);
    }

    /// Records and returns a snapshot for `upto`. Its content depends on the last batch below, so a stale snapshot is
    /// detected. `None` if the model no longer has that batch.
    pub(crate) fn snapshot(&mut self, upto: i64) -> Option<Vec<u8>> {
        let state = crc32c(&self.batch_of(upto - 1)?.bytes).to_be_bytes().to_vec();
        self.snapshots.insert(upto, state.clone());
        Some(state)
    }

    /// The log set was shut down cleanly: pending truncations are complete, and everything is durable.
    pub(crate) fn handle_shutdown(&mut self) {
        self.finish_full_truncation();
        let end = self.end_after_stop();
        self.truncate(end);
        (self.truncating_to, self.durable) = (None, end);
    }

    /// Compares the offsets of a log in service with the model. All its events must have been handled.
    pub(crate) fn check_offsets(&self, got: LogOffsets) -> Result<(), Violation> {
        let log = self.name.clone();
        match (self.deleting || self.truncating_to.is_some(), got.end == self.end) {
            (true, _) => Ok(()),
            (false, false) => Err(Violation::Phantom { log, end: got.end, appended: self.end }),
            (false, true) if got.start != self.start => {
                Err(Violation::Start { log, got: got.start, expected: self.start })
            }
            (false, true) if got.durable != self.durable => {
                Err(Violation::Durable { log, upto: got.durable, durable: self.durable, end: self.end })
            }
            (false, true) => Ok(()),
        }
    }

    /// The log has reported a new durable offset.
    pub(crate) fn handle_durable(&mut self, upto: i64) -> Result<(), Violation> {
        if upto < self.durable.min(self.truncating_to.map_or(i64::MAX, |to| self.end_after_truncation(to)))
            || upto > self.end
        {
            let log = self.name.clone();
            return Err(Violation::Durable { log, upto, durable: self.durable, end: self.end });
        }
        self.durable = self.durable.max(upto);
        Ok(())
    }

    /// The log has reported a completed truncation.
    pub(crate) fn handle_truncated(&mut self, end: i64) -> Result<(), Violation> {
        self.finish_full_truncation();
        let expected = self.truncating_to.take().map_or(self.end, |to| self.end_after_truncation(to));
        if end != expected {
            return Err(Violation::Cut { log: self.name.clone(), got: end, expected });
        }
        self.truncate(end);
        Ok(())
    }

    /// Where the log ends once every batch that reaches `to` is removed.
    fn end_after_truncation(&self, to: i64) -> i64 {
        self.batches.iter().find(|batch| batch.last >= to).map_or(self.end, |batch| batch.follows)
    }

    /// A full truncation to `offset` was requested. Until it completes, the log may be truncated as far as its start.
    pub(crate) fn begin_full_truncation(&mut self, offset: i64) {
        (self.truncating_to, self.full_truncation) = (Some(self.start), Some(offset));
    }

    /// After a crash, a pending full truncation has either completed, or counts as an ordinary truncation.
    pub(crate) fn settle_full_truncation(&mut self, offsets: LogOffsets, found: &Recovered) {
        self.full_truncation.take_if(|at| (offsets.start, offsets.end) != (*at, *at) || found.snapshot.is_some());
        self.finish_full_truncation();
    }

    fn finish_full_truncation(&mut self) {
        let Some(at) = self.full_truncation.take() else { return };
        self.batches.clear();
        self.snapshots.clear();
        (self.start, self.durable, self.end, self.truncating_to) = (at, at, at, None);
    }

    /// A random offset in a readable batch or in the gap before it, and that batch's epoch. All batches are equally
    /// likely.
    pub(crate) fn random_offset(&self, rng: &mut Rng) -> Option<(i64, i32)> {
        let readable = &self.batches[self.batches.partition_point(|batch| batch.last < self.start)..];
        let batch = readable.get(rng.below(readable.len().max(1) as u64) as usize)?;
        let offset = batch.follows + rng.below((batch.last + 1 - batch.follows) as u64) as i64;
        Some((offset.max(self.start), batch.epoch))
    }

    /// Where the first batch of a later epoch begins.
    pub(crate) fn end_of_epoch(&self, epoch: i32) -> i64 {
        self.batches.iter().find(|batch| batch.epoch > epoch).map_or(self.end, |batch| batch.base)
    }

    /// Compares the recovered leader epochs with those of the batches, at both ends of each and after the last.
    pub(crate) fn check_epochs(&self, epochs: &Epochs) -> Result<(), Violation> {
        let ends = self.batches.iter().flat_map(|batch| [(batch.base.max(self.start), batch), (batch.last, batch)]);
        for (offset, batch) in ends.chain(self.batches.last().map(|last| (i64::MAX, last))) {
            let got = epochs.entries().iter().rfind(|&&(_, from)| from <= offset).map(|&(epoch, _)| epoch);
            if got != Some(batch.epoch) {
                return Err(Violation::Epoch { log: self.name.clone(), offset, got, expected: batch.epoch });
            }
        }
        Ok(())
    }

    /// The log has dropped all records from `end` on, because a resource ran out.
    pub(crate) fn handle_dropped(&mut self, end: i64) -> Result<(), Violation> {
        if end < self.durable {
            return Err(Violation::Lost { log: self.name.clone(), promised: self.durable, end });
        }
        self.truncate(end);
        Ok(())
    }

    /// Forgets everything from `end` on.
    fn truncate(&mut self, end: i64) {
        self.batches.retain(|batch| batch.last < end);
        self.snapshots.retain(|&upto, _| upto <= end);
        (self.end, self.durable, self.start) = (end, self.durable.min(end), self.start.min(end));
    }

    /// The offset below which all records must survive a crash.
    pub(crate) fn promised(&self) -> i64 {
        self.truncating_to.map_or(self.durable, |to| self.durable.min(self.end_after_truncation(to)))
    }

    /// Compares the result of recovery with the model. The caller reads and compares the batches afterwards.
    pub(crate) fn check_recovered(
        &self,
        offsets: LogOffsets,
        found: &Recovered,
        ended: Ended,
    ) -> Result<(), Violation> {
        let log = self.name.clone();
        if found.read_only {
            return Err(Violation::OutOfService { log, reason: found.report.join("; ") });
        }
        let promised = if ended == Ended::Cleanly { self.end_after_stop() } else { self.promised() };
        if offsets.end < promised {
            return Err(Violation::Lost { log, promised, end: offsets.end });
        }
        let appended = if ended == Ended::Cleanly { promised } else { self.end };
        if offsets.end > appended {
            return Err(Violation::Phantom { log, end: offsets.end, appended });
        }
        let wrong = match ended {
            Ended::Cleanly => offsets.start != self.start,
            Ended::Crashed => offsets.start > self.start,
        };
        if wrong {
            return Err(Violation::Start { log, got: offsets.start, expected: self.start });
        }
        self.check_snapshot(offsets, found)
    }

    fn end_after_stop(&self) -> i64 {
        self.truncating_to.map_or(self.end, |to| self.end_after_truncation(to))
    }

    fn check_snapshot(&self, offsets: LogOffsets, found: &Recovered) -> Result<(), Violation> {
        let log = self.name.clone();
        if let Some((upto, state)) = &found.snapshot
            && (*upto > offsets.end || self.snapshots.get(upto) != Some(state))
        {
            return Err(Violation::Snapshot { log, upto: *upto });
        }
        let from = found.snapshot.as_ref().map_or(offsets.start, |(upto, _)| offsets.start.max(*upto));
        let behind = self.batches.iter().filter(|batch| batch.base >= from && batch.last < offsets.end);
        let expected: Vec<i64> = behind.filter(|batch| batch.has_producer).map(|batch| batch.base).collect();
        // A batch that straddles `from` may or may not be reported.
        let got: Vec<i64> = found.producers.iter().copied().filter(|&base| base >= from).collect();
        if got == expected { Ok(()) } else { Err(Violation::Producers { log, from, got, expected }) }
    }

    /// Adopts the recovered offsets as the model's new state.
    pub(crate) fn settle(&mut self, offsets: LogOffsets) {
        self.truncating_to = None;
        self.deleting = false;
        self.truncate(offsets.end);
        self.batches.retain(|batch| batch.last >= offsets.start);
        (self.start, self.durable) = (offsets.start, offsets.end);
    }

    /// Checks the result of a read from `from`, and returns the offset after it.
    pub(crate) fn check_read(&self, from: i64, slices: &[Slice]) -> Result<i64, Violation> {
        let mut next = None;
        for view in slices.iter().flat_map(|slice| iter_batches(slice)) {
            let view = view.map_err(|error| self.read_error(next.unwrap_or(from), &error))?;
            let at = next.unwrap_or(from);
            let expected = self.batch_of(at).map_or(at, |batch| batch.base);
            if view.base_offset() != expected {
                return Err(self.hole(expected, Some(view.base_offset())));
            }
            if self.batch_of(expected).is_none_or(|batch| batch.bytes != view.bytes()) {
                return Err(Violation::Changed { log: self.name.clone(), offset: expected });
            }
            next = Some(view.next_offset());
        }
        next.ok_or_else(|| self.hole(from, None))
    }

    /// Checks which batch a search for `timestamp` found while the log began at `start`.
    pub(crate) fn check_time(&self, start: i64, timestamp: i64, got: Option<i64>) -> Result<(), Violation> {
        let mut readable = self.batches.iter().filter(|batch| batch.last >= start);
        let expected = readable.find(|batch| batch.max_timestamp >= timestamp).map(|batch| batch.base);
        let log = self.name.clone();
        if got == expected { Ok(()) } else { Err(Violation::Time { log, timestamp, got, expected }) }
    }

    pub(crate) fn read_error(&self, offset: i64, error: &dyn std::fmt::Display) -> Violation {
        Violation::Read { log: self.name.clone(), offset, error: error.to_string() }
    }

    fn hole(&self, expected: i64, got: Option<i64>) -> Violation {
        Violation::Hole { log: self.name.clone(), expected, got }
    }

    /// The batch that has `offset`, or follows the gap that has it.
    fn batch_of(&self, offset: i64) -> Option<&Batch> {
        let at = self.batches.partition_point(|batch| batch.last < offset);
        self.batches.get(at).filter(|batch| batch.follows <= offset)
    }
}

impl fmt::Display for Model {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}..{}..{}", self.name, self.start, self.durable, self.end)?;
        self.truncating_to.map_or(Ok(()), |to| write!(f, " cut to {to}"))?;
        self.full_truncation.map_or(Ok(()), |at| write!(f, " emptied at {at}"))?;
        f.write_str(if self.deleting { " deleted" } else { "" })
    }
}
