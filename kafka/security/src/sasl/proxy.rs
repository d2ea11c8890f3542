//! A node's request to use its connection on behalf of a user whom its console has authenticated.
//!
//! It is an Envelope (KIP-590) with a principal and an address, and no request inside. A broker that does not know it closes the
//! connection, so the user never gets the node's permissions.

use super::client::Credentials;
use crate::acl::principal::{GroupSupport, Principal};
use protocol::client::InFlight;
use protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use protocol::{ApiKey, Reader};
use std::net::IpAddr;
use std::sync::Arc;

const ENVELOPE: InFlight = InFlight { key: ApiKey::Envelope, version: 0, correlation_id: i32::MAX };

/// See the module.
#[derive(Debug)]
pub(crate) struct Proxy {
    /// The node's own SASL credentials, if the listener needs them.
    pub(crate) own: Option<Arc<Credentials>>,
    pub(super) user: Principal,
    pub(super) host: IpAddr,
}

impl Proxy {
    /// The request, with its length.
    pub(crate) fn frame(&self) -> Result<Vec<u8>, String> {
        // A broker that ignored the groups would also ignore their DENY ACLs.
        let principal = self.user.serialize(GroupSupport::Required);

        let host = match self.host.to_canonical() {
            IpAddr::V4(ip) => ip.octets().to_vec(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        };
        let request = EnvelopeRequest {
            request_principal: Some(principal.into()),
            client_host_address: host.into(),
            ..Default::default()
        };
        ENVELOPE.frame("ringlog", |w| request.encode(w, ENVELOPE.version)).map_err(|error| error.to_string())
    }

    /// Checks the response's frame, without its length.
    pub(crate) fn check(frame: &[u8]) -> Result<(), &'static str> {
        let body = ENVELOPE.body(frame).ok();
        let response = body.and_then(|body| EnvelopeResponse::decode(&mut Reader::new(body), ENVELOPE.version).ok());
        match response {
            Some(EnvelopeResponse { error_code: 0, .. }) => Ok(()),
            _ => Err("it does not let this node act for a console user; add the nodes' principal to its super.users"),
        }
    }
}
