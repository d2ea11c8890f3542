//! Runs with replication through the bucket. What would break without them: the relay under a workload with faults, and
//! the plans of the seeds that are recorded as regression tests.

use sim::{Feature, Links, Plan, simulate};

#[test]
fn records_survive_a_flaky_bucket_between_zones() {
    let features = [Feature::Zones, Feature::Plain, Feature::Transactions, Feature::FlakyBucket].into();
    let plan = Plan { features, seconds: 4, clients: 4, nodes: 3, voters: 3, links: Links::Tcp, ..Plan::of_zones(1) };
    let summary = simulate(&plan, &mut |_| ()).expect("no finding");
    assert!(summary.acknowledged > 0 && summary.faults.contains_key("RelayDownload"), "{summary:?}");
}

#[test]
fn only_new_seeds_have_zones_without_the_option() {
    let count = |first: u64| (first..first + 100).filter(|seed| Plan::draw(*seed).has(Feature::Zones)).count();
    assert_eq!(count(6_999_900), 0);
    assert!((8..45).contains(&count(7_000_000)));
}
