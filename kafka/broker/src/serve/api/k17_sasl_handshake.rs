//! SaslHandshake, key 17, versions 0 and 1.
//!
//! Behaviour: names the mechanism of a login (`serve::login`). After version 0 its messages come bare, after version 1 in
//! SaslAuthenticate. One that the listener lacks is UNSUPPORTED_SASL_MECHANISM, and ends the connection. At a listener without SASL,
//! in a session without an end, or twice in a second, it is ILLEGAL_SASL_STATE.
//!
//! KIPs: 43, 152, 368. Deviations: ApiVersions may come before it more than once.

use crate::request::{Disconnect, Request};
use crate::{Broker, Store};

/// Begins a login.
pub(crate) fn handle<S: Store>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    broker.choose_mechanism(request)
}
