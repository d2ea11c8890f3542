//! The receive path: decodes and dispatches requests, and stops reading at the per-channel limits or the shard's
//! budget.

use super::{OpKind, TcpTransport, token};
use crate::conn::{Phase, Tls};
use crate::limits::{HEAD_RECEIVES_MAX, TLS_RECEIVE_BYTES};
use engine::io::{Op, RecvInto};
use engine::mem::Buf;
use engine::time::Mono;
use std::cmp::Reverse;
use std::io;
use transport::inbound::{Inbound, ReceivedFrame};
use transport::limits::SMALL_RECEIVE_BYTES_MAX;
use transport::{CloseReason, Event};

impl TcpTransport {
    pub(super) fn on_recv_done(&mut self, slot: usize, result: io::Result<u32>, into: RecvInto, now: Mono) {
        let Some(conn) = self.conns[slot].as_mut() else { unreachable!("a connection outlives its ops") };
        conn.recv_pending = false;
        let is_recv_cancelled = std::mem::take(&mut conn.is_recv_cancelled);
        self.head_receives -= usize::from(std::mem::take(&mut conn.is_receiving_head));
        let bytes = u64::from(*result.as_ref().unwrap_or(&0));
        self.counters.receives += u64::from(bytes > 0);
        self.counters.received_bytes += bytes;
        self.mark_dirty(slot);

        let outcome = match (result, into) {
            (Ok(0), _) => Err(self.conn(slot).channel.inbound.eof_reason()),
            (Ok(_), RecvInto::Buf(buf) | RecvInto::Fill(buf)) => self.decode_buffer(slot, buf, now),
            (Ok(_), RecvInto::Any) => unreachable!("the driver replaces Any by the buffer it picked"),
            (Err(error), _) if error.kind() == io::ErrorKind::ConnectionReset => {
                Err(self.conn(slot).channel.inbound.eof_reason())
            }
            (Err(error), into) if is_recv_cancelled && error.kind() == io::ErrorKind::Interrupted => match into {
                RecvInto::Buf(buf) | RecvInto::Fill(buf) => self.decode_buffer(slot, buf, now),
                RecvInto::Any => Ok(()),
            },
            (Err(error), _) => Err(CloseReason::Io(error)),
        };

        if let Err(reason) = outcome {
            self.abort_with_alert(slot, reason);
        }
    }

    /// Decodes a receive buffer. Valid frames that precede an invalid length are still dispatched.
    pub(super) fn decode_buffer(&mut self, slot: usize, mut buf: Buf, now: Mono) -> Result<(), CloseReason> {
        let Some(conn) = self.conns[slot].as_mut().filter(|conn| conn.phase == Phase::Open) else { return Ok(()) };
        // Count the traffic of established connections: TLS handshakes are throttled only while there is some.
        self.receives_after_handshake += u64::from(conn.handshake_deadline().is_none());
        match &mut conn.tls {
            Some(tls) if tls.handshake_deadline.is_some() => {
                tls.handshake_bytes = buf.as_slice().to_vec();
                self.handshakes.push_back(conn.id);
                Ok(())
            }
            Some(_) => self.decrypt(slot, buf.as_mut_slice(), now),
            None => {
                let is_small_receive = buf.len() <= SMALL_RECEIVE_BYTES_MAX && buf.capacity() > SMALL_RECEIVE_BYTES_MAX;
                self.decode_and_dispatch(slot, is_small_receive, now, |_, inbound, frames| {
                    inbound.received(buf, frames)
                })
            }
        }
    }

