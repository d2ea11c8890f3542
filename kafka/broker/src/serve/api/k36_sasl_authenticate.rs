//! SaslAuthenticate, key 36, versions 0 to 2.
//!
//! Behaviour: exchanges one SASL token (`serve::authentication`). The last response has the session's lifetime. Bad
//! credentials get SASL_AUTHENTICATION_FAILED after `connection.failed.authentication.delay.ms`, and the connection is
//! closed.
//!
//! KIPs: 152, 368. Deviations: SCRAM refuses an unknown user at the second message, like a wrong password. Any other
//! request during authentication closes the connection without a response.

use crate::connections::auth::SaslState;
use crate::request::{Disconnect, Request};
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};

/// Continues the SASL exchange.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(SaslAuthenticateRequest::decode)?;
    let stage = broker.connections.auth_of(request.origin.conn).map(|auth| &auth.state);
    let refusal = match stage {
        Some(SaslState::Authenticate { .. }) => {
            broker.handle_sasl_message(request.origin, Some(&request.header), &body.auth_bytes);
            return Ok(());
        }
        Some(SaslState::Kerberos { .. }) => {
            broker.verify_kerberos_token(request.origin, Some(&request.header), &body.auth_bytes);
            return Ok(());
        }
        Some(SaslState::Verifying(_)) => Some("it did not wait for the responses to its tokens".to_owned()),
        Some(SaslState::Handshake | SaslState::Failed) => Some("it has not completed SaslHandshake".to_owned()),
        Some(SaslState::Complete) | None => None,
    };

    let message = if stage.is_some() { "No authentication is in progress" } else { "This listener has no SASL" };
    let (error_code, error_message) = (ErrorCode::IllegalSaslState.code(), Some(message.into()));
    let response = SaslAuthenticateResponse { error_code, error_message, ..Default::default() };
    let failure = refusal.zip(Some(broker.settings.security.refusal_delay_ms));
    broker.respond_to_sasl(request.origin, &request.header, failure, |w| response.encode(w, request.header.version));
    Ok(())
}
