//! Requests about several groups: each group is asked on the shard that owns it, and the answers are put together on the
//! shard of the connection. Requests about one group are forwarded whole instead; see `groups`.

use crate::Broker;
use crate::group::ask::{GroupQuery, GroupResult};
use crate::io::{Origin, ShardId};
use crate::partition::request::ReplyTo;
use crate::request::{Header, Request};
use crate::serve::shard_message::ShardMessage;
use crate::store::Store;

/// One request that waits for answers about groups.
#[derive(Debug)]
pub(crate) struct PendingGroupRequest {
    /// Whose it is.
    pub(crate) origin: Origin,
    /// Its header, which tells how the answer is put together.
    pub(crate) header: Header,
    pub(crate) client: crate::Client,
}

impl<S: Store> Broker<S> {
    /// Asks the owner of every group that the client has the right to, and answers the request once all have told. A list
    /// comes from every shard or, where each core is a broker, from this one.
    pub(crate) fn query_groups(&mut self, request: &Request<S::Chunk>, questions: Vec<GroupQuery>) {
        let shards =
            if self.settings.has_core_endpoints() { self.shard.0..self.shard.0 + 1 } else { 0..self.shard_count };
        let mut asks = Vec::with_capacity(questions.len());
        for question in questions {
            match question.group() {
                Some(group) => asks.push((self.group_owner(group.as_str()), question)),
                None => asks.extend(shards.clone().map(|shard| (ShardId(shard), question.clone()))),
            }
        }

        let gather = self.pending_requests.next_id();
        let waiting = PendingGroupRequest {
            origin: request.origin,
            header: request.header.clone(),
            client: request.client.clone(),
        };
        if asks.is_empty() {
            return super::group_responses::respond_to_queries(self, &waiting, Vec::new());
        }
        self.group_queries.open(gather, waiting, asks.len());
        for (slot, (owner, ask)) in (0u32..).zip(asks) {
            let ticket = ReplyTo { shard: self.shard, request_id: gather, slot };
            if let Some(Err(code)) = ask.group().map(|group| self.access(request).group(group.as_str())) {
                self.send_group_result(ticket, ask.refused(code));
            } else {
                self.send(owner, ShardMessage::GroupQuery { reply_to: ticket, query: ask });
            }
        }
    }

    /// Hands an answer to the shard that gathers.
    pub(crate) fn send_group_result(&mut self, ticket: ReplyTo, tell: GroupResult) {
        self.send(ticket.shard, ShardMessage::GroupResult { reply_to: ticket, result: tell });
    }
}
