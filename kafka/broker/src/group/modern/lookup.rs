//! Access to a modern group's state by its concrete type, and how a group gets that state by conversion or replay.

use super::ModernGroup;
use super::records::ModernRecord;
use crate::group::coordinator::GroupCoordinator;
use crate::group::ids::GroupId;
use crate::group::records::{GroupRecord, group_tombstone};
use crate::group::state::GroupKind;
use protocol::{DecodeError, ErrorCode};
use std::any::Any;

impl GroupKind {
    pub(crate) fn modern(&self) -> Option<&dyn ModernGroup> {
        if let GroupKind::Modern(state) = self { Some(&**state) } else { None }
    }

    /// The state, if the group is of type `G`.
    pub(crate) fn of<G: ModernGroup>(&self) -> Option<&G> {
        (self.modern()? as &dyn Any).downcast_ref()
    }

    /// The state, if the group is of type `G`.
    pub(crate) fn of_mut<G: ModernGroup>(&mut self) -> Option<&mut G> {
        if let GroupKind::Modern(state) = self { (&mut **state as &mut dyn Any).downcast_mut() } else { None }
    }

    /// Takes the state out if the group is of type `G`. The group keeps its offsets.
    pub(crate) fn take<G: ModernGroup>(&mut self) -> Option<Box<G>> {
        self.of::<G>()?;
        let GroupKind::Modern(state) = std::mem::replace(self, GroupKind::OffsetsOnly) else { return None };
        (state as Box<dyn Any>).downcast().ok()
    }
}

impl GroupCoordinator {
    /// The state of a group that exists and is of type `G`.
    pub(in crate::group) fn modern_mut<G: ModernGroup>(&mut self, id: &GroupId) -> Option<&mut G> {
        self.groups.get_mut(id)?.kind.of_mut()
    }

    /// Creates a group with this state, or converts a classic group, which keeps its offsets. Returns the records to
    /// append.
    pub(in crate::group) fn create_or_replace_group(
        &mut self,
        id: &GroupId,
        state: Box<dyn ModernGroup>,
    ) -> Vec<GroupRecord> {
        let records = if self.groups.contains_key(id) { vec![group_tombstone(id)] } else { Vec::new() };
        let mut group = self.take_or_create_group(id);
        assert!(group.kind.modern().is_none(), "a modern group is never converted to another modern type");
        if let Some(classic) = group.classic_mut() {
            classic.tear_down(&mut self.cx, ErrorCode::RebalanceInProgress);
        }
        group.kind = GroupKind::Modern(state);
        self.groups.insert(group.id.clone(), group);
        records
    }

    /// Replays a record of a group of type `G`. After compaction, any record may be the group's first, and its offsets
    /// may precede it.
    pub(in crate::group) fn replay_modern<G: ModernGroup>(
        &mut self,
        partition: i32,
        record: ModernRecord<'_>,
        initial: fn() -> G,
    ) -> Result<(), DecodeError> {
        let id = record.group.clone();
        if record.ends_group {
            self.replay_end::<G>(&id);
        } else if let Some(state) = self.modern_mut::<G>(&id) {
            state.replay(record)?;
        } else if record.value.is_some() {
            let mut state = initial();
            state.replay(record)?;
            self.replayed_group(&id, partition).kind = GroupKind::Modern(Box::new(state));
        }
        Ok(())
    }

    /// Replays the tombstone of the epoch record, which ends a group of type `G`. Its offsets have their own
    /// tombstones.
    fn replay_end<G: ModernGroup>(&mut self, id: &GroupId) {
        let Some(group) = self.groups.get_mut(id) else { return };
        group.kind.take::<G>();
        if matches!(group.kind, GroupKind::OffsetsOnly) && group.offsets.is_empty() {
            self.groups.remove(id);
        }
    }
}
