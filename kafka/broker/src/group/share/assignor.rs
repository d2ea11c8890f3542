//! The `simple` assignor. Topics with the same subscribers form a pool. In a pool of M members and P partitions, every
//! partition gets ⌈M / P⌉ members, and the members' counts differ by at most one. Within those limits members keep what
//! they have.

use crate::group::consumer::partitions::{self, PartitionSet};
use protocol::Uuid;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const NAME: &str = "simple";

/// Has at least one partition and one subscriber.
pub(super) struct Topic<'a> {
    pub(super) id: Uuid,
    pub(super) partitions: &'a BTreeSet<i32>,
    /// Indexes of members, ascending.
    pub(super) subscribers: Vec<usize>,
}

/// The next target of each member. `topics` are sorted by id.
pub(super) fn assign(topics: &[Topic<'_>], before: &[&PartitionSet]) -> Vec<PartitionSet> {
    let mut pools: BTreeMap<&[usize], Vec<(Uuid, i32)>> = BTreeMap::new();
    for topic in topics {
        pools.entry(&topic.subscribers).or_default().extend(topic.partitions.iter().map(|index| (topic.id, *index)));
    }

    let mut targets = vec![PartitionSet::new(); before.len()];
    for (members, pool) in pools {
        let owned =
            |member: &usize| partitions::iter(before[*member]).filter_map(|it| pool.binary_search(&it).ok()).collect();
        for (member, assigned) in members.iter().zip(assign_pool(pool.len(), members.iter().map(owned).collect())) {
            for (topic, partition) in assigned.into_iter().map(|index| pool[index]) {
                partitions::insert(&mut targets[*member], topic, partition);
            }
        }
    }
    targets
}

/// Turns each member's old partitions, out of `0..partitions`, into its new ones.
fn assign_pool(partitions: usize, mut members: Vec<Vec<usize>>) -> Vec<Vec<usize>> {
    let sharing = members.len().div_ceil(partitions);
    let (quota, mut extras) = (sharing * partitions / members.len(), sharing * partitions % members.len());

    let mut vacancies = vec![sharing; partitions];
    for owned in &mut members {
        owned.retain(|partition| vacancies[*partition] > 0);
        owned.truncate(quota + usize::from(extras > 0));
        extras -= usize::from(owned.len() > quota);
        owned.iter().for_each(|partition| vacancies[*partition] -= 1);
    }

    // Where partitions are shared the quota is 1, so no member gets a partition twice.
    let mut vacant = (0..partitions).flat_map(|partition| std::iter::repeat_n(partition, vacancies[partition]));
    for owned in &mut members {
        owned.extend(vacant.by_ref().take(quota.saturating_sub(owned.len())));
    }
    for partition in vacant {
        let Some(owned) = members.iter_mut().find(|it| it.len() == quota && !it.contains(&partition)) else {
            unreachable!("the holders of a partition and the members above the quota are fewer than all members")
        };
        owned.push(partition);
    }
    members
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::random::Random;

    #[test]
    fn any_previous_assignment_becomes_balanced_and_then_stays() {
        let mut random = Random::new(1);
        let mut below = |bound: u128| (random.draw() % bound) as usize;
        for _ in 0..2_000 {
            let (members, partitions) = (1 + below(12), 1 + below(9));
            let before = (0..members).map(|_| (0..partitions).filter(|_| below(3) == 0).collect()).collect();
            let after = assign_pool(partitions, before);

            for partition in 0..partitions {
                assert_eq!(after.iter().filter(|it| it.contains(&partition)).count(), members.div_ceil(partitions));
            }
            let least = after.iter().map(Vec::len).min().unwrap();
            assert!(least > 0 && after.iter().all(|it| it.len() <= least + 1), "{after:?}");
            assert_eq!(assign_pool(partitions, after.clone()), after);
        }
    }

    #[test]
    fn members_get_only_their_topics() {
        let (a, b, both) = (Uuid([1; 16]), Uuid([2; 16]), BTreeSet::from([0, 1]));
        let topics =
            [(a, vec![0, 1]), (b, vec![1])].map(|(id, subscribers)| Topic { id, partitions: &both, subscribers });
        let first = PartitionSet::from([(a, [1].into()), (b, [0].into())]);

        let expected = [PartitionSet::from([(a, [1].into())]), [(a, [0].into()), (b, both.clone())].into()];
        assert_eq!(assign(&topics, &[&first, &PartitionSet::new()]), expected);
    }
}
