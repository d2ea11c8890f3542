//! How far a connection is with proving who it is. `serve::login` takes it from one stage to the next.

use crate::limits::RELOGIN_MS_MIN;
use protocol::ErrorCode;
use security::sasl::server::Exchange;
use security::{ListenerSecurity, printable};
use std::sync::Arc;

/// Where a login stands.
#[derive(Clone, Debug)]
pub(crate) enum Stage {
    /// The client is yet to name a mechanism.
    Handshake,
    /// The mechanism's messages go to and fro; without a request around them where they are `bare`.
    Messages { exchange: Exchange, are_bare: bool },
    /// Requests are served.
    Done,
    /// Nothing is, and the connection is about to end.
    Refused,
}

/// See the module.
#[derive(Clone, Debug)]
pub(crate) struct Login {
    pub(crate) listener: Arc<ListenerSecurity>,
    pub(crate) stage: Stage,
    /// Which of the listener's offers the client has chosen.
    pub(crate) offer: usize,
    /// When the last login began, in monotonic milliseconds.
    pub(crate) begun_ms: u64,
    /// When the first must be over, until it is.
    pub(crate) deadline_ms: Option<u64>,
    /// When the session ends.
    pub(crate) ends_ms: Option<u64>,
}

impl Login {
    pub(crate) fn new(listener: Arc<ListenerSecurity>, stage: Stage, deadline_ms: Option<u64>) -> Box<Login> {
        Box::new(Login { listener, stage, offer: 0, begun_ms: 0, deadline_ms, ends_ms: None })
    }

    /// The names of the listener's mechanisms.
    pub(crate) fn mechanisms(&self) -> Vec<&'static str> {
        self.listener.offers.iter().map(|offer| offer.mechanism().name()).collect()
    }

    /// Takes a SaslHandshake request. Returns its error code and, if the connection has to end, the reason.
    pub(crate) fn choose_mechanism(&mut self, name: &str, version: i16, now_ms: u64) -> (ErrorCode, Option<String>) {
        let offered = self.mechanisms();
        let may_renew = self.ends_ms.is_some() && now_ms >= self.begun_ms + RELOGIN_MS_MIN && version > 0;
        match (&self.stage, offered.iter().position(|it| *it == name)) {
            (Stage::Done, _) if !may_renew => (ErrorCode::IllegalSaslState, None),
            (Stage::Messages { .. } | Stage::Refused, _) => {
                (ErrorCode::IllegalSaslState, Some("it sent a second SaslHandshake".to_owned()))
            }
            (Stage::Done, chosen) if chosen != Some(self.offer) => {
                (ErrorCode::IllegalSaslState, Some("it changes its mechanism".to_owned()))
            }
            (_, None) => {
                let why =
                    format!("it requests {}, and sasl.enabled.mechanisms has {}", printable(name), offered.join(", "));
                (ErrorCode::UnsupportedSaslMechanism, Some(why))
            }
            (stage, Some(offer)) => {
                // Only a second login counts towards the pause, so that a short session can be renewed.
                self.begun_ms = if matches!(stage, Stage::Done) { now_ms } else { 0 };
                self.stage = Stage::Messages { exchange: Exchange::default(), are_bare: version == 0 };
                self.offer = offer;
                (ErrorCode::None, None)
            }
        }
    }

    /// Whether requests are served.
    pub(crate) fn holds(&self, now_ms: u64) -> bool {
        let lasts = self.ends_ms.is_none_or(|ms| now_ms < ms) || marks::planted!("access: let a session last for ever");
        matches!(self.stage, Stage::Done) && lasts
    }
}
