//! One member of a streams group, which is one stream thread of an application instance.

use super::tasks::{Role, Task, Tasks};
use crate::group::ids::{InstanceId, MemberId};
use crate::group::limits::{MEMBER_ID_COPIES, STREAMS_TASK_BYTES};
use crate::group::memory::{Charge, MemberMemory};
use crate::group::modern::MemberState;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Changelog offsets, summed per task.
pub(crate) type TaskOffsets = Arc<[(Task, i64)]>;

#[derive(Clone, Debug, Default)]
pub(crate) struct StreamsMember {
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) current: Arc<Current>,
    pub(crate) target: Arc<Tasks>,
    /// As last reported. Not persisted.
    pub(crate) offsets: TaskOffsets,
    /// As last reported. Not persisted.
    pub(crate) end_offsets: TaskOffsets,
    /// Its endpoint epoch may come from a previous coordinator, and equal ours by chance.
    pub(super) has_foreign_endpoints: bool,
    /// Its assigned tasks last changed together with its epoch, so a heartbeat with that epoch proves that it received
    /// them.
    pub(super) epoch_confirms_tasks: bool,
    pub(super) charge: Charge,
}

/// What a member declares about itself; one record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Metadata {
    pub(crate) instance: Option<InstanceId>,
    pub(crate) rack: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) topology_epoch: i32,
    /// Members of one process share a state directory.
    pub(crate) process: Arc<str>,
    /// `application.server`, for interactive queries.
    pub(crate) endpoint: Option<Endpoint>,
    pub(crate) tags: Arc<BTreeMap<String, String>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Endpoint {
    pub(crate) host: Arc<str>,
    pub(crate) port: u16,
}

/// A member's current assignment; one record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Current {
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) assigned: Tasks,
    /// What it must revoke and may still be running. A demoted task is active here and a standby in `assigned`.
    pub(crate) revoking: Tasks,
    /// The epoch in which it got each task. Invariant: exactly the active tasks of `assigned` and `revoking`.
    pub(crate) active_since: HashMap<Task, i32>,
}

impl StreamsMember {
    /// Estimated bytes in memory. Its target and assigned tasks are charged to the group, which knows their sum in
    /// advance.
    pub(super) fn bytes(&self, id: &MemberId) -> usize {
        let Metadata { instance, rack, client_id, process, endpoint, tags, .. } = &*self.metadata;
        let texts = [
            instance.as_ref().map(InstanceId::as_str),
            rack.as_deref(),
            Some(client_id),
            Some(process),
            endpoint.as_ref().map(|it| &*it.host),
        ];
        let entries = self.offsets.len() + self.end_offsets.len() + self.current.revoking.len() + tags.len();
        texts.into_iter().flatten().map(str::len).sum::<usize>()
            + tags.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>()
            + entries * STREAMS_TASK_BYTES
            + id.as_str().len() * MEMBER_ID_COPIES
    }

    pub(super) fn charge_to(&mut self, id: &MemberId, memory: &MemberMemory) {
        self.charge = memory.charge(self.bytes(id));
    }
}

impl Metadata {
    /// Whether the change from `before` raises the group epoch. The restart of a static member does not.
    pub(super) fn needs_assignment(&self, before: &Metadata) -> bool {
        match self.instance {
            None => self != before,
            Some(_) => {
                (self.topology_epoch, &self.rack, &self.process, &self.tags)
                    != (before.topology_epoch, &before.rack, &before.process, &before.tags)
            }
        }
    }
}

impl Current {
    pub(super) fn has_reached(&self, epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == epoch
    }

    /// Every task that the member may be running.
    pub(super) fn held(&self) -> impl Iterator<Item = (&Task, &Role)> {
        self.assigned.iter().chain(&self.revoking)
    }

    /// The tasks that belong in `active_since`.
    pub(super) fn actives(&self) -> impl Iterator<Item = &Task> {
        self.held().filter(|(_, role)| **role == Role::Active).map(|(task, _)| task)
    }

    /// Whether a member that reports `owned` runs nothing beyond its assignment. It may have missed a promotion.
    pub(super) fn covers(&self, owned: &Tasks) -> bool {
        owned.iter().all(|(task, role)| self.assigned.get(task).is_some_and(|it| it == role || *it == Role::Active))
    }
}
