//! Returns a log that recovery made read-only to service, without the batches that its repair could not get.

use super::LogSet;
use super::outcome::Result as TaskResult;
use crate::log::config::LogId;
use crate::log::index::epoch_at;
use crate::log::recovery::{RecoverError, RecoverHints, RecoveredLog, recover};
use crate::log::repair::{RepairError, RepairEvent};
use crate::log::salvage::Salvage;
use crate::log::state::{Log, Segment, SegmentIndexState};
use crate::log::{names, place};

/// How the rewriting ended, and the log as it is now.
pub(super) struct Salvaged {
    result: Result<(), RepairError>,
    recovered: Result<RecoveredLog, RecoverError>,
}

impl LogSet {
    /// The number of offsets that [`LogSet::salvage`] would give up. `None` unless recovery made the log read-only, and a repair pass
    /// has found the bounds of all its damage.
    pub fn unreadable_offsets(&self, id: LogId) -> Option<i64> {
        let log = self.log(id).filter(|log| log.recovered_with.is_some())?;
        let lost = |segment: &Segment| -> Option<i64> {
            let holes = segment.damage.borrow();
            (segment.is_surveyed || holes.is_empty())
                .then(|| holes.iter().map(|it| it.end_offset - it.base_offset).sum())
        };
        log.segments.iter().map(lost).sum()
    }

    /// Gives up the [unreadable offsets](LogSet::unreadable_offsets), and recovers the log again. It takes the place of a repair pass:
    /// none may be running, and [`RepairEvent::Reopened`] and [`RepairEvent::Ended`] follow.
    pub fn salvage(&mut self, id: LogId) {
        assert!(self.unreadable_offsets(id).is_some(), "only a surveyed, read-only log is salvaged");
        self.files.borrow_mut().forget_log(id);
        self.indexes.borrow_mut().forget_log(id);
        let Some((log, hints)) = self.log(id).and_then(|log| Some((log, log.recovered_with.as_deref()?))) else {
            return;
        };
        assert!(log.repair.is_none(), "a log is not salvaged during a repair pass");

        // Reads find nothing until the log is open again.
        log.segments.iter().for_each(|segment| segment.alive.set(false));
        let segments: Vec<_> = log.segments.iter().filter_map(|segment| plan(log, segment)).collect();
        let hints = RecoverHints { clean: false, start: Some(log.missing_start.unwrap_or(log.start)), ..*hints };
        let (io, name, mut mark) = (self.io.clone(), log.name.clone(), log.compaction.mark);
        let stray = names::stray_folder(&name.dir, &place::random_id(&io));
        self.start(id, async move {
            let mut result = Ok(());
            for segment in &segments {
                let salvaged = segment.run(&io, &name.dir, &stray, &mut mark).await;
                result = result.and(salvaged.map_err(|error| RepairError::of_io(&name.dir, &error)));
            }
            let recovered = Box::pin(recover(&io, name, hints)).await;
            TaskResult::Salvaged(Box::new(Salvaged { result, recovered }))
        });
    }

    pub(super) fn salvaged(&mut self, id: LogId, Salvaged { result, recovered }: Salvaged) {
        if let Some(reopened) = self.reopen(id, recovered) {
            self.repair_events.borrow_mut().push_back((id, RepairEvent::Ended(reopened.and(result))));
        }
    }
}

/// `None` for an intact segment.
fn plan(log: &Log, segment: &Segment) -> Option<Salvage> {
    let holes = Some(segment.damage.borrow().clone()).filter(|holes| !holes.is_empty())?;
    let epoch_before = |offset| epoch_at(log.epochs.entries(), offset - 1).max(0);

    // An index in memory is the survey's. It may reach further than recovery did, and has no epoch from a corrupt header.
    let (bytes, end, last_epoch) = match &segment.index {
        SegmentIndexState::File => (segment.bytes, segment.end, epoch_before(segment.end)),
        SegmentIndexState::Memory(index) => {
            let last_epoch = index.epochs.last().map_or(epoch_before(segment.base), |(epoch, _)| *epoch);
            (index.bytes, segment.end.max(index.end_offset), last_epoch)
        }
    };
    Some(Salvage { offsets: segment.base..end, bytes, holes, last_epoch })
}
