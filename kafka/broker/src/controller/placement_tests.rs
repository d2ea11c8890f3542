//! Replica placement over racks. If this breaks, some brokers fill their disks long before the others.

use super::plan::{Layout, NewTopic, Plan};
use super::random::Random;
use crate::config::Values;
use crate::testing::cluster_image;
use protocol::messages::RegisterBrokerRecord;
use std::collections::BTreeSet;

/// The replicas of all partitions of `topics` new topics. Broker `n` is in the rack named by letter `n` of `racks`.
fn place(racks: &str, topics: usize, partitions: usize, factor: usize) -> Vec<Vec<i32>> {
    let mut plan = Plan::new(cluster_image(&[]));
    for (broker_id, rack) in (0..).zip(racks.chars()) {
        let rack = Some(rack.to_string().into());
        plan.push(RegisterBrokerRecord { broker_id, rack, fenced: false, ..Default::default() }.into());
    }

    let mut random = Random::new(1);
    for topic in 0..topics {
        let layout = Layout::Count { partitions: Some(partitions as i32), replication_factor: Some(factor as i16) };
        plan.create_topic(&NewTopic { name: format!("t{topic}"), layout, configs: Values::new() }, &mut random)
            .unwrap();
    }

    let placed: Vec<_> = plan.image().partitions().map(|it| it.replicas.clone()).collect();
    for replicas in &placed {
        assert_eq!(BTreeSet::from_iter(replicas).len(), factor, "{racks}: {replicas:?}");
        let spanned = BTreeSet::from_iter(replicas.iter().map(|id| plan.image().rack(*id)));
        assert_eq!(spanned.len(), factor.min(BTreeSet::from_iter(racks.chars()).len()), "{racks}: {replicas:?}");
    }
    placed
}

fn replicas_on(placed: &[Vec<i32>], broker: i32) -> usize {
    placed.iter().filter(|replicas| replicas.contains(&broker)).count()
}

#[test]
fn equal_racks_give_every_broker_the_same_replicas_and_leaders() {
    for racks in ["a", "aaaaa", "abcd", "aabb", "aabbcc", "abbacc", "aaabbb", "aaaabbbbcccc"] {
        let brokers = racks.len();
        for factor in 1..=brokers.min(4) {
            for (topics, partitions) in [(1, 3 * brokers), (3, brokers), (brokers, 3), (3 * brokers, 1)] {
                let placed = place(racks, topics, partitions, factor);
                for id in (0..).take(brokers) {
                    let led = placed.iter().filter(|replicas| replicas[0] == id).count();
                    assert_eq!((led, replicas_on(&placed, id)), (3, 3 * factor), "broker {id} of {racks}: {placed:?}");
                }
            }
        }
    }
}

#[test]
fn unequal_racks_are_even_within_each_rack() {
    for (topics, partitions) in [(1, 180), (180, 1)] {
        let placed = place("aaabbc", topics, partitions, 3);
        assert_eq!([0, 1, 2, 3, 4, 5].map(|id| replicas_on(&placed, id)), [60, 60, 60, 90, 90, 180]);
    }
}

#[test]
fn a_failed_leaders_partitions_spread_over_the_other_racks() {
    let placed = place("aabbcc", 1, 36, 3);
    let successors = placed.iter().filter(|replicas| replicas[0] == 0).map(|replicas| replicas[1]);
    assert_eq!(BTreeSet::from_iter(successors), BTreeSet::from([2, 3, 4, 5]));
}

fn below(random: &mut Random, bound: usize) -> usize {
    (random.draw() % bound as u128) as usize
}

fn shuffle<T>(random: &mut Random, items: &mut [T]) {
    (1..items.len()).for_each(|last| items.swap(last, below(random, last + 1)));
}

/// A model of one topic under Kafka's `StripedReplicaPlacer`: racks take turns, as do the brokers within a rack, and both orders are
/// shuffled after as many partitions as there are brokers.
fn striped(layout: &str, partitions: usize, factor: usize, random: &mut Random) -> Vec<Vec<i32>> {
    let brokers_in = |rack| (0..).zip(layout.chars()).filter(|(_, own)| *own == rack).map(|(id, _)| id).collect();
    let mut racks: Vec<Vec<i32>> = BTreeSet::from_iter(layout.chars()).into_iter().map(brokers_in).collect();
    let replicas = |index: usize| {
        if index.is_multiple_of(layout.len()) {
            shuffle(random, &mut racks);
            racks.iter_mut().for_each(|rack| shuffle(random, rack));
        }
        racks.rotate_left(1);
        racks.iter_mut().take(factor).for_each(|rack| rack.rotate_left(1));
        (0..factor)
            .flat_map(|depth| racks.iter().filter_map(move |rack| rack.get(depth).copied()))
            .take(factor)
            .collect()
    };
    (0..partitions).map(replicas).collect()
}

/// The difference between the highest and the lowest count of any broker.
fn spread(brokers: usize, count: impl Fn(i32) -> usize) -> usize {
    let counts: Vec<usize> = (0..).take(brokers).map(count).collect();
    counts.iter().max().unwrap() - counts.iter().min().unwrap()
}

#[test]
fn any_rack_layout_is_as_even_as_with_kafkas_placer() {
    const DRAWS: usize = 5;
    for seed in 0..300 {
        let random = &mut Random::new(seed);
        let (rack_count, brokers) = (1 + below(random, 5), 1 + below(random, 16));
        let rack_of = |id: usize| if seed % 3 == 0 { id % rack_count } else { below(random, rack_count) };
        let racks: String = (0..brokers).map(rack_of).map(|rack| char::from(b'a' + rack as u8)).collect();
        let (factor, topics) = (1 + below(random, brokers.min(5)), [1, 3, 15][below(random, 3)]);
        let partitions = 1 + below(random, 120 / topics);
        let case = format!("seed {seed}: {topics} topics of {partitions} partitions with {factor} replicas on {racks}");

        let placed = place(&racks, topics, partitions, factor);
        assert!(spread(brokers, |id| placed.iter().filter(|replicas| replicas[0] == id).count()) <= 1, "{case}");

        let draw = |_| {
            let placed: Vec<_> = (0..topics).flat_map(|_| striped(&racks, partitions, factor, random)).collect();
            spread(brokers, |id| replicas_on(&placed, id))
        };
        let kafkas = (0..DRAWS).map(draw).sum::<usize>().div_ceil(DRAWS);
        // An unfinished round of the ring leaves a difference of up to `factor`, which the next topics make up.
        let ours = spread(brokers, |id| replicas_on(&placed, id));
        assert!(ours <= (kafkas + 1).max(factor), "{case}: a spread of {ours} against {kafkas}");
    }
}
