//! The ways in which a connection ends: told to, idle, too slow, in the way of all others; and what is given back.

use super::{Kind, TcpTransport, slot_in, token};
use crate::conn::Phase;
use crate::limits::{HANDSHAKE_MS, TIMES_KEPT};
use engine::io::Op;
use engine::time::Mono;
use std::cmp::Reverse;
use transport::limits::STALLED_MS;
use transport::{CloseReason, ConnId, Event, Transport};

impl TcpTransport {
    pub(super) fn check_idle(&mut self, id: ConnId, now: Mono) {
        let (Some(slot), Some(ms)) = (self.slot_of(id), self.limits.idle_ms) else { return };
        let conn = self.conn(slot);
        // A request that waits for us is not the peer's idleness.
        let active_at =
            if conn.phase == Phase::Open && conn.wire.waiting() > 0 && conn.is_flushed() { now } else { conn.moved_at };
        let at = active_at.plus_millis(ms);
        if at > now {
            self.idle.push(Reverse((at, id)));
        } else if conn.phase == Phase::LastWords {
            self.shut_down(slot);
        } else {
            self.end(slot, CloseReason::Idle { ms });
        }
    }

    /// A frame that has begun must come on; while we do not read, it is not the peer's fault.
    pub(super) fn check_pace(&mut self, id: ConnId, now: Mono) {
        let Some(slot) = self.slot_of(id) else { return };
        let Some(conn) = self.conns[slot].as_mut().filter(|conn| conn.phase == Phase::Open) else { return };
        if conn.handshake_until().is_some() {
            return self.end(slot, CloseReason::Tls(format!("its TLS handshake timed out after {HANDSHAKE_MS} ms")));
        }
        match conn.wire.check_pace(conn.recv_pending, now) {
            Ok(None) => conn.is_timed = false,
            Ok(Some(at)) => self.timed.push(Reverse((at, id))),
            Err(reason) => self.end(slot, reason),
        }
    }

    /// Short memory keeps everybody waiting: those who take nothing of what they asked for, or do not finish what they
    /// began, give theirs back, the largest first.
    pub(super) fn end_stalled(&mut self, now: Mono) {
        let stalled = self.conns.iter_mut().enumerate().filter_map(|(slot, conn)| {
            conn.as_mut().map(|conn| (conn.wire.blocking_bytes(conn.recv_pending, now), slot))
        });
        // What a receive holds comes back a moment after its connection ended.
        for (bytes, slot) in self.budget.to_evict(stalled) {
            let why = if self.conn(slot).is_flushed() {
                format!("memory is short, and a frame that holds {bytes} bytes has stalled")
            } else {
                format!("memory is short, and the peer read none of {bytes} response bytes for {STALLED_MS} ms")
            };
            self.end(slot, CloseReason::Requested(why));
        }
    }

    /// Ends a connection now; answers that were not sent are dropped.
    pub(super) fn end(&mut self, slot: usize, reason: CloseReason) {
        match self.conns[slot].as_ref().map(|conn| conn.phase) {
            Some(Phase::Open) => self.report_end(slot, reason, Phase::LastWords),
            Some(Phase::LastWords | Phase::Alert) => {}
            Some(Phase::Ending | Phase::Closing) | None => return,
        }
        self.shut_down(slot);
    }

    /// An open connection is over for the user of the transport, and goes on to `phase`.
    pub(super) fn report_end(&mut self, slot: usize, reason: CloseReason, phase: Phase) {
        let Some(conn) = self.conns[slot].as_mut() else { return };
        conn.phase = phase;
        self.budget.answered(conn.wire.asked());
        self.events.push_back(match conn.handshake_until() {
            Some(_) => Event::Refused { peer: conn.peer, reason },
            None => Event::Closed { conn: conn.id, peer: conn.peer, reason },
        });
    }

    pub(super) fn shut_down(&mut self, slot: usize) {
        let Some(conn) = self.conns[slot].as_mut() else { return };
        let before = conn.wire.cost_bytes();
        self.placed -= conn.wire.placed();
        conn.wire.drop_answers();
        self.placed += conn.wire.placed();
        self.budget.account(before, conn.wire.cost_bytes());
        conn.phase = Phase::Ending;
        conn.shutdown_pending = true;
        self.budget.forget(conn.id);
        self.ops.push_back((token(Kind::Shutdown, slot), Op::Shutdown { conn: conn.socket }));
        self.mark(slot);
    }

    pub(super) fn was_shut_down(&mut self, slot: usize) {
        if let Some(conn) = self.conns[slot].as_mut() {
            conn.shutdown_pending = false;
        }
        self.mark(slot);
    }

    pub(super) fn closed(&mut self, slot: usize) {
        let Some(conn) = self.conns[slot].take() else { return };
        self.budget.account(conn.wire.cost_bytes(), 0);
        self.placed -= conn.wire.placed();
        self.admission.leave_at(conn.peer.ip(), Some(conn.local), self.me);
        self.free.push(slot);
        self.forget_times_of_closed();
    }

    /// A flood must not leave an entry for each of its connections until their idle time has passed.
    pub(super) fn forget_times_of_closed(&mut self) {
        let entries_max = 2 * self.connection_count() + TIMES_KEPT;
        if self.idle.len() > entries_max || self.timed.len() > entries_max {
            let conns = &self.conns;
            let is_open = |id: ConnId| matches!(conns.get(slot_in(id)), Some(Some(conn)) if conn.id == id);
            self.idle.retain(|Reverse((_, id))| is_open(*id));
            self.timed.retain(|Reverse((_, id))| is_open(*id));
        }
    }
}
