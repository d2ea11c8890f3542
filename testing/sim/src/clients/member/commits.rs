//! A member's committed offsets: where it starts, how far it has got, and commits that must be fenced.

use super::Member;
use crate::actor::Actor;
use crate::checks::{Checked, Violation, ensure};
use protocol::ErrorCode;
use protocol::messages::offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestTopic};
use std::collections::BTreeMap;

/// Offsets by partition index.
type Offsets = BTreeMap<i32, i64>;

impl Member {
    pub(super) async fn fetch_offsets(&mut self, me: &mut Actor) -> Checked {
        let topics = Some(vec![OffsetFetchRequestTopic {
            name: self.topic.clone().into(),
            partition_indexes: self.partitions(),
        }]);
        let request = OffsetFetchRequest { group_id: self.group.clone().into(), topics, ..Default::default() };
        let known = me.scene.group(&self.group).acknowledged.clone();
        let Some(reply) = self.call(me, 5, &request).await? else { return Ok(()) };
        let response = reply.read();
        let results = response.topics.iter().flat_map(|topic| &topic.partitions);
        let code = results.clone().map(|it| it.error_code).find(|code| *code != 0).unwrap_or(response.error_code);
        if !self.handle_code(me, code)? || !me.scene.exists(self.key(0)) {
            return Ok(());
        }

        for result in results {
            let (key, got) = (self.key(result.partition_index), result.committed_offset);
            let acknowledged = *self.sent_at.and(known.get(&key)).unwrap_or(&-1);
            let issued = *me.scene.group(&self.group).issued.get(&key).unwrap_or(&-1);
            let (group, at) = (self.group.clone(), me.scene.log(key).place());
            ensure!(
                (acknowledged..=issued).contains(&got),
                Violation::OffsetWentBack { group, at, acknowledged, issued, got }
            );
            self.positions.insert(key.index, Some(got.max(me.scene.log(key).start)));
        }
        Ok(())
    }

    /// The positions that would advance the group's offsets.
    pub(super) fn uncommitted(&self, me: &Actor) -> Offsets {
        let group = me.scene.group(&self.group);
        let advances = |(index, position): &(i32, i64)| {
            let key = self.key(*index);
            Some(position) > group.acknowledged.get(&key) && Some(position) >= group.issued.get(&key)
        };
        self.positions.iter().filter_map(|(index, position)| Some((*index, (*position)?))).filter(advances).collect()
    }

    /// Commits in the previous generation, or a partition that has another owner now, as if the request had been
    /// delayed.
    pub(super) async fn commit_as_zombie(&mut self, me: &mut Actor, epoch: i32) -> Checked {
        let stale = if self.is_modern {
            self.revoked.filter(|(index, _)| {
                !self.positions.contains_key(index) && me.scene.group(&self.group).was_passed_on(*index, &self.id)
            })
        } else {
            self.partitions().pop().map(|index| (index, epoch - 1))
        };
        match stale.filter(|(_, old)| (1..epoch).contains(old)) {
            Some((index, old)) => self.commit(me, old, &[(index, 0)].into()).await,
            None => Ok(()),
        }
    }

    pub(super) async fn commit(&mut self, me: &mut Actor, epoch: i32, offsets: &Offsets) -> Checked {
        let is_zombie = self.epoch != Some(epoch);
        let current = me.scene.group(&self.group).generation.max(self.epoch.unwrap_or(0));
        if !is_zombie {
            me.scene
                .group(&self.group)
                .issued
                .extend(offsets.iter().map(|(index, offset)| (self.key(*index), *offset)));
        }

        let partitions = Vec::from_iter(offsets.iter().map(|(&partition_index, &committed_offset)| {
            OffsetCommitRequestPartition { partition_index, committed_offset, ..Default::default() }
        }));
        let request = OffsetCommitRequest {
            group_id: self.group.clone().into(),
            generation_id_or_member_epoch: epoch,
            member_id: self.id.clone().into(),
            topics: vec![OffsetCommitRequestTopic {
                name: self.topic.clone().into(),
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        let (version, fenced) = if self.is_modern {
            (9, ErrorCode::StaleMemberEpoch)
        } else {
            (if self.is_old { 1 } else { 7 }, ErrorCode::IllegalGeneration)
        };
        let Some(reply) = self.call(me, version, &request).await? else { return Ok(()) };

        for result in &reply.read().topics[0].partitions {
            if (is_zombie && result.error_code == fenced.code()) || !self.handle_code(me, result.error_code)? {
                break;
            }
            ensure!(epoch >= current, Violation::Zombie { group: self.group.clone(), old: epoch, current });
            let mut group = me.scene.group(&self.group);
            let acknowledged = group.acknowledged.entry(self.key(result.partition_index)).or_default();
            *acknowledged = offsets[&result.partition_index].max(*acknowledged);
        }
        Ok(())
    }
}
