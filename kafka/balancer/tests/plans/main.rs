//! Properties of plans on seeded random clusters, and the refusals.
#![expect(clippy::unwrap_used, reason = "a test")]

mod clusters;
mod optimum;

use balancer::slices::{Budget, Sliced};
use balancer::{Cluster, Condition, Disk, Goal, Obstacle, Plan, State, plan, plan_in_slices};
use clusters::{Random, Shape};
use std::collections::BTreeSet;

fn random_shape(random: &mut Random) -> Shape {
    let brokers = 2 + random.below(11);
    let filled = 1 + random.below(brokers);
    let (racks, factor) = (1 + random.below(brokers.min(4)), 1 + random.below(filled.min(4)));
    Shape { brokers, filled, racks, factor, partitions: 1 + random.below(40) }
}

fn applied(cluster: &Cluster, plan: &Plan) -> Cluster {
    let mut after = cluster.clone();
    for step in &plan.moves {
        let partition =
            after.partitions.iter_mut().find(|it| it.index == step.index && it.topic == step.topic).unwrap();
        assert_eq!((&partition.replicas, &partition.condition), (&step.from, &Condition::Online));
        assert_eq!(BTreeSet::from_iter(&step.to).len(), step.to.len());
        partition.replicas.clone_from(&step.to);

        for broker in &mut after.brokers {
            let bytes = |ids: &[i32]| u64::from(ids.contains(&broker.id)) * step.size_bytes;
            broker.disk.iter_mut().for_each(|it| it.used_bytes = it.used_bytes + bytes(&step.to) - bytes(&step.from));
        }
    }
    after
}

/// By broker, how often it is among the first `places` replicas.
fn loads(cluster: &Cluster, places: usize) -> Vec<usize> {
    let mut loads = vec![0; cluster.brokers.len()];
    cluster.partitions.iter().flat_map(|it| it.replicas.iter().take(places)).for_each(|id| loads[*id as usize] += 1);
    loads
}

fn spread(loads: &[usize]) -> usize {
    loads.iter().max().unwrap() - loads.iter().min().unwrap()
}

fn rack_count(cluster: &Cluster, replicas: &[i32]) -> usize {
    BTreeSet::from_iter(replicas.iter().map(|id| &cluster.brokers[*id as usize].rack)).len()
}

fn check_rebalance(seed: u64) {
    let random = &mut Random(seed);
    let shape = random_shape(random);
    let before = shape.cluster(random);
    let first = plan(&before, &Goal::rebalance());
    let after = applied(&before, &first);

    for partition in &after.partitions {
        assert_eq!(partition.replicas.len(), shape.factor, "seed {seed}");
        assert_eq!(rack_count(&after, &partition.replicas), shape.factor.min(shape.racks), "seed {seed}");
    }
    let replicas = loads(&after, usize::MAX);
    for rack in 0..shape.racks {
        assert!(spread(&Vec::from_iter(replicas.iter().copied().skip(rack).step_by(shape.racks))) <= 1, "seed {seed}");
    }
    // Racks of unequal size can force unequal loads.
    if shape.brokers.is_multiple_of(shape.racks) {
        assert!(spread(&replicas) <= 1 && spread(&loads(&after, 1)) <= 1, "seed {seed}");
    }

    let (copies, fewest) = (first.copy_count(), optimum::fewest_copies(&before, shape.racks));
    assert!((fewest..=fewest * 6 / 5).contains(&copies), "seed {seed}: {copies} copies, and {fewest} suffice");
    assert_eq!(plan(&after, &Goal::rebalance()), Plan::default(), "seed {seed}");
}

/// With brokers in all states, tight disks and unequal partitions, every plan is safe, and repeated planning comes to rest.
fn check_safety(seed: u64) {
    let random = &mut Random(seed);
    let mut cluster = random_shape(random).cluster(random);
    for partition in &mut cluster.partitions {
        partition.size_bytes = (random.below(30) * random.below(30)) as u64;
        if random.below(40) == 0 {
            partition.condition = Condition::Offline;
        }
    }
    for broker in &mut cluster.brokers {
        let states = [State::Closed, State::Paused, State::Leaving, State::Dead];
        broker.state = states.get(random.below(20)).copied().unwrap_or(State::Active);
        let held = cluster.partitions.iter().filter(|it| it.replicas.contains(&broker.id));
        let used_bytes = held.map(|it| it.size_bytes).sum();
        broker.disk = Some(Disk { used_bytes, total_bytes: used_bytes + 1 + random.below(4000) as u64 });
    }
    let factor = (random.below(3) == 0).then(|| 1 + random.below(4));
    let replication_factor = factor.map(|factor| ("t0".to_owned(), factor));
    let goal = Goal { balances: random.below(2) == 0, replication_factor, allows_shared_racks: false };

    for _ in 0..20 {
        let planned = plan(&cluster, &goal);
        for broker in &cluster.brokers {
            let arriving = planned.moves.iter().filter(|it| it.added().any(|id| id == broker.id));
            if let Some(bytes) = arriving.map(|it| it.size_bytes).reduce(u64::saturating_add) {
                let disk = broker.disk.unwrap();
                assert_eq!(broker.state, State::Active, "seed {seed}");
                assert!((disk.used_bytes + bytes) * 100 <= disk.total_bytes * 90, "seed {seed}");
            }
        }

        let after = applied(&cluster, &planned);
        let has = |ids: &[i32], state| ids.iter().any(|id| after.brokers[*id as usize].state == state);
        for (old, new) in cluster.partitions.iter().zip(&after.partitions) {
            let wanted = factor.filter(|_| &*old.topic == "t0").unwrap_or(old.replicas.len());
            let (old, new) = (&old.replicas, &new.replicas);
            let is_done = new.len() == wanted && !has(new, State::Leaving);
            assert!(is_done || (planned.refusal.is_some() && old == new), "seed {seed}");
            assert!(!has(new, State::Dead) || planned.refusal.is_some() || planned.shortfall.is_some(), "seed {seed}");
            if !has(old, State::Dead) && new.len() >= old.len() {
                assert!(rack_count(&after, new) >= rack_count(&after, old), "seed {seed}");
            }
        }
        if planned.moves.is_empty() {
            return;
        }
        cluster = after;
    }
    panic!("seed {seed}: replicas keep moving");
}

