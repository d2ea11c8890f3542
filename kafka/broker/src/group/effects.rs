//! The coordinator's side effects: replies, appends and timers, and the continuation of each append in flight. Groups
//! record their effects here, and have no timers or outputs of their own.

use super::classic::join::{JoinReply, StaticReplacement};
use super::classic::sync::SyncReply;
use super::commit::{CommitReply, OffsetWrite};
use super::consumer::heartbeat::HeartbeatReply;
use super::delete::OffsetDeleteReply;
use super::ids::{AppendToken, GroupId, Incarnation, MemberId, MemberIds, RequestTicket};
use super::memory::{Charge, MemberMemory, OversizedNameBudget};
use super::modern::{DeferredReply, GroupError};
use super::offsets::TopicPartition;
use super::records::GroupRecord;
use super::settings::GroupSettings;
use super::share::admin::TopicResult;
use super::streams::heartbeat::StreamsReply;
use super::timers::{Timer, Timers};
use super::transactional::InTransaction;
use crate::Now;
use crate::config;
use crate::memory::{MemoryLimit, Pool};
use crate::metadata::MetadataImage;
use protocol::ErrorCode;
use protocol::batch::HEADER_LEN;
use std::borrow::Cow;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

/// An action for the caller, who must carry them out in order.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum GroupOutput {
    /// Send a response.
    Reply {
        /// The request that it belongs to.
        to: RequestTicket,
        /// The response.
        reply: Reply,
    },
    /// Append the records as one batch, and call `GroupCoordinator::appended` once they are durable or have failed. The
    /// results of one partition must be reported in the order of its appends.
    Append {
        /// Partition of `__consumer_offsets`.
        partition: i32,
        /// Never empty.
        records: Vec<GroupRecord>,
        /// Identifies the append in `GroupCoordinator::appended`.
        token: AppendToken,
        /// A transactional batch may wait for transaction verification, and later batches may overtake it.
        transaction: Option<InTransaction>,
    },
}

/// A response that may have had to wait. Responses that never wait are return values of the coordinator's methods.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    /// To a Heartbeat that was held.
    Heartbeat(ErrorCode),
    /// To JoinGroup.
    Join(JoinReply),
    /// To SyncGroup.
    Sync(SyncReply),
    /// To OffsetCommit.
    Commit(CommitReply),
    /// To one group of DeleteGroups.
    Deleted(ErrorCode),
    /// To OffsetDelete.
    OffsetsDeleted(OffsetDeleteReply),
    /// To ShareGroupHeartbeat.
    ShareHeartbeat(Result<HeartbeatReply, GroupError>),
    /// To AlterShareGroupOffsets or DeleteShareGroupOffsets.
    ShareOffsets(Result<Vec<TopicResult>, GroupError>),
    /// Share groups only, and never sent to a client. A [change of share state](super::share::change) first appends a
    /// record of its intent, and this is the result of that append. The ticket is the change's token.
    ShareIntent(Result<(), ErrorCode>),
    /// To ConsumerGroupHeartbeat.
    ConsumerHeartbeat(Result<HeartbeatReply, GroupError>),
    /// To StreamsGroupHeartbeat.
    StreamsHeartbeat(Result<StreamsReply, GroupError>),
}

/// The completion callback of an append: what the coordinator does once it is durable or has failed.
#[derive(Debug)]
pub(crate) enum Continuation {
    /// Nothing waits for the record of a new or newly empty group. If the append fails, only a warning is logged, and
    /// the next load of the partition finds the group's previous record.
    Nothing,
    /// Classic groups: send the leader's assignment to the members.
    Assign {
        /// The generation that the assignment was computed for.
        generation: i32,
        /// The assignment of each member.
        assignment: HashMap<MemberId, Arc<[u8]>>,
        /// The memory that is reserved for the assignment while it is being written.
        _reserved: Charge,
    },
    /// Send a restarted static member its new member id, or on failure restore the old member.
    ReplaceStatic(Box<StaticReplacement>),
    /// Make the committed offsets visible.
    Commit {
        /// The waiting OffsetCommit.
        ticket: RequestTicket,
        /// The offsets in the batch.
        written: Vec<OffsetWrite>,
        /// The response if the append succeeds.
        reply: CommitReply,
        /// The producer of a transactional commit.
        producer_id: Option<i64>,
        /// The memory that is reserved for the offsets while they are being written.
        _reserved: Charge,
    },
    /// Drop a deleted group, which clients already no longer see, or on failure restore it.
    DeleteGroup {
        /// The offsets whose tombstones are in the last batch.
        removed: Vec<TopicPartition>,
        /// The waiting DeleteGroups, or `None` if the group has expired.
        ticket: Option<RequestTicket>,
    },
    /// Send the responses that depend on these records of a modern group, that is, a consumer, share or streams group.
    Modern {
        /// The responses that wait for the append.
        deferred: Vec<DeferredReply>,
    },
    /// Remove offsets from memory.
    DeleteOffsets {
        /// The offsets whose tombstones are in the batch.
        removed: Vec<TopicPartition>,
        /// The waiting OffsetDelete, if that is the cause. Expiry and topic deletion have none.
        ticket: Option<(RequestTicket, OffsetDeleteReply)>,
    },
}

