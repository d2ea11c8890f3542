//! What all connections of a shard share: limits, memory, counts, and what is to be reported of them.

use crate::handshakes::Handshakes;
use engine::time::Mono;
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use transport::inbound::Whole;
use transport::{Admission, Budget, CloseReason, ConnId, Event, Limits, Tally};

/// Passed to whatever a connection does.
#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) limits: Limits,
    pub(crate) admission: Arc<Admission>,
    /// Places that connections have in `admission`.
    pub(crate) admitted: usize,
    pub(crate) handshakes: Handshakes,
    /// Of the memory that all wires hold.
    pub(crate) budget: Budget,
    pub(crate) tally: Tally,
    pub(crate) events: VecDeque<Event>,
    /// The latest time that was told.
    pub(crate) now: Mono,
    /// Takes no connection and no wire any more.
    pub(crate) is_stopping: bool,
    /// Wires that were opened, ever.
    pub(crate) opened: u64,
    /// Wires with the front of a large frame, since the ops were last taken.
    pub(crate) large: VecDeque<ConnId>,
    /// Frames in a place that was given, until they are handed out.
    pub(crate) placed: usize,
    /// Reused by every read.
    pub(crate) frames: Vec<Whole>,
}

impl Shared {
    pub(crate) fn new(limits: Limits, admission: Arc<Admission>) -> Shared {
        Shared { budget: Budget::new(limits.budget_bytes), limits, admission, ..Shared::default() }
    }

    /// One more place for `ip` on the listener at `local`, or why there is none.
    pub(crate) fn enter(&mut self, ip: IpAddr, local: SocketAddr) -> Result<(), CloseReason> {
        self.admission.enter_at(ip, Some(local))?;
        self.admitted += 1;
        Ok(())
    }

    pub(crate) fn leave(&mut self, ip: IpAddr, local: SocketAddr) {
        self.admission.leave_at(ip, Some(local), None);
        self.admitted -= 1;
    }
}
