//! TLS between a socket and its channel.
//!
//! A handshake costs as much CPU as hundreds of requests. Each turn therefore processes one handshake step, followed by
//! a pause while requests are arriving, so that a connection storm does not starve established clients.

use super::TcpTransport;
use crate::conn::{Conn, Phase};
use crate::limits::{HANDSHAKE_PAUSE_US, SEND_BUFFERS_MAX, SPARE_CIPHERTEXT_BYTES_MAX, TLS_SEND_BYTES_SOFT};
use engine::mem::Slice;
use engine::time::Mono;
use security::tls::session::SessionError;
use transport::limits::SMALL_RECEIVE_BYTES_MAX;
use transport::{CloseReason, Sniffed};

/// The fatal alert `protocol_version`. It makes a TLS client on a plaintext port report an error instead of retrying
/// forever.
const PROTOCOL_VERSION_ALERT: [u8; 7] = [0x15, 3, 3, 0, 2, 2, 70];

impl TcpTransport {
    /// When the next queued handshake step is due.
    pub(super) fn next_handshake_at(&self) -> Option<Mono> {
        let (last, receives) = self.last_handshake;
        let pause_ns = if receives == self.receives_after_handshake { 0 } else { HANDSHAKE_PAUSE_US * 1_000 };
        (!self.handshakes.is_empty()).then_some(Mono(last.0 + pause_ns))
    }

    /// Processes the handshake step that has waited longest.
    pub(super) fn run_next_handshake(&mut self, now: Mono) {
        if self.next_handshake_at().is_none_or(|at| at > now) {
            return;
        }
        self.last_handshake = (now, self.receives_after_handshake);

        while let Some(id) = self.handshakes.pop_front() {
            let Some(slot) = self.slot_of(id) else { continue };
            let open = self.conns[slot].as_mut().filter(|conn| conn.phase == Phase::Open);
            let Some(mut bytes) = open.and_then(|conn| Some(std::mem::take(&mut conn.tls.as_mut()?.handshake_bytes)))
            else {
                continue;
            };
            if let Err(reason) = self.decrypt(slot, &mut bytes, now) {
                self.abort_with_alert(slot, reason);
            }
            return self.mark_dirty(slot);
        }
    }

    /// Decrypts `records`, and decodes the plaintext into frames.
    pub(super) fn decrypt(&mut self, slot: usize, records: &mut [u8], now: Mono) -> Result<(), CloseReason> {
        self.decode_and_dispatch(slot, records.len() <= SMALL_RECEIVE_BYTES_MAX, now, |tls, inbound, frames| {
            let (Some(tls), mut decoded) = (tls, Ok(())) else { return Ok(()) };
            let on_plaintext = |plain: &[u8]| {
                if decoded.is_ok() {
                    decoded = inbound.push(plain, frames);
                }
            };
            tls.session.receive(records, on_plaintext).map_err(close_reason)?;
            decoded.and_then(|()| if tls.session.has_ended() { Err(inbound.eof_reason()) } else { Ok(()) })
        })
    }

    /// Closes a connection after a receive error. For a TLS error, the peer gets an alert first.
    pub(super) fn abort_with_alert(&mut self, slot: usize, reason: CloseReason) {
        let Some(conn) = self.conns[slot].as_mut().filter(|conn| conn.phase == Phase::Open) else {
            return self.abort(slot, reason);
        };

        // Either the fatal alert that the TLS session has prepared, or one for a TLS client on a plaintext listener.
        conn.alert = match (&reason, &mut conn.tls) {
            (CloseReason::Tls(_), Some(tls)) => tls.session.take_alert(),
            (CloseReason::FrameLength { guess: Sniffed::Tls, .. }, None) if conn.channel.all_completed() => {
                PROTOCOL_VERSION_ALERT.to_vec()
            }
            _ => Vec::new(),
        };

        if conn.alert.is_empty() || conn.send_pending {
            return self.abort(slot, reason);
        }
        self.report_closed(slot, reason, Phase::Alert);
        self.mark_dirty(slot);
    }
}

/// Encrypts the next send; empty if nothing is ready. It reuses the `spare_ciphertext` buffer unless that is far too
/// large.
pub(super) fn encrypt_next_send(conn: &mut Conn, spare_ciphertext: &mut Vec<u8>) -> Result<Vec<Slice>, CloseReason> {
    let parts = conn.channel.next_send(SEND_BUFFERS_MAX, TLS_SEND_BYTES_SOFT);
    // The session may have TLS records of its own to send, such as handshake messages, even without a response.
    let Some(tls) = conn.tls.as_mut().filter(|tls| !parts.is_empty() || tls.session.wants_write()) else {
        return Ok(Vec::new());
    };

    conn.sending_bytes = parts.iter().map(|part| part.len()).sum();
    let parts: Vec<&[u8]> = parts.iter().map(|part| &part[..]).collect();
    let mut buffer =
        if spare_ciphertext.len() <= 4 * conn.sending_bytes { std::mem::take(spare_ciphertext) } else { Vec::new() };
    let len = tls.session.seal_into(&parts, &mut buffer).map_err(close_reason)?;
    Ok(vec![Slice::from(buffer).slice(0..len)])
}

/// Keeps the buffer of a completed send as the `spare_ciphertext`, if it is larger than the current one and within the
/// limit.
pub(super) fn recycle(mut sent: Vec<Slice>, spare_ciphertext: &mut Vec<u8>) {
    if let Some(buffer) = sent
        .pop()
        .and_then(Slice::into_vec)
        .filter(|it| (spare_ciphertext.len()..=SPARE_CIPHERTEXT_BYTES_MAX).contains(&it.len()))
    {
        *spare_ciphertext = buffer;
    }
}

fn close_reason(error: SessionError) -> CloseReason {
    CloseReason::Tls(match error {
        SessionError::NotTls => {
            "plaintext connection to a TLS listener; set the client's security.protocol to SSL or SASL_SSL".to_owned()
        }
        error => error.to_string(),
    })
}
