//! Operations on consumer, share and streams groups alike. A share group's start offsets take the place of committed
//! offsets.

use super::plan::PartitionKey;
use super::read::{self, Committed, Group, Kind, Listed, Member};
use super::{change, share, streams};
use crate::{Client, Error};
use protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, ListGroupsRequest, ShareGroupDescribeRequest,
    StreamsGroupDescribeRequest,
};
use protocol::{ErrorCode, Str};
use std::collections::BTreeMap;

/// All groups that consume topics, so not those of Kafka Connect's workers, for example.
pub fn list(client: &mut Client) -> Result<Vec<Listed>, Error> {
    let mut groups = read::list_all(client, &[], &[])?;
    groups.retain(|group| group.consumes_as().is_some());
    Ok(groups)
}

/// A group with its members.
///
/// # Errors
/// `GROUP_ID_NOT_FOUND` if it does not exist.
pub fn describe(client: &mut Client, id: &str) -> Result<Group, Error> {
    let not_found = match read::describe(client, id) {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => error,
        described => return described,
    };
    if let Some(group) = if_of_this_type(share::describe(client, id))? {
        return Ok(group);
    }
    if_of_this_type(streams::describe(client, id).map(|it| it.group))?.ok_or(not_found)
}

fn if_of_this_type(described: Result<Group, Error>) -> Result<Option<Group>, Error> {
    use ErrorCode::{GroupIdNotFound, InvalidGroupId, UnsupportedVersion};
    match described {
        Err(
            Error::NotServed { .. }
            | Error::Refused { code: GroupIdNotFound | InvalidGroupId | UnsupportedVersion, .. },
        ) => Ok(None),
        described => described.map(Some),
    }
}

/// Lists the groups that one broker coordinates, and calls `visit` with the group id for each member that consumes
/// topics.
///
/// For monitoring: it does not retry, and ignores error codes, so that one failing group does not hide the others.
/// A request describes up to `batch_size` groups, which must be positive.
pub fn members_on(
    client: &mut Client,
    broker: i32,
    batch_size: usize,
    mut visit: impl FnMut(&str, Member),
) -> Result<Vec<Listed>, Error> {
    let listed = read::listed_in(&client.broker(broker, &ListGroupsRequest::default())?.read());
    let active = |is_wanted: fn(&Listed) -> bool| {
        Vec::from_iter(listed.iter().filter(|it| it.state != "Empty" && is_wanted(it)).map(|it| Str::from(&it.id)))
    };

    for ids in active(|it| it.protocol == "consumer" && !it.kind.eq_ignore_ascii_case("consumer")).chunks(batch_size) {
        let request = DescribeGroupsRequest { groups: ids.to_vec(), ..Default::default() };
        for group in client.broker(broker, &request)?.read().groups {
            group.members.iter().for_each(|it| visit(&group.group_id, read::classic_member(it)));
        }
    }
    for ids in active(|it| it.protocol == "consumer" && it.kind.eq_ignore_ascii_case("consumer")).chunks(batch_size) {
        let request = ConsumerGroupDescribeRequest { group_ids: ids.to_vec(), ..Default::default() };
        for group in client.broker(broker, &request)?.read().groups {
            group.members.iter().for_each(|it| visit(&group.group_id, read::consumer_member(it)));
        }
    }
    for ids in active(|it| it.kind.eq_ignore_ascii_case("share")).chunks(batch_size) {
        let request = ShareGroupDescribeRequest { group_ids: ids.to_vec(), ..Default::default() };
        for group in client.broker(broker, &request)?.read().groups {
            share::members(&group).into_iter().for_each(|it| visit(&group.group_id, it));
        }
    }
    for ids in active(|it| it.kind.eq_ignore_ascii_case("streams")).chunks(batch_size) {
        let request = StreamsGroupDescribeRequest { group_ids: ids.to_vec(), ..Default::default() };
        for group in client.broker(broker, &request)?.read().groups {
            streams::members(&group).into_iter().for_each(|it| visit(&group.group_id, it));
        }
    }
    Ok(listed)
}

/// A group's type. A missing group counts as classic, since a commit creates one.
pub fn kind(client: &mut Client, id: &str) -> Result<Kind, Error> {
    Ok(super::if_found(describe(client, id))?.map_or(Kind::Classic, |group| group.kind))
}

/// The offsets at which a group resumes.
pub fn offsets(client: &mut Client, kind: Kind, id: &str) -> Result<BTreeMap<PartitionKey, Committed>, Error> {
    if kind != Kind::Share {
        return read::committed(client, id);
    }
    let mut offsets = BTreeMap::new();
    for (place, start) in share::offsets(client, id)? {
        offsets.extend(start?.map(|start| (place, start.into())));
    }
    Ok(offsets)
}

/// Sets the offsets at which a group without members resumes.
pub fn set_offsets(client: &mut Client, kind: Kind, id: &str, offsets: &[(PartitionKey, i64)]) -> Result<(), Error> {
    if kind == Kind::Share { share::alter_offsets(client, id, offsets) } else { change::commit(client, id, offsets) }
}