/// An append in flight.
#[derive(Debug)]
pub(crate) struct PendingAppend {
    /// The group whose records are being appended.
    pub(crate) group: GroupId,
    /// The incarnation of that group that issued the append.
    pub(crate) incarnation: Incarnation,
    /// What to do with the result.
    pub(crate) then: Continuation,
}

/// The outputs, timers and appends in flight, and the context that every update of a group needs.
#[derive(Debug)]
pub(crate) struct GroupContext {
    /// The coordinator's static settings.
    pub(crate) settings: GroupSettings,
    /// The time of the current call.
    pub(crate) now: Now,
    /// The timers of all groups.
    pub(crate) timers: Timers,
    /// The generator of member ids.
    pub(crate) ids: MemberIds,
    /// The memory of the members of all groups.
    pub(crate) memory: MemberMemory,
    /// The memory of share groups, without their members.
    pub(crate) share_memory: MemberMemory,
    /// The memory of groups and their offsets.
    pub(crate) offset_memory: Pool,
    /// The separate memory limit for group ids and protocol types of more than 512 bytes.
    pub(crate) oversized_names: OversizedNameBudget,
    /// The current metadata, for topics and group configurations.
    pub(crate) image: Arc<MetadataImage>,
    /// Incremented whenever topics change, so that a group can cheaply tell whether it must look at them again.
    pub(crate) topics_version: u64,
    out: VecDeque<GroupOutput>,
    pending: HashMap<AppendToken, PendingAppend>,
    /// Appends that exceed the maximum batch size, and have yet to be failed.
    oversized: VecDeque<AppendToken>,
    next_token: u64,
}

impl GroupContext {
    /// Starts without outputs or timers.
    pub(crate) fn new(settings: GroupSettings, seed: u128) -> Self {
        Self {
            memory: MemberMemory::new(settings.member_bytes_max),
            share_memory: MemberMemory::new(
                settings.member_bytes_max / settings.shards / super::limits::SHARE_MEMORY_DIVISOR,
            ),
            offset_memory: Pool::new(settings.offset_bytes_max),
            oversized_names: OversizedNameBudget::for_limit(settings.member_bytes_max / settings.shards),
            settings,
            now: Now::default(),
            timers: Timers::default(),
            ids: MemberIds::new(seed),
            image: Arc::default(),
            topics_version: 0,
            out: VecDeque::new(),
            pending: HashMap::new(),
            oversized: VecDeque::new(),
            next_token: 0,
        }
    }

    /// Queues a response.
    pub(crate) fn reply(&mut self, to: RequestTicket, reply: Reply) {
        self.out.push_back(GroupOutput::Reply { to, reply });
    }

    /// Fails a JoinGroup. `member` is the member id that the client is to use from now on.
    pub(crate) fn refuse_join(&mut self, to: RequestTicket, member: &str, error: ErrorCode) {
        self.reply(to, Reply::Join(JoinReply::error(member, error)));
    }

    /// Returns the error for a member that does not fit in memory, and logs a throttled warning that names the limit.
    pub(crate) fn refuse_for_memory(&mut self, group: &GroupId) -> ErrorCode {
        if self.memory.pool.should_warn(self.now.mono_ms) {
            let used = self.memory.used();
            let max = self.settings.member_bytes_max;
            tracing::warn!(
                %group, used, max,
                "a member or an assignment was refused: the memory of group.members.bytes.max is used up. {}",
                MemoryLimit::Members.remedy()
            );
        }
        ErrorCode::GroupMaxSizeReached
    }

    /// Checks that a member of a modern group may use `bytes` of memory in place of `current`, the memory that it has
    /// reserved now.
    pub(crate) fn check_memory(
        &mut self,
        group: &GroupId,
        bytes: usize,
        current: Option<&Charge>,
    ) -> Result<(), GroupError> {
        if self.memory.has_room_for(bytes, current) { Ok(()) } else { Err(self.out_of_member_memory(group)) }
    }

    /// The error for a member of a modern group that does not fit in memory.
    pub(crate) fn out_of_member_memory(&mut self, group: &GroupId) -> GroupError {
        let message =
            "members and assignments exceed group.members.bytes.max, the memory limit for all groups together";
        GroupError::new(self.refuse_for_memory(group), message)
    }

