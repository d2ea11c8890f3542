//! The group coordinator of one shard: its groups, its timers and its queue of outputs. Each request is handled by a
//! method in a file of its own (`join`, `sync`, `heartbeat`, `leave`, `commit`, `fetch`, `describe`, `delete`).

use super::commit;
use super::effects::{Continuation, GroupContext, GroupOutput, PendingAppend, Reply};
use super::hold::Holds;
use super::ids::{AppendToken, GroupId, Incarnation};
use super::modern::GroupError;
use super::offsets::{Offsets, TopicPartition};
use super::settings::GroupSettings;
use super::share::change::Changes;
use super::state::{Group, GroupKind};
use super::timers::Timer;
use crate::Now;
use crate::coordinator::LoadState;
use crate::memory::{MemoryLimit, Pool};
use crate::metadata::MetadataImage;
use crate::metadata::OFFSETS_TOPIC;
use crate::metadata::hash;
use protocol::ErrorCode;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// Coordinates the groups of those partitions of `__consumer_offsets` that this shard leads.
///
/// It does no I/O. The caller first loads its partitions (`set_partition_count`, `begin_load`, `replay`,
/// `finish_load`). Then, in each iteration of its event loop, it passes in requests, calls
/// [`GroupCoordinator::handle_timers`] once [`GroupCoordinator::next_deadline`] has passed, drains
/// [`GroupCoordinator::poll_output`], and reports the result of every append to [`GroupCoordinator::appended`], in
/// order for each partition.
///
/// Every request with a [`RequestTicket`](super::ids::RequestTicket) gets exactly one [`Reply`] output. For the others,
/// the response is the return value.
#[derive(Debug)]
pub(crate) struct GroupCoordinator {
    /// The groups of all partitions on this shard, including partitions that are still loading.
    pub(super) groups: HashMap<GroupId, Group>,
    /// Deleted groups, by incarnation, whose tombstones are being written. Clients no longer see them, but a failed
    /// append restores them.
    pub(super) deleting: HashMap<Incarnation, Group>,
    /// Partitions of `__consumer_offsets` on this shard.
    pub(super) partitions: BTreeMap<i32, LoadState>,
    /// The partition count of `__consumer_offsets`, or 0 while that topic does not exist.
    pub(super) partition_count: i32,
    /// The topics that were deleted while a partition was loading, by partition.
    pub(super) topics_deleted_during_load: HashMap<i32, BTreeSet<Arc<str>>>,
    /// The pending transactional offsets, which wait for a transaction marker, by partition of `__consumer_offsets` and
    /// producer id.
    pub(super) pending_transactional_offsets: HashMap<(i32, i64), HashMap<GroupId, BTreeSet<TopicPartition>>>,
    /// The settings, clock, metadata and memory pools, and the outputs, timers and appends in flight.
    pub(super) cx: GroupContext,
    /// Heartbeats whose responses are held until there is something to report, like a long poll (`hold.rs`).
    pub(super) holds: Holds,
    pub(super) share_changes: Changes,
    next_incarnation: u64,
}

impl GroupCoordinator {
    /// Creates a coordinator without partitions. `seed` must be random, and not used by any other shard or process.
    pub(crate) fn new(settings: GroupSettings, seed: u128, now: Now) -> Self {
        let mut cx = GroupContext::new(settings, seed);
        cx.now = now;
        cx.set_timer(Timer::Expiry, cx.settings.retention_check_interval_ms);
        Self {
            groups: HashMap::new(),
            deleting: HashMap::new(),
            partitions: BTreeMap::new(),
            partition_count: 0,
            topics_deleted_during_load: HashMap::new(),
            pending_transactional_offsets: HashMap::new(),
            cx,
            holds: Holds::default(),
            share_changes: Changes::default(),
            next_incarnation: 0,
        }
    }

    /// The partition of `__consumer_offsets` that a group belongs to, or `None` while that topic does not exist.
    pub(crate) fn partition_of(&self, group: &GroupId) -> Option<i32> {
        (self.partition_count > 0).then(|| hash::partition_of(group.as_str(), self.partition_count))
    }

    /// Makes a new coordinator share its memory limits for members and offsets with the node's other shards.
    pub(crate) fn with_shared_memory_limits(mut self, meters: &crate::quota::Meters) -> Self {
        self.cx.memory.pool.share(&meters.member_bytes);
        self.cx.offset_memory.share(&meters.offset_bytes);
        self
    }

