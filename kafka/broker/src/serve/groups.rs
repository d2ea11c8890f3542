//! Routes requests about one group to the shard that owns the group, and performs the group coordinator's outputs.

use crate::Broker;
use crate::connections::heartbeat_hold::{HeartbeatHold, HoldEndReason, PendingHeartbeat};
use crate::group::service::GroupEvent;
use crate::io::{ConnId, ShardId};
use crate::metadata::{CoordinatorType, restore};
use crate::request::{Disconnect, Request};
use crate::serve::shard_message::ShardMessage;
use crate::share_state::Caller;
use crate::store::Storage;
use protocol::ErrorCode;
use security::acl::Operation;
use std::net::IpAddr;

/// Passes a request about one group to this shard's coordinator.
pub(crate) type GroupHandler<S> =
    fn(&mut Broker<S>, &Request<<S as crate::store::LogStorage>::Chunk>) -> Result<(), Unserved>;

/// Why a request was not passed to this shard's coordinator.
#[derive(Debug)]
pub(crate) enum Unserved {
    /// The request is malformed, so its connection is closed.
    Malformed(Disconnect),
    /// The whole request fails with this error.
    Denied(ErrorCode),
    /// The given shard owns the group, so the request is forwarded to it.
    Forward(ShardId),
}

impl From<Disconnect> for Unserved {
    fn from(reason: Disconnect) -> Unserved {
        Unserved::Malformed(reason)
    }
}

impl<S: Storage> Broker<S> {
    pub(super) fn serve_group(
        &mut self,
        request: &Request<S::Chunk>,
        handle: GroupHandler<S>,
    ) -> Result<(), Disconnect> {
        if self.awaits_restore(request) {
            self.deny(request, ErrorCode::CoordinatorLoadInProgress);
            return Ok(());
        }
        match handle(self, request) {
            Ok(()) => self.drain_groups(),
            Err(Unserved::Malformed(reason)) => return Err(reason),
            Err(Unserved::Denied(code)) => self.deny(request, code),
            Err(Unserved::Forward(owner)) => self.forward(owner, request),
        }
        Ok(())
    }

    /// Whether a request to a coordinator must be retried because the cluster is being restored from a backup. A
    /// consumer that found no committed offset would reset its position.
    pub(crate) fn awaits_restore(&self, request: &Request<S::Chunk>) -> bool {
        self.image.is_restoring()
            && (request.header.client_id.as_deref() != Some(restore::CLIENT_ID)
                || !self.access(request).may_on_cluster(Operation::ClusterAction))
    }

    /// Succeeds if the client is authorized for the group and this shard owns it. A group without an owner is served
    /// here, where the coordinator returns the right error.
    pub(crate) fn route_group(&self, request: &Request<S::Chunk>, group: &str) -> Result<(), Unserved> {
        self.access(request).group(group).map_err(Unserved::Denied)?;
        let owner = self.group_owner(group);
        if owner == self.shard { Ok(()) } else { Err(Unserved::Forward(owner)) }
    }

    /// Like [`Broker::route_group`], for a request that needs `share.version`.
    pub(crate) fn route_share_group(&self, request: &Request<S::Chunk>, group: &str) -> Result<(), Unserved> {
        if self.image.share_version() == 0 {
            return Err(Unserved::Denied(ErrorCode::UnsupportedVersion));
        }
        self.route_group(request, group)
    }

    /// The shard that owns a group. If none does, it is this shard, whose coordinator returns the right error.
    pub(crate) fn group_owner(&self, group: &str) -> ShardId {
        CoordinatorType::Groups.shard(&self.image, group, self.shard_count).unwrap_or(self.shard)
    }

    /// Records that the response to this heartbeat may be held like a long poll (`group/hold.rs`), so that the
    /// connection's next request can end the hold.
    pub(crate) fn track_holdable_heartbeat(&mut self, request: &Request<S::Chunk>, group: &str) {
        if request.client.heartbeat_hold == HeartbeatHold::None || request.origin.shard != self.shard {
            return;
        }
        let owner = self.group_owner(group);
        if let Some(conn) = self.connections.by_id.get_mut(&request.origin.conn) {
            conn.pending_heartbeat = Some(PendingHeartbeat { seq: request.origin.seq, owner });
        }
    }

    /// Has the coordinator respond now to a connection's held heartbeat, if it has one. The message to the
    /// coordinator's shard cannot overtake the heartbeat itself.
    pub(crate) fn end_heartbeat_hold(&mut self, conn: ConnId, reason: HoldEndReason) {
        if let Some(open) =
            self.connections.by_id.get_mut(&conn).and_then(|connection| connection.pending_heartbeat.take())
        {
            self.send(open.owner, ShardMessage::EndHeartbeatWait { conn, ending: reason });
        }
    }

    /// Performs the group coordinator's outputs.
    pub(crate) fn drain_groups(&mut self) {
        while let Some(event) = self.coordinators.groups.poll_event(self.now, &self.image) {
            match event {
                GroupEvent::Append(append) => self.append_for(CoordinatorType::Groups, append),
                GroupEvent::ShareStateOperation(token, key, operation) => {
                    self.persister.submit(self.now, Caller::Group(token), key, operation)
                }
                GroupEvent::Respond(origin, header, reply) => {
                    super::group_responses::respond(self, origin, &header, reply)
                }
                GroupEvent::QueryResult(reply_to, result) => self.send_group_result(reply_to, result),
            }
        }
    }
}

/// Formats an address like Java's `InetAddress.toString`, as Kafka reports a member's host.
pub(crate) fn java_host(ip: IpAddr) -> String {
    format!("/{}", crate::access::java_address(ip))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_look_like_javas() {
        for (ip, host) in [
            ("127.0.0.1", "/127.0.0.1"),
            ("::1", "/0:0:0:0:0:0:0:1"),
            ("::ffff:10.1.2.3", "/10.1.2.3"),
            ("fd00::a:b", "/fd00:0:0:0:0:0:a:b"),
        ] {
            assert_eq!(java_host(ip.parse().unwrap()), host);
        }
    }
}
