//! The assignment that `--generate` proposes. It spreads each partition over as many racks as possible, and leaders and
//! replicas evenly over the brokers. Kafka's tool is randomized; this one is deterministic.

use super::plan::Assignment;

/// Assigns each partition to `brokers`, keeping its replication factor. `brokers` has ids in ascending order, with
/// racks.
pub(super) fn propose(current: &Assignment, brokers: &[(i32, Option<&str>)]) -> Result<Assignment, String> {
    let count = brokers.len();
    let mut follower_counts = vec![0usize; count];
    let mut proposed = Assignment::new();
    for (turn, (partition, replicas)) in current.iter().enumerate() {
        if replicas.len().max(1) > count {
            return Err(format!("{partition} has {} replicas, and --broker-list names only {count}", replicas.len()));
        }
        let leader = turn % count;
        let mut chosen = vec![leader];
        for _ in 1..replicas.len() {
            // Shift the followers by one in each round, so that a failed broker's leaderships go to several others.
            let others = (0..count - 1).map(|step| (leader + 1 + (turn / count + step) % (count - 1)) % count);
            let in_rack = |at: usize| chosen.iter().filter(|other| brokers[**other].1 == brokers[at].1).count();
            if let Some(at) =
                others.filter(|at| !chosen.contains(at)).min_by_key(|at| (in_rack(*at), follower_counts[*at]))
            {
                follower_counts[at] += 1;
                chosen.push(at);
            }
        }
        proposed.insert(partition.clone(), chosen.into_iter().map(|at| brokers[at].0).collect());
    }
    Ok(proposed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::TopicPartition;
    use std::collections::BTreeSet;

    fn topic(replicas: usize) -> Assignment {
        (0..60).map(|index| (TopicPartition::new("t", index), vec![0; replicas])).collect()
    }

    #[test]
    fn every_broker_gets_its_share() {
        for (count, replicas) in (1..=6).flat_map(|count| (1..=count).map(move |replicas| (count, replicas))) {
            let racks: Vec<_> = (1..).take(count).map(|id| (id, None)).collect();
            let proposed = propose(&topic(replicas), &racks).unwrap();
            assert!(proposed.values().all(|ids| BTreeSet::from_iter(ids).len() == replicas));
            for (id, _) in &racks {
                assert_eq!(proposed.values().filter(|ids| ids[0] == *id).count(), 60 / count);
                let held = proposed.values().filter(|ids| ids.contains(id)).count();
                assert!(held.abs_diff(60 * replicas / count) <= 1, "{replicas} on {count}: {id} holds {held}");
            }
        }
    }

    #[test]
    fn rack_awareness_takes_precedence_over_balance() {
        let racks = [(1, Some("a")), (2, Some("a")), (3, Some("a")), (4, Some("b"))];
        assert!(propose(&topic(2), &racks).unwrap().values().all(|ids| ids.contains(&4)));
        assert_eq!(propose(&topic(5), &racks).unwrap_err(), "t-0 has 5 replicas, and --broker-list names only 4");
    }
}
