//! Authenticates connections: by client certificate when they open, by SASL before their first request, and again
//! before their SASL session expires (KIP-368).
//!
//! ```text
//! opened ─► ApiVersions ─► SaslHandshake ─► SaslAuthenticate … ─► requests ─► SaslHandshake ─► …
//! ```
//!
//! Bad credentials get SASL_AUTHENTICATION_FAILED, which clients do not retry. If the broker is at fault, it closes the
//! connection without a response, so that the client retries. A broker listener opens only after the metadata is loaded,
//! but a controller listener has to open before, and an OAuth provider's keys can be missing at any time.

use super::connections::{Context, connection_context};
use super::host::{Control, Effect};
use super::scram_users::KnownUsers;
use crate::connections::auth::{Authentication, SaslState};
use crate::connections::client::Principal;
use crate::connections::{Conn, ConnTimer, Connections};
use crate::io::ReplyPart;
use crate::limits::{GUESS_DELAY_MS, LOGIN_MS};
use crate::request::{Header, Request};
use crate::{Broker, Chunk, Client, ConnId, Origin, Storage};
use protocol::messages::SaslAuthenticateResponse;
use protocol::messages::api_versions_v5::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::{ApiKey, EncodeError, ErrorCode, Writer};
use security::acl::Groups;
use security::listener::Certificates;
use security::printable;
use security::sasl::Mechanism;
use security::sasl::server::{Proven, Refusal, Step};
use std::sync::Arc;

/// Why authentication failed, and the delay of the response in milliseconds.
pub(super) type Failure = (String, u64);

impl Connections {
    /// Adds a new connection. Depending on its listener, authenticates it by certificate or starts the SASL exchange.
    pub(super) fn open(
        &mut self,
        cx: &mut Context<'_, impl Chunk>,
        conn: ConnId,
        mut client: Client,
        quorum_epoch: Option<i32>,
    ) {
        let (settings, subject) = (cx.settings, client.identity.take());

        // The loopback listener serves only this process's own console, which has registered its connections.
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

        // SASL takes precedence over a client certificate.
        let name = match &settings.cluster {
            Some(_) if client.is_on_controller_listener => settings.controller_listener_at(client.local),
            _ => settings.listener_at(client.local),
        };

        let (listener, mut auth, mut refusal) = (settings.security.listeners.get(name), None, None);
        match (listener, subject) {
            (None, _) if settings.security.listeners.is_empty() => {}
            (None, _) => refusal = Some(format!("no listener is known at {}", client.local)),
            (Some(it), None) if it.certificates == Certificates::Required => {
                refusal = Some("the client presented no certificate, and ssl.client.auth is required".to_owned());
            }
            (Some(it), _) if it.protocol.has_sasl() => {
                let mut login =
                    Authentication::new(Arc::clone(it), SaslState::Handshake, Some(cx.now.mono_ms + LOGIN_MS));
                login.kerberos = settings.security.kerberos.as_ref().and_then(|workers| workers.acceptor(name));
                auth = Some(login);
                let timeout = ConnTimer::Close(format!("it did not authenticate on {name} within {LOGIN_MS} ms"), None);
                self.timers.insert((cx.now.mono_ms + LOGIN_MS, conn), timeout);
                cx.control(conn, Control::FrameBytesMax(Some(settings.security.login_bytes_max)));
            }
            (Some(it), Some(subject)) if it.certificates != Certificates::None => match it.rules.apply(&subject.name) {
                Some(user) => client.identity = Some(Arc::new(Principal::new(format!("User:{user}")))),
                None => {
                    refusal =
                        Some(format!("none of ssl.principal.mapping.rules applies to {}", printable(&subject.name)))
                }
            },
            (Some(_), _) => {}
        }

        let is_inter_broker = client.is_on_controller_listener || settings.inter_broker_listener() == Some(name);
        let quorum_epoch = quorum_epoch.filter(|_| client.is_on_controller_listener);
        self.add(conn, Conn { auth, quorum_epoch, ..Conn::new(client) });
        match refusal {
            Some(reason) => self.reject(cx, conn, 0, reason, None),
            None => self.limit_connection_rate(cx, conn, is_inter_broker),
        }
    }

    pub(super) fn auth_of(&mut self, conn: ConnId) -> Option<&mut Authentication> {
        self.by_id.get_mut(&conn)?.auth.as_deref_mut()
    }

