//! Loads and unloads partitions of `__consumer_offsets`, and rebuilds groups from their records.

use super::classic::state::ClassicGroup;
use super::consumer::state::ConsumerGroup;
use super::coordinator::GroupCoordinator;
use super::ids::GroupId;
use super::modern::{PersistenceState, cancel_timers};
use super::records::{self, DecodedRecord};
use super::share::state::ShareGroup;
use super::state::{Group, GroupKind};
use super::streams::state::StreamsGroup;
use super::timers::Timer;
use crate::Now;
use crate::coordinator::LoadState;
use protocol::{DecodeError, ErrorCode};

impl GroupCoordinator {
    /// Sets the partition count of `__consumer_offsets`, which is 0 while that topic does not exist.
    pub(crate) fn set_partition_count(&mut self, count: i32) {
        self.partition_count = count;
    }

    /// Starts to load a partition. The caller passes each record to [`GroupCoordinator::replay`], and then calls
    /// [`GroupCoordinator::finish_load`].
    pub(crate) fn begin_load(&mut self, partition: i32) {
        let early = marks::injected_bug!("broker: serve groups while they load");
        self.partitions.insert(partition, if early { LoadState::Active } else { LoadState::Loading });
    }

    /// Applies one record of a loading partition. Records must come in log order.
    ///
    /// Fails without changing anything if the record cannot be decoded.
    pub(crate) fn replay(&mut self, partition: i32, key: &[u8], value: Option<&[u8]>) -> Result<(), DecodeError> {
        match records::decode(key, value)? {
            DecodedRecord::Offset { .. } if marks::injected_bug!("broker: forget committed offsets at startup") => {}
            DecodedRecord::Offset { group, at, committed: Some(committed) } => {
                self.replayed_group(&group, partition).offsets.restore(at, committed);
            }
            DecodedRecord::Offset { group, at, committed: None } => {
                if let Some(group) = self.groups.get_mut(&group) {
                    group.offsets.delete(&at);
                }
            }
            DecodedRecord::Group { group, value: Some(value) } => {
                let group = self.replayed_group(&group, partition);
                group.kind = GroupKind::Classic(Box::new(ClassicGroup::restored(group, &value)));
            }
            DecodedRecord::Group { group, value: None } => self.replay_tombstone(&group, partition),
            DecodedRecord::Share(record) => self.replay_modern(partition, record, ShareGroup::initial)?,
            DecodedRecord::Consumer(record) => self.replay_modern(partition, record, ConsumerGroup::initial)?,
            DecodedRecord::Streams(record) => self.replay_modern(partition, record, StreamsGroup::initial)?,
            DecodedRecord::Foreign { kind } => tracing::debug!(kind, "skipped a record of an unknown type"),
        }
        Ok(())
    }

    pub(super) fn replayed_group(&mut self, id: &GroupId, partition: i32) -> &mut Group {
        let incarnation = self.next_incarnation();
        let new = || {
            Group::new(id.clone(), incarnation, partition, &self.cx.oversized_names).charged_to(&self.cx.offset_memory)
        };
        self.groups.entry(id.clone()).or_insert_with(new)
    }

    /// Replays the tombstone of a classic group. Its offsets stay: they have their own tombstones, and survive a
    /// conversion.
    fn replay_tombstone(&mut self, id: &GroupId, partition: i32) {
        let Some(old) = self.groups.remove(id) else { return };
        if !old.offsets.is_empty() {
            self.replayed_group(id, partition).offsets = old.offsets;
        }
    }

    /// Completes the load of a partition: its groups are served, and their members' sessions restart.
    pub(crate) fn finish_load(&mut self, now: Now, partition: i32) {
        self.cx.now = now;
        self.partitions.insert(partition, LoadState::Active);
        self.drop_topics_deleted_during_load(partition);
        for group in self.groups.values_mut().filter(|g| g.partition == partition) {
            group.charge_all_to(&self.cx.memory);
            match &mut group.kind {
                GroupKind::OffsetsOnly => {}
                GroupKind::Classic(classic) => classic.finish_replay(&mut self.cx),
                GroupKind::Modern(state) => {
                    *state.persistence() = PersistenceState::default();
                    state.finish_replay(&mut self.cx, &group.id);
                }
            }
        }
    }

    /// Drops the groups of a partition that has moved or was deleted. Waiting members get NOT_COORDINATOR.
    pub(crate) fn unload(&mut self, now: Now, partition: i32) {
        self.cx.now = now;
        self.partitions.remove(&partition);
        self.topics_deleted_during_load.remove(&partition);
        self.pending_transactional_offsets.retain(|(of, _), _| *of != partition);
        let gone = self.groups.extract_if(|_, group| group.partition == partition);
        for (id, group) in gone.collect::<Vec<_>>() {
            self.holds.mark_changed(&id);
            for timer in [Timer::Join(id.clone()), Timer::Sync(id.clone()), Timer::Assign(id.clone())] {
                self.cx.timers.cancel(timer);
            }
            match group.kind {
                GroupKind::OffsetsOnly => {}
                GroupKind::Classic(mut classic) => classic.tear_down(&mut self.cx, ErrorCode::NotCoordinator),
                GroupKind::Modern(state) => {
                    state.member_ids().for_each(|member| cancel_timers(&mut self.cx, &id, member));
                }
            }
        }
    }

    /// Unloads all partitions, because `__consumer_offsets` was deleted.
    pub(crate) fn unload_all(&mut self, now: Now) {
        for partition in self.partitions.keys().copied().collect::<Vec<_>>() {
            self.unload(now, partition);
        }
    }

    /// Checks that a partition is on this shard, and has finished loading.
    pub(crate) fn check_partition(&self, partition: Option<i32>) -> Result<(), ErrorCode> {
        partition.and_then(|partition| self.partitions.get(&partition)).ok_or(ErrorCode::NotCoordinator)?.check()
    }
}
