//! Connects the group coordinator to its shard: routes each reply to its waiting request, and implements
//! [`Coordinator`].

use super::classic::heartbeat::HeartbeatRequest;
use super::coordinator::GroupCoordinator;
use super::effects::{GroupOutput, Reply};
use super::ids::{AppendToken, GroupId, RequestTicket};
use super::offsets::Committed;
use super::query::{GroupQuery, GroupResult, OffsetsQuery, OffsetsResult, OffsetsTopic};
use super::records;
use super::settings::GroupSettings;
use crate::connections::heartbeat_hold::HoldEndReason;
use crate::coordinator::{Append, Coordinator};
use crate::io::{ConnId, Now, Origin, ShardId};
use crate::metadata::{CoordinatorType, MetadataImage, OFFSETS_TOPIC};
use crate::partition::produce::internal::AppendCallback;
use crate::partition::request::ReplyTo;
use crate::request::{Header, Request};
use crate::settings::BrokerSettings;
use crate::share_state::{Operation, ShareKey};
use crate::store::{Chunk, ReadFault};
use protocol::batch::BatchView;
use protocol::btree::CollectBTree;
use protocol::{ApiKey, ErrorCode};
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

/// An action that the shard performs for the group coordinator.
#[derive(Debug)]
pub(crate) enum GroupEvent {
    Append(Append),
    /// An operation for the share coordinator, with the token for its result.
    ShareStateOperation(u64, ShareKey, Operation),
    Respond(Origin, Header, Reply),
    /// The result of a [`Groups::query`] that had to wait.
    QueryResult(ReplyTo, GroupResult),
}

/// The recipient of a coordinator's reply.
#[derive(Debug)]
enum Waiting {
    /// The client itself.
    Request(Origin, Header),
    /// The shard that serves a DeleteGroups request, and waits for the result of deleting this group.
    Delete(ReplyTo, GroupId),
}

/// The groups of one shard. After each call, the caller must drain [`Groups::poll_event`].
#[derive(Debug)]
pub(crate) struct Groups {
    pub(crate) coordinator: GroupCoordinator,
    waiting: HashMap<RequestTicket, Waiting>,
    /// The held heartbeat of each connection that has one.
    held: HashMap<(ShardId, ConnId), RequestTicket>,
    /// The OffsetCommit requests in progress, each with the OffsetFetch requests that wait for it.
    commits: BTreeMap<Origin, Vec<(ReplyTo, OffsetsQuery)>>,
    next_ticket: u64,
    /// OffsetFetch requests whose commit has just completed.
    unblocked: VecDeque<(ReplyTo, OffsetsQuery)>,
}

impl Groups {
    /// A coordinator without partitions.
    pub(crate) fn new(settings: &BrokerSettings, me: ShardId, shards: u16) -> Self {
        let seed = u128::from(settings.incarnation) << 64 | u128::from(me.0);
        Self {
            coordinator: GroupCoordinator::new(GroupSettings::of_shard(settings, shards), seed, Now::default())
                .with_shared_memory_limits(&settings.security.meters),
            waiting: HashMap::new(),
            held: HashMap::new(),
            commits: BTreeMap::new(),
            next_ticket: 0,
            unblocked: VecDeque::new(),
        }
    }

    /// Issues a ticket for a reply that may come later.
    fn issue_ticket(&mut self, waiting: Waiting) -> RequestTicket {
        self.next_ticket += 1;
        let ticket = RequestTicket(self.next_ticket);
        self.waiting.insert(ticket, waiting);
        ticket
    }

    /// Registers a request that waits for a reply from the coordinator.
    pub(crate) fn register(&mut self, request: &Request<impl Chunk>) -> RequestTicket {
        if request.header.key == ApiKey::OffsetCommit {
            self.commits.entry(request.origin).or_default();
        }
        self.issue_ticket(Waiting::Request(request.origin, request.header.clone()))
    }