    /// Queues the frames that `decode` decodes, and dispatches them. `is_small_receive` says that they fill only a
    /// small part of their buffer.
    pub(super) fn decode_and_dispatch(
        &mut self,
        slot: usize,
        is_small_receive: bool,
        now: Mono,
        decode: impl FnOnce(Option<&mut Tls>, &mut Inbound, &mut Vec<ReceivedFrame>) -> Result<(), CloseReason>,
    ) -> Result<(), CloseReason> {
        let Some(conn) = self.conns[slot].as_mut() else { return Ok(()) };
        let before = conn.channel.cost_bytes();
        conn.last_active_at = now;
        let decode =
            |inbound: &mut Inbound, frames: &mut Vec<ReceivedFrame>| decode(conn.tls.as_deref_mut(), inbound, frames);
        let (frames, counters) = (&mut self.frames, &mut self.counters);
        let (count, outcome) = conn.channel.receive(decode, frames, is_small_receive, &self.limits, counters, now);

        // These bytes may have completed the TLS handshake. `Opened` must precede the first frame.
        if let Some(tls) =
            conn.tls.as_mut().filter(|tls| tls.handshake_deadline.is_some() && !tls.session.is_handshaking())
        {
            tls.handshake_deadline = None;
            let (peer, local, subject) = (conn.peer, conn.local, tls.session.subject());
            self.events.push_back(Event::Opened { conn: conn.id, peer, local, subject });
        }

        if conn.channel.inbound.has_partial_frame() && !std::mem::replace(&mut conn.has_frame_timer, true) {
            self.frame_timers.push(Reverse((conn.channel.frame_timeout().deadline(), conn.id)));
        }
        if conn.channel.inbound.poll_large_frame() {
            self.large_frames.push_back(conn.id);
        }

        self.budget.account(before, conn.channel.cost_bytes());
        // The permit to exceed the budget lasts only until the current frame is complete.
        if count > 0 || !conn.channel.inbound.is_in_body() {
            self.budget.revoke_overcommit_permit(conn.id);
        }
        self.dispatch_requests(slot);

        // Requests that cannot be dispatched yet are copied out of the receive buffer, so that they do not pin it.
        if let Some(conn) = self.conns[slot].as_mut() {
            self.counters.record_frame_copy(conn.channel.copy_queued_frames(count));
        }
        outcome
    }

    /// Queues an event for each received request that the connection's in-flight limits allow.
    pub(super) fn dispatch_requests(&mut self, slot: usize) {
        let Some(conn) = self.conns[slot].as_mut().filter(|conn| conn.phase == Phase::Open) else { return };
        while let Some((seq, received)) = conn.channel.next_frame(&self.limits) {
            self.budget.on_dispatched();
            if received.is_zero_copy() {
                self.zero_copy_count -= 1;
            }
            self.events.push_back(received.into_event(conn.id, seq));
        }
    }

    /// Starts the next receive, unless backpressure applies.
    pub(super) fn start_receive(&mut self, slot: usize) {
        let Some(conn) =
            self.conns[slot].as_mut().filter(|conn| conn.tls.as_ref().is_none_or(|tls| tls.handshake_bytes.is_empty()))
        else {
            return;
        };
        let is_budget_exhausted = self.budget.is_exhausted();

        // A connection at its per-connection limits resumes after its next response. If the shard's memory budget is
        // exhausted, it waits in `paused`. In both cases the timeout of its partial frame is paused, because the peer
        // did not cause the delay.
        if !conn.channel.can_read_request(&self.limits) {
            return conn.channel.frame_timeout_mut().pause();
        }
        let is_reserved = conn.reserved_bytes > 0 && conn.channel.cost_bytes() < conn.reserved_bytes;
        if !is_reserved && !self.budget.may_receive(conn.id, &conn.channel.inbound) {
            conn.channel.frame_timeout_mut().pause();
            if !std::mem::replace(&mut conn.is_paused, true) {
                self.paused.push_back(slot);
            }
            return;
        }

        let before = conn.channel.inbound.held_bytes();
        let copied_before = conn.channel.inbound.copied_bytes();
        conn.is_receiving_head =
            conn.tls.is_none() && conn.channel.inbound.expects_large_frame() && self.head_receives < HEAD_RECEIVES_MAX;
        self.head_receives += usize::from(conn.is_receiving_head);
        let into = match conn.tls {
            Some(_) if !is_budget_exhausted && conn.channel.inbound.awaited_bytes() >= TLS_RECEIVE_BYTES => {
                RecvInto::Buf(Buf::with_capacity(TLS_RECEIVE_BYTES))
            }
            Some(_) => RecvInto::Any,
            None if conn.is_receiving_head => conn.channel.inbound.head_receive_buffer(),
            None => conn.channel.inbound.receive_buffer(is_budget_exhausted),
        };

        self.counters.record_copied(conn.channel.inbound.copied_bytes() - copied_before);
        conn.channel
            .frame_timeout_mut()
            .on_receive_started(if let RecvInto::Fill(buf) = &into { buf.spare_len() } else { 0 }, self.now);
        self.budget.account(before, conn.channel.inbound.held_bytes());
        conn.recv_pending = true;
        self.ops.push_back((token(OpKind::Recv, slot), Op::Recv { conn: conn.socket, into }));
    }

    /// Retries the paused connections once memory is available.
    pub(super) fn resume_paused(&mut self) {
        if !self.budget.can_resume() {
            return;
        }
        for _ in 0..self.paused.len() {
            let Some(slot) = self.paused.pop_front() else { return };
            if let Some(conn) = self.conns[slot].as_mut() {
                conn.is_paused = false;
                self.mark_dirty(slot);
            }
        }
    }
}
