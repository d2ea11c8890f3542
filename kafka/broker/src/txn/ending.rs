//! What the coordinator does by itself: a decided transaction gets its markers, again and again until every partition has committed
//! one, and is then complete. One whose time is over is aborted, and an id that was silent for long is forgotten.

use super::coordinator::{Markers, TxnCoordinator, TxnOutput};
use super::decide::{Means, fence};
use super::limits::{RETRY_MS_MAX, RETRY_MS_MIN};
use super::state::{State, TxnId};
use crate::Now;
use crate::coordinator::Load;
use crate::group::offsets::TopicPartition;
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use std::collections::BTreeSet;

/// The markers of a prepared transaction.
#[derive(Debug)]
pub(super) struct Marking {
    round: u64,
    /// Partitions whose marker is not known to be committed.
    pub(super) left: BTreeSet<TopicPartition>,
    /// Those of them for which none is under way.
    unsent: Vec<TopicPartition>,
    pause_ms: u64,
    /// When it goes on after a failure, in monotonic milliseconds.
    retry_ms: Option<u64>,
    has_warned: bool,
}

impl TxnCoordinator {
    /// Begins to send the markers of an id, if its durable state is a prepared one.
    pub(super) fn begin_marking(&mut self, id: &TxnId, sends: bool) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        let Some(prepared) = entry.durable.as_ref().filter(|it| it.state.is_prepared()) else { return };
        self.serial += 1;
        let unsent: Vec<_> = prepared.partitions.iter().filter(|_| sends).cloned().collect();
        let left = unsent.iter().cloned().collect_set();
        entry.marking = Some(Box::new(Marking {
            round: self.serial,
            left,
            unsent,
            pause_ms: 0,
            retry_ms: None,
            has_warned: false,
        }));
        self.go_on(id);
    }

    /// Sends the markers that are not under way, or completes a transaction that needs no more.
    fn go_on(&mut self, id: &TxnId) {
        let Some(entry) = self.entries.get_mut(id).filter(|entry| !entry.is_writing()) else { return };
        let (Some(prepared), Some(marking)) = (&entry.durable, &mut entry.marking) else { return };
        assert!(prepared.state.is_prepared(), "markers are sent only for a durable decision, not {:?}", prepared.state);
        if marking.left.is_empty() {
            let complete = prepared.completed(self.now.wall_ms);
            self.write_later(id, Some(complete));
            return self.serve_held(id);
        }
        self.outputs.push_back(TxnOutput::Mark(Markers {
            id: id.clone(),
            round: marking.round,
            home: entry.partition,
            producer_id: prepared.producer_id,
            epoch: prepared.epoch,
            is_commit: prepared.state == State::PrepareCommit,
            decided_ms: prepared.updated_ms,
            version: prepared.version,
            partitions: std::mem::take(&mut marking.unsent),
        }));
    }

    /// A partition has answered [`TxnOutput::Mark`], or will not.
    pub(crate) fn marked(
        &mut self,
        now: Now,
        id: &TxnId,
        round: u64,
        at: &TopicPartition,
        result: Result<(), ErrorCode>,
    ) {
        self.now = now;
        let marking = self.entries.get_mut(id).and_then(|entry| entry.marking.as_mut());
        let Some(marking) = marking.filter(|marking| marking.round == round && marking.left.contains(at)) else {
            return;
        };
        // A partition that knows a later epoch has had its marker.
        if matches!(result, Ok(()) | Err(ErrorCode::InvalidProducerEpoch))
            || marks::planted!("coordinator: send each marker once")
        {
            marking.left.remove(at);
            if marking.left.is_empty() {
                self.go_on(id);
            }
        } else {
            marks::reached!("coordinator: a marker was sent again");
            if let Err(code) = result
                && marking.pause_ms == RETRY_MS_MAX
                && !std::mem::replace(&mut marking.has_warned, true)
            {
                let TopicPartition { topic, partition } = at;
                tracing::warn!(
                    "the transaction of {id:?} cannot end until {topic}-{partition} accepts its marker: {code}"
                );
            }
            marking.unsent.push(at.clone());
            self.retry_later(id);
        }
    }

    /// Something of a prepared transaction has failed.
    pub(super) fn retry_later(&mut self, id: &TxnId) {
        let marking = self.entries.get_mut(id).and_then(|entry| entry.marking.as_mut());
        if let Some(marking) = marking.filter(|marking| marking.retry_ms.is_none()) {
            marking.pause_ms = (marking.pause_ms * 2).clamp(RETRY_MS_MIN, RETRY_MS_MAX);
            self.retry_timers.insert((*marking.retry_ms.insert(self.now.mono_ms + marking.pause_ms), id.clone()));
        }
    }

    /// When [`TxnCoordinator::handle_timers`] has something to do, in monotonic milliseconds.
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        let sweep_ms = (!self.entries.is_empty()).then_some(self.sweeps_ms.0.min(self.sweeps_ms.1));
        let timers = self.hold_timers.first().into_iter().chain(self.retry_timers.first());
        timers
            .map(|(ms, _)| *ms)
            .chain(sweep_ms)
            .chain(self.deferred.front().map(|(ms, _)| *ms))
            .chain(self.awaited.values().next().copied())
            .min()
    }

    /// Acts on every deadline that has passed.
    pub(crate) fn handle_timers(&mut self, now: Now) {
        self.now = now;
        self.give_up_late();
        while let Some((_, id)) = self.deferred.pop_front_if(|(ms, _)| *ms <= now.mono_ms) {
            self.unwritten.push_back(id);
        }
        while let Some(id) = pop_due(&mut self.hold_timers, now) {
            if let Some(held) = self.held.get_mut(&id) {
                while let Some(asked) = held.pop_front_if(|asked| asked.until_ms <= now.mono_ms) {
                    let is_known = self.entries.contains_key(&id);
                    let code =
                        if is_known { ErrorCode::ConcurrentTransactions } else { ErrorCode::CoordinatorLoadInProgress };
                    self.outputs.push_back(TxnOutput::QueryResult(asked.ticket, Err(code)));
                }
                if held.is_empty() {
                    self.held.remove(&id);
                }
            }
        }
        while let Some(id) = pop_due(&mut self.retry_timers, now) {
            let marking = self.entries.get_mut(&id).and_then(|entry| entry.marking.as_mut());
            if marking.is_some_and(|marking| marking.retry_ms.take_if(|ms| *ms <= now.mono_ms).is_some()) {
                self.go_on(&id);
            }
        }
        if self.sweeps_ms.0 <= now.mono_ms {
            self.sweeps_ms.0 = now.mono_ms + self.settings.abort_interval_ms;
            self.abort_overdue();
        }
        if self.sweeps_ms.1 <= now.mono_ms {
            self.sweeps_ms.1 = now.mono_ms + self.settings.expiration_interval_ms;
            if !self.settings.is_expiry_suspended {
                self.forget_silent();
            }
        }
    }

    /// A region that ceases to take records aborts what is open at once, so that the markers are among its last records.
    pub(crate) fn take_read_only(&mut self, is_read_only: bool) {
        if !std::mem::replace(&mut self.settings.is_read_only, is_read_only) && is_read_only {
            self.sweeps_ms.0 = 0;
        }
    }

    fn abort_overdue(&mut self) {
        let due = self.ids_where(|_, entry| {
            // The longest timeout of all is that of a two-phase commit, which somebody else decides (KIP-939).
            entry.newest().is_some_and(|it| it.state == State::Ongoing && it.timeout_ms != i32::MAX)
                && (entry.abort_ms < self.now.mono_ms || self.settings.is_read_only)
                && self.partitions.get(&entry.partition) == Some(&Load::Done)
        });
        for id in due {
            let entry = &self.entries[&id];
            let Some(open) = entry.newest() else { continue };
            if entry.abort_ms < self.now.mono_ms {
                tracing::info!(
                    "the transaction of {id:?} is aborted: its transaction.timeout.ms of {} has expired",
                    open.timeout_ms
                );
            } else {
                tracing::info!("the transaction of {id:?} is aborted: this region is read-only");
            }

            let means = &mut Means { settings: &self.settings, ids: &mut self.ids, now_ms: self.now.wall_ms };
            let aborted = fence(open, means);
            marks::reached!("coordinator: a transaction timed out");
            if aborted.is_some() { self.write(&id, aborted) } else { self.want_ids() }
        }
    }

    fn forget_silent(&mut self) {
        let silent = self.ids_where(|_, entry| {
            entry.newest().is_some_and(|it| {
                matches!(it.state, State::Empty | State::CompleteCommit | State::CompleteAbort)
                    && self.now.wall_ms.saturating_sub(it.updated_ms) >= self.settings.expiration_ms
            })
        });
        silent.iter().for_each(|id| self.write(id, None));
    }
}

fn pop_due(timers: &mut BTreeSet<(u64, TxnId)>, now: Now) -> Option<TxnId> {
    timers.first().filter(|(ms, _)| *ms <= now.mono_ms)?;
    timers.pop_first().map(|(_, id)| id)
}
