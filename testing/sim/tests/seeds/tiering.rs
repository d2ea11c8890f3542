//! Tiered runs. What would break without them: the bucket and the tiering service must follow from the seed alone, and
//! the seeds that are recorded as regression tests must stay untiered.

use sim::{Feature, Plan, simulate};

#[test]
fn a_tiered_seed_runs_the_same_way_twice() {
    let features = [Feature::Tiered, Feature::FlakyBucket, Feature::Kill].into();
    let plan = Plan { features, seconds: 6, clients: 2, ..Plan::of_one_node(1) };
    let [once, again] = [(); 2].map(|()| simulate(&plan, &mut |_| ()).expect("no finding"));
    assert!(once.read > 0 && once.faults.keys().any(|fault| fault.starts_with("Bucket")), "{once:?}");
    assert_eq!(once, again);
}

#[test]
fn a_restore_has_all_that_was_acknowledged_with_whole_transactions() {
    let features = [Feature::Tiered, Feature::Backup, Feature::Idempotent, Feature::Transactions, Feature::Kill].into();
    let plan = Plan { features, seconds: 2, clients: 2, ..Plan::of_one_node(1) };
    assert!(simulate(&plan, &mut |_| ()).expect("no finding").acknowledged > 0);
}

#[test]
fn only_new_seeds_are_tiered_without_the_option() {
    for draw in [Plan::of_one_node, Plan::draw] {
        let tiered_count = |first: u64| (first..first + 100).filter(|seed| draw(*seed).has(Feature::Tiered)).count();
        assert_eq!(tiered_count(4_999_900), 0);
        assert!((10..45).contains(&tiered_count(5_000_000)));
    }
}
