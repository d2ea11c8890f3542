//! The log of administrative changes: one line for each, with the client that requested it. Denied requests are in
//! `access::audit`.
//!
//! The active controller logs changes of the metadata once they are committed. An Envelope carries the client's
//! principal, client id and IP address, so the line is the same whichever broker got the request.

use crate::controller::ChangeTicket;
use crate::controller::plan::Plan;
use crate::metadata::MetadataImage;
use crate::{Client, Header};
use protocol::ErrorCode;
use security::printable;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::IpAddr;

/// The client that requested a change.
#[derive(Debug)]
pub(crate) struct Requester {
    principal: String,
    client_id: String,
    address: IpAddr,
}

impl Requester {
    pub(crate) fn new(client: &Client, header: &Header) -> Requester {
        Requester {
            principal: printable(client.principal()),
            client_id: printable(header.client_id.as_deref().unwrap_or_default()),
            address: client.peer.ip().to_canonical(),
        }
    }

    pub(crate) fn log(&self, change: impl Display) {
        let Requester { principal, client_id, address } = self;
        tracing::info!(?principal, ?client_id, %address, "{change}");
    }
}

/// The changes that wait for their commit, which may come after their request has timed out.
#[derive(Debug, Default)]
pub(super) struct Uncommitted(BTreeMap<ChangeTicket, (Requester, Vec<String>)>);

impl Uncommitted {
    /// The log lines for a plan; none if INFO is disabled.
    pub(super) fn summary(plan: Option<&Plan>, before: &MetadataImage) -> Vec<String> {
        plan.filter(|_| tracing::enabled!(tracing::Level::INFO)).map(|plan| plan.summary(before)).unwrap_or_default()
    }

    pub(super) fn insert(&mut self, ticket: ChangeTicket, requester: Requester, changes: Vec<String>) {
        self.0.insert(ticket, (requester, changes));
    }

    pub(super) fn handle_done(&mut self, ticket: ChangeTicket, result: Result<(), ErrorCode>) {
        let Some((requester, changes)) = self.0.remove(&ticket) else { return };
        match result {
            Ok(()) => changes.iter().for_each(|change| requester.log(change)),
            // The records may be in the log nonetheless, and take effect after an election or a restart.
            Err(code) => {
                changes.iter().for_each(|change| requester.log(format_args!("Unconfirmed ({code}): {change}")))
            }
        }
    }

    /// The next controller may still commit the changes, and does not know who requested them.
    pub(super) fn handle_resignation(&mut self) {
        while let Some(&ticket) = self.0.keys().next() {
            self.handle_done(ticket, Err(ErrorCode::NotController));
        }
    }
}
