//! Rebuilds a streams group from its records, which compaction may have left in any order.

use super::layout::Layout;
use super::member::Current;
use super::membership::restart_session;
use super::records::{self, ASSIGNMENT, CURRENT, GROUP, MEMBER, TARGET, TOPOLOGY};
use super::state::StreamsGroup;
use super::tasks::Role;
use super::topology::Topology;
use crate::group::effects::GroupContext;
use crate::group::ids::{GroupId, MemberId};
use crate::group::modern::records::ModernRecord;
use crate::group::modern::{INITIAL_EPOCH, Replay};
use protocol::btree::CollectBTree;
use protocol::messages::streams_group_records::*;
use protocol::{DecodeError, Reader};
use std::sync::Arc;

impl Replay for StreamsGroup {
    fn replay(&mut self, record: ModernRecord<'_>) -> Result<(), DecodeError> {
        let Some(value) = record.value else {
            self.take_member(&record.member);
            return Ok(());
        };

        let reader = &mut Reader::new(value);
        let version = reader.i16()?;
        match record.kind {
            GROUP => self.metadata = records::decode_group(&StreamsGroupMetadataValue::decode(reader, version)?),
            TOPOLOGY => {
                let value = StreamsGroupTopologyValue::decode(reader, version)?;
                self.topology = Some(Arc::new(Topology::new(&value)));
            }
            ASSIGNMENT => {
                let value = StreamsGroupTargetAssignmentMetadataValue::decode(reader, version)?;
                (self.assignment_epoch, self.assigned_wall_ms) = (value.assignment_epoch, value.assignment_timestamp);
            }
            MEMBER => {
                let value = StreamsGroupMemberMetadataValue::decode(reader, version)?;
                self.put_metadata(&record.member, Arc::new(records::decode_member(&value)));
            }
            TARGET => {
                let value = StreamsGroupTargetAssignmentMemberValue::decode(reader, version)?;
                self.members.entry(record.member).or_default().target = Arc::new(records::decode_target(&value));
            }
            CURRENT => {
                let value = StreamsGroupCurrentMemberAssignmentValue::decode(reader, version)?;
                self.replay_current(&record.member, records::decode_current(&value));
            }
            kind => unreachable!("{kind} is not a record of streams groups"),
        }
        Ok(())
    }

    /// All records were replayed. The first heartbeat finds out whether topics have changed meanwhile.
    fn finish_replay(&mut self, cx: &mut GroupContext, group: &GroupId) {
        self.metadata.epoch = self.metadata.epoch.max(self.assignment_epoch).max(INITIAL_EPOCH);
        self.layout = self.topology.as_ref().and_then(|it| Layout::derive(it, &cx.image).ok()).map(Arc::new);
        self.update_memory_charge(&cx.memory);

        self.members.values_mut().for_each(|member| member.has_foreign_endpoints = true);
        for id in self.members.keys() {
            restart_session(cx, group, id);
            self.watch_revocation(cx, group, id);
        }
    }
}

impl StreamsGroup {
    /// If two members have an active task, the later record is right: the append in which the first released it has
    /// failed.
    fn replay_current(&mut self, id: &MemberId, current: Current) {
        let holders = current.actives().flat_map(|task| self.other_holders(task, id));
        let outdated =
            holders.filter(|(_, role)| *role == Role::Active).map(|(holder, _)| holder.clone()).collect_set();
        for other in outdated {
            let mut rest = (*self.members[&other].current).clone();
            for tasks in [&mut rest.assigned, &mut rest.revoking] {
                tasks.retain(|task, role| *role != Role::Active || !current.active_since.contains_key(task));
            }
            rest.active_since.retain(|task, _| !current.active_since.contains_key(task));
            self.put_current(&other, rest);
        }

        self.put_current(id, current);
    }
}
