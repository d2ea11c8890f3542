//! What is known of one partition: log end, high watermark, idempotent producers, and who waits for what.

use crate::partition::produce::compressed::CompressedRules;
use crate::partition::produce::internal::AppendCallback;
use crate::partition::produce::txn_verification::Verifying;
use crate::partition::produce::validate::AppendRules;
use crate::partition::producers::Producers;
use crate::partition::region::Observer;
use crate::partition::region::holdback::Holdback;
use crate::partition::replay::ReplayOf;
use crate::partition::replication::follower::Follower;
use crate::partition::request::{
    FetchParams, ListOffsetsParams, ProduceParams, ProduceResult, ReplyTo, TxnMarkerParams, TxnVerification,
};
use crate::replication::leader::Leader;
use crate::replication::repair::Repair;
use crate::replication::report::Condition;
use crate::store::{LogId, LogOffsets, Storage};
use protocol::ErrorCode;
use protocol::strays::Label;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// An append that is in the log and not acknowledged yet.
#[derive(Clone, Debug)]
pub(crate) struct PendingAppend {
    /// The offset past its last record.
    pub(crate) end: i64,
    /// Who waits for it.
    pub(crate) waiter: Waiter,
}

/// Who waits for an append.
#[derive(Clone, Debug)]
pub(crate) enum Waiter {
    /// A part of a Produce request.
    Produce(ReplyTo, ProduceResult),
    /// A coordinator, for its marker.
    Marker(ReplyTo),
    /// This shard's coordinator or controller.
    CallBack(AppendCallback),
    /// The owner of an internal log, which reads it once all of it is committed.
    Replay(ReplayOf),
    /// A part of a ListOffsets, for the batch at this offset.
    Lookup(ReplyTo, ListOffsetsParams, i64),
}

/// An append that has not been made yet.
#[derive(Clone, Debug)]
pub(crate) enum Parked<C> {
    /// A part of a Produce request.
    Produce(ReplyTo, ProduceParams<C>),
    /// A batch of this shard's coordinator or controller.
    Own(Vec<u8>, Option<TxnVerification>, AppendCallback),
    /// The end of a transaction, and when it was decided.
    Marker(ReplyTo, TxnMarkerParams, Option<i64>),
}

/// What this broker is to a partition.
#[derive(Debug)]
pub(crate) enum Role {
    Leader(Leader),
    /// Also while there is no leader.
    Follower(Follower),
}

/// What is wrong with a replica, the worst last. A replica that is the only one goes on as well as it can.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Health {
    Good,
    /// Some records cannot be read. It is [repaired](crate::partition::repair) while it serves.
    Damaged,
    /// Its log takes no appends, and may lack acknowledged records. It does not lead until it is repaired or copied again.
    Fenced,
    /// The same for a sound log that is too old to go on from, and may be the only one beside the leader's.
    Outdated,
    /// The same, where a new copy is not possible or would be no better.
    OutOfService,
}

