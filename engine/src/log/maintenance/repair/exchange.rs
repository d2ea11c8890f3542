//! Where a repair task waits for the log's owner to supply batches.

use super::fetch::{Accepted, RepairFetch};
use super::{RepairError, RepairEvent};
use crate::log::config::LogId;
use crate::shard::{Class, Io, Permit};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

/// A set's events, which its repair tasks add to.
pub(crate) type Events = Rc<RefCell<VecDeque<(LogId, RepairEvent)>>>;

/// Shared by a log and its repair task.
pub(crate) struct Exchange {
    /// `None` if there is no other replica to ask.
    id: Option<LogId>,
    events: Events,
    want: RefCell<Option<RepairFetch>>,
    accepted: Cell<Option<Accepted>>,
    /// The task waits for the gate's only permit, which is held here until the owner responds.
    gate: Class,
    permit: Cell<Option<Permit>>,
    /// The task's throttle checks it between reads and writes.
    pub(crate) is_cancelled: Rc<Cell<bool>>,
}

impl Exchange {
    pub(crate) fn new(io: &Io, id: LogId, events: Events) -> Exchange {
        Exchange { id: Some(id), events, ..Exchange::without_peers(io) }
    }

    /// One that supplies nothing, and needs no owner.
    pub(crate) fn without_peers(io: &Io) -> Exchange {
        let (events, want, accepted, permit, is_cancelled) = Default::default();
        Exchange { id: None, events, want, accepted, gate: Class::new(io, 1), permit, is_cancelled }
    }

    pub(super) async fn fetch(&self, want: &RepairFetch) -> Result<Accepted, RepairError> {
        if let Some(id) = self.id.filter(|_| !self.is_cancelled.get()) {
            self.permit.set(Some(self.gate.acquire().await));
            let (offsets, next_epoch) = (want.from..want.hole.offsets.end, want.hole.epoch_after.unwrap_or(-1));
            self.events.borrow_mut().push_back((id, RepairEvent::Wanted { offsets, next_epoch }));
            self.want.replace(Some(want.clone()));
            drop(self.gate.acquire().await);
        }

        if self.is_cancelled.get() {
            return Err(RepairError::log_changed());
        }
        self.accepted.take().ok_or(RepairError::NoCopy(want.from))
    }

    /// After an error, the task keeps waiting.
    pub(crate) fn supply(&self, records: &[u8], peer_epoch: i32) -> Result<(), String> {
        let accepted = self.want.borrow().as_ref().map(|want| want.accept(records, peer_epoch));
        if let Some(accepted) = accepted {
            self.accepted.set(Some(accepted?));
            self.resume();
        }
        Ok(())
    }

    pub(crate) fn cancel(&self) {
        self.is_cancelled.set(true);
        self.resume();
    }

    pub(crate) fn resume(&self) {
        self.want.take();
        self.permit.take();
    }
}
