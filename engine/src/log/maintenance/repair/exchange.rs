//! Passes a repair task's requests for batches to the caller of the `LogSet`, and its responses back.

use super::fetch::{Accepted, RepairFetch};
use super::{RepairError, RepairEvent};
use crate::log::config::LogId;
use crate::shard::{Io, Permit, Semaphore};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

/// The queue of repair events, which the repair tasks of a `LogSet` share.
pub(crate) type Events = Rc<RefCell<VecDeque<(LogId, RepairEvent)>>>;

/// Shared by a repair pass and its task.
pub(crate) struct Exchange {
    /// `None` if there is no other replica to fetch from.
    id: Option<LogId>,
    events: Events,
    pending: RefCell<Option<RepairFetch>>,
    accepted: Cell<Option<Accepted>>,
    /// The task waits for the gate's only permit, which is held here until the caller responds.
    gate: Semaphore,
    permit: Cell<Option<Permit>>,
    is_cancelled: Rc<Cell<bool>>,
}

impl Exchange {
    pub(crate) fn new(io: &Io, id: LogId, events: Events) -> Exchange {
        Exchange { id: Some(id), events, ..Exchange::without_peers(io) }
    }

    /// An exchange that supplies nothing, and needs no caller.
    pub(crate) fn without_peers(io: &Io) -> Exchange {
        let (events, pending, accepted, permit, is_cancelled) = Default::default();
        Exchange { id: None, events, pending, accepted, gate: Semaphore::new(io, 1), permit, is_cancelled }
    }

    pub(super) async fn fetch(&self, request: &RepairFetch) -> Result<Accepted, RepairError> {
        if let Some(id) = self.id.filter(|_| !self.is_cancelled.get()) {
            self.permit.set(Some(self.gate.acquire().await));
            let (offsets, next_epoch) =
                (request.from..request.damaged_range.offsets.end, request.damaged_range.epoch_after.unwrap_or(-1));
            self.events.borrow_mut().push_back((id, RepairEvent::Wanted { offsets, next_epoch }));
            self.pending.replace(Some(request.clone()));
            drop(self.gate.acquire().await);
        }

        if self.is_cancelled.get() {
            return Err(RepairError::log_changed());
        }
        self.accepted.take().ok_or(RepairError::NoCopy(request.from))
    }

    /// Validates a response, and wakes the task if it is accepted. After an error, the task keeps waiting.
    pub(crate) fn supply(&self, records: &[u8], peer_epoch: i32) -> Result<(), String> {
        let accepted = self.pending.borrow().as_ref().map(|request| request.accept(records, peer_epoch));
        if let Some(accepted) = accepted {
            self.accepted.set(Some(accepted?));
            self.resume();
        }
        Ok(())
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.is_cancelled.get()
    }

    /// The cancellation flag, which the task's throttle checks between reads and writes.
    pub(super) fn cancel_flag(&self) -> Rc<Cell<bool>> {
        Rc::clone(&self.is_cancelled)
    }

    pub(crate) fn cancel(&self) {
        self.is_cancelled.set(true);
        self.resume();
    }

    /// Wakes the task, with whatever has been supplied.
    pub(crate) fn resume(&self) {
        self.pending.take();
        self.permit.take();
    }
}
