//! Replica placement over racks. If this breaks, some brokers fill their disks long before the others.

use super::plan::{Layout, NewTopic, Plan};
use super::random::Random;
use crate::BrokerSettings;
use crate::config::Values;
use crate::metadata::MetadataImage;
use crate::settings::ClusterSettings;
use protocol::messages::RegisterBrokerRecord;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The replicas of all partitions of `topics` new topics. Broker `n` is in the rack named by letter `n` of `racks`.
fn place(racks: &str, topics: usize, partitions: usize, factor: usize) -> Vec<Vec<i32>> {
    let settings = BrokerSettings { cluster: Some(ClusterSettings::new(&Values::new())), ..BrokerSettings::default() };
    let mut plan = Plan::new(MetadataImage::new(Arc::new(settings)));
    for (broker_id, rack) in (0..).zip(racks.chars()) {
        plan.push(
            RegisterBrokerRecord {
                broker_id,
                rack: Some(rack.to_string().into()),
                fenced: false,
                ..Default::default()
            }
            .into(),
        );
    }

    let mut random = Random::new(1);
    for topic in 0..topics {
        let layout = Layout::Count { partitions: Some(partitions as i32), replication_factor: Some(factor as i16) };
        plan.create_topic(&NewTopic { name: format!("t{topic}"), layout, configs: Values::new() }, &mut random)
            .unwrap();
    }

    let placed: Vec<_> =
        plan.image().topics().flat_map(|topic| &topic.partitions).map(|it| it.replicas.clone()).collect();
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
