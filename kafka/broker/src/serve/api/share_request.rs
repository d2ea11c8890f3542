//! What ShareFetch and ShareAcknowledge have in common on the shard of their connection.

use crate::request::Request;
use crate::settings::Endpoint;
use crate::share::limits::{GROUP_ID_BYTES_MAX, MEMBER_ID_CHARS_MAX, REQUEST_PARTITIONS_MAX};
use crate::share::message::{Failure, RequestBody, ShareMessage, ShareRequest};
use crate::share::sessions::SessionKey;
use crate::{Broker, ConnId, PartitionKey, ShardId, Storage};
use protocol::ErrorCode;

/// Validates the group and member ids, checks READ on the group, and returns the key of the share session.
pub(super) fn authorize<S: Storage>(
    broker: &Broker<S>,
    request: &Request<S::Chunk>,
    group: Option<&str>,
    member: Option<&str>,
) -> Result<SessionKey, Failure> {
    if broker.image.share_version() == 0 {
        return Err(ErrorCode::UnsupportedVersion.into());
    }
    let group = group.filter(|id| (1..=GROUP_ID_BYTES_MAX).contains(&id.len()));
    let group = group.ok_or(Failure::new(ErrorCode::InvalidRequest, "The group id must have 1 to 32767 bytes."))?;
    broker.access(request).group(group)?;

    let member = member.filter(|id| (1..=MEMBER_ID_CHARS_MAX).contains(&id.chars().count()));
    let member =
        member.ok_or(Failure::new(ErrorCode::InvalidRequest, "The member id must have 1 to 36 characters."))?;
    Ok(SessionKey { member: member.into(), group: group.into() })
}

pub(super) fn check_partition_count(count: usize) -> Result<(), Failure> {
    if count > REQUEST_PARTITIONS_MAX {
        return Err(Failure::new(ErrorCode::InvalidRequest, "The request has too many partitions."));
    }
    Ok(())
}

/// Sends a request to the shard of its session.
pub(super) fn submit<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    session: SessionKey,
    body: RequestBody,
) {
    let Request { origin, ref header, ref client, .. } = *request;
    broker.exempt_share_consumer(request, body.partitions.iter().map(|(key, _)| *key));
    let conn = broker.connections.by_id.get_mut(&origin.conn);
    let connection = conn.map_or(origin, |conn| *conn.share_identity.get_or_insert(origin));

    // With `core.endpoints`, a member has a session with each core.
    let core =
        broker.settings.core_ports.iter().find_map(|ports| ports.iter().position(|it| *it == client.local.port()));
    let shard =
        core.map_or_else(|| session.shard(broker.shard_count), |core| ShardId(core as u16 % broker.shard_count));
    let request = ShareRequest { origin, header: header.clone(), client: client.clone(), connection, session, body };
    broker.send_share(shard, ShareMessage::Request(Box::new(request)));
}

/// The endpoints of the current leaders, for a response (KIP-951).
#[derive(Default)]
pub(super) struct LeaderHints(pub(super) Vec<Endpoint>);

impl LeaderHints {
    /// The leader's id and epoch for a partition with these errors.
    pub(super) fn add<S: Storage>(
        &mut self,
        broker: &Broker<S>,
        conn: ConnId,
        key: PartitionKey,
        errors: &[Failure],
    ) -> (i32, i32) {
        if errors.iter().all(|it| !matches!(it.code, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch)) {
            return (0, 0);
        }
        let Some((endpoint, epoch)) = broker.leader_hint(conn, key) else { return (-1, -1) };
        let id = endpoint.id;
        if !self.0.contains(&endpoint) {
            self.0.push(endpoint);
        }
        (id, epoch)
    }
}
