//! TLS between a socket and its wire. A handshake costs as much as hundreds of requests, so a turn works on one, and while requests come a pause
//! follows it: however many clients come at once, those that are there are served in between.

use super::TcpTransport;
use crate::conn::{Conn, Phase};
use crate::limits::{HANDSHAKE_PAUSE_US, SEAL_BYTES_SOFT, SEND_PIECES_MAX, SPARE_BYTES_MAX};
use engine::mem::Slice;
use engine::time::Mono;
use security::tls::session::SessionError;
use transport::limits::SPARSE_MAX;
use transport::{CloseReason, Sniffed};

/// The fatal alert `protocol_version`. A client that speaks TLS to a plaintext port then says so, and does not try for ever.
const NO_TLS_HERE: [u8; 7] = [0x15, 3, 3, 0, 2, 2, 70];

impl TcpTransport {
    /// When the next handshake has its turn, if one waits.
    pub(super) fn handshake_at(&self) -> Option<Mono> {
        let (last, receives) = self.last_handshake;
        let pause_ns = if receives == self.served_receives { 0 } else { HANDSHAKE_PAUSE_US * 1_000 };
        (!self.handshakes.is_empty()).then_some(Mono(last.0 + pause_ns))
    }

    /// Goes on with the handshake that has waited longest.
    pub(super) fn next_handshake(&mut self, now: Mono) {
        if self.handshake_at().is_none_or(|at| at > now) {
            return;
        }
        self.last_handshake = (now, self.served_receives);
        while let Some(id) = self.handshakes.pop_front() {
            let Some(slot) = self.slot_of(id) else { continue };
            let open = self.conns[slot].as_mut().filter(|conn| conn.phase == Phase::Open);
            let Some(mut bytes) = open.and_then(|conn| Some(std::mem::take(&mut conn.tls.as_mut()?.unread))) else {
                continue;
            };
            if let Err(reason) = self.decrypt(slot, &mut bytes, now) {
                self.end_with_alert(slot, reason);
            }
            return self.mark(slot);
        }
    }

    /// Cuts frames out of what `records` say.
    pub(super) fn decrypt(&mut self, slot: usize, records: &mut [u8], now: Mono) -> Result<(), CloseReason> {
        self.take_in(slot, records.len() <= SPARSE_MAX, now, |tls, inbound, frames| {
            let (Some(tls), mut cut) = (tls, Ok(())) else { return Ok(()) };
            let take = |plain: &[u8]| {
                if cut.is_ok() {
                    cut = inbound.push(plain, frames);
                }
            };
            tls.session.receive(records, take).map_err(reason)?;
            cut.and_then(|()| if tls.session.has_ended() { Err(inbound.at_end()) } else { Ok(()) })
        })
    }

    /// Ends a connection for what it has sent; where that is about TLS, the peer is told.
    pub(super) fn end_with_alert(&mut self, slot: usize, reason: CloseReason) {
        let Some(conn) = self.conns[slot].as_mut().filter(|conn| conn.phase == Phase::Open) else {
            return self.end(slot, reason);
        };
        conn.alert = match (&reason, &mut conn.tls) {
            (CloseReason::Tls(_), Some(tls)) => tls.session.last_words(),
            (CloseReason::FrameLength { guess: Sniffed::Tls, .. }, None) if conn.wire.is_answered() => {
                NO_TLS_HERE.to_vec()
            }
            _ => Vec::new(),
        };
        if conn.alert.is_empty() || conn.send_pending {
            return self.end(slot, reason);
        }
        self.report_end(slot, reason, Phase::Alert);
        self.mark(slot);
    }
}

/// What a connection with TLS sends next; empty when nothing is due. It takes the `spare` memory of an earlier send if it fills much of it.
pub(super) fn seal(conn: &mut Conn, spare: &mut Vec<u8>) -> Result<Vec<Slice>, CloseReason> {
    let parts = conn.wire.next_send(SEND_PIECES_MAX, SEAL_BYTES_SOFT);
    let Some(tls) = conn.tls.as_mut().filter(|tls| !parts.is_empty() || tls.session.has_words()) else {
        return Ok(Vec::new());
    };
    conn.sending_bytes = parts.iter().map(|part| part.len()).sum();
    let parts: Vec<&[u8]> = parts.iter().map(|part| &part[..]).collect();
    let mut room = if spare.len() <= 4 * conn.sending_bytes { std::mem::take(spare) } else { Vec::new() };
    let len = tls.session.seal_into(&parts, &mut room).map_err(reason)?;
    Ok(vec![Slice::from(room).slice(0..len)])
}

/// Keeps the memory of a send that is over, if it is worth more than the `spare` one.
pub(super) fn keep(mut sent: Vec<Slice>, spare: &mut Vec<u8>) {
    if let Some(room) =
        sent.pop().and_then(Slice::into_vec).filter(|it| (spare.len()..=SPARE_BYTES_MAX).contains(&it.len()))
    {
        *spare = room;
    }
}

fn reason(error: SessionError) -> CloseReason {
    CloseReason::Tls(match error {
        SessionError::NotTls => {
            "plaintext connection to a TLS listener; set the client's security.protocol to SSL or SASL_SSL".to_owned()
        }
        error => error.to_string(),
    })
}
