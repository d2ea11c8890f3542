//! Typed requests to a [`World`]. Responses are leaked, so that they can outlive the next request.
#![allow(clippy::unwrap_used, reason = "a missing or malformed response fails its test")]

use broker::ConnId;
use broker::testing::{Call, World, body_of};
use protocol::client::Api;
use protocol::messages::{
    AlterClientQuotasRequest, ConsumerGroupHeartbeatRequest, CreateAclsRequest, alter_client_quotas, create_acls,
};
use protocol::{ErrorCode, Reader, Uuid};
use security::acl::{Operation, Pattern, Permission, Resource};

/// The wall clock of a new [`World`].
pub(crate) const NOW_MS: i64 = 1_700_000_000_000;

/// The request's frame without its length.
pub(crate) fn encoded<Q: Api>(version: i16, request: &Q) -> Vec<u8> {
    Call::new(Q::KEY, version).frame(|writer, version| request.encode(writer, version))
}

/// A broker with one shard, and two with three shards whose messages arrive in different orders.
pub(crate) fn worlds() -> impl Iterator<Item = World> {
    [(1, 1), (3, 2), (3, 3)].into_iter().map(|(shards, seed)| World::new(shards, seed))
}

/// Adds the topic `t`, and connects to the first shard.
pub(crate) fn with_topic(mut world: World, partitions: i32) -> (World, ConnId, Uuid) {
    let id = world.topic("t", partitions, &[]);
    let conn = world.connect(0);
    (world, conn, id)
}

/// Each of [`worlds`], [`with_topic`].
pub(crate) fn worlds_with_topic(partitions: i32) -> impl Iterator<Item = (World, ConnId, Uuid)> {
    worlds().map(move |world| with_topic(world, partitions))
}

pub(crate) fn code(number: i16) -> ErrorCode {
    ErrorCode::try_from(number).unwrap()
}

/// Joins a consumer group with a subscription to `t`.
pub(crate) fn consumer_join<'a>(group: &'a str, member: &'a str) -> ConsumerGroupHeartbeatRequest<'a> {
    ConsumerGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: member.into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

/// Creates one ACL on a literal resource name, for all hosts.
pub(crate) fn create_acl<'a>(
    permission: Permission,
    principal: &'a str,
    operation: Operation,
    resource: Resource,
    name: &'a str,
) -> CreateAclsRequest<'a> {
    let acl = create_acls::AclCreation {
        resource_type: resource as i8,
        resource_name: name.into(),
        resource_pattern_type: Pattern::Literal as i8,
        principal: principal.into(),
        host: "*".into(),
        operation: operation as i8,
        permission_type: permission as i8,
    };
    CreateAclsRequest { creations: vec![acl] }
}

/// Sets one quota. The entity is a list of types and names, where `None` names the default.
pub(crate) fn alter_quota<'a>(
    entity: &[(&'a str, Option<&'a str>)],
    key: &'a str,
    value: f64,
) -> AlterClientQuotasRequest<'a> {
    use alter_client_quotas::{EntityData, EntryData, OpData};
    let entity =
        entity.iter().map(|&(kind, name)| EntityData { entity_type: kind.into(), entity_name: name.map(Into::into) });
    let ops = vec![OpData { key: key.into(), value, remove: false }];
    AlterClientQuotasRequest { entries: vec![EntryData { entity: entity.collect(), ops }], validate_only: false }
}

pub(crate) trait Calls {
    /// Starts every shard and runs until all are idle.
    fn started(self) -> Self;

    /// Sends a request frame and runs. Returns its sequence number, since it may still wait.
    fn submit(&mut self, conn: ConnId, frame: Vec<u8>) -> u64;

    /// Sends a request, runs, and decodes the response.
    fn call<Q: Api>(&mut self, conn: ConnId, version: i16, request: &Q) -> Q::Response<'static>;

    /// `None` while the request waits.
    fn response<Q: Api>(&self, conn: ConnId, version: i16, seq: u64) -> Option<Q::Response<'static>>;
}

impl Calls for World {
    fn started(mut self) -> World {
        self.brokers.iter_mut().for_each(|broker| broker.start(self.now));
        self.run();
        self
    }

    fn submit(&mut self, conn: ConnId, frame: Vec<u8>) -> u64 {
        let seq = self.send(conn, frame);
        self.run();
        seq
    }

    #[track_caller]
    fn call<Q: Api>(&mut self, conn: ConnId, version: i16, request: &Q) -> Q::Response<'static> {
        let seq = self.submit(conn, encoded(version, request));
        self.response::<Q>(conn, version, seq).unwrap()
    }

    fn response<Q: Api>(&self, conn: ConnId, version: i16, seq: u64) -> Option<Q::Response<'static>> {
        let body = body_of(self.outcome(conn, seq)?, Q::KEY, version).to_vec().leak();
        Some(Q::decode_response(&mut Reader::new(body), version).unwrap())
    }
}
