//! Requests about several groups. Each group is queried on the shard that owns it, and the connection's shard combines
//! the results. A request about one group is forwarded whole instead: see `groups`.

use crate::Broker;
use crate::group::query::{GroupQuery, GroupResult};
use crate::io::{Origin, ShardId};
use crate::partition::request::ReplyTo;
use crate::request::{Header, Request};
use crate::serve::cluster::IN_PROCESS_CONN;
use crate::serve::shard_message::ShardMessage;
use crate::store::Storage;

/// A request that waits for the results of group queries.
#[derive(Debug)]
pub(crate) struct PendingGroupRequest {
    pub(crate) origin: Origin,
    pub(crate) header: Header,
    pub(crate) client: crate::Client,
}

impl<S: Storage> Broker<S> {
    /// Sends each authorized query to its group's shard, and responds once all results are in. ListGroups queries every
    /// shard, or only this one where each core is a broker (`core.endpoints`).
    pub(crate) fn query_groups(&mut self, request: &Request<S::Chunk>, queries: Vec<GroupQuery>) {
        let is_per_core = self.settings.has_core_endpoints() && request.origin.conn != IN_PROCESS_CONN;
        let shards = if is_per_core { self.shard.0..self.shard.0 + 1 } else { 0..self.shard_count };
        let mut routed = Vec::with_capacity(queries.len());
        for query in queries {
            match query.group() {
                Some(group) => routed.push((self.group_owner(group.as_str()), query)),
                None => routed.extend(shards.clone().map(|shard| (ShardId(shard), query.clone()))),
            }
        }

        let request_id = self.pending_requests.next_id();
        let pending = PendingGroupRequest {
            origin: request.origin,
            header: request.header.clone(),
            client: request.client.clone(),
        };

        if routed.is_empty() {
            return super::group_responses::respond_to_queries(self, &pending, Vec::new());
        }
        self.group_queries.open(request_id, pending, routed.len());
        for (slot, (owner, query)) in (0u32..).zip(routed) {
            let reply_to = ReplyTo { shard: self.shard, request_id, slot };
            if let Some(Err(code)) = query.group().map(|group| self.access(request).group(group.as_str())) {
                self.send_group_result(reply_to, query.refused(code));
            } else {
                self.send(owner, ShardMessage::GroupQuery { reply_to, query });
            }
        }
    }

    /// Returns a query's result to the shard that holds its request.
    pub(crate) fn send_group_result(&mut self, reply_to: ReplyTo, result: GroupResult) {
        self.send(reply_to.shard, ShardMessage::GroupResult { reply_to, result });
    }
}
