//! Rebuilds share groups from their records.

use super::records::{self, ASSIGNMENT_EPOCH, CURRENT, EPOCH, MEMBER, TARGET, TOPICS};
use super::state::{ShareGroup, restart_session};
use crate::group::effects::GroupContext;
use crate::group::ids::GroupId;
use crate::group::modern::Replay;
use crate::group::modern::records::ModernRecord;
use protocol::messages::share_group_records::*;
use protocol::{DecodeError, Reader};

impl Replay for ShareGroup {
    /// After compaction, any of a member's records may come first.
    fn replay(&mut self, record: ModernRecord<'_>) -> Result<(), DecodeError> {
        let Some(value) = record.value else {
            // Any other tombstone precedes that of its member or of the group, which implies it.
            if record.kind == MEMBER {
                self.members.remove(&record.member);
            }
            return Ok(());
        };

        let reader = &mut Reader::new(value);
        let version = reader.i16()?;
        match record.kind {
            EPOCH => {
                let value = ShareGroupMetadataValue::decode(reader, version)?;
                (self.epoch, self.metadata_hash) = (value.epoch, value.metadata_hash);
            }
            ASSIGNMENT_EPOCH => {
                let value = ShareGroupTargetAssignmentMetadataValue::decode(reader, version)?;
                (self.assignment_epoch, self.assigned_wall_ms) = (value.assignment_epoch, value.assignment_timestamp);
            }
            MEMBER => {
                let value = ShareGroupMemberMetadataValue::decode(reader, version)?;
                self.members.entry(record.member).or_default().metadata = records::decode_member(&value);
            }
            TARGET => {
                let value = ShareGroupTargetAssignmentMemberValue::decode(reader, version)?;
                self.members.entry(record.member).or_default().target = records::decode_target(value);
            }
            CURRENT => {
                let value = ShareGroupCurrentMemberAssignmentValue::decode(reader, version)?;
                self.members.entry(record.member).or_default().current = records::decode_current(value);
            }
            TOPICS => {
                self.topics = records::decode_topics(ShareGroupStatePartitionMetadataValue::decode(reader, version)?)
            }
            kind => unreachable!("{kind} is not a record of share groups"),
        }
        Ok(())
    }

    fn finish_replay(&mut self, cx: &mut GroupContext, group: &GroupId) {
        self.assignment_epoch = self.assignment_epoch.min(self.epoch);
        self.update_memory_charge(cx, group);
        self.members.keys().for_each(|id| restart_session(cx, group, id));
    }
}
