//! Closes connections: on request, on a timeout, or to free memory.

use super::{OpKind, TcpTransport, slot_from_id, token};
use crate::conn::Phase;
use crate::limits::{HANDSHAKE_MS, STALE_TIMERS_MAX};
use engine::io::Op;
use engine::time::Mono;
use std::cmp::Reverse;
use transport::limits::STALLED_MS;
use transport::server::ServerTransport;
use transport::{CloseReason, ConnId, Event};

impl TcpTransport {
    pub(super) fn check_idle(&mut self, id: ConnId, now: Mono) {
        let (Some(slot), Some(ms)) = (self.slot_of(id), self.limits.idle_ms) else { return };
        let conn = self.conn(slot);
        // A peer that is waiting for a response is not idle.
        let active_at = if conn.phase == Phase::Open && conn.channel.pending_count() > 0 && conn.is_flushed() {
            now
        } else {
            conn.last_active_at
        };

        let at = active_at.plus_millis(ms);
        if at > now {
            self.idle_timers.push(Reverse((at, id)));
        } else if conn.phase == Phase::Flushing {
            self.shut_down(slot);
        } else {
            self.abort(slot, CloseReason::Idle { ms });
        }
    }

    /// Enforces the handshake and partial-frame timeouts.
    pub(super) fn check_frame_timeout(&mut self, id: ConnId, now: Mono) {
        let Some(slot) = self.slot_of(id) else { return };
        let Some(conn) = self.conns[slot].as_mut().filter(|conn| conn.phase == Phase::Open) else { return };
        if conn.handshake_deadline().is_some() {
            return self.abort(slot, CloseReason::Tls(format!("its TLS handshake timed out after {HANDSHAKE_MS} ms")));
        }

        match conn.channel.check_frame_timeout(conn.recv_pending, now) {
            Ok(None) => conn.has_frame_timer = false,
            Ok(Some(at)) => self.frame_timers.push(Reverse((at, id))),
            Err(reason) => self.abort(slot, reason),
        }
    }

    /// Under memory pressure, closes peers that do not read their responses or finish their frames, the largest first.
    pub(super) fn evict_stalled(&mut self, now: Mono) {
        let stalled = self.conns.iter_mut().enumerate().filter_map(|(slot, conn)| {
            conn.as_mut().map(|conn| (conn.channel.blocking_bytes(conn.recv_pending, now), slot))
        });
        // The buffer of a pending receive is released only when that completes, shortly after the close.
        for (bytes, slot) in self.budget.to_evict(stalled) {
            let why = if self.conn(slot).is_flushed() {
                format!("memory is short, and a frame that holds {bytes} bytes has stalled")
            } else {
                format!("memory is short, and the peer read none of {bytes} response bytes for {STALLED_MS} ms")
            };
            self.abort(slot, CloseReason::Requested(why));
        }
    }

    /// Closes a connection at once, dropping unsent responses.
    pub(super) fn abort(&mut self, slot: usize, reason: CloseReason) {
        match self.conns[slot].as_ref().map(|conn| conn.phase) {
            Some(Phase::Open) => self.report_closed(slot, reason, Phase::Flushing),
            Some(Phase::Flushing | Phase::Alert) => {}
            Some(Phase::ShuttingDown | Phase::Closing) | None => return,
        }
        self.shut_down(slot);
    }

    /// Reports an open connection as closed, and moves it to `phase`.
    pub(super) fn report_closed(&mut self, slot: usize, reason: CloseReason, phase: Phase) {
        let Some(conn) = self.conns[slot].as_mut() else { return };
        debug_assert_eq!(conn.phase, Phase::Open, "a connection is reported as closed once");
        conn.phase = phase;
        self.budget.on_completed(conn.channel.dispatched_count());
        self.events.push_back(match conn.handshake_deadline() {
            Some(_) => Event::Refused { peer: conn.peer, reason },
            None => Event::Closed { conn: conn.id, peer: conn.peer, reason },
        });
    }

    /// Shuts the socket down, which completes its pending ops. It is closed after the last of them.
    pub(super) fn shut_down(&mut self, slot: usize) {
        let Some(conn) = self.conns[slot].as_mut() else { return };

        // A partial zero-copy frame stays counted until the slot is freed, because a receive may own its buffer.
        let before = conn.channel.cost_bytes();
        self.zero_copy_count -= conn.channel.zero_copy_count();
        conn.channel.discard_pending();
        self.zero_copy_count += conn.channel.zero_copy_count();
        self.budget.account(before, conn.channel.cost_bytes());

        conn.phase = Phase::ShuttingDown;
        conn.shutdown_pending = true;
        self.budget.revoke_overcommit_permit(conn.id);
        self.ops.push_back((token(OpKind::Shutdown, slot), Op::Shutdown { conn: conn.socket }));
        self.mark_dirty(slot);
    }

    pub(super) fn on_shutdown_done(&mut self, slot: usize) {
        if let Some(conn) = self.conns[slot].as_mut() {
            conn.shutdown_pending = false;
        }
        self.mark_dirty(slot);
    }

    pub(super) fn on_close_done(&mut self, slot: usize) {
        let Some(conn) = self.conns[slot].take() else { return };
        self.budget.account(conn.channel.cost_bytes(), 0);
        self.zero_copy_count -= conn.channel.zero_copy_count();
        self.admission.release(conn.peer.ip(), Some(conn.local), self.own_shard);
        self.free_slots.push(slot);
        self.prune_timers();
    }

    /// Prunes the timer heaps, so that a flood of short connections does not leave an entry each until the idle
    /// timeout.
    pub(super) fn prune_timers(&mut self) {
        let entries_max = 2 * self.connection_count() + STALE_TIMERS_MAX;
        if self.idle_timers.len() > entries_max || self.frame_timers.len() > entries_max {
            let conns = &self.conns;
            let is_open = |id: ConnId| matches!(conns.get(slot_from_id(id)), Some(Some(conn)) if conn.id == id);
            self.idle_timers.retain(|Reverse((_, id))| is_open(*id));
            self.frame_timers.retain(|Reverse((_, id))| is_open(*id));
        }
    }
}