#[test]
fn a_rebalance_is_even_short_and_final() {
    (0..300).for_each(check_rebalance);
}

#[test]
fn plans_are_safe_and_converge() {
    (0..1000).for_each(check_safety);
}

#[test]
#[ignore = "takes minutes in a debug build"]
fn many_seeds() {
    (0..30_000).for_each(check_rebalance);
    (0..100_000).for_each(check_safety);
}

#[test]
fn a_large_plan_comes_in_slices_and_is_short() {
    let before = Shape { brokers: 30, filled: 20, racks: 1, partitions: 3000, factor: 3 }.cluster(&mut Random(1));
    let (goal, mut budget) = (Goal::rebalance(), Budget::default());
    let mut sliced = Sliced::new(plan_in_slices(&before, &goal, &mut budget));
    assert!((0..5).all(|_| sliced.step().is_none()));

    let planned = sliced.finish();
    let after = applied(&before, &planned);
    assert_eq!((planned.copy_count(), loads(&after, 3), loads(&after, 1)), (3000, vec![300; 30], vec![100; 30]));
}

#[test]
fn new_brokers_get_a_share_of_every_topic() {
    let before = Shape { brokers: 5, filled: 3, racks: 1, partitions: 300, factor: 3 }.cluster(&mut Random(1));
    let after = applied(&before, &plan(&before, &Goal::rebalance()));
    for topic in after.partitions.chunks(30) {
        let loads = loads(&Cluster { partitions: topic.to_vec(), ..after.clone() }, 3);
        assert!(loads.iter().all(|load| (12..=24).contains(load)), "{loads:?}");
    }
}

#[test]
fn a_decommission_copies_only_the_leaving_replicas() {
    let mut before = Shape { brokers: 6, filled: 6, racks: 1, partitions: 100, factor: 3 }.cluster(&mut Random(1));
    before.brokers[5].state = State::Leaving;
    let planned = plan(&before, &Goal::default());

    assert!(planned.moves.iter().all(|it| it.from.contains(&5) && it.added().count() == 1));
    assert_eq!(loads(&applied(&before, &planned), 3), [60, 60, 60, 60, 60, 0]);
}

#[test]
fn a_full_disk_is_relieved_to_the_low_watermark() {
    let mut before = Shape { brokers: 2, filled: 2, racks: 1, partitions: 20, factor: 1 }.cluster(&mut Random(1));
    before = applied(&before, &plan(&before, &Goal::rebalance()));
    for (total_bytes, expected) in [(1150, [10, 10]), (1050, [8, 12])] {
        before.brokers[0].disk = Some(Disk { total_bytes, used_bytes: 1000 });
        let after = applied(&before, &plan(&before, &Goal::rebalance()));
        assert_eq!(loads(&after, 1), expected);
        assert_eq!(plan(&after, &Goal::rebalance()).moves, []);
    }

    before.brokers[0].releasing_bytes = 200;
    assert_eq!(plan(&before, &Goal::rebalance()).moves, []);
}

#[test]
fn impossible_goals_are_refused_with_the_reason() {
    // The partition is on brokers 0, 1 and 2. Broker 3 shares the rack of broker 0.
    let refusal = |goal: Goal, change: fn(&mut Cluster)| {
        let mut cluster = Shape { brokers: 4, filled: 3, racks: 3, partitions: 1, factor: 3 }.cluster(&mut Random(1));
        change(&mut cluster);
        plan(&cluster, &goal).refusal
    };
    let factor = |factor| Goal { replication_factor: Some(("t0".to_owned(), factor)), ..Goal::default() };

    assert!(matches!(refusal(factor(5), |_| {}), Some(Obstacle::TooFewBrokers { needed: 5, available: 4, .. })));
    assert!(matches!(refusal(factor(4), |_| {}), Some(Obstacle::TooFewRacks { needed: 4, available: 3, .. })));
    assert!(matches!(refusal(factor(1), |it| it.partitions[0].min_isr = 2), Some(Obstacle::BelowMinIsr { .. })));
    assert!(matches!(
        refusal(factor(3), |it| it.brokers[1].state = State::Leaving),
        Some(Obstacle::TooFewRacks { .. })
    ));
    assert_eq!(refusal(factor(3), |it| it.brokers[0].state = State::Leaving), None);
    assert_eq!(
        refusal(Goal::rebalance(), |it| it.brokers[3].state = State::Paused),
        Some(Obstacle::Paused { broker: 3 })
    );

    let shared = || Goal { allows_shared_racks: true, ..factor(4) };
    assert_eq!(refusal(shared(), |_| {}), None);
    assert!(matches!(
        refusal(shared(), |it| it.brokers[3].disk = Disk::of([(1000, 199)])),
        Some(Obstacle::NoRoom { .. })
    ));
    assert!(matches!(
        refusal(shared(), |it| it.partitions[0].condition = Condition::Offline),
        Some(Obstacle::Offline { .. })
    ));
}
