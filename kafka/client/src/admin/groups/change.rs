//! Changes to groups: committing offsets, deleting offsets and deleting groups.

use super::plan::PartitionKey;
use crate::{Client, CoordinatorKind, Error, grouped};
use protocol::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_delete::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use protocol::messages::{DeleteGroupsRequest, OffsetCommitRequest, OffsetDeleteRequest};
use std::collections::BTreeMap;

/// Commits offsets for a group without members.
pub fn commit(client: &mut Client, id: &str, offsets: &[(PartitionKey, i64)]) -> Result<(), Error> {
    commit_with_metadata(client, id, offsets.iter().map(|(place, offset)| (place, *offset, "")))
}

/// Like [`commit`], with a metadata string for each offset.
pub fn commit_with_metadata<'a>(
    client: &mut Client,
    id: &str,
    offsets: impl Iterator<Item = (&'a PartitionKey, i64, &'a str)>,
) -> Result<(), Error> {
    let request = commit_request(id, offsets);
    client.request_coordinator(CoordinatorKind::Group, id, &request, |response| {
        for topic in &response.topics {
            for partition in &topic.partitions {
                let what = || format!("group `{id}`, {}-{}", topic.name, partition.partition_index);
                Error::check(partition.error_code, None, what)?;
            }
        }
        Ok(())
    })
}

/// Builds a commit from outside the group. A member adds its member id and generation.
pub(crate) fn commit_request<'a, 'o: 'a>(
    id: &'a str,
    offsets: impl Iterator<Item = (&'o PartitionKey, i64, &'o str)>,
) -> OffsetCommitRequest<'a> {
    let rows = offsets.map(|((topic, partition), offset, metadata)| {
        let row = OffsetCommitRequestPartition {
            partition_index: *partition,
            committed_offset: offset,
            committed_metadata: Some(metadata.into()),
            ..Default::default()
        };
        (topic.as_str(), row)
    });
    let topic = |(name, partitions): (&'a str, _)| OffsetCommitRequestTopic {
        name: name.into(),
        partitions,
        ..Default::default()
    };
    OffsetCommitRequest {
        group_id: id.into(),
        topics: grouped(rows).into_iter().map(topic).collect(),
        ..Default::default()
    }
}

/// Deletes a group's committed offsets for these partitions. Returns a result for each, or an error for the whole
/// group.
pub fn delete_offsets(
    client: &mut Client,
    id: &str,
    places: &[PartitionKey],
) -> Result<BTreeMap<PartitionKey, Result<(), Error>>, Error> {
    let topics = grouped(
        places.iter().map(|(topic, index)| (topic.as_str(), OffsetDeleteRequestPartition { partition_index: *index })),
    );
    let topics =
        topics.into_iter().map(|(name, partitions)| OffsetDeleteRequestTopic { name: name.into(), partitions });
    let request = OffsetDeleteRequest { group_id: id.into(), topics: topics.collect() };
    client.request_coordinator(CoordinatorKind::Group, id, &request, |response| {
        Error::check(response.error_code, None, || format!("group `{id}`"))?;
        let mut outcome = BTreeMap::new();
        for topic in &response.topics {
            for row in &topic.partitions {
                let what = || format!("{}-{}", topic.name, row.partition_index);
                let place = (topic.name.to_string(), row.partition_index);
                outcome.insert(place, Error::check(row.error_code, None, what));
            }
        }
        Ok(outcome)
    })
}

/// Deletes a group with its offsets.
pub fn delete(client: &mut Client, id: &str) -> Result<(), Error> {
    let request = DeleteGroupsRequest { groups_names: vec![id.into()] };
    client.request_coordinator(CoordinatorKind::Group, id, &request, |response| {
        response
            .results
            .iter()
            .try_for_each(|row| Error::check(row.error_code, None, || format!("group `{}`", row.group_id)))
    })
}
