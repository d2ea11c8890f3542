//! Who a connection is: by its certificate when it opens, by SASL before its first request, and again before its session ends (KIP-368).
//!
//! ```text
//! opened ─► ApiVersions ─► SaslHandshake ─► SaslAuthenticate … ─► requests ─► SaslHandshake ─► …
//! ```
//! A client that is to blame is told SASL_AUTHENTICATION_FAILED, which it does not try again; where we are, it is told nothing.

use super::connections::{Context, connection_context};
use super::effects::{Control, Effect};
use super::scram_users::KnownUsers;
use crate::connections::auth::{Authentication, SaslState};
use crate::connections::client::Identity;
use crate::connections::{Conn, ConnTimer, Connections};
use crate::io::ReplyPart;
use crate::limits::{GUESS_DELAY_MS, LOGIN_MS};
use crate::request::{Header, Request};
use crate::{Broker, Chunk, Client, ConnId, Origin, Store};
use protocol::messages::SaslAuthenticateResponse;
use protocol::messages::api_versions_v5::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::{ApiKey, EncodeError, ErrorCode, Writer};
use security::listener::Certificates;
use security::printable;
use security::sasl::Mechanism;
use security::sasl::server::{Proven, Refusal, Step};
use std::sync::Arc;

/// Why authentication failed, and the delay of the response in milliseconds.
pub(super) type Failure = (String, u64);

impl Connections {
    /// Takes a new connection in, as its listener demands.
    pub(super) fn open(
        &mut self,
        cx: &mut Context<'_, impl Chunk>,
        conn: ConnId,
        mut client: Client,
        quorum_epoch: Option<i32>,
    ) {
        let (settings, subject) = (cx.settings, client.identity.take());
        if settings.security.door.is_at(client.local) {
            let identity = settings.security.door.admit(client.peer);
            client.identity = identity.clone().flatten();
            client.local = settings.listeners.first().map_or(client.local, |first| first.bind);
            self.add(conn, Conn::new(client));
            if identity.is_none() {
                self.reject(cx, conn, 0, "this port is for the broker's own console".to_owned(), None);
            }
            return;
        }
        let name = match &settings.cluster {
            Some(_) if client.is_at_controller => settings.controller_listener_at(client.local),
            _ => settings.listener_at(client.local),
        };
        let (listener, mut login, mut refusal) = (settings.security.listeners.get(name), None, None);
        match (listener, subject) {
            (None, _) if settings.security.listeners.is_empty() => {}
            (None, _) => refusal = Some(format!("no listener is known at {}", client.local)),
            (Some(it), None) if it.certificates == Certificates::Required => {
                refusal = Some("the client presented no certificate, and ssl.client.auth is required".to_owned());
            }
            (Some(it), _) if it.protocol.has_sasl() => {
                login =
                    Some(Authentication::new(Arc::clone(it), SaslState::Handshake, Some(cx.now.mono_ms + LOGIN_MS)));
                let late = ConnTimer::Close(format!("it did not authenticate on {name} within {LOGIN_MS} ms"), None);
                self.timers.insert((cx.now.mono_ms + LOGIN_MS, conn), late);
                cx.control(conn, Control::FrameBytesMax(Some(settings.security.login_bytes_max)));
            }
            (Some(it), Some(subject)) if it.certificates != Certificates::None => {
                match it.rules.apply(&subject.principal) {
                    Some(user) => {
                        client.identity =
                            Some(Arc::new(Identity { principal: format!("User:{user}"), by_token: false }))
                    }
                    None => {
                        refusal = Some(format!(
                            "none of ssl.principal.mapping.rules applies to {}",
                            printable(&subject.principal)
                        ))
                    }
                }
            }
            (Some(_), _) => {}
        }
        let is_of_nodes = client.is_at_controller || settings.inter_broker_listener() == Some(name);
        let quorum_epoch = quorum_epoch.filter(|_| client.is_at_controller);
        self.add(conn, Conn { auth: login, quorum_epoch, ..Conn::new(client) });
        match refusal {
            Some(reason) => self.reject(cx, conn, 0, reason, None),
            None => self.limit_connection_rate(cx, conn, is_of_nodes),
        }
    }

