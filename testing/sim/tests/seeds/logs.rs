//! Short runs of one shard's logs. They test the log's guarantees under random crashes, and that a seed determines its
//! run.

use sim::logs::{run, run_adopted, run_following, run_moving, run_short};

const STEPS: u64 = 150;

/// Runs the first `seeds` seeds, and fails with the findings of all of them.
fn check_all<T, E: ToString>(seeds: u64, run_seed: impl Fn(u64) -> Result<T, E>) -> Vec<T> {
    let outcomes: Vec<_> = (1..=seeds).map(run_seed).collect();
    let lines: Vec<_> = outcomes.iter().filter_map(|outcome| outcome.as_ref().err()).map(E::to_string).collect();
    assert!(lines.is_empty(), "{} of {seeds} seeds:\n{}", lines.len(), lines.join("\n"));
    outcomes.into_iter().flatten().collect()
}

#[test]
fn a_seed_runs_the_same_way_twice() {
    for seed in 1..=6 {
        let outcome = || run(seed, STEPS, |_| ()).map_err(|finding| finding.to_string());
        assert_eq!(outcome(), outcome(), "seed {seed}");
    }
}

#[test]
fn logs_survive_moves_between_log_directories() {
    check_moves(6, 1);
}

#[test]
#[ignore = "full tier: more seeds"]
fn moves_with_more_seeds() {
    check_moves(30, 51);
}

fn check_moves(seeds: u64, moves_min: u64) {
    let summaries = check_all(seeds, |seed| run_moving(seed, STEPS, |_| ()));
    let moves: u64 = summaries.iter().map(|summary| summary.moves).sum();
    assert!(moves >= moves_min, "only {moves} logs arrived");
}

#[test]
fn followers_keep_offsets_and_epochs_as_given() {
    check_all(4, |seed| run_following(seed, STEPS, |_| ()));
}

/// A log must recover from a transient error without a restart, and must not recover from a failed flush.
#[test]
fn logs_recover_from_shortages_but_not_from_failed_flushes() {
    check_all(15, |seed| run_short(seed, |_| ()));
}

#[test]
fn a_log_written_by_kafka_keeps_its_committed_records() {
    check_all(30, run_adopted);
}

#[test]
fn different_seeds_have_different_traces() {
    let trace = |seed| run(seed, 30, |_| ()).map(|summary| summary.trace).map_err(|finding| finding.to_string());
    assert_ne!(trace(2), trace(4));
}

#[test]
fn eight_seeds_violate_no_invariant() {
    check_seeds(8);
}

#[test]
#[ignore = "full tier: more seeds"]
fn fifty_seeds_violate_no_invariant() {
    check_seeds(50);
}

fn check_seeds(seeds: u64) {
    check_all(seeds, |seed| run(seed, STEPS, |_| ()));
}

/// Regression seeds: a torn tail that reappeared in a file of the right length (1134), a clean shutdown during
/// retention (141, 300), a deleted log that was checked against an old checkpoint (2063), an index that reappeared
/// beside an incomplete truncation (7246), and a search by timestamp that began after the written data and reported
/// that as corruption (65).
#[test]
fn regression_seeds_pass() {
    for (seed, steps) in [(1134, 250), (141, 300), (300, 300), (2063, 250), (7246, 200), (65, 300)] {
        let outcome = run(seed, steps, |_| ()).map_err(|finding| finding.to_string());
        assert!(outcome.is_ok(), "{outcome:?}");
    }
}
