//! Who a connection is: by its certificate when it opens, by SASL before its first request, and again before its session ends (KIP-368).
//!
//! ```text
//! opened ─► ApiVersions ─► SaslHandshake ─► SaslAuthenticate … ─► requests ─► SaslHandshake ─► …
//! ```
//! A client that is to blame is told SASL_AUTHENTICATION_FAILED, which it does not try again; where we are, it is told nothing.

use super::effects::{Control, Effect};
use super::users::KnownUsers;
use crate::connections::client::Identity;
use crate::connections::login::{Login, Stage};
use crate::connections::{Conn, Due};
use crate::io::ReplyPart;
use crate::limits::{GUESS_DELAY_MS, LOGIN_MS, RELOGIN_MS_MIN};
use crate::request::{Disconnect, Header, Request};
use crate::{Broker, Client, ConnId, Origin, Store};
use protocol::messages::api_versions_v5::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use protocol::{ApiKey, EncodeError, ErrorCode, Writer};
use security::listener::Certificates;
use security::printable;
use security::sasl::Mechanism;
use security::sasl::server::{Exchange, Proven, Refusal, Step};
use std::sync::Arc;

impl<S: Store> Broker<S> {
    /// Takes a new connection in, as its listener demands.
    pub(super) fn open_connection(&mut self, conn: ConnId, mut client: Client) {
        let (settings, subject) = (Arc::clone(&self.settings), client.identity.take());
        if settings.security.door.is_at(client.local) {
            let identity = settings.security.door.admit(client.peer);
            client.identity = identity.clone().flatten();
            client.local = settings.listeners.first().map_or(client.local, |first| first.bind);
            self.connections.add(conn, Conn::new(client));
            if identity.is_none() {
                self.turn_away(conn, 0, "this port is for the broker's own console".to_owned(), None);
            }
            return;
        }
        let name = match &settings.cluster {
            Some(cluster) if client.is_at_controller => &cluster.controller_listener_name,
            _ => settings.listener_at(client.local),
        };
        let (listener, mut login, mut refusal) = (settings.security.listeners.get(name), None, None);
        match (listener, subject) {
            (None, _) if settings.security.listeners.is_empty() => {}
            (None, _) => refusal = Some(format!("no listener is known at {}", client.local)),
            (Some(it), None) if it.certificates == Certificates::Required => {
                refusal = Some("it presented no certificate, and ssl.client.auth is required".to_owned());
            }
            (Some(it), _) if it.protocol.has_sasl() => {
                login = Some(Login::new(Arc::clone(it), Stage::Handshake, Some(self.now.mono_ms + LOGIN_MS)));
                let late = Due::End(format!("it did not authenticate on {name} within {LOGIN_MS} ms"), None);
                self.connections.dues.insert((self.now.mono_ms + LOGIN_MS, conn), late);
                self.control(conn, Control::FrameBytesMax(Some(settings.security.login_bytes_max)));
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
        let quorum_epoch = self.quorum().filter(|_| client.is_at_controller).map(|quorum| quorum.leader().epoch);
        self.connections.add(conn, Conn { login, quorum_epoch, ..Conn::new(client) });
        match refusal {
            Some(reason) => self.turn_away(conn, 0, reason, None),
            None => self.limit_connection_rate(conn, is_of_nodes),
        }
    }

    pub(super) fn control(&mut self, conn: ConnId, control: Control) {
        self.effects.push_back(Effect::Control { conn, control });
    }

    /// Serves nothing more of a connection, and ends it after a delay, behind a last answer if there is one.
    pub(super) fn turn_away(&mut self, conn: ConnId, delay_ms: u64, reason: String, answer: Option<(u64, Vec<u8>)>) {
        self.refuse_further(conn);
        self.connections.dues.insert((self.now.mono_ms + delay_ms, conn), Due::End(reason, answer));
    }

    fn refuse_further(&mut self, conn: ConnId) {
        let Some(known) = self.connections.by_id.get_mut(&conn) else { return };
        if let Some(ms) =
            known.login.replace(Login::new(Arc::default(), Stage::Refused, None)).and_then(|it| it.deadline_ms)
        {
            self.connections.dues.remove(&(ms, conn));
        }
        self.control(conn, Control::Mute(true));
    }

    /// Does what connections have waited for.
    pub(super) fn connections_on_time(&mut self) {
        while let Some(entry) = self.connections.dues.first_entry().filter(|entry| entry.key().0 <= self.now.mono_ms) {
            match entry.remove_entry() {
                ((_, conn), Due::Unmute) => self.unmute(conn),
                ((_, conn), Due::End(reason, answer)) => {
                    let Some(known) = self.connections.by_id.get_mut(&conn) else { continue };
                    known.login = Some(Login::new(Arc::default(), Stage::Refused, None));
                    self.effects.extend(answer.map(|(seq, bytes)| Effect::Reply {
                        conn,
                        seq,
                        parts: vec![ReplyPart::Bytes(bytes)],
                    }));
                    self.control(conn, Control::End(reason));
                }
            }
        }
    }

    /// Takes a frame of a connection whose login does not hold.
    pub(super) fn frame_without_login(&mut self, origin: Origin, client: Client, frame: S::Chunk) {
        let Some(login) = self.login_of(origin.conn) else { return };
        let is_first = login.deadline_ms.is_some();
        let why = match login.stage {
            Stage::Refused => return,
            Stage::Messages { are_bare: true, .. } => return self.take_message(origin, None, &frame),
            Stage::Messages { ref exchange, .. } => {
                exchange.failure().unwrap_or("it did not complete authentication").to_owned()
            }
            Stage::Done => {
                marks::reached!("access: a request came after its session's end");
                "its session has expired (connections.max.reauth.ms, or its token), and it has not re-authenticated"
                    .to_owned()
            }
            Stage::Handshake => {
                format!(
                    "this listener requires SASL authentication: give the client security.protocol={} and sasl.mechanism",
                    login.listener.protocol.name()
                )
            }
        };
        let is_greeting = is_first && matches!(login.stage, Stage::Handshake);
        let is_exchanging = is_first && matches!(login.stage, Stage::Messages { .. });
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
                    return self.answer_login(origin, &request.header, refusal, |w| {
                        response.encode(w, request.header.version)
                    });
                }
                key => format!("{} is refused: {why}", key.name()),
            },
            Err(refusal) => format!("{refusal}; {why}"),
        };
        // In this request's turn: records that were appended before it are acknowledged, or the client would send them again.
        self.refuse_further(origin.conn);
        self.effects.push_back(Effect::Close { conn: origin.conn, seq: origin.seq, reason });
    }

    fn login_of(&mut self, conn: ConnId) -> Option<&mut Login> {
        self.connections.by_id.get_mut(&conn)?.login.as_deref_mut()
    }

    /// SaslHandshake.
    pub(crate) fn choose_mechanism(&mut self, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
        let (body, now_ms) = (request.body(SaslHandshakeRequest::decode)?, self.now.mono_ms);
        let mut response =
            SaslHandshakeResponse { error_code: ErrorCode::IllegalSaslState.code(), mechanisms: Vec::new() };
        let mut refusal = None;
        if let Some(login) = self.login_of(request.origin.conn) {
            let names: Vec<&str> = login.listener.offers.iter().map(|offer| offer.mechanism().name()).collect();
            let chosen = names.iter().position(|name| *name == body.mechanism);
            let may_renew =
                login.ends_ms.is_some() && now_ms >= login.begun_ms + RELOGIN_MS_MIN && request.header.version > 0;
            match (&login.stage, chosen) {
                (Stage::Done, _) if !may_renew => {}
                (Stage::Messages { .. } | Stage::Refused, _) => {
                    refusal = Some("it sent a second SaslHandshake".to_owned())
                }
                (Stage::Done, chosen) if chosen != Some(login.offer) => {
                    refusal = Some("it changes its mechanism".to_owned())
                }
                (_, None) => {
                    refusal = Some(format!(
                        "it requests {}, and sasl.enabled.mechanisms has {}",
                        printable(&body.mechanism),
                        names.join(", ")
                    ));
                    response.error_code = ErrorCode::UnsupportedSaslMechanism.code();
                }
                (stage, Some(offer)) => {
                    // Only a second login counts towards the pause, so that a short session can be renewed.
                    login.begun_ms = if matches!(stage, Stage::Done) { now_ms } else { 0 };
                    login.stage =
                        Stage::Messages { exchange: Exchange::default(), are_bare: request.header.version == 0 };
                    (login.offer, response.error_code) = (offer, 0);
                }
            }
            response.mechanisms = names.into_iter().map(Into::into).collect();
        }
        let refusal = refusal.zip(Some(self.settings.security.refusal_delay_ms));
        self.answer_login(request.origin, &request.header, refusal, |w| response.encode(w, request.header.version));
        Ok(())
    }

    /// SaslAuthenticate.
    pub(crate) fn authenticate(&mut self, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
        let body = request.body(SaslAuthenticateRequest::decode)?;
        let stage = self.login_of(request.origin.conn).map(|login| &login.stage);
        let refusal = match stage {
            Some(Stage::Messages { .. }) => {
                self.take_message(request.origin, Some(&request.header), &body.auth_bytes);
                return Ok(());
            }
            Some(Stage::Handshake | Stage::Refused) => Some("it has not completed SaslHandshake".to_owned()),
            Some(Stage::Done) | None => None,
        };
        let error_message =
            Some(if stage.is_some() { "No authentication is in progress" } else { "This listener has no SASL" }.into());
        let response = SaslAuthenticateResponse {
            error_code: ErrorCode::IllegalSaslState.code(),
            error_message,
            ..Default::default()
        };
        let refusal = refusal.zip(Some(self.settings.security.refusal_delay_ms));
        self.answer_login(request.origin, &request.header, refusal, |w| response.encode(w, request.header.version));
        Ok(())
    }

    /// One message of the mechanism; a bare one has no `header`.
    fn take_message(&mut self, origin: Origin, header: Option<&Header>, message: &[u8]) {
        let Some(Conn { login: Some(login), client, .. }) = self.connections.by_id.get_mut(&origin.conn) else {
            return;
        };
        let Stage::Messages { exchange, are_bare } = std::mem::replace(&mut login.stage, Stage::Refused) else {
            return;
        };
        let (offer, is_first) = (&login.listener.offers[login.offer], login.deadline_ms.is_some());
        let mut users = KnownUsers {
            image: &self.image,
            kept: &mut self.users,
            is_at_controller: client.is_at_controller,
            now: self.now,
        };
        let step = match exchange.step(offer, message, self.now.wall_ms, &mut users) {
            Step::Proven(_, Proven { name, .. }) if !is_first && client.principal() != format!("User:{name}") => {
                let (old, new) = (client.principal().replacen(':', ".", 1), printable(&name));
                let why = format!("Cannot change principals during re-authentication from {old}: User.{new}");
                Step::Refused(Refusal { told: Some(why.clone()), why, guessed: None })
            }
            step => step,
        };
        let (mut response, mut refusal) =
            (SaslAuthenticateResponse { error_message: None, ..Default::default() }, None);
        let mut delay_ms = self.settings.security.refusal_delay_ms;
        match step {
            Step::Unready => {
                let why = match offer.mechanism() {
                    Mechanism::Bearer => "the OAUTHBEARER provider's JWKS has not been loaded yet",
                    _ => "its credential was loaded or replaced during authentication, so it has to try again",
                };
                return self.turn_away(origin.conn, 0, why.to_owned(), None);
            }
            Step::Challenge(message, exchange) => {
                (login.stage, response.auth_bytes) = (Stage::Messages { exchange, are_bare }, message.into())
            }
            Step::Refused(Refusal { told, why, guessed }) => {
                let meters = &self.settings.security.meters;
                let is_guessing =
                    guessed.is_some_and(|user| meters.is_guessing(client.peer.ip(), user, self.now.mono_ms));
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
                let left_ms = expires_ms.map(|ms| ms.saturating_sub(self.now.wall_ms).max(1).unsigned_abs());
                let life_ms = left_ms.into_iter().chain(offer.reauth_ms).min();
                (login.stage, login.ends_ms) = (Stage::Done, life_ms.map(|ms| self.now.mono_ms.saturating_add(ms)));
                (response.auth_bytes, response.session_lifetime_ms) =
                    (message.into(), life_ms.map_or(0, u64::cast_signed));
                self.counters.logins += 1;
                tracing::debug!(peer = %client.peer, "User:{} authenticated", printable(&name));
                client.identity = Some(Arc::new(Identity { principal: format!("User:{name}"), by_token }));
                if let Some(ms) = login.deadline_ms.take() {
                    self.connections.dues.remove(&(ms, origin.conn));
                    self.control(origin.conn, Control::FrameBytesMax(None));
                }
            }
        }
        match (header, refusal) {
            (Some(header), refusal) => {
                self.answer_login(origin, header, refusal.zip(Some(delay_ms)), |w| response.encode(w, header.version))
            }
            (None, Some(why)) => self.fail_login(origin.conn, delay_ms, &why, None),
            (None, None) => {
                let frame = [&(response.auth_bytes.len() as u32).to_be_bytes()[..], &response.auth_bytes].concat();
                self.answer(origin, vec![ReplyPart::Bytes(frame)]);
            }
        }
    }

    /// A `refusal` is its reason and its delay in milliseconds.
    fn answer_login(
        &mut self,
        origin: Origin,
        header: &Header,
        refusal: Option<(String, u64)>,
        encode: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    ) {
        match refusal {
            None => self.respond_with(origin, header, &[], encode),
            Some((why, delay_ms)) => {
                let frame = super::respond::frame(header, encode).ok().and_then(|writer| writer.into_bytes().ok());
                self.fail_login(origin.conn, delay_ms, &why, frame.map(|frame| (origin.seq, frame)));
            }
        }
    }

    /// Answer and end both wait, which slows down who guesses passwords.
    fn fail_login(&mut self, conn: ConnId, delay_ms: u64, why: &str, answer: Option<(u64, Vec<u8>)>) {
        self.counters.failed_logins += 1;
        self.turn_away(conn, delay_ms, format!("authentication failed: {why}"), answer);
    }
}
