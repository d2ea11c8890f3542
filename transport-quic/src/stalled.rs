//! Short memory keeps everybody waiting: those who take nothing of what they asked for, or do not finish what they began, give theirs
//! back, the largest first.

use crate::connection::Connection;
use crate::endpoint::QuicTransport;
use crate::limits::STALLED_CHECK_MS;
use engine::time::Mono;
use transport::CloseReason;
use transport::limits::STALLED_MS;

/// Who keeps memory from others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stalled {
    /// One wire of a connection, by its place.
    Wire(usize),
    /// The whole connection: it acknowledges nothing.
    Connection,
}

impl QuicTransport {
    pub(crate) fn end_stalled(&mut self, now: Mono) {
        self.stalled_check_at = None;
        let mut over_bytes = self.shared.budget.over_bytes();
        if over_bytes == 0 {
            return;
        }
        self.stalled_check_at = Some(now.plus_millis(STALLED_CHECK_MS));
        let connections = self.connections.iter_mut().enumerate();
        let looked = connections.filter_map(|(slot, connection)| Some((slot, connection.as_mut()?.look(now))));
        let of_slot = |(slot, found): (usize, Vec<(usize, Stalled)>)| {
            found.into_iter().map(move |(bytes, who)| (bytes, slot, who))
        };
        let mut stalled: Vec<(usize, usize, Stalled)> = looked.flat_map(of_slot).collect();
        stalled.sort_unstable();
        while over_bytes > 0 {
            let Some((bytes, slot, who)) = stalled.pop() else { return };
            over_bytes = over_bytes.saturating_sub(bytes);
            self.end_one(slot, who, bytes);
        }
    }

    fn end_one(&mut self, slot: usize, who: Stalled, bytes: usize) {
        let now = self.instant();
        let Some(connection) = self.connections[slot].as_mut() else { return };
        let why = |taken| format!("memory is short, and the peer {taken} {bytes} response bytes for {STALLED_MS} ms");
        match who {
            Stalled::Connection => {
                let reason = CloseReason::Requested(why("acknowledged none of"));
                connection.end_all(&reason, &mut self.shared, now);
            }
            Stalled::Wire(index) if connection.has_answers(index) => {
                connection.fail(index, CloseReason::Requested(why("read none of")), &mut self.shared);
            }
            Stalled::Wire(index) => {
                let why = format!("memory is short, and a frame that holds {bytes} bytes has stalled");
                connection.fail(index, CloseReason::Requested(why), &mut self.shared);
            }
        }
        self.mark(slot);
    }
}

impl Connection {
    /// What of it keeps memory from others, in bytes. Calls must come more often than a peer may take.
    fn look(&mut self, now: Mono) -> Vec<(usize, Stalled)> {
        let kept_bytes = self.unacknowledged_bytes(now);
        let wires = self.wires.iter_mut().enumerate();
        let wires =
            wires.filter_map(|(index, stream)| Some((stream.as_mut()?.stalled_bytes(now), Stalled::Wire(index))));
        wires.chain([(kept_bytes, Stalled::Connection)]).filter(|(bytes, _)| *bytes > 0).collect()
    }
}
