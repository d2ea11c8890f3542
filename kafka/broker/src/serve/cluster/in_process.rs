//! The in-process connection between a node and its own controller. It carries the same requests as a connection,
//! between shards instead of sockets, so it needs no listener, credentials or reachable address.

use super::Cluster;
use crate::client::{Principal, loopback};
use crate::controller::CONTROLLER;
use crate::io::ReplyPart;
use crate::serve::shard_message::ShardMessage;
use crate::{Broker, Chunk, Client, ConnId, Origin, Storage};
use std::net::SocketAddr;
use std::sync::Arc;

/// The connection id of this link in an [`Origin`]. No transport uses it.
pub(in crate::serve) const IN_PROCESS_CONN: ConnId = ConnId(u64::MAX);

impl<S: Storage> Broker<S> {
    pub(super) fn send_local_requests(&mut self) {
        while let Some((seq, channel, frame)) = self.cluster.links.local_requests.pop_front() {
            // The node's own requests are authorized without an ACL. A forwarded client request is in an Envelope, and
            // is authorized as that client.
            let address = SocketAddr::from(([127, 0, 0, 1], 0));
            let identity = Some(Arc::new(Principal::new(loopback::NODE_PRINCIPAL.to_owned())));
            let client = Client {
                identity,
                is_on_controller_listener: channel.is_to_controllers(),
                ..Client::new(address, address)
            };

            let origin = Origin { shard: self.shard, conn: IN_PROCESS_CONN, seq };
            self.send(CONTROLLER, ShardMessage::ForwardedRequest { origin, client, frame });
        }
    }
}

impl<C: Chunk> Cluster<C> {
    /// Completes a request on this link. An empty response fails it.
    pub(in crate::serve) fn local_response(&mut self, seq: u64, parts: &[ReplyPart<C>]) {
        self.links.handle_local_response(seq, &crate::serve::respond::unframed(parts));
        self.wake_ms = 0;
    }
}
