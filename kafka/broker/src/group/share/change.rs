//! Changes to a group's state in the share coordinator: initialization, offset resets and deletion. They span two logs:
//!
//! ```text
//! record the intent ──commit──► share coordinator ──all results──► record the outcome ──commit──► respond
//! ```
//! The first commit keeps a replaced group coordinator from touching the state. A group has one change at a time, so
//! retries of different changes cannot overtake each other.

use super::admin::TopicResult;
use super::memory::check_room;
use super::records;
use super::state::{ShareGroup, StateTopic};
use crate::group::coordinator::GroupCoordinator;
use crate::group::effects::{GroupContext, Reply};
use crate::group::ids::{GroupId, RequestTicket};
use crate::group::limits::{SHARE_INITIALIZE_BACKOFF_MS, SHARE_RESET_ATTEMPTS_MAX};
use crate::group::modern::{DeferredReply, GroupUpdate, partition_count};
use crate::group::state::Group;
use crate::io::{Now, PartitionKey};
use crate::share_state::{Operation, ShareKey};
use protocol::{ErrorCode, Uuid};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

#[derive(Debug)]
pub(super) enum Cause {
    Subscription,
    /// AlterShareGroupOffsets or DeleteShareGroupOffsets, with the response if nothing fails.
    Offsets(RequestTicket, Vec<TopicResult>),
    DeleteGroup(RequestTicket),
}

type Operations = Vec<(PartitionKey, Operation)>;

#[derive(Debug)]
struct Change {
    group: GroupId,
    cause: Cause,
    operations: Operations,
    open: usize,
    errors: BTreeMap<PartitionKey, ErrorCode>,
    /// The attempt number of an offset reset, from 1.
    attempt: Option<u32>,
}

impl Change {
    /// The start offsets that it stores.
    fn starts(&self) -> Vec<(PartitionKey, i64)> {
        let start = |(key, operation): &(PartitionKey, Operation)| match operation {
            Operation::Initialize { start_offset, .. } => Some((*key, *start_offset)),
            _ => None,
        };
        self.operations.iter().filter_map(start).collect()
    }

    /// For a subscription, a topic fails as a whole, so that the retry does not mistake its other partitions for added
    /// ones.
    fn has_initialized(&self, key: &PartitionKey) -> bool {
        match self.cause {
            Cause::Subscription => self.topic_error(key.topic).is_none(),
            _ => !self.errors.contains_key(key),
        }
    }

    /// The error of any of the topic's partitions.
    fn topic_error(&self, topic: Uuid) -> Option<ErrorCode> {
        let (key, error) = self.errors.range(PartitionKey { topic, index: 0 }..).next()?;
        (key.topic == topic).then_some(*error)
    }
}

/// The changes in progress on one shard.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    by_token: HashMap<u64, Change>,
    next_token: u64,
    /// For the persister. Each result goes to [`GroupCoordinator::share_state_changed`] with the token.
    pub(in crate::group) unsent: VecDeque<(u64, ShareKey, Operation)>,
}

impl Changes {
    /// Whether the group must stay without members until its change ends.
    pub(super) fn needs_empty(&self, state: &ShareGroup) -> bool {
        state.change.is_some_and(|token| !matches!(self.by_token[&token].cause, Cause::Subscription))
    }
}

impl GroupCoordinator {
    /// Initializes the subscribed partitions that lack state, if that is due.
    pub(super) fn initialize_share_state(&mut self, id: &GroupId) {
        let Some(state) = self.groups.get_mut(id).and_then(|group| group.kind.of_mut::<ShareGroup>()) else { return };
        if state.change.is_some() || state.initialize_ms.is_none_or(|ms| self.cx.now.mono_ms < ms) {
            return;
        }

        let starts =
            Vec::from_iter(state.uninitialized(&self.cx.image).into_iter().map(|key| (key, state.first_offset(key))));
        if starts.is_empty() {
            state.initialize_ms = None;
        } else if check_room(&self.cx, id, Some(state), starts.iter().map(|(key, _)| *key)).is_err() {
            // The topics have grown since the members subscribed to them.
            state.initialize_ms = Some(self.cx.now.mono_ms + SHARE_INITIALIZE_BACKOFF_MS);
            if self.cx.share_memory.pool.should_warn(self.cx.now.mono_ms) {
                tracing::warn!(
                    group = %id, partitions = starts.len(),
                    "share partitions stay unassigned for lack of memory; delete unused share groups, or raise group.members.bytes.max"
                );
            }
        } else {
            self.begin_change(id, Cause::Subscription, None, |state, update| state.plan_initialization(update, starts));
        }
    }

