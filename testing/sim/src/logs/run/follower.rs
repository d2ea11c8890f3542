//! The steps that only a follower takes. They alternate with the ordinary ones, as on a replica that sometimes leads.

use super::Run;
use crate::logs::batches::Batch;
use crate::logs::leader::{Next, gap};
use crate::logs::limits::READ_BYTES_MAX;
use crate::logs::step::FollowerStep;
use crate::logs::violation::Violation;
use engine::internal::{AppendError, FollowerAppendError};
use engine::io::sim::Rng;
use engine::log::LogId;
use protocol::batch::BatchView;

impl Run {
    pub(super) fn follow(&mut self, report: &mut dyn FnMut(&str)) -> Result<(), Violation> {
        let Some((name, id)) = self.pick(true) else { return Ok(()) };
        let (step, model) = (FollowerStep::choose(&mut self.rng), &self.logs[&name]);
        report(&format!("{step:?} {model}"));
        let (start, end) = (model.start, model.end);
        let (offset, _) = model.random_offset(&mut self.rng).unwrap_or((end, 0));
        match step {
            FollowerStep::Fetch { batches } => {
                for _ in 0..batches {
                    let gap = gap(&mut self.rng);
                    self.append_as_follower(&name, id, |next, rng| next.any(rng, gap))?;
                }
            }
            FollowerStep::FetchWithoutGaps { batches } => {
                (0..batches).try_for_each(|_| self.append_as_follower(&name, id, |next, rng| next.any(rng, 0)))?;
            }
            FollowerStep::Aim(point) => self.prepare_crash_point(point, &name, id)?,
            FollowerStep::NewLeader => self.epoch += 1,
            FollowerStep::Read if offset < end => _ = self.read(&name, id, offset, READ_BYTES_MAX as usize)?,
            FollowerStep::Cut if offset < end => {
                self.shard().set().truncate_suffix(id, offset);
                self.model(&name).truncating_to = Some(offset);
            }
            FollowerStep::Read | FollowerStep::Cut => {}
            FollowerStep::AdvanceStart => self.shard().set().advance_log_start(id, offset),
            FollowerStep::CutByEpoch => {
                let leader_end = [offset, offset, end, end + 5, start / 2][self.rng.below(5) as usize];
                self.truncate_by_epoch(&name, id, leader_end)?;
            }
            FollowerStep::Empty => {
                let at = [0, 0, start / 2, offset, end, end + 1 + gap(&mut self.rng)][self.rng.below(6) as usize];
                self.truncate_fully(&name, id, at)?;
            }
        }
        self.poll_events()?;
        if let Some(turns) = step.turns_to_crash(&mut self.rng) {
            (0..turns).try_for_each(|_| self.turn())?;
            report(&format!("Crash after {turns} turns"));
            let power_fails = self.rng.below(4) > 0;
            self.crash(power_fails)?;
        }
        Ok(())
    }

    pub(super) fn append_as_follower(
        &mut self,
        name: &str,
        id: LogId,
        make: impl FnOnce(Next, &mut Rng) -> Batch,
    ) -> Result<(), Violation> {
        self.summary.ops += 1;
        self.serial += 1;
        let position = self.shard().set().segments(id).last().map_or(0, |&(_, _, bytes)| bytes);
        let now_ms = self.shard().io.wall().0;
        let next = Next { end: self.logs[name].end, position, epoch: self.epoch, serial: self.serial, now_ms };
        let batch = make(next, &mut self.rng);
        let (view, _) = BatchView::parse(&batch.bytes).map_err(|error| refused(name, &error))?;
        match self.shard().set().append_as_follower(id, &view) {
            Ok(_) => self.model(name).appended(batch),
            Err(FollowerAppendError::Refused(AppendError::Busy)) => {}
            Err(error) => return Err(refused(name, &error)),
        }
        Ok(())
    }

    pub(super) fn truncate_fully(&mut self, name: &str, id: LogId, at: i64) -> Result<(), Violation> {
        if is_accepted(name, self.shard().set().truncate_fully_and_start_at(id, at))? {
            self.model(name).begin_full_truncation(at);
        }
        Ok(())
    }

    fn truncate_by_epoch(&mut self, name: &str, id: LogId, leader_end: i64) -> Result<(), Violation> {
        let Some((_, epoch)) = self.logs[name].random_offset(&mut self.rng) else { return Ok(()) };
        if is_accepted(name, self.shard().set().truncate_to_epoch_end(id, epoch, leader_end))? {
            let model = self.model(name);
            match leader_end.min(model.end_of_epoch(epoch)) {
                to if to < model.start => model.begin_full_truncation(to),
                to => model.truncating_to = Some(to),
            }
        }
        Ok(())
    }
}

/// Whether the log accepted the operation. It may be busy while it switches directories; any other error is a
/// violation.
fn is_accepted(name: &str, result: Result<(), AppendError>) -> Result<bool, Violation> {
    match result {
        Ok(()) => Ok(true),
        Err(AppendError::Busy) => Ok(false),
        Err(error) => Err(refused(name, &error)),
    }
}

fn refused(name: &str, error: &dyn std::error::Error) -> Violation {
    Violation::OutOfService { log: name.to_owned(), reason: error.to_string() }
}