    /// The memory pool of share groups, which is separate from that of members.
    pub(crate) fn share_pool(&self) -> &Pool {
        &self.cx.share_memory.pool
    }

    /// The memory pools of members and of offsets.
    pub(crate) fn pools(&self) -> [&Pool; 2] {
        [&self.cx.memory.pool, &self.cx.offset_memory]
    }

    /// Switches to a new metadata image, for its topics and configurations.
    pub(crate) fn set_image(&mut self, image: Arc<MetadataImage>) {
        if !self.cx.image.has_same_topics(&image) {
            self.cx.topics_version += 1;
        }
        if let Some(topic) = image.topic(OFFSETS_TOPIC) {
            self.cx.settings.batch_bytes_max = usize::try_from(topic.settings.max_message_bytes).unwrap_or(0);
        }
        self.cx.image = image;
    }

    /// The earliest deadline for [`GroupCoordinator::handle_timers`], in monotonic milliseconds.
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        self.cx.timers.next_deadline()
    }

    /// Fires every timer whose deadline has passed.
    pub(crate) fn handle_timers(&mut self, now: Now) {
        self.cx.now = now;

        // Limit the loop by the number of timers that are due now. A handler may set a timer with a timeout of 0 ms,
        // which could otherwise keep this call from ever returning.
        for _ in 0..self.cx.timers.count_due(now.mono_ms) {
            let Some(timer) = self.cx.timers.pop_due(now.mono_ms) else { return };
            self.handle_expired_timer(&timer);
        }
    }

    fn handle_expired_timer(&mut self, timer: &Timer) {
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

        // Any of these timers may remove a member or change an assignment, which held heartbeats must report.
        self.holds.mark_changed(id);
        let Some(group) = self.groups.get_mut(id) else { return };
        match timer {
            Timer::Session(_, member) => match &mut group.kind {
                GroupKind::OffsetsOnly => {}
                GroupKind::Classic(classic) => classic.on_session_timeout(&mut self.cx, member),
                GroupKind::Modern(_) => {
                    group.on_member_timeout(&mut self.cx, member, "its session timed out");
                }
            },
            Timer::Rebalance(_, member) => {
                group.on_member_timeout(&mut self.cx, member, "it did not revoke its partitions or rejoin in time");
            }
            Timer::MemberSync(_, member) => {
                group.on_member_timeout(&mut self.cx, member, "it did not send SyncGroup in time");
            }
            Timer::Assign(_) => group.on_assignment_due(&mut self.cx),
            Timer::Join(_) => group.classic_mut().into_iter().for_each(|classic| classic.on_join_timeout(&mut self.cx)),
            Timer::Sync(_) => group.classic_mut().into_iter().for_each(|classic| classic.on_sync_timeout(&mut self.cx)),
            Timer::Expiry | Timer::Hold(..) => {}
        }
    }

    /// Returns the next output. Call it after every input, until it returns `None`.
    pub(crate) fn poll_output(&mut self) -> Option<GroupOutput> {
        loop {
            // An append that exceeds the maximum batch size never reaches the log. It is failed here, and not when it
            // is issued, so that its completion handler does not run in the middle of the request handler that issued
            // it.
            while let Some(token) = self.cx.pop_oversized() {
                self.appended(self.cx.now, token, Err(ErrorCode::MessageTooLarge));
            }

            // Held heartbeats are checked once here, and not at each place that changes a group.
            self.recheck_holds();
            match self.cx.pop()? {
                // Share groups only: the record that announces a change of share state has been written
                // (`share/change.rs`). The coordinator sends this reply to itself, so the caller never sees it.
                GroupOutput::Reply { to, reply: Reply::ShareIntent(result) } => self.share_intent_stored(to.0, result),
                output => return Some(output),
            }
        }
    }

    /// Reports the result of a [`GroupOutput::Append`], and runs its continuation. `Ok` means that the records are
    /// durable: the high watermark has passed them, as with acks=all.
    ///
    /// The group may have been deleted or reloaded in the meantime, so it is looked up by its incarnation, a number
    /// that tells apart successive groups with the same id.
    pub(crate) fn appended(&mut self, now: Now, token: AppendToken, result: Result<(), ErrorCode>) {
        self.cx.now = now;
        let Some(PendingAppend { group: id, incarnation, then }) = self.cx.take_pending_append(token) else { return };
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
                    written.iter().for_each(|it| self.track_pending_offset(partition, producer_id, &id, &it.at));
                }

                // A transactional commit waits for transaction verification (KIP-890). If its topic was deleted
                // meanwhile, the tombstones for that topic's offsets precede the commit in the log, so its offsets need
                // tombstones of their own.
                let pending_offsets =
                    written.iter().filter(|_| producer_id.is_some() && result.is_ok()).map(|it| &it.at);
                let deleted_topic_offsets: Vec<_> =
                    pending_offsets.filter(|at| self.cx.image.topic(&at.topic).is_none()).cloned().collect();
                if let Some(group) = self.find_incarnation(&id, incarnation) {
                    group.on_committed(written, producer_id, result);
                }
                if let Some(group) = self.groups.get(&id).filter(|_| !deleted_topic_offsets.is_empty()) {
                    group.write_offset_tombstones(&mut self.cx, deleted_topic_offsets);
                }
                self.cx.reply(ticket, Reply::Commit(commit::committed(reply, result)));
            }
            Continuation::Modern { deferred } => {
                let group = self.groups.get_mut(&id).filter(|group| group.incarnation == incarnation);
                let result = match group {
                    Some(Group { kind: GroupKind::Modern(state), .. }) => {
                        state.persistence().on_stored(&id, token, result)
                    }
                    Some(_) | None => result,
                };
                deferred.into_iter().for_each(|deferred| deferred.complete(&mut self.cx, result));
            }
            Continuation::Assign { generation, assignment, .. } => {
                self.holds.mark_changed(&id);
                let group = self.groups.get_mut(&id).filter(|group| group.incarnation == incarnation);
                if let Some(group) = group.and_then(Group::classic_mut) {
                    group.on_assignment_stored(&mut self.cx, generation, &assignment, result);
                }
            }
            Continuation::ReplaceStatic(replaced) => {
                self.holds.mark_changed(&id);
                let group = self.groups.get_mut(&id).filter(|group| group.incarnation == incarnation);
                if let Some(group) = group.and_then(Group::classic_mut) {
                    group.on_replacement_stored(&mut self.cx, *replaced, result);
                }
            }
        }
    }

    /// Finds the incarnation that issued an append, even if it is being deleted.
    fn find_incarnation(&mut self, id: &GroupId, incarnation: Incarnation) -> Option<&mut Group> {
        match self.groups.get_mut(id).filter(|g| g.incarnation == incarnation) {
            Some(group) => Some(group),
            None => self.deleting.get_mut(&incarnation),
        }
    }

    /// Creates an Empty group. [`GroupCoordinator::check_active`] must have passed.
    #[expect(clippy::expect_used, reason = "an active group has a partition")]
    pub(super) fn new_group(&mut self, id: GroupId) -> Group {
        let partition = self.partition_of(&id).expect("check_active has found the group's partition");
        Group::new(id, self.next_incarnation(), partition, &self.cx.oversized_names).charged_to(&self.cx.offset_memory)
    }

    /// Checks that there is memory for a member to create the group. The group outlives its members until the next
    /// check for expired offsets, so it counts against the limit for offsets.
    pub(super) fn check_room_for_group(&mut self, id: &GroupId) -> Result<(), GroupError> {
        if self.groups.contains_key(id) || self.cx.offset_memory.has_room(Offsets::new(id).bytes()) {
            return Ok(());
        }
        self.cx.offset_memory.warn(self.cx.now.mono_ms, MemoryLimit::Offsets, "a new group was refused");
        let message = "groups and their offsets exceed group.offsets.bytes.max; delete unused groups, or raise it";
        Err(GroupError::new(ErrorCode::GroupMaxSizeReached, message))
    }

    /// Removes a group from the map, or creates it. The caller must insert it again.
    pub(super) fn take_or_create_group(&mut self, id: &GroupId) -> Group {
        self.groups.remove(id).unwrap_or_else(|| self.new_group(id.clone()))
    }

    pub(super) fn next_incarnation(&mut self) -> Incarnation {
        self.next_incarnation += 1;
        Incarnation(self.next_incarnation)
    }
}
