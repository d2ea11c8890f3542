//! The group coordinator of one shard: a map of groups, a table of deadlines, a queue of outputs. The requests it handles are
//! methods in files of their own (`join`, `sync`, `heartbeat`, `leave`, `commit`, `fetch`, `describe`, `delete`).

use super::commit;
use super::effects::{Continuation, Effects, GroupOutput, Pending, Reply};
use super::hold::Holds;
use super::ids::{AppendToken, GroupId, Incarnation};
use super::modern::Refused;
use super::offsets::{Offsets, TopicPartition};
use super::settings::GroupSettings;
use super::share::change::Changes;
use super::state::{Group, GroupKind};
use super::timers::Timer;
use crate::Now;
use crate::coordinator::Load;
use crate::memory::{MemoryLimit, Pool};
use crate::metadata::MetadataImage;
use crate::metadata::OFFSETS_TOPIC;
use crate::metadata::hash;
use protocol::ErrorCode;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// The classic group protocol (KIP-62, 345, 394, 429) over the partitions of `__consumer_offsets` that this shard owns.
///
/// It touches nothing but itself. Tell it which partitions are its own (`set_partition_count`, `begin_load`, `replay`,
/// `finish_load`), then for every turn: hand in requests, call [`Coordinator::handle_timers`] when
/// [`Coordinator::next_deadline`] has passed, drain [`Coordinator::poll_output`], and report every append it asked for
/// with [`Coordinator::appended`], those of one partition in their order.
///
/// Every request with a [`RequestTicket`](super::ids::RequestTicket) is answered exactly once, by a [`Reply`] output; the
/// others are answered by the return value.
#[derive(Debug)]
pub(crate) struct Coordinator {
    /// Groups of all partitions here, in any load state.
    pub(super) groups: HashMap<GroupId, Group>,
    /// Deleted groups whose tombstones are being written.
    pub(super) deleting: HashMap<Incarnation, Group>,
    /// Partitions of `__consumer_offsets` on this shard.
    pub(super) partitions: BTreeMap<i32, Load>,
    /// Partitions of `__consumer_offsets` altogether; 0 without that topic.
    pub(super) partition_count: i32,
    /// Topics that were deleted while a partition here was being read, by partition.
    pub(super) topics_deleted_during_load: HashMap<i32, BTreeSet<Arc<str>>>,
    /// The offsets that wait for a marker, by partition of `__consumer_offsets` and producer id.
    pub(super) staged: HashMap<(i32, i64), HashMap<GroupId, BTreeSet<TopicPartition>>>,
    /// What it wants done.
    pub(super) fx: Effects,
    /// Heartbeats that wait for news.
    pub(super) holds: Holds,
    pub(super) share_changes: Changes,
    next_incarnation: u64,
}

impl Coordinator {
    /// A coordinator of nothing. `seed` is random and used by no other shard or process.
    pub(crate) fn new(settings: GroupSettings, seed: u128, now: Now) -> Self {
        let mut fx = Effects::new(settings, seed);
        fx.now = now;
        fx.set_timer(Timer::Expiry, fx.settings.retention_check_interval_ms);
        Self {
            groups: HashMap::new(),
            deleting: HashMap::new(),
            partitions: BTreeMap::new(),
            partition_count: 0,
            topics_deleted_during_load: HashMap::new(),
            staged: HashMap::new(),
            fx,
            holds: Holds::default(),
            share_changes: Changes::default(),
            next_incarnation: 0,
        }
    }

    /// Partition of `__consumer_offsets` that a group belongs to; `None` without that topic.
    pub(crate) fn partition_of(&self, group: &GroupId) -> Option<i32> {
        (self.partition_count > 0).then(|| hash::partition_of(group.as_str(), self.partition_count))
    }

    /// Makes a new coordinator count the memory of members and offsets together with the node's other shards.
    pub(crate) fn sharing_memory(mut self, meters: &crate::quota::Meters) -> Self {
        self.fx.memory.pool.share(&meters.member_bytes);
        self.fx.offset_memory.share(&meters.offset_bytes);
        self
    }

