//! `replication.path=bucket`: record bytes cross zones through short-lived objects. `design/zones.md` explains why.
//!
//! ```text
//!  producer ─► entry ── upload ─► bucket ── download ──────────┬───────────────┐
//!                └─ header and location ─► leader: appends ◄───┘               ▼
//!                                             └─ header and location ─► follower: appends
//! ```
//!
//! A batch is uploaded *before* its append, by the broker that receives it. That broker is the leader, or the *entry*: the
//! replica in the producer's zone, which Metadata names in the leader's place. So the partitions never wait for the bucket,
//! and only remember where a batch is.
//!
//! | Module | Job |
//! |---|---|
//! | [`zones`] | A client's zone, and the broker that it is steered to |
//! | [`routes`] | Whether this broker forwards a partition's requests, and since when |
//! | [`transfers`] | Uploads and downloads, and the fallback when they fail |
//! | [`outbound`] | The receiving broker's queues, which keep requests in order |
//! | [`inbound`] | The leader's side of forwarded requests |
//! | [`wire`] | The messages between entry and leader |
//! | [`references`] | Locations in place of records, in a follower's Fetch response |
//! | [`traffic`] | What each topic costs |

pub(crate) mod inbound;
pub(crate) mod outbound;
pub(crate) mod references;
pub(crate) mod routes;
pub(crate) mod traffic;
pub(crate) mod transfers;
pub(crate) mod wire;
pub(crate) mod zones;

use crate::io::{ConnId, Origin, PartitionKey};
use crate::metadata::MetadataImage;
use crate::partition::request::{PartitionRequest, PartitionResponse, ReplyTo};
use crate::request::Header;
use crate::store::Chunk;
use std::collections::VecDeque;

/// One shard's relay.
///
/// Calling order: [`Relay::apply_image`] for each image. After any other input, the `drive` methods of its parts in the same
/// turn, and then empty `outputs`.
#[derive(Debug)]
pub(crate) struct Relay<C> {
    /// Whether a request may concern the relay. If not, the paths of requests test nothing else.
    pub(crate) is_active: bool,
    pub(crate) zones: zones::Zones,
    pub(crate) routes: routes::Routes,
    pub(crate) transfers: transfers::Transfers,
    pub(crate) outbound: outbound::Outbound<C>,
    pub(crate) inbound: inbound::Inbound<C>,
    pub(crate) outputs: Outputs<C>,
}

pub(crate) type Outputs<C> = VecDeque<Output<C>>;

/// An action for the shard.
#[derive(Debug)]
pub(crate) enum Output<C> {
    /// Pass a request to this node's replica.
    Submit(ReplyTo, PartitionKey, PartitionRequest<C>),
    /// Deliver a result to a client's request.
    Result(ReplyTo, PartitionResponse<C>),
    /// Execute no further Produce request of this connection. See [`routes`].
    Fence(ConnId),
    /// Respond to an entry's Envelope.
    Respond(Origin, Header, Vec<u8>),
    /// Close an entry's connection, for this reason.
    Close(Origin, &'static str),
}

impl<C: Chunk> Relay<C> {
    pub(crate) fn new() -> Self {
        let (zones, routes, transfers) = Default::default();
        let (outbound, inbound) = (outbound::Outbound::new(), inbound::Inbound::new());
        Relay { is_active: false, zones, routes, transfers, outbound, inbound, outputs: Outputs::new() }
    }

    pub(crate) fn apply_image(&mut self, old: Option<&MetadataImage>, new: &MetadataImage, now_ms: u64) {
        if old.is_none_or(|old| !new.has_same_broker_configs(old)) {
            self.transfers.settings = crate::config::relay::RelaySettings::resolve(new.layers());
            self.zones.subnets.clone_from(&self.transfers.settings.subnets);
        }
        if old.is_some_and(|old| !new.has_same_topic_ids(old)) {
            self.transfers.traffic.forget_deleted(new);
        }
        self.routes.apply_image(old, new, now_ms);
        self.update_activity(now_ms);
    }

    /// The relay stays active after the last topic has left it, while its requests could still be overtaken.
    pub(crate) fn update_activity(&mut self, now_ms: u64) {
        self.is_active = self.routes.is_in_use(now_ms) || !self.outbound.is_empty();
    }
}

#[cfg(test)]
mod tests;
