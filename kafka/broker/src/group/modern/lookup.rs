//! Access to a group's state by its concrete type.

use super::ModernGroup;
use crate::group::coordinator::Coordinator;
use crate::group::ids::GroupId;
use crate::group::state::GroupKind;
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

impl Coordinator {
    /// The state of a group that exists and is of type `G`.
    pub(in crate::group) fn modern_mut<G: ModernGroup>(&mut self, id: &GroupId) -> Option<&mut G> {
        self.groups.get_mut(id)?.kind.of_mut()
    }

    /// The state that a replayed record with a value applies to. After compaction any record may be the group's first, also
    /// behind its offsets.
    pub(in crate::group) fn replayed<G: ModernGroup>(
        &mut self,
        id: &GroupId,
        partition: i32,
        initial: fn() -> G,
    ) -> &mut G {
        let kind = &mut self.replayed_group(id, partition).kind;
        if kind.of::<G>().is_none() {
            *kind = GroupKind::Modern(Box::new(initial()));
        }
        kind.of_mut().unwrap_or_else(|| unreachable!("the group has just been given this type"))
    }

    /// Replays the tombstone of the epoch record, which ends a group of type `G`. Its offsets have their own tombstones.
    pub(in crate::group) fn replay_end<G: ModernGroup>(&mut self, id: &GroupId) {
        let Some(group) = self.groups.get_mut(id) else { return };
        group.kind.take::<G>();
        if matches!(group.kind, GroupKind::OffsetsOnly) && group.offsets.is_empty() {
            self.groups.remove(id);
        }
    }
}
