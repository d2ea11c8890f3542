//! Envelope, key 58, version 0, at a controller.
//!
//! Behaviour: a broker hands on a client's request, and gets the answer to it as bytes. NOT_CONTROLLER is said of the envelope, so
//! that the broker tries again and the client hears nothing of it.
//!
//! KIPs: 590. Deviations: the principal is not looked at, since there is no authorizer.

use super::Api;
use crate::request::{Disconnect, Header, Request};
use crate::{Broker, Chunk, Origin, Store};
use protocol::ErrorCode;
use protocol::messages::{EnvelopeRequest, EnvelopeResponse};

/// Serves the request inside.
pub(crate) fn handle<S: Store>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(EnvelopeRequest::decode)?;
    let inner = Request::decode(request.origin, request.client.clone(), S::Chunk::from_vec(body.request_data.to_vec()));
    let may_be_forwarded = |inner: &Request<_>| {
        matches!(super::cluster_row::<S>(inner.header.key), Api::Change(_) | Api::Quorum | Api::Refused(_))
    };
    match inner.ok().filter(may_be_forwarded) {
        None => answer(broker, request.origin, &request.header, Err(ErrorCode::InvalidRequest)),
        Some(_) if broker.controller_host.controller().is_none() => {
            answer(broker, request.origin, &request.header, Err(ErrorCode::NotController))
        }
        Some(inner) => {
            broker.controller_host.envelopes.insert(request.origin, request.header.clone());
            broker.serve_request(&inner);
        }
    }
    Ok(())
}

/// Answers with the header and body of the inner answer, or with why there is none.
pub(crate) fn answer<S: Store>(
    broker: &mut Broker<S>,
    origin: Origin,
    header: &Header,
    inner: Result<&[u8], ErrorCode>,
) {
    let response = EnvelopeResponse {
        response_data: inner.ok().map(Into::into),
        error_code: inner.err().unwrap_or(ErrorCode::None).code(),
    };
    broker.respond(origin, header, |writer, version| response.encode(writer, version));
}
