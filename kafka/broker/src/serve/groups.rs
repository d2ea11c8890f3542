//! The coordinator inside the broker: which shard a group belongs to, where its records go, and who gets its answers.

use crate::connections::heartbeat_wait::{Ending, HeartbeatWait, OpenHeartbeat};
use crate::group::ask::{GroupAnswer, OffsetsQuestion};
use crate::group::classic::heartbeat::HeartbeatRequest;
use crate::group::coordinator::Coordinator;
use crate::group::effects::{GroupOutput, Reply};
use crate::group::ids::{AppendToken, GroupId, RequestTicket};
use crate::group::records;
use crate::group::settings::GroupSettings;
use crate::io::{ConnId, Now, Origin, ShardId};
use crate::metadata::{Coordinated, MetadataImage, OFFSETS_TOPIC};
use crate::partition::append_then::CallBack;
use crate::partition::ask::PartTicket;
use crate::request::{Header, Request};
use crate::serve::effects::Effect;
use crate::serve::group_gather::GroupGather;
use crate::settings::BrokerSettings;
use crate::store::Store;
use crate::{Broker, Message};
use protocol::btree::CollectBTree;
use protocol::{ApiKey, ErrorCode};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

/// Who gets an answer of the coordinator.
#[derive(Debug)]
pub(crate) enum Waiting {
    /// The client itself.
    Request(Origin, Header),
    /// A gather, for one group of its DeleteGroups.
    Delete(PartTicket, GroupId),
}

/// Groups on one shard.
#[derive(Debug)]
pub(crate) struct Groups {
    pub(crate) coordinator: Coordinator,
    pub(crate) gathers: HashMap<u64, GroupGather>,
    waiting: HashMap<RequestTicket, Waiting>,
    /// The heartbeat that each connection waits with, as far as it waits for news.
    held: HashMap<(ShardId, ConnId), RequestTicket>,
    /// The OffsetCommit requests in progress, each with the OffsetFetch requests that wait for it.
    commits: BTreeMap<Origin, Vec<(PartTicket, OffsetsQuestion)>>,
    next_ticket: u64,
    next_gather: u64,
}

impl Groups {
    /// A coordinator without partitions.
    pub(crate) fn new(settings: &BrokerSettings, me: ShardId, shards: u16) -> Self {
        let seed = u128::from(settings.incarnation) << 64 | u128::from(me.0);
        Self {
            coordinator: Coordinator::new(GroupSettings::of_shard(settings, shards), seed, Now::default()),
            gathers: HashMap::new(),
            waiting: HashMap::new(),
            held: HashMap::new(),
            commits: BTreeMap::new(),
            next_ticket: 0,
            next_gather: 0,
        }
    }

    /// A ticket for an answer that may come later.
    pub(crate) fn wait(&mut self, waiting: Waiting) -> RequestTicket {
        self.next_ticket += 1;
        let ticket = RequestTicket(self.next_ticket);
        self.waiting.insert(ticket, waiting);
        ticket
    }

    pub(crate) fn next_gather(&mut self) -> u64 {
        self.next_gather += 1;
        self.next_gather
    }
}

/// Where a request about one group is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// Here.
    Here,
    /// It was refused, or sent to another shard, which answers.
    Done,
}

impl<S: Store> Broker<S> {
    /// Refuses a request without the right to its group, and sends another to the group's shard unless that is this one. Without an
    /// owner it is served here: the coordinator has the right error.
    pub(crate) fn route_group(&mut self, request: &Request<S::Chunk>, group: &str) -> Route {
        if let Err(code) = self.access(request).group(group) {
            self.deny(request, code);
            return Route::Done;
        }
        let owner = self.ask_about_group(group);
        if owner == self.me {
            return Route::Here;
        }
        self.forward(owner, request);
        Route::Done
    }

    /// The shard to be asked about a group: its owner, or this one for the right error.
    pub(crate) fn ask_about_group(&self, group: &str) -> ShardId {
        self.shard_coordinating(Coordinated::Groups, group).unwrap_or(self.me)
    }

    /// Remembers who waits for the coordinator's answer to a request.
    pub(crate) fn wait_for_group(&mut self, request: &Request<S::Chunk>) -> RequestTicket {
        if request.header.key == ApiKey::OffsetCommit {
            self.groups.commits.entry(request.origin).or_default();
        }
        self.groups.wait(Waiting::Request(request.origin, request.header.clone()))
    }

    /// Serves an OffsetFetch once the earlier commits of its connection are complete.
    ///
    /// Kafka serves one request per connection at a time, so a consumer reads its own asynchronous commits. Only the read waits here,
    /// which lets pipelined commits share a flush.
    pub(super) fn fetch_offsets_in_order(&mut self, ticket: PartTicket, ask: OffsetsQuestion) {
        let first = Origin { seq: 0, ..ask.origin };
        if let Some((_, fetches)) = self.groups.commits.range_mut(first..ask.origin).next_back() {
            fetches.push((ticket, ask));
            return;
        }
        let offsets = self.fetch_offsets(ask);
        self.tell_group(ticket, GroupAnswer::Fetched(offsets));
    }