    /// Runs one step of the SASL exchange. Returns the response and any failure, or `None` if there is no response.
    fn authenticate(
        &mut self,
        cx: &mut Context<'_, impl Chunk>,
        conn: ConnId,
        message: &[u8],
    ) -> Option<(SaslAuthenticateResponse<'static>, Option<Failure>)> {
        let Conn { auth: Some(auth), client, .. } = self.by_id.get_mut(&conn)? else { return None };
        let SaslState::Authenticate { exchange, is_raw } = std::mem::replace(&mut auth.state, SaslState::Failed) else {
            return None;
        };

        let offer = &auth.listener.offers[auth.offer_index];
        let mut users = KnownUsers {
            image: cx.image,
            state: cx.scram,
            is_on_controller_listener: client.is_on_controller_listener,
            now: cx.now,
        };
        let step = exchange.step(offer, message, cx.now.wall_ms, &mut users);
        let groups = if matches!(step, Step::Proven(..)) { offer.groups_of_proven(message) } else { Groups::default() };
        self.apply_step_with_groups(cx, conn, step, groups, is_raw)
    }

    /// Applies a mechanism's verdict to the connection. Returns as [`Connections::authenticate`] does.
    pub(super) fn apply_step(
        &mut self,
        cx: &mut Context<'_, impl Chunk>,
        conn: ConnId,
        step: Step,
        is_raw: bool,
    ) -> Option<(SaslAuthenticateResponse<'static>, Option<Failure>)> {
        self.apply_step_with_groups(cx, conn, step, Groups::default(), is_raw)
    }

    /// Like [`Connections::apply_step`]. A user whom `step` proves is a member of `groups`.
    fn apply_step_with_groups(
        &mut self,
        cx: &mut Context<'_, impl Chunk>,
        conn: ConnId,
        step: Step,
        groups: Groups,
        is_raw: bool,
    ) -> Option<(SaslAuthenticateResponse<'static>, Option<Failure>)> {
        let Conn { auth: Some(auth), client, .. } = self.by_id.get_mut(&conn)? else { return None };
        let ((mechanism, reauth_ms), is_first) = (auth.chosen(), auth.deadline_ms.is_some());
        let step = match step {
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
                let why = match Mechanism::named(mechanism) {
                    Some(Mechanism::Bearer) => {
                        "the OAUTHBEARER provider's JWKS has not been loaded yet, or is older than the token's key"
                    }
                    _ if cx.image.cluster_id().is_none() => "this node has not loaded its SCRAM users yet",
                    _ => "its credential was loaded or replaced during authentication, so it has to try again",
                };
                self.reject(cx, conn, 0, why.to_owned(), None);
                return None;
            }
            Step::Challenge(message, exchange) => {
                (auth.state, response.auth_bytes) = (SaslState::Authenticate { exchange, is_raw }, message.into())
            }
            Step::Refused(Refusal { told, why, guessed }) => {
                let meters = &cx.settings.security.meters;
                let is_guessing =
                    guessed.is_some_and(|user| meters.is_guessing(client.peer.ip(), user, cx.now.mono_ms));
                if is_guessing && delay_ms > 0 {
                    delay_ms = delay_ms.max(GUESS_DELAY_MS);
                }
                let during = if is_first { "authentication" } else { "re-authentication" };
                let general = || {
                    format!(
                        "Authentication failed during {during} due to invalid credentials with SASL mechanism {mechanism}"
                    )
                };
                response.error_code = ErrorCode::SaslAuthenticationFailed.code();
                (response.error_message, refusal) =
                    (Some(told.unwrap_or_else(general).into()), Some(format!("{mechanism}: {why}")));
            }
            Step::Proven(last_message, Proven { name, expires_ms, by_token }) => {
                // A lifetime of 0 would mean that the session never expires.
                let remaining_ms = expires_ms.map(|ms| ms.saturating_sub(cx.now.wall_ms).max(1).unsigned_abs());
                let lifetime_ms = remaining_ms.into_iter().chain(reauth_ms).min();
                (auth.state, auth.session_expiry_ms) =
                    (SaslState::Complete, lifetime_ms.map(|ms| cx.now.mono_ms.saturating_add(ms)));
                (response.auth_bytes, response.session_lifetime_ms) =
                    (last_message.into(), lifetime_ms.map_or(0, u64::cast_signed));
                cx.counters.logins += 1;
                tracing::debug!(
                    peer = %client.peer,
                    groups = ?Vec::from_iter(groups.names()),
                    "User:{} authenticated",
                    printable(&name)
                );
                client.identity = Some(Arc::new(Principal { name: format!("User:{name}"), by_token, groups }));
                if let Some(ms) = auth.deadline_ms.take() {
                    self.timers.remove(&(ms, conn));
                    cx.control(conn, Control::FrameBytesMax(None));
                }
            }
        }
        Some((response, refusal.zip(Some(delay_ms))))
    }

    /// Sends the response and closes the connection after a delay, which slows down password guessing.
    pub(super) fn fail_authentication(
        &mut self,
        cx: &mut Context<'_, impl Chunk>,
        conn: ConnId,
        (why, delay_ms): Failure,
        response_frame: Option<(u64, Vec<u8>)>,
    ) {
        cx.counters.failed_logins += 1;
        self.reject(cx, conn, delay_ms, format!("authentication failed: {why}"), response_frame);
    }
}