    /// Appends a group's records as one batch, and registers its continuation. A batch that exceeds the maximum size
    /// fails in the next [`GroupCoordinator::poll_output`](super::coordinator::GroupCoordinator::poll_output).
    pub(crate) fn append(&mut self, partition: i32, records: Vec<GroupRecord>, pending: PendingAppend) -> AppendToken {
        self.append_in(None, partition, records, pending)
    }

    /// Like [`GroupContext::append`], optionally within a transaction.
    pub(crate) fn append_in(
        &mut self,
        transaction: Option<InTransaction>,
        partition: i32,
        records: Vec<GroupRecord>,
        pending: PendingAppend,
    ) -> AppendToken {
        assert!(!records.is_empty(), "an append has records");
        let token = AppendToken(self.next_token);
        self.next_token += 1;
        self.pending.insert(token, pending);
        if HEADER_LEN + records.iter().map(GroupRecord::size_bytes_max).sum::<usize>() > self.settings.batch_bytes_max {
            self.oversized.push_back(token);
        } else {
            self.out.push_back(GroupOutput::Append { partition, records, token, transaction });
        }
        token
    }

    /// The responses that wait for an append of a modern group, or `None` once the append has completed.
    pub(crate) fn deferred_replies(&mut self, token: AppendToken) -> Option<&mut Vec<DeferredReply>> {
        match self.pending.get_mut(&token).map(|pending| &mut pending.then) {
            Some(Continuation::Modern { deferred }) => Some(deferred),
            Some(_) | None => None,
        }
    }

    /// The effective value of a numeric group config such as `streams.session.timeout.ms`: the group's override or the
    /// broker's dynamic default, within the broker's bounds, or else the broker's static value.
    pub(crate) fn group_config_u64(&self, group: &GroupId, name: &str) -> u64 {
        let Some(key) = config::group::find(name) else { unreachable!("{name} is not a group config") };
        let layers = self.image.layers();
        let bound = |bound: config::group::Bound| layers.broker_parsed::<u64>(bound?.0);

        let own = self.image.group_configs(group.as_str()).and_then(|own| own.get(name)?.trim().parse::<u64>().ok());
        match own.or_else(|| layers.dynamic(key.synonym?)?.parse::<u64>().ok()) {
            Some(value) => value.max(bound(key.min()).unwrap_or(0)).min(bound(key.max()).unwrap_or(u64::MAX)),
            None => key.value(layers, None).0.trim().parse().unwrap_or(0),
        }
    }

    /// The effective value of a group config that is not a number.
    pub(crate) fn group_config_str(&self, group: &GroupId, name: &str) -> Cow<'_, str> {
        let Some(key) = config::group::find(name) else { unreachable!("{name} is not a group config") };
        key.value(self.image.layers(), self.image.group_configs(group.as_str())).0
    }

    /// The value of `group.heartbeat.hold.ms`, or `None` if heartbeats are never held.
    pub(crate) fn hold_limit_ms(&self) -> Option<u64> {
        let limit_ms = self.image.layers().broker_parsed("group.heartbeat.hold.ms");
        limit_ms.filter(|ms| *ms > 0)
    }

    /// Takes the next append that exceeds the maximum batch size.
    pub(crate) fn pop_oversized(&mut self) -> Option<AppendToken> {
        self.oversized.pop_front()
    }

    /// Takes the continuation of an append. Each token can be used once.
    pub(crate) fn take_pending_append(&mut self, token: AppendToken) -> Option<PendingAppend> {
        self.pending.remove(&token)
    }

    /// Sets a timer relative to now.
    pub(crate) fn set_timer(&mut self, timer: Timer, delay_ms: u64) {
        self.timers.set(timer, self.now.mono_ms.saturating_add(delay_ms));
    }

    /// Takes the next output.
    pub(crate) fn pop(&mut self) -> Option<GroupOutput> {
        self.out.pop_front()
    }
}

/// Converts a timeout from a request. A negative one counts as 0.
pub(crate) fn timeout_ms(wire: i32) -> u64 {
    u64::try_from(wire).unwrap_or(0)
}

/// The error for a client whose group's records could not be appended. As in Kafka, storage errors become errors that
/// make the client look up its coordinator again.
pub(crate) fn append_error(error: ErrorCode, too_large: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::UnknownTopicOrPartition | ErrorCode::NotEnoughReplicas | ErrorCode::RequestTimedOut => {
            ErrorCode::CoordinatorNotAvailable
        }
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidFetchSize => too_large,
        other => other,
    }
}
