//! The coordinator's timers. They fail requests that have waited too long, retry markers, abort transactions that have
//! timed out, and expire idle transactional ids.

use super::coordinator::{TxnCoordinator, TxnOutput};
use super::decide::{DecisionContext, fence_and_abort};
use super::state::{State, TxnId};
use crate::Now;
use crate::coordinator::LoadState;
use protocol::ErrorCode;
use std::collections::BTreeSet;

impl TxnCoordinator {
    /// When [`TxnCoordinator::handle_timers`] is next due, in monotonic milliseconds.
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        let scan_ms = (!self.entries.is_empty()).then_some(self.next_abort_scan_ms.min(self.next_expiration_scan_ms));
        let timers = self.hold_timers.first().into_iter().chain(self.retry_timers.first());
        timers
            .map(|(ms, _)| *ms)
            .chain(scan_ms)
            .chain(self.deferred.front().map(|(ms, _)| *ms))
            .chain(self.append_deadlines.values().next().copied())
            .min()
    }

    /// Acts on every deadline that has passed.
    pub(crate) fn handle_timers(&mut self, now: Now) {
        self.now = now;
        self.expire_appends();

        // Submit the deferred CompleteCommit and CompleteAbort records that are due, unless the first record of a later
        // transaction has replaced them.
        while let Some((_, id)) = self.deferred.pop_front_if(|(ms, _)| *ms <= now.mono_ms) {
            self.unsubmitted.push_back(id);
        }

        // Fail held requests with a retriable error. A request for an unknown transactional id has been waiting for a
        // block of producer ids.
        while let Some(id) = pop_due(&mut self.hold_timers, now) {
            if let Some(held) = self.held.get_mut(&id) {
                while let Some(pending) = held.pop_front_if(|pending| pending.until_ms <= now.mono_ms) {
                    let is_known = self.entries.contains_key(&id);
                    let code =
                        if is_known { ErrorCode::ConcurrentTransactions } else { ErrorCode::CoordinatorLoadInProgress };
                    self.outputs.push_back(TxnOutput::OperationResult(pending.reply_to, Err(code)));
                }
                if held.is_empty() {
                    self.held.remove(&id);
                }
            }
        }

        // A retry timer may be left over from an earlier transaction's markers, so the deadline of the current markers
        // decides whether to retry.
        while let Some(id) = pop_due(&mut self.retry_timers, now) {
            let progress = self.entries.get_mut(&id).and_then(|entry| entry.pending_markers.as_mut());
            if progress.is_some_and(|progress| progress.retry_ms.take_if(|ms| *ms <= now.mono_ms).is_some()) {
                self.send_markers_or_complete(&id);
            }
        }

        // As in Kafka, timeouts and expiration are periodic scans, and not a timer for each id.
        if self.next_abort_scan_ms <= now.mono_ms {
            self.next_abort_scan_ms = now.mono_ms + self.settings.abort_interval_ms;
            self.abort_timed_out();
        }
        if self.next_expiration_scan_ms <= now.mono_ms {
            self.next_expiration_scan_ms = now.mono_ms + self.settings.expiration_interval_ms;
            if !self.settings.is_expiry_suspended {
                self.expire_idle_ids();
            }
        }
    }

    /// With replication between regions, a cluster that becomes read-only aborts its ongoing transactions at once, so
    /// that the abort markers are replicated before the other region takes over.
    pub(crate) fn apply_read_only(&mut self, is_read_only: bool) {
        if !std::mem::replace(&mut self.settings.is_read_only, is_read_only) && is_read_only {
            self.next_abort_scan_ms = 0;
        }
    }

    fn abort_timed_out(&mut self) {
        let due = self.ids_where(|_, entry| {
            // A timeout of `i32::MAX` marks a two-phase commit (KIP-939). An external coordinator decides its outcome,
            // so it never times out.
            entry.newest_state().is_some_and(|it| it.state == State::Ongoing && it.timeout_ms != i32::MAX)
                && (entry.timeout_deadline_ms < self.now.mono_ms || self.settings.is_read_only)
                && self.partitions.get(&entry.partition) == Some(&LoadState::Active)
        });
        for id in due {
            let entry = &self.entries[&id];
            let Some(ongoing) = entry.newest_state() else { continue };
            if entry.timeout_deadline_ms < self.now.mono_ms {
                tracing::info!(
                    "the transaction of {id:?} is aborted: its transaction.timeout.ms of {} has expired",
                    ongoing.timeout_ms
                );
            } else {
                tracing::info!("the transaction of {id:?} is aborted: this region is read-only");
            }

            // If the abort needs a new producer id and none is available, the next scan tries again.
            let context = &mut DecisionContext {
                settings: &self.settings,
                producer_ids: &mut self.producer_ids,
                now_ms: self.now.wall_ms,
            };
            let aborted = fence_and_abort(ongoing, context);
            marks::reached!("coordinator: a transaction timed out");
            if aborted.is_some() { self.write_state(&id, aborted) } else { self.request_producer_ids() }
        }
    }

    /// Writes a tombstone for each id that has been idle for `transactional.id.expiration.ms`.
    fn expire_idle_ids(&mut self) {
        let expired = self.ids_where(|_, entry| {
            entry.newest_state().is_some_and(|it| {
                matches!(it.state, State::Empty | State::CompleteCommit | State::CompleteAbort)
                    && self.now.wall_ms.saturating_sub(it.updated_ms) >= self.settings.expiration_ms
            })
        });
        expired.iter().for_each(|id| self.write_state(id, None));
    }
}

fn pop_due(timers: &mut BTreeSet<(u64, TxnId)>, now: Now) -> Option<TxnId> {
    timers.first().filter(|(ms, _)| *ms <= now.mono_ms)?;
    timers.pop_first().map(|(_, id)| id)
}