    /// Resets start offsets in a new state epoch, which fences leaders that have cached the old state.
    pub(super) fn begin_reset(&mut self, id: &GroupId, cause: Cause, starts: Vec<(PartitionKey, i64)>, attempt: u32) {
        self.begin_change(id, cause, Some(attempt), |state, update| {
            // Leaders rewind state in odd epochs. In the same epoch, the share coordinator could take the reset for a
            // duplicate.
            if state.epoch % 2 == 0 {
                state.bump_epoch(update);
            }
            state.bump_epoch(update);
            state.plan_initialization(update, starts)
        });
    }

    pub(super) fn begin_change(
        &mut self,
        id: &GroupId,
        cause: Cause,
        attempt: Option<u32>,
        plan: impl FnOnce(&mut ShareGroup, &mut GroupUpdate<'_>) -> Operations,
    ) {
        self.share_changes.next_token += 1;
        let (token, mut operations) = (self.share_changes.next_token, Vec::new());
        self.share_step(id, |state, update| {
            assert!(state.change.is_none(), "a group has one change at a time");
            state.change = Some(token);
            operations = plan(state, update);
            update.records.push(records::state_topics(update.group, state));
            Some(DeferredReply { to: RequestTicket(token), reply: Reply::ShareIntent(Ok(())) })
        });

        let change =
            Change { group: id.clone(), cause, open: operations.len(), operations, errors: BTreeMap::new(), attempt };
        self.share_changes.by_token.insert(token, change);
    }

    pub(in crate::group) fn share_intent_stored(&mut self, token: u64, result: Result<(), ErrorCode>) {
        let change = &self.share_changes.by_token[&token];
        if result.is_err() || change.open == 0 {
            return self.end_change(token, result);
        }

        let group: Arc<str> = change.group.as_str().into();
        for (partition, operation) in change.operations.iter().cloned() {
            self.share_changes.unsent.push_back((token, ShareKey { partition, group: Arc::clone(&group) }, operation));
        }
    }

    pub(crate) fn share_state_changed(
        &mut self,
        now: Now,
        token: u64,
        key: PartitionKey,
        result: Result<(), ErrorCode>,
    ) {
        self.cx.now = now;
        let Some(change) = self.share_changes.by_token.get_mut(&token) else {
            unreachable!("a change outlives its operations")
        };
        match (result, &change.cause) {
            // A deleted group of this name has left state with a higher epoch. Retrying would never succeed, and it is
            // usable.
            (Err(ErrorCode::FencedStateEpoch), Cause::Subscription) | (Ok(()), _) => {}
            // The state is deleted together with its topic.
            (Err(ErrorCode::UnknownTopicOrPartition), Cause::Subscription | Cause::DeleteGroup(_)) => {}
            (Err(error), _) => _ = change.errors.insert(key, error),
        }

        change.open -= 1;
        if change.open == 0 {
            self.end_change(token, Ok(()));
        }
    }

    /// `intent` is the result of the first commit.
    fn end_change(&mut self, token: u64, intent: Result<(), ErrorCode>) {
        let Some(change) = self.share_changes.by_token.remove(&token) else { unreachable!("a change ends once") };
        let id = &change.group;

        // The group may have been unloaded, and even loaded again.
        let is_ours =
            self.modern_mut::<ShareGroup>(id).and_then(|state| state.change.take_if(|it| *it == token)).is_some();
        let failure = if is_ours { intent.err() } else { Some(ErrorCode::NotCoordinator) };
        let partial_failure = change.errors.values().next().copied();

        // Rewinds have raised a state epoch beyond the group's. A new intent proves that this coordinator has not been
        // replaced.
        if let Some(attempt) = change.attempt.filter(|attempt| failure.is_none() && *attempt < SHARE_RESET_ATTEMPTS_MAX)
            && change.errors.values().any(|error| *error == ErrorCode::FencedStateEpoch)
        {
            let starts = change.starts();
            return self.begin_reset(id, change.cause, starts, attempt + 1);
        }

        match (&change.cause, failure) {
            (Cause::Subscription, Some(_)) => {}
            (Cause::Subscription, None) => self.share_step(id, |state, update| {
                if let Some(error) = partial_failure {
                    let partitions = change.errors.len();
                    tracing::warn!(
                        group = %id, partitions, ?error,
                        "share partitions were not initialized and stay unassigned; check __share_group_state, and delete unused share groups"
                    );
                    state.initialize_ms = Some(update.cx.now.mono_ms + SHARE_INITIALIZE_BACKOFF_MS);
                }
                state.record_outcome(update, &change);
                None
            }),
            (Cause::Offsets(to, _), Some(error)) => self.cx.reply(*to, Reply::ShareOffsets(Err(error.into()))),
            (Cause::Offsets(to, topics), None) => self.share_step(id, |state, update| {
                state.record_outcome(update, &change);
                let mut topics = topics.clone();
                for topic in &mut topics {
                    topic.error = topic.error.take().or(change.topic_error(topic.id).map(Into::into));
                    for (index, error) in &mut topic.partitions {
                        *error = error.or(change.errors.get(&PartitionKey { topic: topic.id, index: *index }).copied());
                    }
                }
                Some(DeferredReply { to: *to, reply: Reply::ShareOffsets(Ok(topics)) })
            }),
            (Cause::DeleteGroup(to), _) => match failure.or(partial_failure) {
                Some(error) => self.cx.reply(*to, Reply::Deleted(error)),
                None => self.write_group_tombstones(id, Some(*to)),
            },
        }
    }
}

impl ShareGroup {
    /// A partition that is added to a topic in use starts at 0. With `share.auto.offset.reset` (-1), the records before
    /// its first fetch could be lost (KAFKA-20742).
    fn first_offset(&self, key: PartitionKey) -> i64 {
        let is_added = |topic: &StateTopic| {
            !topic.initialized.is_empty() || topic.initializing.last().is_some_and(|last| *last < key.index)
        };
        if self.topics.get(&key.topic).is_some_and(is_added) { 0 } else { -1 }
    }