    /// Delays the response to a classic heartbeat for at most `ms`, like a long poll (`hold.rs`).
    pub(crate) fn hold(&mut self, request: &Request<impl Chunk>, heartbeat: HeartbeatRequest, ms: u64) {
        let ticket = self.register(request);
        self.coordinator.hold(ticket, heartbeat, ms);
        self.track_held_heartbeat(request.origin, ticket);
    }

    /// Records the connection of a heartbeat if the coordinator is holding it.
    pub(crate) fn track_held_heartbeat(&mut self, origin: Origin, ticket: RequestTicket) {
        if self.coordinator.is_held(ticket) {
            self.held.insert((origin.shard, origin.conn), ticket);
        }
    }

    /// Ends the hold of a connection's heartbeat.
    pub(crate) fn end_hold(&mut self, now: Now, shard: ShardId, conn: ConnId, reason: HoldEndReason) {
        if let Some(ticket) = self.held.remove(&(shard, conn)) {
            self.coordinator.end_hold(now, ticket, reason);
        }
    }

    /// Serves one group's part of a request. Returns `None` if the result comes later, as [`GroupEvent::QueryResult`].
    pub(crate) fn query(&mut self, now: Now, ticket: ReplyTo, query: GroupQuery) -> Option<GroupResult> {
        let result = match query {
            GroupQuery::Fetch(query) => return self.fetch_offsets_in_order(ticket, query),
            GroupQuery::Describe { group, operations } => {
                let described = self.coordinator.description_or_error(&group, self.coordinator.describe(&group));
                GroupResult::Described { group, operations, described }
            }
            GroupQuery::DescribeShare { group, operations } => {
                let described = self.coordinator.description_or_error(&group, self.coordinator.describe_share(&group));
                GroupResult::DescribedShare { group, operations, described }
            }
            GroupQuery::SharePartitions { group, topics } => {
                let is_for_all_topics = topics.is_none();
                let topics = topics.map_or_else(|| self.coordinator.initialized_share_partitions(&group), Ok);
                GroupResult::SharePartitions { group, is_for_all_topics, topics }
            }
            GroupQuery::DescribeConsumer { group, operations } => {
                let described =
                    self.coordinator.description_or_error(&group, self.coordinator.describe_consumer(&group));
                GroupResult::DescribedConsumer { group, operations, described }
            }
            GroupQuery::DescribeStreams { group, operations, wants_description } => {
                let described =
                    self.coordinator.description_or_error(&group, self.coordinator.describe_streams(&group));
                GroupResult::DescribedStreams { group, operations, wants_description, described }
            }
            GroupQuery::Delete(group) => {
                let waits = self.issue_ticket(Waiting::Delete(ticket, group.clone()));
                self.coordinator.delete_group(now, waits, &group);
                return None;
            }
            GroupQuery::List { states, types } => {
                let states: Vec<&str> = states.iter().map(String::as_str).collect();
                let types: Vec<&str> = types.iter().map(String::as_str).collect();
                GroupResult::Listed(self.coordinator.list(&states, &types))
            }
        };
        Some(result)
    }

    pub(crate) fn poll_event(&mut self, now: Now, image: &MetadataImage) -> Option<GroupEvent> {
        while let Some((ticket, query)) = self.unblocked.pop_front() {
            if let Some(result) = self.fetch_offsets_in_order(ticket, query) {
                return Some(GroupEvent::QueryResult(ticket, result));
            }
        }

        let Some(output) = self.coordinator.poll_output() else {
            let (token, key, operation) = self.coordinator.share_changes.unsent.pop_front()?;
            return Some(GroupEvent::ShareStateOperation(token, key, operation));
        };
        Some(match output {
            GroupOutput::Reply { to, reply } => self.route_reply(to, reply),
            GroupOutput::Append { partition, records, token, transaction } => GroupEvent::Append(Append {
                partition,
                batch: records::batch(&records, transaction.as_ref(), now.wall_ms, image),
                txn_verification: transaction.map(|it| it.txn_verification),
                then: AppendCallback::Group(token.0),
            }),
        })
    }