/// State of one partition.
#[derive(Debug)]
pub(crate) struct Partition<C> {
    pub(crate) name: Arc<str>,
    pub(crate) log: LogId,
    pub(crate) rules: AppendRules,
    pub(in crate::partition) compressed: CompressedRules,
    pub(crate) leader_epoch: i32,
    /// The last leader epoch in which it was in sync, or found no difference between its log and its leader's.
    pub(crate) agreed_epoch: i32,
    /// In a cluster.
    pub(crate) partition_epoch: i32,
    /// Its log could not be read when the broker started: what is in it is unknown, not absent.
    pub(crate) is_offline: bool,
    /// The last read from disk failed.
    pub(crate) refused_by_disk: bool,
    /// Kept here, because storage hears of them from us.
    pub(crate) offsets: LogOffsets,
    /// Exclusive end of what is committed; between the log's start and what is durable.
    pub(crate) high_watermark: i64,
    pub(crate) role: Role,
    /// Its records come from another region.
    pub(crate) is_read_only: bool,
    /// While it is that, and leads.
    pub(crate) observer: Option<Box<Observer>>,
    pub(crate) compaction_holdback: Holdback,
    /// The first offset that a failover has revoked, and since when compaction has spared it, in monotonic milliseconds.
    pub(crate) set_aside: Option<(i64, u64)>,
    /// It has replicas on other brokers.
    pub(crate) is_replicated: bool,
    /// Fewer than two other replicas are in sync, and the metadata can say that this one is lost.
    pub(crate) is_last_reserve: bool,
    /// The metadata can say that this replica is lost, which setting its log aside needs.
    pub(crate) can_set_aside: bool,
    /// `unclean.leader.election.enable`.
    pub(crate) allows_unclean: bool,
    /// All its replicas send reports to the controller.
    pub(crate) has_reports: bool,
    pub(crate) health: Health,
    pub(crate) repair: Option<Box<Repair>>,
    pub(in crate::partition) rescue: Option<Box<crate::partition::repair::inspection::Rescue>>,
    pub(crate) source_check: Option<Box<crate::partition::repair::source_check::SourceCheck>>,
    pub(crate) condition: Condition,
    /// Its log replaces one that was set aside, and it has not been in sync since.
    pub(crate) is_partial_copy: bool,
    /// See [`salvage`](crate::partition::repair::salvage).
    pub(crate) salvage_epoch: Option<i32>,
    /// The same in the last checkpoint that became durable during a repair.
    pub(crate) stored_salvage_epoch: Option<i32>,
    pub(crate) failed_salvages: u8,
    /// The leader epoch of the last unclean election; -1 if none is known.
    pub(in crate::partition) unclean_epoch: i32,
    /// All elections after this leader epoch are known.
    pub(in crate::partition) history_epoch: i32,
    /// Its leader lacks committed records of this log, which is about to be set aside.
    pub(in crate::partition) lost: Option<Label>,
    /// See [`missing_start`](crate::partition::repair::missing_start).
    pub(crate) missing_start: Option<i64>,
    /// A reassignment waits for this replica to be [intact](crate::partition::repair::reassignment).
    pub(crate) is_awaited: bool,
    /// A reassignment is adding this replica.
    pub(crate) is_being_added: bool,
    /// Until this monotonic time in milliseconds, storage may move its log to another directory.
    pub(crate) moving_until_ms: u64,
    /// Its log directory has only its reserve left.
    pub(crate) is_disk_full: bool,
    /// Storage has refused its last append for lack of space, descriptors or memory.
    pub(crate) is_short: bool,
    /// It copies nothing and does not rejoin the ISR.
    pub(crate) stays_out: bool,
    /// The leader epoch in which it last asked for a successor, and when.
    pub(crate) handover: Option<(i32, u64)>,
    /// The same while it was alone in the ISR.
    pub(crate) resignation: Option<(i32, u64)>,
    /// Storage dropped records that followers may have: other records must not get their offsets in this epoch.
    pub(crate) is_stepping_down: bool,
    /// Storage is cutting the log, whose end is unknown meanwhile.
    pub(crate) is_truncating: bool,
    /// Where the log ended when this process began.
    pub(crate) inherited_end: i64,
    pub(crate) producers: Producers,
    /// Who waits for the high watermark, ordered by `end`.
    pub(crate) pending: VecDeque<PendingAppend>,
    /// Who waits for this disk alone (acks=1), ordered by `end`.
    pub(crate) flushing: VecDeque<PendingAppend>,
    /// DeleteRecords that wait for the followers to start at this offset.
    pub(crate) deleting: Vec<(ReplyTo, i64)>,
    /// What storage had no memory for, in order of arrival. While there is one, later appends queue behind it.
    pub(crate) parked: VecDeque<Parked<C>>,
    /// By producer id.
    pub(crate) verifying: BTreeMap<i64, Verifying<C>>,
    /// Fetches that wait for more, and what they want.
    pub(crate) watches: BTreeMap<ReplyTo, FetchParams>,
    /// Fetch sessions that skip it until it changes.
    pub(crate) idle_watches: Vec<crate::partition::fetch::idle::IdleWatch>,
    pub(crate) snapshots: SnapshotClock,
    pub(crate) appended: crate::counters::Appended,
}

/// When the next producer snapshot is due.
#[derive(Clone, Debug, Default)]
pub(crate) struct SnapshotClock {
    /// Bytes appended by idempotent producers since the last one was taken.
    pub(crate) bytes_since: u64,
    /// Bytes of that one.
    pub(crate) size_bytes: u64,
    /// The offset that the newest one in storage covers up to.
    pub(crate) kept: Option<i64>,
    /// Taken, but not all of the log that it covers is durable yet.
    pub(crate) taken: Option<(i64, Vec<u8>)>,
}