    /// `starts` are existing partitions with their start offsets.
    pub(super) fn plan_initialization(
        &mut self,
        update: &GroupUpdate<'_>,
        starts: Vec<(PartitionKey, i64)>,
    ) -> Operations {
        let plan = |(key, start_offset): (PartitionKey, i64)| {
            let new = || StateTopic { name: update.cx.image.topic_name(key.topic).into(), ..StateTopic::default() };
            let topic = self.topics.entry(key.topic).or_insert_with(new);
            topic.initializing.insert(key.index);
            topic.is_deleting = false;
            (key, Operation::Initialize { state_epoch: self.epoch, start_offset })
        };
        starts.into_iter().map(plan).collect()
    }

    /// Covers every partition, because an interrupted deletion no longer records which ones had state.
    pub(super) fn plan_deletion(&mut self, update: &GroupUpdate<'_>, is_wanted: &dyn Fn(Uuid) -> bool) -> Operations {
        let mut operations = Vec::new();
        for (id, topic) in self.topics.iter_mut().filter(|(id, _)| is_wanted(**id)) {
            *topic = StateTopic { name: Arc::clone(&topic.name), is_deleting: true, ..StateTopic::default() };
            let count = update.cx.image.topic_by_id(*id).map_or(0, |it| partition_count(it));
            operations.extend((0..count).map(|index| (PartitionKey { topic: *id, index }, Operation::Delete)));
        }
        operations
    }

    fn record_outcome(&mut self, update: &mut GroupUpdate<'_>, change: &Change) {
        for (key, operation) in &change.operations {
            match (operation, self.topics.get_mut(&key.topic)) {
                (Operation::Delete, _) if change.topic_error(key.topic).is_none() => _ = self.topics.remove(&key.topic),
                (Operation::Initialize { .. }, Some(topic)) if change.has_initialized(key) => {
                    topic.initializing.remove(&key.index);
                    topic.initialized.insert(key.index);
                }
                _ => {}
            }
        }
        self.checked_topics_version = None;
        update.records.push(records::state_topics(update.group, self));
    }
}

impl Group {
    /// A topic was deleted. The share coordinator deletes its state without being asked.
    pub(in crate::group) fn forget_share_topic(&mut self, cx: &mut GroupContext, name: &str) {
        let Some(state) = self.kind.of_mut::<ShareGroup>() else { return };
        let count = state.topics.len();
        state.topics.retain(|id, topic| *topic.name != *name || cx.image.topic_by_id(*id).is_some());
        if state.topics.len() < count {
            state.update_memory_charge(cx, &self.id);
            let records = vec![records::state_topics(&self.id, state)];
            self.store(cx, records, None);
        }
    }
}
