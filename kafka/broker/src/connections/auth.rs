//! The state of a connection's SASL authentication. `serve::authentication` drives it.

use crate::limits::RELOGIN_MS_MIN;
use protocol::ErrorCode;
use security::sasl::server::Exchange;
use security::{ListenerSecurity, printable};
use std::sync::Arc;

/// The next step of SASL authentication, as in Kafka's `SaslServerAuthenticator`.
#[derive(Clone, Debug)]
pub(crate) enum SaslState {
    /// The client has to choose a mechanism with SaslHandshake.
    Handshake,
    /// The mechanism's tokens are being exchanged. After SaslHandshake v0 they are raw frames instead of SaslAuthenticate requests.
    Authenticate { exchange: Exchange, is_raw: bool },
    /// Requests are served.
    Complete,
    /// No request is served, and the connection is about to be closed.
    Failed,
}

/// One connection's authentication. Times are monotonic milliseconds.
#[derive(Clone, Debug)]
pub(crate) struct Authentication {
    pub(crate) listener: Arc<ListenerSecurity>,
    pub(crate) state: SaslState,
    /// The index of the chosen mechanism in the listener's `offers`.
    pub(crate) offer_index: usize,
    /// When the last re-authentication started (KIP-368); 0 before the first.
    pub(crate) reauth_started_ms: u64,
    /// When the first authentication must be complete; `None` once it is.
    pub(crate) deadline_ms: Option<u64>,
    /// When the SASL session expires.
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

    /// Handles a SaslHandshake request. Returns its error code and, if the connection has to be closed, the reason.
    pub(crate) fn choose_mechanism(&mut self, name: &str, version: i16, now_ms: u64) -> (ErrorCode, Option<String>) {
        let offered = self.mechanisms();
        let may_reauthenticate =
            self.session_expiry_ms.is_some() && now_ms >= self.reauth_started_ms + RELOGIN_MS_MIN && version > 0;
        match (&self.state, offered.iter().position(|it| *it == name)) {
            (SaslState::Complete, _) if !may_reauthenticate => (ErrorCode::IllegalSaslState, None),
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
                // The minimum interval applies only between re-authentications, so that a short first session can be renewed.
                self.reauth_started_ms = if matches!(state, SaslState::Complete) { now_ms } else { 0 };
                self.state = SaslState::Authenticate { exchange: Exchange::default(), is_raw: version == 0 };
                self.offer_index = offer;
                (ErrorCode::None, None)
            }
        }
    }

    /// Whether authentication is complete and the session has not expired.
    pub(crate) fn is_valid(&self, now_ms: u64) -> bool {
        let is_unexpired = self.session_expiry_ms.is_none_or(|ms| now_ms < ms)
            || marks::injected_bug!("access: never expire a SASL session");
        matches!(self.state, SaslState::Complete) && is_unexpired
    }
}
