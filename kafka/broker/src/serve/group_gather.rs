//! Requests about several groups: each group is asked on the shard that owns it, and the answers are put together on the
//! shard of the connection. Requests about one group are forwarded whole instead; see `groups`.

use super::groups::Waiting;
use crate::group::ask::{
    GroupAnswer, GroupAsk, GroupQuestion, GroupTell, OffsetsAnswer, OffsetsQuestion, OffsetsTopic,
};
use crate::group::offsets::Committed;

use crate::io::{Origin, ShardId};
use crate::partition::ask::PartTicket;
use crate::request::{Header, Request};
use crate::serve::effects::Effect;
use crate::store::Store;
use crate::{Broker, Message};
use protocol::ErrorCode;
use std::collections::BTreeSet;
use std::sync::Arc;

/// One request that waits for answers about groups.
#[derive(Debug)]
pub(crate) struct GroupGather {
    /// Whose it is.
    pub(crate) origin: Origin,
    /// Its header, which tells how the answer is put together.
    pub(crate) header: Header,
    pub(crate) client: crate::Client,
    slots: Vec<Option<GroupAnswer>>,
}

impl<S: Store> Broker<S> {
    /// Asks the owner of every group that the client has the right to, and answers the request once all have told.
    pub(crate) fn gather_groups(&mut self, request: &Request<S::Chunk>, asks: Vec<(ShardId, GroupQuestion)>) {
        let gather = self.groups.next_gather();
        let slots = asks.iter().map(|_| None).collect();
        let waiting = GroupGather {
            origin: request.origin,
            header: request.header.clone(),
            client: request.client.clone(),
            slots,
        };
        if asks.is_empty() {
            return super::group_answers::gathered(self, &waiting, Vec::new());
        }
        self.groups.gathers.insert(gather, waiting);
        for (slot, (owner, ask)) in (0u32..).zip(asks) {
            let ticket = PartTicket { shard: self.me, gather, slot };
            if let Some(Err(code)) = ask.group().map(|group| self.access(request).group(group.as_str())) {
                self.tell_group(ticket, ask.refused(code));
            } else if owner == self.me {
                self.group_asked(ticket, GroupAsk(ask));
            } else {
                let msg = Message::GroupAsk { ticket, ask: GroupAsk(ask) };
                self.effects.push_back(Effect::Send { to: owner, msg });
            }
        }
    }

    /// Answers a question about a group here.
    pub(crate) fn group_asked(&mut self, ticket: PartTicket, GroupAsk(ask): GroupAsk) {
        let tell = match ask {
            GroupQuestion::Fetch(ask) => return self.fetch_offsets_in_order(ticket, ask),
            GroupQuestion::Describe { group, operations } => {
                let described = self.groups.coordinator.explain(&group, self.groups.coordinator.describe(&group));
                GroupAnswer::Described { group, operations, described }
            }
            GroupQuestion::DescribeConsumer { group, operations } => {
                let described =
                    self.groups.coordinator.explain(&group, self.groups.coordinator.describe_consumer(&group));
                GroupAnswer::DescribedConsumer { group, operations, described }
            }
            GroupQuestion::Delete(group) => {
                let waits = self.groups.wait(Waiting::Delete(ticket, group.clone()));
                self.groups.coordinator.delete_group(self.now, waits, &group);
                return self.drain_groups();
            }
            GroupQuestion::List { states, types } => {
                let states: Vec<&str> = states.iter().map(String::as_str).collect();
                let types: Vec<&str> = types.iter().map(String::as_str).collect();
                GroupAnswer::Listed(self.groups.coordinator.list(&states, &types))
            }
        };
        self.tell_group(ticket, tell);
    }

    pub(super) fn fetch_offsets(&self, ask: OffsetsQuestion) -> OffsetsAnswer {
        let coordinator = &self.groups.coordinator;
        if let Err(error) =
            coordinator.check_active(&ask.group).and_then(|()| coordinator.check_reader(&ask.group, ask.reader.clone()))
        {
            return ask.refused(error);
        }
        let OffsetsQuestion { group, topics, require_stable, .. } = ask;
        let is_of_all = topics.is_none();
        let mut unstable = if require_stable { coordinator.unstable_offsets(&group) } else { BTreeSet::new() };
        // Who asks for all is told of those that there are.
        unstable
            .retain(|at| topics.is_some() || coordinator.committed_offset(&group, &at.topic, at.partition).is_some());
        let found = match topics {
            Some(topics) => topics
                .into_iter()
                .map(|topic| {
                    let find = |p: &i32| coordinator.committed_offset(&group, &topic.name, *p).cloned();
                    let found = topic.partitions.iter().map(find).collect();
                    (topic, found)
                })
                .collect(),
            None => by_topic(coordinator.committed_offsets(&group)),
        };
        OffsetsAnswer { group, error: ErrorCode::None, unstable, is_of_all, topics: found }
    }

    /// Hands an answer to the shard that gathers.
    pub(crate) fn tell_group(&mut self, ticket: PartTicket, tell: GroupAnswer) {
        if ticket.shard == self.me {
            self.group_told(ticket, GroupTell(tell));
        } else {
            let msg = Message::GroupTell { ticket, tell: GroupTell(tell) };
            self.effects.push_back(Effect::Send { to: ticket.shard, msg });
        }
    }

    /// Takes an answer in; the last one answers the request.
    pub(crate) fn group_told(&mut self, ticket: PartTicket, GroupTell(tell): GroupTell) {
        let Some(gather) = self.groups.gathers.get_mut(&ticket.gather) else { return };
        if let Some(slot) = gather.slots.get_mut(ticket.slot as usize) {
            *slot = Some(tell);
        }
        if gather.slots.iter().any(Option::is_none) {
            return;
        }
        if let Some(mut gather) = self.groups.gathers.remove(&ticket.gather) {
            let tells = std::mem::take(&mut gather.slots).into_iter().flatten().collect();
            super::group_answers::gathered(self, &gather, tells);
        }
    }
}

/// Groups a list that is ordered by topic.
fn by_topic(all: Vec<(Arc<str>, i32, Committed)>) -> Vec<(OffsetsTopic, Vec<Option<Committed>>)> {
    let mut topics: Vec<(OffsetsTopic, Vec<Option<Committed>>)> = Vec::new();
    for (name, partition, committed) in all {
        if topics.last().is_none_or(|(topic, _)| topic.name != name) {
            topics.push((OffsetsTopic { name, id: [0; 16], partitions: Vec::new() }, Vec::new()));
        }
        if let Some((topic, found)) = topics.last_mut() {
            topic.partitions.push(partition);
            found.push(Some(committed));
        }
    }
    topics
}
