//! SaslAuthenticate, key 36, versions 0 to 2.
//!
//! Behaviour: one message of a login (`serve::login`), and the server's. The last answer says when the session ends. A wrong proof is
//! SASL_AUTHENTICATION_FAILED after `connection.failed.authentication.delay.ms`, and ends the connection.
//!
//! KIPs: 152, 368. Deviations: SCRAM refuses an unknown user at the second message, as a wrong password. Another request in the
//! middle of a login ends the connection without an answer.

use crate::request::{Disconnect, Request};
use crate::{Broker, Store};

/// Goes on with a login.
pub(crate) fn handle<S: Store>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    broker.authenticate(request)
}