    fn route_reply(&mut self, to: RequestTicket, reply: Reply) -> GroupEvent {
        match (self.waiting.remove(&to), reply) {
            (Some(Waiting::Request(origin, header)), reply) => {
                let at = (origin.shard, origin.conn);
                if self.held.get(&at) == Some(&to) {
                    self.held.remove(&at);
                }
                self.unblocked.extend(self.commits.remove(&origin).unwrap_or_default());
                GroupEvent::Respond(origin, header, reply)
            }
            (Some(Waiting::Delete(ticket, group)), Reply::Deleted(error)) => {
                GroupEvent::QueryResult(ticket, GroupResult::Deleted(group, error))
            }
            (Some(Waiting::Delete(..)) | None, reply) => unreachable!("no request waits for {reply:?}"),
        }
    }

    /// Serves an OffsetFetch once the earlier commits of its connection are complete.
    ///
    /// Kafka serves one request per connection at a time, so a consumer reads its own asynchronous commits. Only the
    /// read waits here, which lets pipelined commits share a flush.
    fn fetch_offsets_in_order(&mut self, ticket: ReplyTo, query: OffsetsQuery) -> Option<GroupResult> {
        let first = Origin { seq: 0, ..query.origin };
        if let Some((_, fetches)) = self.commits.range_mut(first..query.origin).next_back() {
            fetches.push((ticket, query));
            return None;
        }
        Some(GroupResult::Fetched(self.fetch_offsets(query)))
    }

    fn fetch_offsets(&self, query: OffsetsQuery) -> OffsetsResult {
        let coordinator = &self.coordinator;
        if let Err(error) = coordinator
            .check_active(&query.group)
            .and_then(|()| coordinator.check_fetch(&query.group, query.reader.clone()))
        {
            return query.refused(error);
        }
        let OffsetsQuery { group, topics, require_stable, .. } = query;
        let is_for_all_topics = topics.is_none();
        let mut unstable = if require_stable { coordinator.unstable_offsets(&group) } else { BTreeSet::new() };

        // A fetch of all offsets lists only the partitions that have a committed one.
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
        OffsetsResult { group, error: ErrorCode::None, unstable, is_for_all_topics, topics: found }
    }
}

impl Coordinator for Groups {
    fn apply_image(&mut self, now: Now, old: &MetadataImage, new: &Arc<MetadataImage>) {
        let count = CoordinatorType::Groups.partition_count(new);
        self.coordinator.set_image(Arc::clone(new));
        self.coordinator.set_partition_count(count);
        let gone: BTreeSet<Arc<str>> = old
            .topics()
            .take_while(|_| !new.has_same_topic_ids(old))
            .filter(|topic| new.topic_by_id(topic.id).is_none())
            .map(|topic| topic.name.clone())
            .collect_set();
        for topic in &gone {
            if &**topic == OFFSETS_TOPIC {
                self.coordinator.unload_all(now);
            } else {
                self.coordinator.on_topic_deleted(now, topic);
            }
        }
    }

    fn begin_load(&mut self, partition: i32) {
        self.coordinator.begin_load(partition);
    }

    fn replay(&mut self, partition: i32, batch: &BatchView<'_>) {
        if let Err(error) = self.coordinator.replay_batch(partition, batch) {
            tracing::error!(partition, offset = batch.base_offset(), error, "records of {OFFSETS_TOPIC} skipped");
        }
    }

    fn finish_load(&mut self, now: Now, partition: i32) {
        self.coordinator.finish_load(now, partition);
    }

    fn fail_load(&mut self, now: Now, partition: i32, fault: &ReadFault) {
        tracing::error!(partition, ?fault, "{OFFSETS_TOPIC} cannot be read; its groups are not served");
        self.coordinator.unload(now, partition);
    }

    fn unload(&mut self, now: Now, partition: i32) {
        self.coordinator.unload(now, partition);
    }

    fn appended(&mut self, now: Now, token: u64, result: Result<(), ErrorCode>) {
        self.coordinator.appended(now, AppendToken(token), result);
    }

    fn next_deadline(&self) -> Option<u64> {
        self.coordinator.next_deadline()
    }

    fn handle_timers(&mut self, now: Now) {
        self.coordinator.handle_timers(now);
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
