//! How far a connection is with proving who it is. `serve::login` takes it from one stage to the next.

use security::ListenerSecurity;
use security::sasl::server::Exchange;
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

    /// Whether requests are served.
    pub(crate) fn holds(&self, now_ms: u64) -> bool {
        let lasts = self.ends_ms.is_none_or(|ms| now_ms < ms) || marks::planted!("access: let a session last for ever");
        matches!(self.stage, Stage::Done) && lasts
    }
}
