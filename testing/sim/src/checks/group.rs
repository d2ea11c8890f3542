//! The invariants of a consumer group: a partition has one owner, and committed offsets persist.

use super::{Checked, Violation, ensure};
use broker::PartitionKey;
use engine::time::Mono;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct Group {
    name: String,
    /// The highest classic generation in which a member got an assignment.
    pub(crate) generation: i32,
    /// The owner of each partition, by generation and partition.
    owners: BTreeMap<(i32, i32), String>,
    /// The last holder of each partition, and until when it may use it. In the consumer protocol, ownership changes
    /// within an epoch.
    holders: BTreeMap<i32, (String, Mono)>,
    /// The highest offsets that members have sent. They never commit a lower one.
    pub(crate) issued: BTreeMap<PartitionKey, i64>,
    /// The committed offsets that the coordinator has acknowledged.
    pub(crate) acknowledged: BTreeMap<PartitionKey, i64>,
    /// Members that have work left at the end of the run.
    pub(crate) busy: BTreeSet<String>,
}

impl Group {
    pub(crate) fn new(name: &str) -> Group {
        Group { name: name.to_owned(), ..Group::default() }
    }

    /// A member got its assignment for a classic generation.
    pub(crate) fn owns(&mut self, generation: i32, member: &str, partitions: &[i32]) -> Checked {
        self.generation = self.generation.max(generation);
        for &partition in partitions {
            let first = self.owners.entry((generation, partition)).or_insert_with(|| member.to_owned()).clone();
            let (group, second) = (self.name.clone(), member.to_owned());
            ensure!(first == second, Violation::TwoOwners { group, generation, partition, first, second });
        }
        Ok(())
    }

    /// A member uses exactly these partitions, and its session lasts at least until `until`.
    pub(crate) fn holds(&mut self, member: &str, partitions: &[i32], until: Mono, now: Mono) -> Checked {
        self.releases(member);
        for &partition in partitions {
            if until <= now {
                // The assignment may be outdated, so it is unknown who had the partition last.
                self.holders.retain(|index, (_, other_until)| *index != partition || *other_until > now);
            } else if let Some((first, other_until)) = self.holders.insert(partition, (member.to_owned(), until)) {
                let (group, second) = (self.name.clone(), member.to_owned());
                ensure!(other_until <= now, Violation::TwoHolders { group, partition, first, second });
            }
        }
        Ok(())
    }

    pub(crate) fn releases(&mut self, member: &str) {
        self.holders.values_mut().filter(|(holder, _)| holder == member).for_each(|(_, until)| *until = Mono(0));
    }

    /// Whether another member has held the partition since this one.
    pub(crate) fn was_passed_on(&self, partition: i32, member: &str) -> bool {
        self.holders.get(&partition).is_some_and(|(holder, _)| holder != member)
    }

    pub(crate) fn is_held(&self, partition: i32, now: Mono) -> bool {
        self.holders.get(&partition).is_some_and(|(_, until)| *until > now)
    }
}
