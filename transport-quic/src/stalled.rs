//! Under memory pressure, closes peers that do not read their responses or finish their frames, the largest first.

use crate::endpoint::QuicTransport;
use engine::time::Mono;
use transport::CloseReason;
use transport::limits::STALLED_MS;

/// What is stalled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stalled {
    /// One channel, by its index in the connection.
    Channel(usize),
    /// The whole connection, which acknowledges nothing.
    Connection,
}

impl QuicTransport {
    pub(crate) fn evict_stalled(&mut self, now: Mono) {
        let mut stalled = Vec::new();
        for (slot, connection) in self.connections.iter_mut().enumerate() {
            let Some(connection) = connection else { continue };
            stalled.push((connection.unacknowledged_bytes(now), (slot, Stalled::Connection)));
            for (index, stream) in connection.channels.iter_mut().enumerate() {
                stalled.extend(stream.as_mut().map(|it| (it.stalled_bytes(now), (slot, Stalled::Channel(index)))));
            }
        }
        for (bytes, (slot, stalled_part)) in self.shared.budget.to_evict(stalled.into_iter()) {
            self.evict(slot, stalled_part, bytes);
        }
    }

    fn evict(&mut self, slot: usize, stalled_part: Stalled, bytes: usize) {
        let now = self.instant();
        let Some(connection) = self.connections[slot].as_mut() else { return };
        let message =
            |taken| format!("memory is short, and the peer {taken} {bytes} response bytes for {STALLED_MS} ms");
        match stalled_part {
            Stalled::Connection => {
                let reason = CloseReason::Requested(message("acknowledged none of"));
                connection.abort_all(&reason, &mut self.shared, now);
            }
            Stalled::Channel(index) if connection.has_unwritten_responses(index) => {
                connection.fail(index, CloseReason::Requested(message("read none of")), &mut self.shared);
            }
            Stalled::Channel(index) => {
                let message = format!("memory is short, and a frame that holds {bytes} bytes has stalled");
                connection.fail(index, CloseReason::Requested(message), &mut self.shared);
            }
        }
        self.mark_dirty(slot);
    }
}
