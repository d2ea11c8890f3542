//! The state of a connection's SASL authentication. `serve::authentication` drives it.

use crate::Origin;
use crate::limits::RELOGIN_MS_MIN;
use crate::request::Header;
use protocol::ErrorCode;
use security::internal::kerberos::{self, Acceptor, Job, Outcome};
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
    /// As `Authenticate`, for GSSAPI.
    Kerberos { exchange: kerberos::Exchange, is_raw: bool },
    /// A worker thread has the client's GSSAPI token.
    Verifying(Box<Verification>),
    /// Requests are served.
    Complete,
    /// No request is served, and the connection is about to be closed.
    Failed,
}

/// A GSSAPI token that awaits its response.
#[derive(Clone, Debug)]
pub(crate) struct Verification {
    pub(crate) job: Job<Outcome>,
    pub(crate) origin: Origin,
    /// `None` for a raw token.
    pub(crate) header: Option<Header>,
    /// The frames that have arrived since, with their sequence numbers.
    pub(crate) held: Vec<(u64, Vec<u8>)>,
}

/// One connection's authentication. Times are monotonic milliseconds.
#[derive(Clone, Debug)]
pub(crate) struct Authentication {
    pub(crate) listener: Arc<ListenerSecurity>,
    /// Set if the listener offers GSSAPI.
    pub(crate) kerberos: Option<Arc<Acceptor>>,
    pub(crate) state: SaslState,
    /// The index of the chosen mechanism in the listener's `offers`. GSSAPI follows the last of them.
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
            kerberos: None,
            state,
            offer_index: 0,
            reauth_started_ms: 0,
            deadline_ms,
            session_expiry_ms: None,
        })
    }

    /// The names of the listener's mechanisms.
    pub(crate) fn mechanisms(&self) -> Vec<&'static str> {
        let offers = self.listener.offers.iter().map(|offer| offer.mechanism().name());
        offers.chain(self.kerberos.as_ref().map(|_| kerberos::MECHANISM)).collect()
    }

    /// The chosen mechanism's name, and its maximum session lifetime.
    pub(crate) fn chosen(&self) -> (&'static str, Option<u64>) {
        match self.listener.offers.get(self.offer_index) {
            Some(offer) => (offer.mechanism().name(), offer.reauth_ms),
            None => (kerberos::MECHANISM, self.kerberos.as_ref().and_then(|it| it.reauth_ms())),
        }
    }

    /// Handles a SaslHandshake request. Returns its error code and, if the connection has to be closed, the reason.
    pub(crate) fn choose_mechanism(&mut self, name: &str, version: i16, now_ms: u64) -> (ErrorCode, Option<String>) {
        let offered = self.mechanisms();
        let may_reauthenticate =
            self.session_expiry_ms.is_some() && now_ms >= self.reauth_started_ms + RELOGIN_MS_MIN && version > 0;
        match (&self.state, offered.iter().position(|it| *it == name)) {
            (SaslState::Complete, _) if !may_reauthenticate => (ErrorCode::IllegalSaslState, None),
            (
                SaslState::Authenticate { .. }
                | SaslState::Kerberos { .. }
                | SaslState::Verifying(_)
                | SaslState::Failed,
                _,
            ) => (ErrorCode::IllegalSaslState, Some("it sent a second SaslHandshake".to_owned())),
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
                let is_raw = version == 0;
                self.state = match offer < self.listener.offers.len() {
                    true => SaslState::Authenticate { exchange: Exchange::default(), is_raw },
                    false => SaslState::Kerberos { exchange: kerberos::Exchange::default(), is_raw },
                };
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