impl<S: Storage> Broker<S> {
    /// Handles a frame from a connection that is not authenticated, or whose session has expired. Anything but a step
    /// of the SASL exchange closes the connection.
    pub(super) fn receive_unauthenticated_frame(&mut self, origin: Origin, client: Client, frame: S::Chunk) {
        let Some(auth) = self.connections.auth_of(origin.conn) else { return };
        let is_first = auth.deadline_ms.is_some();
        let why = match auth.state {
            SaslState::Failed => return,
            SaslState::Authenticate { is_raw: true, .. } => return self.handle_sasl_message(origin, None, &frame),
            SaslState::Authenticate { ref exchange, .. } => {
                exchange.failure().unwrap_or("it did not complete authentication").to_owned()
            }
            SaslState::Kerberos { is_raw: true, .. } => return self.verify_kerberos_token(origin, None, &frame),
            SaslState::Kerberos { .. } => "it did not complete authentication".to_owned(),
            SaslState::Verifying(_) => {
                // The token and the held frames get no response, so a close that waits for those would never happen.
                let why = "it sent too much before its Kerberos token was verified".to_owned();
                let failure = (why, self.settings.security.refusal_delay_ms);
                return self.connections.fail_authentication(connection_context!(self), origin.conn, failure, None);
            }
            SaslState::Complete => {
                marks::reached!("access: a request arrived on an expired SASL session");
                "its session has expired (connections.max.reauth.ms, or its token), and it has not re-authenticated"
                    .to_owned()
            }
            SaslState::Handshake => {
                format!(
                    "this listener requires SASL authentication: give the client security.protocol={} and sasl.mechanism",
                    auth.listener.protocol.name()
                )
            }
        };

        let awaits_handshake = is_first && matches!(auth.state, SaslState::Handshake);
        let is_in_exchange =
            is_first && matches!(auth.state, SaslState::Authenticate { .. } | SaslState::Kerberos { .. });
        let reason = match Request::decode(origin, client, frame) {
            Ok(request) => match request.header.key {
                ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => return self.serve_request(&request),
                ApiKey::ApiVersions if awaits_handshake => return self.serve_request(&request),
                ApiKey::ApiVersions
                    if is_in_exchange && ApiVersionsRequest::VERSIONS.contains(request.header.version) =>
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

        // Close after the earlier responses. Otherwise the client would resend records that have been appended.
        self.connections.stop_serving(connection_context!(self), origin.conn);
        self.effects.push_back(Effect::Close { conn: origin.conn, seq: origin.seq, reason });
    }

    /// Responds to one SASL token. `header` is `None` after SaslHandshake version 0, where tokens are sent without a
    /// request around them.
    pub(super) fn handle_sasl_message(&mut self, origin: Origin, header: Option<&Header>, message: &[u8]) {
        let step = self.connections.authenticate(connection_context!(self), origin.conn, message);
        let Some((response, failure)) = step else { return };
        self.send_sasl_response(origin, header, &response, failure);
    }

    /// Sends the response to a token, which is raw if there is no `header`.
    pub(super) fn send_sasl_response(
        &mut self,
        origin: Origin,
        header: Option<&Header>,
        response: &SaslAuthenticateResponse<'_>,
        failure: Option<Failure>,
    ) {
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

    /// Sends a response at once or, for a failure, after its delay and before the connection is closed.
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
                let response_frame = frame.map(|frame| (origin.seq, frame));
                self.connections.fail_authentication(connection_context!(self), origin.conn, failure, response_frame);
            }
        }
    }
}
