//! SaslHandshake, key 17, versions 0 and 1.
//!
//! Behaviour: selects the SASL mechanism (`serve::authentication`). After version 0 the tokens are sent raw, and after
//! version 1 in SaslAuthenticate requests. A mechanism that the listener does not offer is UNSUPPORTED_SASL_MECHANISM,
//! and closes the connection. The result is ILLEGAL_SASL_STATE on a listener without SASL, in a session that never
//! expires, and for a second re-authentication within a second.
//!
//! KIPs: 43, 152, 368. Deviations: ApiVersions may come before it more than once.

use crate::request::{Disconnect, Request};
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};

/// Starts an authentication or re-authentication.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let (body, version) = (request.body(SaslHandshakeRequest::decode)?, request.header.version);
    let (mechanisms, (code, refusal)) = match broker.connections.auth_of(request.origin.conn) {
        Some(auth) => (auth.mechanisms(), auth.choose_mechanism(&body.mechanism, version, broker.now.mono_ms)),
        None => (Vec::new(), (ErrorCode::IllegalSaslState, None)),
    };

    let mechanisms = mechanisms.into_iter().map(Into::into).collect();
    let response = SaslHandshakeResponse { error_code: code.code(), mechanisms };
    let failure = refusal.zip(Some(broker.settings.security.refusal_delay_ms));
    broker.respond_to_sasl(request.origin, &request.header, failure, |w| response.encode(w, version));
    Ok(())
}
