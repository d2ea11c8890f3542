//! Commits and deletes the offsets of groups without members, and reads them back from whichever node coordinates them
//! then.

use crate::actor::{Actor, LONG_REQUEST_TIMEOUT_MS};
use crate::checks::{Checked, Violation, ensure};
use broker::PartitionKey;
use protocol::ErrorCode;
use protocol::messages::DeleteGroupsRequest;
use protocol::messages::offset_delete::{OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug)]
enum Change {
    Commit(PartitionKey, i64),
    Delete(PartitionKey),
    DeleteGroup,
}

struct Offsets {
    group: &'static str,
    acknowledged: BTreeMap<PartitionKey, i64>,
    /// It is retried until it succeeds, and may have taken effect already.
    pending: Option<Change>,
}

pub(crate) async fn commit_and_delete(mut me: Actor) -> Checked {
    me.request_timeout_ms = LONG_REQUEST_TIMEOUT_MS;
    let mut groups =
        Vec::from(["l0", "l1"].map(|group| Offsets { group, acknowledged: BTreeMap::new(), pending: None }));
    while !groups.is_empty() {
        me.sleep_about(150).await;
        let (at, is_last) = (me.rng.below(groups.len() as u64) as usize, me.scene.fault_free_since.get().is_some());
        let Some(to) = me.find_coordinator(groups[at].group, 0).await? else { continue };
        if groups[at].verify(&mut me, to).await? && is_last && groups[at].pending.is_none() {
            groups.remove(at);
        } else {
            groups[at].change(&mut me, to).await?;
        }
    }
    Ok(())
}

/// Sends an OffsetFetch for one partition. `None` after an error.
pub(crate) async fn fetch_one(me: &mut Actor, to: i32, request: &OffsetFetchRequest<'_>) -> Checked<Option<i64>> {
    let Some(reply) = me.call(to, 7, request).await? else { return Ok(None) };
    let response = reply.read();
    let found = response.topics.first().and_then(|topic| topic.partitions.first());
    Ok(found.filter(|it| response.error_code == 0 && it.error_code == 0).map(|it| it.committed_offset))
}

impl Change {
    fn apply(self, offsets: &mut BTreeMap<PartitionKey, i64>) {
        match self {
            Change::Commit(key, offset) => _ = offsets.insert(key, offset),
            Change::Delete(key) => _ = offsets.remove(&key),
            Change::DeleteGroup => offsets.clear(),
        }
    }
}

impl Offsets {
    async fn change(&mut self, me: &mut Actor, to: i32) -> Checked {
        let (key, is_retry) = (me.pick(&me.scene.named_partitions()), self.pending.is_some());
        let change = *self.pending.get_or_insert(match me.rng.below(16) {
            0 => Change::DeleteGroup,
            1..4 => Change::Delete(key),
            _ => Change::Commit(key, me.rng.below(1 << 20) as i64),
        });
        let key = if let Change::Commit(key, _) | Change::Delete(key) = change { key } else { key };
        let topic = me.scene.log(key).topic.clone();
        let (is_commit, coordinates) = (matches!(change, Change::Commit(..)), me.scene.coordinates(to, self.group));
        if !is_commit {
            change.apply(&mut me.scene.group(self.group).acknowledged);
        }

        let code = match change {
            Change::Commit(_, offset) => {
                let reply = me.call(to, 8, &requests::offset_commit(self.group, &topic, key.index, offset)).await?;
                reply.map(|it| it.read().topics[0].partitions[0].error_code)
            }
            Change::Delete(_) => {
                let partitions = vec![OffsetDeleteRequestPartition { partition_index: key.index }];
                let topics = vec![OffsetDeleteRequestTopic { name: topic.into(), partitions }];
                let reply = me.call(to, 0, &OffsetDeleteRequest { group_id: self.group.into(), topics }).await?;
                let response = reply.as_ref().map(|it| it.read());
                response
                    .map(|it| if it.error_code == 0 { it.topics[0].partitions[0].error_code } else { it.error_code })
            }
            Change::DeleteGroup => {
                let reply = me.call(to, 2, &DeleteGroupsRequest { groups_names: vec![self.group.into()] }).await?;
                reply.map(|it| it.read().results[0].error_code)
            }
        };
        // A deposed coordinator may find nothing to delete.
        let Some(code) = code.filter(|_| is_commit || coordinates) else { return Ok(()) };
        tracing::info!("{change:?} of {} at node {to}: {code}", self.group);

        // Offsets are deleted with their topic.
        self.acknowledged.retain(|key, _| me.scene.exists(*key));
        let is_done = match ErrorCode::try_from(code) {
            Ok(ErrorCode::GroupIdNotFound) => !is_commit && (is_retry || self.acknowledged.is_empty()),
            Ok(ErrorCode::UnknownTopicOrPartition) => !me.scene.exists(key),
            _ => false,
        };
        if is_done || me.succeeded(code)? {
            change.apply(&mut self.acknowledged);
            me.scene.group(self.group).acknowledged.clone_from(&self.acknowledged);
            self.pending = None;
        }
        Ok(())
    }

    /// False if the node does not respond as the coordinator.
    async fn verify(&self, me: &mut Actor, to: i32) -> Checked<bool> {
        let groups = vec![OffsetFetchRequestGroup { group_id: self.group.into(), topics: None, ..Default::default() }];
        let coordinates = me.scene.coordinates(to, self.group);
        let Some(reply) = me.call(to, 8, &OffsetFetchRequest { groups, ..Default::default() }).await? else {
            return Ok(false);
        };
        let response = &reply.read().groups[0];
        if !me.succeeded(response.error_code)? || !coordinates {
            return Ok(false);
        }

        let mut changed = self.acknowledged.clone();
        self.pending.iter().for_each(|change| change.apply(&mut changed));
        for key in me.scene.named_partitions() {
            let at = me.scene.log(key).place();
            let mut partitions = response.topics.iter().filter(|it| *it.name == *at.0).flat_map(|it| &it.partitions);
            let got = partitions
                .find(|it| it.partition_index == key.index)
                .map(|it| it.committed_offset)
                .filter(|it| *it >= 0);
            let known = vec![self.acknowledged.get(&key).copied(), changed.get(&key).copied()];
            ensure!(known.contains(&got), Violation::OffsetMismatch { group: self.group.to_owned(), at, known, got });
        }
        Ok(true)
    }
}
