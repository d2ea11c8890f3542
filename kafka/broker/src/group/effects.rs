//! What the coordinator wants done, and what it needs to remember until it is done. Groups write into it; they hold no
//! timer and no output of their own.

use super::classic::join::{JoinReply, StaticReplacement};
use super::classic::sync::SyncReply;
use super::commit::{CommitReply, Written};
use super::consumer::heartbeat::HeartbeatReply;
use super::delete::OffsetDeleteReply;
use super::ids::{AppendToken, GroupId, Incarnation, MemberId, MemberIds, RequestTicket};
use super::memory::{Charge, LongIds, MemberMemory};
use super::modern::{DeferredReply, Refused};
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

/// One thing to do, in this order.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum GroupOutput {
    /// Answer a request.
    Reply {
        /// Which.
        to: RequestTicket,
        /// With what.
        reply: Reply,
    },
    /// Append the records as one batch; `Coordinator::appended` is called once they are durable or refused, in the
    /// order of the appends of one partition.
    Append {
        /// Partition of `__consumer_offsets`.
        partition: i32,
        /// At least one.
        records: Vec<GroupRecord>,
        /// Comes back.
        token: AppendToken,
        /// Such a batch may wait for the coordinator of its transaction, while later ones pass.
        transaction: Option<InTransaction>,
    },
}

/// An answer that had to wait. Answers that never wait are return values of the coordinator's methods.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    /// To a Heartbeat that waited.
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
    ShareHeartbeat(Result<HeartbeatReply, Refused>),
    /// To AlterShareGroupOffsets or DeleteShareGroupOffsets.
    ShareOffsets(Result<Vec<TopicResult>, Refused>),
    /// To the coordinator itself, with the token of a [change](super::share::change) as the ticket: the result of its first commit.
    ShareIntent(Result<(), ErrorCode>),
    /// To ConsumerGroupHeartbeat.
    ConsumerHeartbeat(Result<HeartbeatReply, Refused>),
    /// To StreamsGroupHeartbeat.
    StreamsHeartbeat(Result<StreamsReply, Refused>),
}

/// What happens when records are durable, or refused.
#[derive(Debug)]
pub(crate) enum Continuation {
    /// Nothing waits for it: the record of a new or of an emptied group. A failure costs only what a restart would show.
    Nothing,
    /// The leader's assignment reaches the members.
    Assign {
        /// The generation it was made for.
        generation: i32,
        /// By member.
        assignment: HashMap<MemberId, Arc<[u8]>>,
        /// The memory that it will add.
        _reserved: Charge,
    },
    /// A static member that came back under a new id learns it; on failure its old self is restored.
    ReplaceStatic(Box<StaticReplacement>),
    /// Committed offsets become visible.
    Commit {
        /// The waiting OffsetCommit.
        ticket: RequestTicket,
        /// What was written.
        written: Vec<Written>,
        /// The answer if all goes well.
        reply: CommitReply,
        /// Whose transaction they are in.
        producer_id: Option<i64>,
        /// The memory that they will add.
        _reserved: Charge,
    },
    /// The group, already out of sight, is gone for good.
    DeleteGroup {
        /// Its offsets whose tombstones are in the last batch.
        removed: Vec<TopicPartition>,
        /// The waiting DeleteGroups; none for expiry.
        ticket: Option<RequestTicket>,
    },
    /// Members of a modern group learn what was written.
    Modern {
        /// Answers that wait for it.
        deferred: Vec<DeferredReply>,
    },
    /// Offsets disappear.
    DeleteOffsets {
        /// Which.
        removed: Vec<TopicPartition>,
        /// The waiting OffsetDelete; none for expiry and deleted topics.
        ticket: Option<(RequestTicket, OffsetDeleteReply)>,
    },
}

/// An append that is under way.
#[derive(Debug)]
pub(crate) struct Pending {
    /// Whose records.
    pub(crate) group: GroupId,
    /// Which group of that name.
    pub(crate) incarnation: Incarnation,
    /// What happens next.
    pub(crate) then: Continuation,
}

/// Outputs, timers, pending appends, and the facts that every step needs.
#[derive(Debug)]
pub(crate) struct Effects {
    /// Settings.
    pub(crate) settings: GroupSettings,
    /// As of the current call.
    pub(crate) now: Now,
    /// Deadlines.
    pub(crate) timers: Timers,
    /// Source of member ids.
    pub(crate) ids: MemberIds,
    /// What members of all groups cost.
    pub(crate) memory: MemberMemory,
    /// What share groups cost without their members.
    pub(crate) share_memory: MemberMemory,
    /// What groups and their offsets cost.
    pub(crate) offset_memory: Pool,
    /// What groups cost for their ids and protocol types.
    pub(crate) long_ids: LongIds,
    /// Topics, and configurations of groups.
    pub(crate) image: Arc<MetadataImage>,
    /// Grows whenever topics change.
    pub(crate) topics_changes: u64,
    out: VecDeque<GroupOutput>,
    pending: HashMap<AppendToken, Pending>,
    /// Appends whose records are larger than a batch may be.
    oversized: VecDeque<AppendToken>,
    next_token: u64,
}