    pub(super) fn login_of(&mut self, conn: ConnId) -> Option<&mut Authentication> {
        self.by_id.get_mut(&conn)?.auth.as_deref_mut()
    }

    /// Takes one message of the mechanism. `None` if it gets no response.
    fn authenticate(
        &mut self,
        cx: &mut Context<'_, impl Chunk>,
        conn: ConnId,
        message: &[u8],
    ) -> Option<(SaslAuthenticateResponse<'static>, Option<Failure>)> {
        let Conn { auth: Some(login), client, .. } = self.by_id.get_mut(&conn)? else { return None };
        let SaslState::Authenticate { exchange, is_raw } = std::mem::replace(&mut login.state, SaslState::Failed)
        else {
            return None;
        };
        let (offer, is_first) = (&login.listener.offers[login.offer_index], login.deadline_ms.is_some());
        let mut users =
            KnownUsers { image: cx.image, kept: cx.users, is_at_controller: client.is_at_controller, now: cx.now };
        let step = match exchange.step(offer, message, cx.now.wall_ms, &mut users) {
            Step::Proven(_, Proven { name, .. }) if !is_first && client.principal() != format!("User:{name}") => {
                let (old, new) = (client.principal().replacen(':', ".", 1), printable(&name));
                let why = format!("Cannot change principals during re-authentication from {old}: User.{new}");
                Step::Refused(Refusal { told: Some(why.clone()), why, guessed: None })
            }
            step => step,
        };
        let (mut response, mut refusal) =
            (SaslAuthenticateResponse { error_message: None, ..Default::default() }, None);
        let mut delay_ms = cx.settings.security.refusal_delay_ms;
        match step {
            Step::Unready => {
                let why = match offer.mechanism() {
                    Mechanism::Bearer => "the OAUTHBEARER provider's JWKS has not been loaded yet",
                    _ => "its credential was loaded or replaced during authentication, so it has to try again",
                };
                self.reject(cx, conn, 0, why.to_owned(), None);
                return None;
            }
            Step::Challenge(message, exchange) => {
                (login.state, response.auth_bytes) = (SaslState::Authenticate { exchange, is_raw }, message.into())
            }
            Step::Refused(Refusal { told, why, guessed }) => {
                let meters = &cx.settings.security.meters;
                let is_guessing =
                    guessed.is_some_and(|user| meters.is_guessing(client.peer.ip(), user, cx.now.mono_ms));
                if is_guessing && delay_ms > 0 {
                    delay_ms = delay_ms.max(GUESS_DELAY_MS);
                }
                let (during, mechanism) =
                    (if is_first { "authentication" } else { "re-authentication" }, offer.mechanism().name());
                let general = || {
                    format!(
                        "Authentication failed during {during} due to invalid credentials with SASL mechanism {mechanism}"
                    )
                };
                response.error_code = ErrorCode::SaslAuthenticationFailed.code();
                (response.error_message, refusal) =
                    (Some(told.unwrap_or_else(general).into()), Some(format!("{mechanism}: {why}")));
            }
            Step::Proven(message, Proven { name, expires_ms, by_token }) => {
                // 0 would say that it never ends.
                let left_ms = expires_ms.map(|ms| ms.saturating_sub(cx.now.wall_ms).max(1).unsigned_abs());
                let life_ms = left_ms.into_iter().chain(offer.reauth_ms).min();
                (login.state, login.session_expiry_ms) =
                    (SaslState::Complete, life_ms.map(|ms| cx.now.mono_ms.saturating_add(ms)));
                (response.auth_bytes, response.session_lifetime_ms) =
                    (message.into(), life_ms.map_or(0, u64::cast_signed));
                cx.counters.logins += 1;
                tracing::debug!(peer = %client.peer, "User:{} authenticated", printable(&name));
                client.identity = Some(Arc::new(Identity { principal: format!("User:{name}"), by_token }));
                if let Some(ms) = login.deadline_ms.take() {
                    self.timers.remove(&(ms, conn));
                    cx.control(conn, Control::FrameBytesMax(None));
                }
            }
        }
        Some((response, refusal.zip(Some(delay_ms))))
    }

