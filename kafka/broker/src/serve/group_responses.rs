//! Passes the group coordinator's results to the API handlers that encode them.

use crate::api::{
    k08_offset_commit, k09_offset_fetch, k11_join_group, k12_heartbeat, k14_sync_group, k15_describe_groups,
    k16_list_groups, k28_txn_offset_commit, k42_delete_groups, k47_offset_delete, k68_consumer_group_heartbeat,
    k69_consumer_group_describe, k76_share_group_heartbeat, k77_share_group_describe, k88_streams_group_heartbeat,
    k89_streams_group_describe, k90_describe_share_group_offsets, k91_alter_share_group_offsets,
    k92_delete_share_group_offsets,
};
use crate::group::effects::Reply;
use crate::group::query::GroupResult;
use crate::io::Origin;
use crate::request::Header;
use crate::serve::group_queries::PendingGroupRequest;
use crate::{Broker, Storage};
use protocol::messages::keys::ApiKey;

/// Responds to a request about one group that had to wait in the coordinator.
pub(crate) fn respond<S: Storage>(broker: &mut Broker<S>, origin: Origin, header: &Header, reply: Reply) {
    broker.respond(origin, header, |writer, version| match reply {
        Reply::Heartbeat(error) => k12_heartbeat::response(error).encode(writer, version),
        Reply::Join(reply) => k11_join_group::response(&reply, version).encode(writer, version),
        Reply::Sync(reply) => k14_sync_group::response(&reply).encode(writer, version),
        Reply::Commit(reply) if header.key == ApiKey::TxnOffsetCommit => {
            k28_txn_offset_commit::response(&reply, version).encode(writer, version)
        }
        Reply::Commit(reply) => k08_offset_commit::response(&reply).encode(writer, version),
        Reply::OffsetsDeleted(reply) => k47_offset_delete::response(&reply).encode(writer, version),
        Reply::ShareHeartbeat(reply) => k76_share_group_heartbeat::response(reply).encode(writer, version),
        Reply::ShareOffsets(reply) if header.key == ApiKey::AlterShareGroupOffsets => {
            k91_alter_share_group_offsets::response(&reply).encode(writer, version)
        }
        Reply::ShareOffsets(reply) => k92_delete_share_group_offsets::response(&reply).encode(writer, version),
        Reply::ShareIntent(_) => unreachable!("it stays in the coordinator"),
        Reply::ConsumerHeartbeat(reply) => k68_consumer_group_heartbeat::response(&reply).encode(writer, version),
        Reply::StreamsHeartbeat(reply) => {
            k88_streams_group_heartbeat::response(&reply, version).encode(writer, version)
        }
        Reply::Deleted(_) => unreachable!("DeleteGroups is a query"),
    });
}

/// Responds to a request about several groups. `results` are in the order of its queries.
pub(crate) fn respond_to_queries<S: Storage>(
    broker: &mut Broker<S>,
    pending: &PendingGroupRequest,
    results: Vec<GroupResult>,
) {
    match pending.header.key {
        ApiKey::OffsetFetch => k09_offset_fetch::respond(broker, pending, &results),
        ApiKey::DescribeGroups => k15_describe_groups::respond(broker, pending, &results),
        ApiKey::ListGroups => k16_list_groups::respond(broker, pending, &results),
        ApiKey::DeleteGroups => k42_delete_groups::respond(broker, pending, &results),
        ApiKey::ShareGroupDescribe => k77_share_group_describe::respond(broker, pending, &results),
        ApiKey::DescribeShareGroupOffsets => k90_describe_share_group_offsets::read_offsets(broker, pending, results),
        ApiKey::ConsumerGroupDescribe => k69_consumer_group_describe::respond(broker, pending, &results),
        ApiKey::StreamsGroupDescribe => k89_streams_group_describe::respond(broker, pending, &results),
        other => unreachable!("{other:?} makes no group queries"),
    }
}
