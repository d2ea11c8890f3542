//! A few seeds of a whole node. They test the guarantees to clients under random faults, and that a seed determines its
//! run.

use sim::campaign::run_guarded;
use sim::{Feature, Plan, simulate};

/// Short enough for a debug build.
fn brief(seed: u64) -> Plan {
    let plan = Plan::of_one_node(seed);
    Plan { seconds: if plan.has(Feature::Quic) { 6 } else { 12 }, ..plan }
}

#[test]
fn a_seed_runs_the_same_way_twice() {
    run_twice(&Plan { seconds: 2, ..brief(1) });
}

#[test]
#[ignore = "full tier: more seeds"]
fn more_seeds_run_the_same_way_twice() {
    [1, 4, 7].map(brief).iter().for_each(run_twice);
}

fn run_twice(plan: &Plan) {
    let outcome = || simulate(plan, &mut |_| ()).map_err(|finding| finding.to_string());
    assert_eq!(outcome(), outcome(), "seed {}", plan.seed);
}

#[test]
fn different_seeds_have_different_traces() {
    let trace = |seed| {
        simulate(&Plan { seconds: 2, ..brief(seed) }, &mut |_| ())
            .map(|summary| summary.trace)
            .map_err(|finding| finding.to_string())
    };
    assert_ne!(trace(2), trace(3));
}

#[test]
#[ignore = "full tier: the quick tier's simulator run has the first seeds"]
fn a_dozen_seeds_violate_no_invariant() {
    let findings: Vec<String> = (1..=12).filter_map(|seed| run_guarded(&brief(seed)).err()).map(|f| f.text).collect();
    assert!(findings.is_empty(), "{}", findings.join("\n"));
    assert!(marks::reached().contains(&"quorum: a single node trimmed its metadata log"));
}

/// Kills discard most compaction passes of this seed, so the cleaner is busy long after the last client.
#[test]
#[ignore = "full tier: a long run"]
fn a_compaction_backlog_is_not_mistaken_for_spinning() {
    let features = [Feature::Idempotent, Feature::Consumers, Feature::Compaction, Feature::Kill].into();
    simulate(&Plan { features, seconds: 30, ..Plan::of_one_node(64) }, &mut |_| ()).expect("no finding");
}

#[test]
fn a_run_without_faults_does_work() {
    let mut plan = brief(3);
    plan.features = [Feature::Idempotent, Feature::Consumers, Feature::Groups].into();
    let done = simulate(&plan, &mut |_| ()).expect("nothing goes wrong");
    assert!(done.acknowledged > 100 && done.read > done.acknowledged, "{done:?}");
    assert_eq!((done.kills, done.power_cuts), (0, 0));
}

/// A plan with a few QUIC clients, several shards, and only these `faults`.
fn over_quic(faults: &[Feature]) -> Plan {
    let load = [Feature::Idempotent, Feature::Consumers, Feature::Quic];
    Plan {
        features: load.iter().chain(faults).copied().collect(),
        seconds: 6,
        clients: 3,
        shards: Some(3),
        ..Plan::of_one_node(1)
    }
}

#[test]
fn quic_keeps_its_connections_through_bad_datagrams_and_new_addresses() {
    // Long enough for a change of address to hit an open connection.
    let plan = Plan { seconds: 24, ..over_quic(&[Feature::BadDatagrams, Feature::AddressChanges]) };
    let done = simulate(&plan, &mut |_| ()).expect("no finding");
    let has = |fault| done.faults.contains_key(fault);
    assert!(done.acknowledged > 100 && has("CutDatagram") && has("AddressChange") && !has("QuicTimeout"), "{done:?}");
    for mark in
        ["quic: a request arrived", "quic: another shard forwarded datagrams", "quic: a client changed its address"]
    {
        assert!(marks::reached().contains(&mark), "never reached: {mark}");
    }
}

#[test]
fn quic_is_reset_after_a_crash_and_runs_the_same_way_twice() {
    let plan = over_quic(&[Feature::BadDatagrams, Feature::AddressChanges, Feature::Kill]);
    let [once, again] = [(); 2].map(|()| simulate(&plan, &mut |_| ()).expect("no finding"));
    assert!(once.kills > 0 && once.faults.contains_key("QuicReset"), "{once:?}");
    assert_eq!(once, again);
}

#[test]
fn the_first_seeds_have_both_transports() {
    let all = [Feature::Quic, Feature::BadDatagrams, Feature::AddressChanges];
    let plans: Vec<Plan> = (1..=12).map(Plan::of_one_node).collect();
    assert!(plans.iter().any(|plan| plan.shards > Some(1) && all.iter().all(|feature| plan.has(*feature))));
    assert!(plans.iter().any(|plan| !plan.has(Feature::Quic)));
}

#[test]
#[expect(deprecated, reason = "the interface of earlier releases")]
fn the_single_node_interface_runs_the_same_plan() {
    let old = sim::cluster::Plan { seconds: 0, ..sim::cluster::Plan::draw(2) };
    let new = Plan { seconds: 0, ..Plan::of_one_node(2) };
    assert_eq!(sim::campaign::caught_plan(&old).unwrap(), run_guarded(&new).unwrap());
}
