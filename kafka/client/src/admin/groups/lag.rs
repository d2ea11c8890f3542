//! A group's committed offsets and consumer lag, by partition.

use super::plan::PartitionKey;
use super::read::{self, Committed, Group, Kind, Member};
use super::{reset, share};
use crate::{Client, Error, Isolation, OffsetSpec};
use protocol::btree::CollectBTree;
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// A partition that has a committed offset, or is assigned to a member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Row {
    pub place: PartitionKey,
    pub committed: Option<Committed>,
    pub end: Option<i64>,
    /// Its index in the group's members. None in a share group, whose partitions have no single owner.
    pub member: Option<usize>,
    /// A share group's lag, which excludes records that were acknowledged out of order.
    share_lag: Option<i64>,
}

impl Row {
    /// The consumer lag, if it is known.
    pub fn lag(&self) -> Option<i64> {
        self.share_lag.or_else(|| Some(self.end? - self.committed.as_ref()?.offset))
    }
}

/// The rows in the order of Kafka's tool: members with the most partitions first, and unassigned partitions last.
pub fn of_group(client: &mut Client, group: &Group) -> Result<Vec<Row>, Error> {
    if group.kind == Kind::Share {
        return of_share_group(client, &group.id);
    }
    let committed = read::committed(client, &group.id)?;
    let places: BTreeSet<PartitionKey> =
        committed.keys().cloned().chain(group.members.iter().flat_map(|member| member.assigned.clone())).collect_set();
    let places: Vec<PartitionKey> = places.into_iter().collect();
    let ends = ends(client, &places)?;
    Ok(rows(&group.members, &committed, &ends))
}

/// A partition whose state is unavailable has neither offsets nor lag.
fn of_share_group(client: &mut Client, id: &str) -> Result<Vec<Row>, Error> {
    let offsets = share::offsets(client, id)?;
    let ends = ends(client, &Vec::from_iter(offsets.keys().cloned()))?;
    let rows = offsets.into_iter().map(|(place, start)| {
        let end = ends.get(&place).copied().filter(|_| start.is_ok());
        let start = start.ok().flatten();
        Row { place, committed: start.map(Into::into), end, member: None, share_lag: start.and_then(|it| it.lag) }
    });
    Ok(rows.collect())
}

/// The latest offsets. Omits partitions that were deleted or have no leader.
pub fn ends(client: &mut Client, places: &[PartitionKey]) -> Result<BTreeMap<PartitionKey, i64>, Error> {
    let cluster = reset::cluster_of(client, places)?;
    let partitions = Vec::from_iter(places.iter().map(|(topic, partition)| (topic.as_str(), *partition)));
    client.offsets(&cluster, &partitions, OffsetSpec::Latest, Isolation::ReadUncommitted)
}

fn rows(
    members: &[Member],
    committed: &BTreeMap<PartitionKey, Committed>,
    ends: &BTreeMap<PartitionKey, i64>,
) -> Vec<Row> {
    let row = |place: &PartitionKey, member| Row {
        place: place.clone(),
        committed: committed.get(place).cloned(),
        end: ends.get(place).copied(),
        member,
        share_lag: None,
    };
    let mut busy: Vec<usize> = (0..members.len()).filter(|&at| !members[at].assigned.is_empty()).collect();
    crate::sort::by_key(&mut busy, |&at| std::cmp::Reverse(members[at].assigned.len()));
    let mut rows = Vec::new();
    for at in busy {
        let mut places = members[at].assigned.clone();
        crate::sort::by_key(&mut places, |(_, partition)| *partition);
        rows.extend(places.iter().map(|place| row(place, Some(at))));
    }
    let held: HashSet<&PartitionKey> = members.iter().flat_map(|member| &member.assigned).collect();
    let mut unassigned: Vec<&PartitionKey> = committed.keys().filter(|place| !held.contains(place)).collect();
    crate::sort::by_key(&mut unassigned, |(_, partition)| *partition);
    rows.extend(unassigned.into_iter().map(|place| row(place, None)));
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_with_more_partitions_come_first_and_unassigned_partitions_last() {
        let member = |id: &str, assigned: &[i32]| Member {
            id: id.to_owned(),
            assigned: assigned.iter().map(|&partition| ("t".to_owned(), partition)).collect(),
            ..Member::default()
        };
        let members = [member("a", &[3]), member("b", &[]), member("c", &[2, 1])];
        let at = |offset| Committed { offset, leader_epoch: None, metadata: String::new() };
        let committed = [(0, 5), (1, 7)].map(|(partition, offset)| (("t".to_owned(), partition), at(offset)));
        let ends = [(0, 9), (1, 7), (2, 4)].map(|(partition, end)| (("t".to_owned(), partition), end));
        let rows = rows(&members, &committed.into(), &ends.into());
        let seen: Vec<_> = rows.iter().map(|row| (row.place.1, row.member, row.lag())).collect();
        assert_eq!(seen, [(1, Some(2), Some(0)), (2, Some(2), None), (3, Some(0), None), (0, None, Some(4))]);
    }
}
