//! The state that all connections of a shard share: limits, budget, counters and pending events.

use crate::handshakes::Handshakes;
use engine::time::Mono;
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use transport::inbound::ReceivedFrame;
use transport::{Admission, Budget, CloseReason, ConnId, Event, Limits, TransportCounters};

/// Passed to the methods of connections and streams.
#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) limits: Limits,
    pub(crate) admission: Arc<Admission>,
    /// The number of connections that this transport has counted in `admission`.
    pub(crate) admitted: usize,
    pub(crate) handshakes: Handshakes,
    pub(crate) budget: Budget,
    pub(crate) counters: TransportCounters,
    pub(crate) events: VecDeque<Event>,
    /// The time of the last `handle` or `tick`.
    pub(crate) now: Mono,
    /// A graceful shutdown has started.
    pub(crate) is_stopping: bool,
    /// The number of channels so far, which makes ids unique.
    pub(crate) opened_count: u64,
    /// Channels with a large frame to offer for a zero-copy receive in this turn.
    pub(crate) large_frames: VecDeque<ConnId>,
    /// The number of zero-copy frames that are not dispatched yet.
    pub(crate) zero_copy_count: usize,
    /// Scratch space for decoding.
    pub(crate) frames: Vec<ReceivedFrame>,
}

impl Shared {
    pub(crate) fn new(limits: Limits, admission: Arc<Admission>) -> Shared {
        Shared { budget: Budget::new(limits.budget_bytes), limits, admission, ..Shared::default() }
    }

    /// Counts one more channel from `ip` on the listener at `local`, or returns the limit that it exceeds.
    pub(crate) fn admit(&mut self, ip: IpAddr, local: SocketAddr) -> Result<(), CloseReason> {
        self.admission.admit(ip, Some(local))?;
        self.admitted += 1;
        Ok(())
    }

    pub(crate) fn release_admission(&mut self, ip: IpAddr, local: SocketAddr) {
        self.admission.release(ip, Some(local), None);
        self.admitted -= 1;
    }
}