impl Effects {
    /// Nothing to do yet.
    pub(crate) fn new(settings: GroupSettings, seed: u128) -> Self {
        Self {
            memory: MemberMemory::new(settings.member_bytes_max),
            share_memory: MemberMemory::new(
                settings.member_bytes_max / settings.shards / super::limits::SHARE_MEMORY_DIVISOR,
            ),
            offset_memory: Pool::new(settings.offset_bytes_max),
            long_ids: LongIds::beside(settings.member_bytes_max / settings.shards),
            settings,
            now: Now::default(),
            timers: Timers::default(),
            ids: MemberIds::new(seed),
            image: Arc::default(),
            topics_changes: 0,
            out: VecDeque::new(),
            pending: HashMap::new(),
            oversized: VecDeque::new(),
            next_token: 0,
        }
    }

    /// Answers a request.
    pub(crate) fn reply(&mut self, to: RequestTicket, reply: Reply) {
        self.out.push_back(GroupOutput::Reply { to, reply });
    }

    /// Answers a JoinGroup with an error, and with the member id that the client is to use.
    pub(crate) fn refuse_join(&mut self, to: RequestTicket, member: &str, error: ErrorCode) {
        self.reply(to, Reply::Join(JoinReply::error(member, error)));
    }

    /// What a member is told for which there is no memory. Whoever runs the broker is told which bound that is.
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

    /// Whether a member of a modern group may hold `bytes` in place of what it is charged with now.
    pub(crate) fn check_memory(
        &mut self,
        group: &GroupId,
        bytes: usize,
        instead: Option<&Charge>,
    ) -> Result<(), Refused> {
        if self.memory.has_room_for(bytes, instead) { Ok(()) } else { Err(self.out_of_member_memory(group)) }
    }

    /// The refusal of a member of a modern group for which there is no memory.
    pub(crate) fn out_of_member_memory(&mut self, group: &GroupId) -> Refused {
        let message =
            "members and assignments exceed group.members.bytes.max, the memory limit for all groups together";
        Refused::new(self.refuse_for_memory(group), message)
    }

    /// Appends records of a group and remembers what follows. Records that no batch can hold fail at once.
    pub(crate) fn append(&mut self, partition: i32, records: Vec<GroupRecord>, pending: Pending) -> AppendToken {
        self.append_in(None, partition, records, pending)
    }

    /// The same, in a transaction or in none.
    pub(crate) fn append_in(
        &mut self,
        transaction: Option<InTransaction>,
        partition: i32,
        records: Vec<GroupRecord>,
        pending: Pending,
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

    /// The answers that wait for an append of a modern group; none once that has ended.
    pub(crate) fn deferred_replies(&mut self, token: AppendToken) -> Option<&mut Vec<DeferredReply>> {
        match self.pending.get_mut(&token).map(|pending| &mut pending.then) {
            Some(Continuation::Modern { deferred }) => Some(deferred),
            Some(_) | None => None,
        }
    }

    /// The effective value of a numeric group config such as `streams.session.timeout.ms`: the group's override or the broker's
    /// dynamic default, within the broker's bounds, or else the broker's static value.
    pub(crate) fn group_number(&self, group: &GroupId, name: &str) -> u64 {
        let Some(key) = config::group::find(name) else { unreachable!("{name} is not a group config") };
        let layers = self.image.layers();
        let bound = |bound: config::group::Bound| layers.broker_parsed::<u64>(bound?.0);

        let own = self.image.group_configs(group.as_str()).and_then(|own| own.get(name)?.trim().parse::<u64>().ok());
        match own.or_else(|| layers.dynamic(key.synonym?)?.parse::<u64>().ok()) {
            Some(value) => value.max(bound(key.least).unwrap_or(0)).min(bound(key.most).unwrap_or(u64::MAX)),
            None => key.value(layers, None).0.trim().parse().unwrap_or(0),
        }
    }

    /// The effective value of a group config that is not a number.
    pub(crate) fn group_text(&self, group: &GroupId, name: &str) -> Cow<'_, str> {
        let Some(key) = config::group::find(name) else { unreachable!("{name} is not a group config") };
        key.value(self.image.layers(), self.image.group_configs(group.as_str())).0
    }

    /// `group.heartbeat.hold.ms`; none where every heartbeat is answered at once.
    pub(crate) fn hold_limit_ms(&self) -> Option<u64> {
        let limit_ms = self.image.layers().broker_parsed("group.heartbeat.hold.ms");
        limit_ms.filter(|ms| *ms > 0)
    }

    /// Takes an append that failed at once.
    pub(crate) fn pop_oversized(&mut self) -> Option<AppendToken> {
        self.oversized.pop_front()
    }

    /// Takes what follows an append. Each token is good for once.
    pub(crate) fn take_pending(&mut self, token: AppendToken) -> Option<Pending> {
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

/// A timeout of the wire; negative ones count as none.
pub(crate) fn timeout_ms(wire: i32) -> u64 {
    u64::try_from(wire).unwrap_or(0)
}

/// What a client is told when records of its group could not be appended: Kafka turns storage's codes into ones that
/// make the client look for its coordinator again.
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