    /// The memory of share groups, which is apart from that of other members.
    pub(crate) fn share_pool(&self) -> &Pool {
        &self.fx.share_memory.pool
    }

    /// The memory of members, and that of offsets.
    pub(crate) fn pools(&self) -> [&Pool; 2] {
        [&self.fx.memory.pool, &self.fx.offset_memory]
    }

    /// Topics and configurations are these from now on.
    pub(crate) fn set_image(&mut self, image: Arc<MetadataImage>) {
        if !self.fx.image.has_same_topics(&image) {
            self.fx.topics_changes += 1;
        }
        if let Some(topic) = image.topic(OFFSETS_TOPIC) {
            self.fx.settings.batch_bytes_max = usize::try_from(topic.settings.max_message_bytes).unwrap_or(0);
        }
        self.fx.image = image;
    }

    /// When [`Coordinator::handle_timers`] has something to do, in monotonic milliseconds.
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        self.fx.timers.next_deadline()
    }

    /// Acts on every deadline that has passed.
    pub(crate) fn handle_timers(&mut self, now: Now) {
        self.fx.now = now;
        // Each firing sets at most one timer, and none at or before now but with a timeout of 0 ms: those wait a turn.
        for _ in 0..self.fx.timers.count_due(now.mono_ms) {
            let Some(timer) = self.fx.timers.pop_due(now.mono_ms) else { return };
            self.fire(&timer);
        }
    }

    fn fire(&mut self, timer: &Timer) {
        let id = match timer {
            Timer::Expiry => return self.expire(),
            Timer::Hold(id, member) => return self.release_hold(id, member),
            Timer::Session(id, _)
            | Timer::Join(id)
            | Timer::Sync(id)
            | Timer::Rebalance(id, _)
            | Timer::MemberSync(id, _)
            | Timer::Assign(id) => id,
        };
        self.holds.mark_changed(id);
        let Some(group) = self.groups.get_mut(id) else { return };
        match timer {
            Timer::Session(_, member) => match &mut group.kind {
                GroupKind::OffsetsOnly => {}
                GroupKind::Classic(classic) => classic.on_session_timeout(&mut self.fx, member),
                GroupKind::Modern(_) => {
                    group.on_member_timeout(&mut self.fx, member, "its session timed out");
                }
            },
            Timer::Rebalance(_, member) => {
                group.on_member_timeout(&mut self.fx, member, "it did not revoke its partitions or rejoin in time");
            }
            Timer::MemberSync(_, member) => {
                group.on_member_timeout(&mut self.fx, member, "it did not send SyncGroup in time");
            }
            Timer::Assign(_) => group.on_assignment_due(&mut self.fx),
            Timer::Join(_) => group.classic_mut().into_iter().for_each(|classic| classic.on_join_timeout(&mut self.fx)),
            Timer::Sync(_) => group.classic_mut().into_iter().for_each(|classic| classic.on_sync_timeout(&mut self.fx)),
            Timer::Expiry | Timer::Hold(..) => {}
        }
    }

    /// The next thing to do.
    pub(crate) fn poll_output(&mut self) -> Option<GroupOutput> {
        loop {
            while let Some(token) = self.fx.pop_oversized() {
                self.appended(self.fx.now, token, Err(ErrorCode::MessageTooLarge));
            }
            self.recheck_holds();
            match self.fx.pop()? {
                GroupOutput::Reply { to, reply: Reply::ShareIntent(result) } => self.share_intent_stored(to.0, result),
                output => return Some(output),
            }
        }
    }

    /// The records of [`GroupOutput::Append`] are durable, or will never be.
    pub(crate) fn appended(&mut self, now: Now, token: AppendToken, result: Result<(), ErrorCode>) {
        self.fx.now = now;
        let Some(Pending { group: id, incarnation, then }) = self.fx.take_pending(token) else { return };
        match then {
            Continuation::Nothing => {
                if let Err(error) = result {
                    tracing::warn!(group = %id, ?error, "the metadata of an empty group was not stored");
                }
            }
            Continuation::DeleteGroup { removed, ticket } => {
                let group = self.deleting.remove(&incarnation);
                self.on_group_deleted(group, &removed, ticket, result);
            }
            Continuation::DeleteOffsets { removed, ticket } => {
                if let Some(group) = self.find_incarnation(&id, incarnation) {
                    group.apply_offset_tombstones(&removed, result);
                }
                self.on_offsets_deleted(ticket, result);
            }
            Continuation::Commit { ticket, written, reply, producer_id, .. } => {
                if let (Some(producer_id), Some(partition), Ok(())) = (producer_id, self.partition_of(&id), result) {
                    written.iter().for_each(|it| self.note_staged(partition, producer_id, &id, &it.at));
                }
                // While it waited for its transaction's coordinator, the tombstones of a deleted topic may have overtaken it.
                let staged = written.iter().filter(|_| producer_id.is_some() && result.is_ok()).map(|it| &it.at);
                let orphans: Vec<_> = staged.filter(|at| self.fx.image.topic(&at.topic).is_none()).cloned().collect();
                if let Some(group) = self.find_incarnation(&id, incarnation) {
                    group.on_committed(written, producer_id, result);
                }
                if let Some(group) = self.groups.get(&id).filter(|_| !orphans.is_empty()) {
                    group.write_offset_tombstones(&mut self.fx, orphans);
                }
                self.fx.reply(ticket, Reply::Commit(commit::committed(reply, result)));
            }
            Continuation::Modern { deferred } => {
                let group = self.groups.get_mut(&id).filter(|group| group.incarnation == incarnation);
                if let Some(Group { kind: GroupKind::Modern(state), .. }) = group {
                    state.journal().on_stored(&id, token, result);
                }
                deferred.into_iter().for_each(|deferred| deferred.complete(&mut self.fx, result));
            }
            Continuation::Assign { generation, assignment, .. } => {
                self.holds.mark_changed(&id);
                let group = self.groups.get_mut(&id).filter(|group| group.incarnation == incarnation);
                if let Some(group) = group.and_then(Group::classic_mut) {
                    group.on_assignment_stored(&mut self.fx, generation, &assignment, result);
                }
            }
            Continuation::ReplaceStatic(replaced) => {
                self.holds.mark_changed(&id);
                let group = self.groups.get_mut(&id).filter(|group| group.incarnation == incarnation);
                if let Some(group) = group.and_then(Group::classic_mut) {
                    group.on_replacement_stored(&mut self.fx, *replaced, result);
                }
            }
        }
    }

    /// The very group that asked, deleted meanwhile or not.
    fn find_incarnation(&mut self, id: &GroupId, incarnation: Incarnation) -> Option<&mut Group> {
        match self.groups.get_mut(id).filter(|g| g.incarnation == incarnation) {
            Some(group) => Some(group),
            None => self.deleting.get_mut(&incarnation),
        }
    }

    /// An Empty group; [`Coordinator::check_active`] must have passed.
    #[expect(clippy::expect_used, reason = "an active group has a partition")]
    pub(super) fn new_group(&mut self, id: GroupId) -> Group {
        let partition = self.partition_of(&id).expect("checked to be active");
        Group::new(id, self.next_incarnation(), partition, &self.fx.long_ids).charged_to(&self.fx.offset_memory)
    }

    /// Whether there is memory for a member to create the group. It outlives its members until the next check for expired offsets.
    pub(super) fn check_room_for_group(&mut self, id: &GroupId) -> Result<(), Refused> {
        if self.groups.contains_key(id) || self.fx.offset_memory.has_room(Offsets::new(id).bytes()) {
            return Ok(());
        }
        self.fx.offset_memory.warn(self.fx.now.mono_ms, MemoryLimit::Offsets, "a new group was refused");
        let message = "groups and their offsets exceed group.offsets.bytes.max; delete unused groups, or raise it";
        Err(Refused::new(ErrorCode::GroupMaxSizeReached, message))
    }

    /// Takes a group out of the map, or a new one; put it back.
    pub(super) fn take_or_new(&mut self, id: &GroupId) -> Group {
        self.groups.remove(id).unwrap_or_else(|| self.new_group(id.clone()))
    }

    pub(super) fn next_incarnation(&mut self) -> Incarnation {
        self.next_incarnation += 1;
        Incarnation(self.next_incarnation)
    }
}
