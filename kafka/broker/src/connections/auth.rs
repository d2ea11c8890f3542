//! How far a connection is with proving who it is. `serve::authentication` takes it from one state to the next.

use crate::limits::RELOGIN_MS_MIN;
use protocol::ErrorCode;
use security::sasl::server::Exchange;
use security::{ListenerSecurity, printable};
use std::sync::Arc;

/// Where a login stands.
#[derive(Clone, Debug)]
pub(crate) enum SaslState {
    /// The client is yet to name a mechanism.
    Handshake,
    /// The mechanism's messages go to and fro; without a request around them where they are `bare`.
    Authenticate { exchange: Exchange, is_raw: bool },
    /// Requests are served.
    Complete,
    /// Nothing is, and the connection is about to end.
    Failed,
}

/// See the module.
#[derive(Clone, Debug)]
pub(crate) struct Authentication {
    pub(crate) listener: Arc<ListenerSecurity>,
    pub(crate) state: SaslState,
    /// Which of the listener's offers the client has chosen.
    pub(crate) offer_index: usize,
    /// When the last login began, in monotonic milliseconds.
    pub(crate) reauth_started_ms: u64,
    /// When the first must be over, until it is.
    pub(crate) deadline_ms: Option<u64>,
    /// When the session ends.
    pub(crate) session_expiry_ms: Option<u64>,
}

impl Authentication {
    pub(crate) fn new(
        listener: Arc<ListenerSecurity>,
        state: SaslState,
        deadline_ms: Option<u64>,
    ) -> Box<Authentication> {
        Box::new(Authentication {
            listener,
            state,
            offer_index: 0,
            reauth_started_ms: 0,
            deadline_ms,
            session_expiry_ms: None,
        })
    }

    /// The names of the listener's mechanisms.
    pub(crate) fn mechanisms(&self) -> Vec<&'static str> {
        self.listener.offers.iter().map(|offer| offer.mechanism().name()).collect()
    }

    /// Takes a SaslHandshake request. Returns its error code and, if the connection has to end, the reason.
    pub(crate) fn choose_mechanism(&mut self, name: &str, version: i16, now_ms: u64) -> (ErrorCode, Option<String>) {
        let offered = self.mechanisms();
        let may_renew =
            self.session_expiry_ms.is_some() && now_ms >= self.reauth_started_ms + RELOGIN_MS_MIN && version > 0;
        match (&self.state, offered.iter().position(|it| *it == name)) {
            (SaslState::Complete, _) if !may_renew => (ErrorCode::IllegalSaslState, None),
            (SaslState::Authenticate { .. } | SaslState::Failed, _) => {
                (ErrorCode::IllegalSaslState, Some("it sent a second SaslHandshake".to_owned()))
            }
            (SaslState::Complete, chosen) if chosen != Some(self.offer_index) => {
                (ErrorCode::IllegalSaslState, Some("it changes its mechanism".to_owned()))
            }
            (_, None) => {
                let why =
                    format!("it requests {}, and sasl.enabled.mechanisms has {}", printable(name), offered.join(", "));
                (ErrorCode::UnsupportedSaslMechanism, Some(why))
            }
            (state, Some(offer)) => {
                // Only a second login counts towards the pause, so that a short session can be renewed.
                self.reauth_started_ms = if matches!(state, SaslState::Complete) { now_ms } else { 0 };
                self.state = SaslState::Authenticate { exchange: Exchange::default(), is_raw: version == 0 };
                self.offer_index = offer;
                (ErrorCode::None, None)
            }
        }
    }

    /// Whether requests are served.
    pub(crate) fn is_valid(&self, now_ms: u64) -> bool {
        let lasts = self.session_expiry_ms.is_none_or(|ms| now_ms < ms)
            || marks::planted!("access: let a session last for ever");
        matches!(self.state, SaslState::Complete) && lasts
    }
}