impl<C> Partition<C> {
    pub(crate) fn new(name: Arc<str>, log: LogId, rules: AppendRules, leader_epoch: i32, offsets: LogOffsets) -> Self {
        Partition {
            name,
            log,
            rules,
            compressed: CompressedRules::default(),
            leader_epoch,
            is_offline: false,
            refused_by_disk: false,
            offsets,
            high_watermark: offsets.durable,
            role: Role::Leader(Leader::default()),
            is_read_only: false,
            observer: None,
            compaction_holdback: Holdback::default(),
            set_aside: None,
            is_replicated: false,
            is_last_reserve: false,
            agreed_epoch: -1,
            partition_epoch: -1,
            can_set_aside: false,
            allows_unclean: false,
            has_reports: false,
            health: Health::Good,
            repair: None,
            rescue: None,
            source_check: None,
            condition: Condition::Recovered,
            is_partial_copy: false,
            salvage_epoch: None,
            stored_salvage_epoch: None,
            failed_salvages: 0,
            unclean_epoch: -1,
            history_epoch: i32::MAX,
            lost: None,
            missing_start: None,
            is_awaited: false,
            is_being_added: false,
            moving_until_ms: 0,
            is_disk_full: false,
            is_short: false,
            stays_out: false,
            handover: None,
            resignation: None,
            is_stepping_down: false,
            is_truncating: false,
            inherited_end: offsets.end,
            producers: Producers::default(),
            pending: VecDeque::new(),
            flushing: VecDeque::new(),
            deleting: Vec::new(),
            parked: VecDeque::new(),
            verifying: BTreeMap::new(),
            watches: BTreeMap::new(),
            idle_watches: Vec::new(),
            snapshots: SnapshotClock::default(),
            appended: Default::default(),
        }
    }

    /// The leader epoch of the last batch; -1 for an empty log.
    pub(in crate::partition) fn last_epoch(&self, store: &impl Storage) -> i32 {
        store.end_offset_for_epoch(self.log, i32::MAX).map_or(-1, |(epoch, _)| epoch)
    }

    /// Retention may remove only what lies below this offset.
    ///
    /// A follower removes only what its leader has. Its own log start offset would delete the records everywhere once it leads.
    pub(in crate::partition) fn retained_from(&self) -> i64 {
        let decides = matches!(self.role, Role::Leader(_)) || marks::planted!("follower: apply retention by itself");
        if decides { self.high_watermark } else { self.offsets.start }
    }

    /// Exclusive end of what a reader of committed records may get.
    pub(crate) fn last_stable_offset(&self) -> i64 {
        let unstable = self.producers.transactions.first_unstable();
        let unstable = unstable.filter(|_| !marks::planted!("partition: take the high watermark for stable"));
        unstable.map_or(self.high_watermark, |first| first.max(self.offsets.start).min(self.high_watermark))
    }

    /// Exclusive end of what a consumer may get.
    pub(crate) fn readable_end(&self, read_committed: bool) -> i64 {
        if read_committed { self.last_stable_offset() } else { self.high_watermark }
    }

    /// Whether anything can be said of the log's contents.
    pub(crate) fn check_online(&self) -> Result<(), ErrorCode> {
        if self.is_offline { Err(ErrorCode::KafkaStorageError) } else { Ok(()) }
    }

    /// Compares the epoch that a client believes current, -1 for none, with ours (KIP-320). A log that is offline answers
    /// nothing else either.
    pub(crate) fn check_epoch(&self, current_epoch: i32) -> Result<(), ErrorCode> {
        self.check_online()?;
        match current_epoch {
            -1 => Ok(()),
            older if older < self.leader_epoch => Err(ErrorCode::FencedLeaderEpoch),
            newer if newer > self.leader_epoch => Err(ErrorCode::UnknownLeaderEpoch),
            _ => Ok(()),
        }
    }

    /// Whether its log can be believed and used now, as far as other replicas are concerned.
    pub(crate) fn is_serving(&self) -> bool {
        !self.is_truncating && !self.is_stepping_down && (self.health < Health::Fenced || !self.is_replicated)
    }

    /// The leader's state, if this replica can act as the leader now.
    pub(crate) fn leader(&self) -> Result<&Leader, ErrorCode> {
        match &self.role {
            Role::Leader(leader) if self.is_serving() => Ok(leader),
            _ => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    /// As [`Partition::check_epoch`], for what only the leader answers.
    pub(crate) fn check_leader(&self, current_epoch: i32) -> Result<&Leader, ErrorCode> {
        self.check_epoch(current_epoch).and_then(|()| self.leader())
    }

    /// Takes out who waits for records from offset `from` on.
    pub(crate) fn take_waiters(&mut self, from: i64) -> Vec<Waiter> {
        let behind = |queue: &mut VecDeque<PendingAppend>| queue.split_off(queue.partition_point(|it| it.end <= from));
        behind(&mut self.pending).into_iter().chain(behind(&mut self.flushing)).map(|it| it.waiter).collect()
    }
}

/// Adds a waiter where its offset belongs: a repeated batch waits for an offset before the log's end.
#[inline(always)]
pub(crate) fn wait(queue: &mut VecDeque<PendingAppend>, end: i64, waiter: Waiter) {
    if queue.back().is_none_or(|last| last.end <= end) {
        queue.push_back(PendingAppend { end, waiter });
    } else {
        queue.insert(queue.partition_point(|pending| pending.end <= end), PendingAppend { end, waiter });
    }
}