    /// Answer and end both wait, which slows down who guesses passwords.
    fn fail_authentication(
        &mut self,
        cx: &mut Context<'_, impl Chunk>,
        conn: ConnId,
        (why, delay_ms): Failure,
        answer: Option<(u64, Vec<u8>)>,
    ) {
        cx.counters.failed_logins += 1;
        self.reject(cx, conn, delay_ms, format!("authentication failed: {why}"), answer);
    }
}

impl<S: Store> Broker<S> {
    /// Takes a frame of a connection whose login does not hold.
    pub(super) fn receive_unauthenticated_frame(&mut self, origin: Origin, client: Client, frame: S::Chunk) {
        let Some(login) = self.connections.login_of(origin.conn) else { return };
        let is_first = login.deadline_ms.is_some();
        let why = match login.state {
            SaslState::Failed => return,
            SaslState::Authenticate { is_raw: true, .. } => return self.handle_sasl_message(origin, None, &frame),
            SaslState::Authenticate { ref exchange, .. } => {
                exchange.failure().unwrap_or("it did not complete authentication").to_owned()
            }
            SaslState::Complete => {
                marks::reached!("access: a request came after its session's end");
                "its session has expired (connections.max.reauth.ms, or its token), and it has not re-authenticated"
                    .to_owned()
            }
            SaslState::Handshake => {
                format!(
                    "this listener requires SASL authentication: give the client security.protocol={} and sasl.mechanism",
                    login.listener.protocol.name()
                )
            }
        };
        let is_greeting = is_first && matches!(login.state, SaslState::Handshake);
        let is_exchanging = is_first && matches!(login.state, SaslState::Authenticate { .. });
        let reason = match Request::decode(origin, client, frame) {
            Ok(request) => match request.header.key {
                ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => return self.serve_request(&request),
                ApiKey::ApiVersions if is_greeting => return self.serve_request(&request),
                ApiKey::ApiVersions
                    if is_exchanging && ApiVersionsRequest::VERSIONS.contains(request.header.version) =>
                {
                    // As in Kafka, a client that negotiates versions too late learns why it is disconnected.
                    let response =
                        ApiVersionsResponse { error_code: ErrorCode::IllegalSaslState.code(), ..Default::default() };
                    let refusal =
                        Some((format!("ApiVersions is refused: {why}"), self.settings.security.refusal_delay_ms));
                    return self.respond_to_sasl(origin, &request.header, refusal, |w| {
                        response.encode(w, request.header.version)
                    });
                }
                key => format!("{} is refused: {why}", key.name()),
            },
            Err(refusal) => format!("{refusal}; {why}"),
        };
        // In this request's turn: records that were appended before it are acknowledged, or the client would send them again.
        self.connections.stop_serving(connection_context!(self), origin.conn);
        self.effects.push_back(Effect::Close { conn: origin.conn, seq: origin.seq, reason });
    }

    /// Responds to one message of the mechanism; a bare one has no `header`.
    pub(super) fn handle_sasl_message(&mut self, origin: Origin, header: Option<&Header>, message: &[u8]) {
        let step = self.connections.authenticate(connection_context!(self), origin.conn, message);
        let Some((response, failure)) = step else { return };
        match (header, failure) {
            (Some(header), failure) => {
                self.respond_to_sasl(origin, header, failure, |w| response.encode(w, header.version))
            }
            (None, Some(failure)) => {
                self.connections.fail_authentication(connection_context!(self), origin.conn, failure, None)
            }
            (None, None) => {
                let frame = [&(response.auth_bytes.len() as u32).to_be_bytes()[..], &response.auth_bytes].concat();
                self.deliver_response(origin, vec![ReplyPart::Bytes(frame)]);
            }
        }
    }

    pub(super) fn respond_to_sasl(
        &mut self,
        origin: Origin,
        header: &Header,
        failure: Option<Failure>,
        encode: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    ) {
        match failure {
            None => self.respond_with(origin, header, &[], encode),
            Some(failure) => {
                let frame = super::respond::frame(header, encode).ok().and_then(|writer| writer.into_bytes().ok());
                let answer = frame.map(|frame| (origin.seq, frame));
                self.connections.fail_authentication(connection_context!(self), origin.conn, failure, answer);
            }
        }
    }
}
