//! Drives the GSSAPI exchanges of clients. A worker thread verifies each token, and the shard polls for the result.
//!
//! The polling uses a connection timer, so that a shard without such a login does nothing for it. `authentication` completes
//! the login as for any other mechanism.

use super::connections::connection_context;
use super::host::{Control, Effect};
use crate::connections::auth::{SaslState, Verification};
use crate::connections::{ConnTimer, Connections};
use crate::limits::{HELD_FRAMES_MAX, KERBEROS_POLL_MS};
use crate::request::Header;
use crate::{Broker, Chunk, Client, ConnId, Origin, Storage};
use protocol::messages::SaslAuthenticateResponse;
use security::internal::kerberos::{MECHANISM, Outcome};
use security::sasl::server::{Proven, Step};

/// The key of the polling timer. No connection with timers has this id.
const POLLING: ConnId = ConnId(u64::MAX);

impl Connections {
    fn await_verification(&mut self, conn: ConnId, now_ms: u64) {
        if self.verifying.is_empty() {
            self.timers.insert((now_ms + KERBEROS_POLL_MS, POLLING), ConnTimer::PollKerberos);
        }
        self.verifying.push(conn);
    }
}

impl<S: Storage> Broker<S> {
    /// Hands a client's token to a worker. `header` is `None` for a raw token.
    pub(super) fn verify_kerberos_token(&mut self, origin: Origin, header: Option<&Header>, token: &[u8]) {
        let Some(auth) = self.connections.auth_of(origin.conn) else { return };
        let (SaslState::Kerberos { exchange, .. }, Some(acceptor)) = (&mut auth.state, &auth.kerberos) else { return };
        let job = acceptor.submit(std::mem::take(exchange), token);
        let verification = Verification { job, origin, header: header.cloned(), held: Vec::new() };
        auth.state = SaslState::Verifying(Box::new(verification));
        self.connections.await_verification(origin.conn, self.now.mono_ms);
        if header.is_none() {
            // The requests behind a last raw token stay in the transport, except those that it has dispatched already.
            self.effects.push_back(Effect::Control { conn: origin.conn, control: Control::Mute(true) });
        }
    }

    /// Handles a whole frame from a connection that is not authenticated. After SaslHandshake v0 the last token has no
    /// response, so a request can arrive before the worker's result. It waits for that.
    #[cold]
    pub(super) fn receive_frame_before_login(&mut self, origin: Origin, client: Client, frame: S::Chunk) {
        if let Some(connection) = self.connections.by_id.get_mut(&origin.conn)
            && let Some(SaslState::Verifying(verification)) = connection.auth.as_mut().map(|auth| &mut auth.state)
            && let is_muted = verification.header.is_none()
            && let held = &mut verification.held
            && held.len() < HELD_FRAMES_MAX
            && let bytes = held.iter().map(|(_, it)| it.len()).sum::<usize>() + frame.len()
            && (is_muted || bytes <= self.settings.security.login_bytes_max)
        {
            // The request is recorded again when it is served.
            connection.in_flight.pop_back_if(|(seq, ..)| *seq == origin.seq);
            return held.push((origin.seq, frame.to_vec()));
        }
        self.receive_unauthenticated_frame(origin, client, frame);
    }

    /// Continues the logins whose tokens have been verified.
    pub(super) fn poll_kerberos_logins(&mut self) {
        for conn in std::mem::take(&mut self.connections.verifying) {
            let Some(auth) = self.connections.auth_of(conn) else { continue };
            let SaslState::Verifying(verification) = &mut auth.state else { continue };
            let Some(outcome) = verification.job.poll() else {
                self.connections.await_verification(conn, self.now.mono_ms);
                continue;
            };

            let (origin, header, held) =
                (verification.origin, verification.header.take(), std::mem::take(&mut verification.held));
            auth.state = SaslState::Failed;
            if header.is_none() {
                self.effects.push_back(Effect::Control { conn, control: Control::Mute(false) });
            }
            self.continue_kerberos_login(origin, header.as_ref(), outcome);
            for (seq, frame) in held {
                self.receive_frame(conn, seq, S::Chunk::from_vec(frame));
            }
        }
    }

    fn continue_kerberos_login(&mut self, origin: Origin, header: Option<&Header>, outcome: Outcome) {
        let (conn, is_raw) = (origin.conn, header.is_none());
        let step = match outcome {
            Outcome::Challenge(message, exchange) => {
                let Some(auth) = self.connections.auth_of(conn) else { return };
                auth.state = SaslState::Kerberos { exchange, is_raw };
                if is_raw {
                    // The ticket has proven a user, and a request of any size can arrive together with the last token.
                    self.effects.push_back(Effect::Control { conn, control: Control::FrameBytesMax(None) });
                }
                let response =
                    SaslAuthenticateResponse { error_message: None, auth_bytes: message.into(), ..Default::default() };
                return self.send_sasl_response(origin, header, &response, None);
            }
            Outcome::Retry(why) => {
                let failure = (format!("{MECHANISM}: {why}"), self.settings.security.refusal_delay_ms);
                return self.connections.fail_authentication(connection_context!(self), conn, failure, None);
            }
            Outcome::Proven(name) => Step::Proven(Vec::new(), Proven { name, expires_ms: None, by_token: false }),
            Outcome::Refused(refusal) => Step::Refused(refusal),
        };

        match self.connections.apply_step(connection_context!(self), conn, step, is_raw) {
            Some((_, None)) if is_raw => self.effects.push_back(Effect::NoReply { conn, seq: origin.seq }),
            Some((response, failure)) => self.send_sasl_response(origin, header, &response, failure),
            None => {}
        }
    }
}