    /// Lets a heartbeat wait for news.
    pub(crate) fn hold(&mut self, request: &Request<S::Chunk>, heartbeat: HeartbeatRequest, ms: u64) {
        let ticket = self.wait_for_group(request);
        self.groups.coordinator.hold(ticket, heartbeat, ms);
        self.note_hold(request.origin, ticket);
    }

    /// Remembers which connection waits, if its request does.
    pub(crate) fn note_hold(&mut self, origin: Origin, ticket: RequestTicket) {
        if self.groups.coordinator.is_held(ticket) {
            self.groups.held.insert((origin.shard, origin.conn), ticket);
        }
    }

    /// Notes that the answer to a heartbeat may take its time.
    pub(crate) fn note_heartbeat(&mut self, request: &Request<S::Chunk>, group: &str) {
        if request.client.heartbeat_wait == HeartbeatWait::None || request.origin.shard != self.me {
            return;
        }
        let owner = self.ask_about_group(group);
        if let Some(conn) = self.connections.by_id.get_mut(&request.origin.conn) {
            conn.open_heartbeat = Some(OpenHeartbeat { seq: request.origin.seq, owner });
        }
    }

    /// Ends the wait of a connection's heartbeat, if one waits. Whoever holds it hears of this behind the heartbeat.
    pub(crate) fn end_wait(&mut self, conn: ConnId, ending: Ending) {
        let open_heartbeat = self.connections.by_id.get_mut(&conn).and_then(|known| known.open_heartbeat.take());
        match open_heartbeat {
            Some(open_heartbeat) if open_heartbeat.owner == self.me => self.end_hold(self.me, conn, ending),
            Some(open_heartbeat) => {
                self.effects
                    .push_back(Effect::Send { to: open_heartbeat.owner, msg: Message::EndHold { conn, ending } });
            }
            None => {}
        }
    }

    /// The wait of a connection's heartbeat ends.
    pub(crate) fn end_hold(&mut self, shard: ShardId, conn: ConnId, ending: Ending) {
        if let Some(ticket) = self.groups.held.remove(&(shard, conn)) {
            self.groups.coordinator.end_hold(self.now, ticket, ending);
            self.drain_groups();
        }
    }

    /// No heartbeat waits from now on.
    pub(crate) fn end_all_holds(&mut self) {
        self.groups.coordinator.end_all_holds(self.now);
        self.drain_groups();
    }

    /// Carries out what the coordinator wants done.
    pub(crate) fn drain_groups(&mut self) {
        while let Some(output) = self.groups.coordinator.poll_output() {
            match output {
                GroupOutput::Reply { to, reply } => self.group_reply(to, reply),
                GroupOutput::Append { partition, records, token, transaction } => {
                    let batch = records::batch(&records, transaction.as_ref(), self.now.wall_ms, &self.image);
                    let enlisting = transaction.map(|it| it.enlisting);
                    self.append_for(Coordinated::Groups, partition, batch, enlisting, CallBack::Group(token.0));
                }
            }
        }
    }

    fn group_reply(&mut self, to: RequestTicket, reply: Reply) {
        match (self.groups.waiting.remove(&to), reply) {
            (Some(Waiting::Request(origin, header)), reply) => {
                let at = (origin.shard, origin.conn);
                if self.groups.held.get(&at) == Some(&to) {
                    self.groups.held.remove(&at);
                }
                super::group_answers::answered(self, origin, &header, reply);
                for (ticket, ask) in self.groups.commits.remove(&origin).unwrap_or_default() {
                    self.fetch_offsets_in_order(ticket, ask);
                }
            }
            (Some(Waiting::Delete(ticket, group)), Reply::Deleted(error)) => {
                self.tell_group(ticket, GroupAnswer::Deleted(group, error));
            }
            (Some(Waiting::Delete(..)) | None, reply) => unreachable!("nobody waits for {reply:?}"),
        }
    }

    /// Records of the coordinator are durable, or will never be.
    pub(crate) fn group_appended(&mut self, token: u64, result: Result<(), ErrorCode>) {
        self.groups.coordinator.appended(self.now, AppendToken(token), result);
        self.drain_groups();
    }

    /// Acts on deadlines that have passed.
    pub(crate) fn groups_on_time(&mut self) {
        self.groups.coordinator.on_time(self.now);
        self.drain_groups();
    }

    /// A newer image was applied: offsets of topics that are gone go too, and so do groups whose partition is.
    pub(crate) fn groups_follow_image(&mut self, old: &MetadataImage) {
        let new = Arc::clone(&self.image);
        let count = Coordinated::Groups.partition_count(&new);
        self.groups.coordinator.follow(Arc::clone(&new));
        self.groups.coordinator.set_partition_count(count);
        let gone: BTreeSet<Arc<str>> = old
            .topics()
            .take_while(|_| !new.has_same_topic_ids(old))
            .filter(|topic| new.topic_by_id(topic.id).is_none())
            .map(|topic| topic.name.clone())
            .collect_set();
        for topic in &gone {
            if &**topic == OFFSETS_TOPIC {
                self.groups.coordinator.unload_all(self.now);
            } else {
                self.groups.coordinator.on_topic_deleted(self.now, topic);
            }
        }
        self.drain_groups();
    }
}

/// An address as Java's `InetAddress.toString` prints it, which is what Kafka tells as the host of a member.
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
