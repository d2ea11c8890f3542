//! Tests the rules against Burrow's sixteen test windows (values from `core/internal/evaluator/caching_test.go`), and
//! checks the wording of the reasons.

use super::*;
use crate::lag::window::Window;

/// The expected result of each rule, and the overall status. The string has a letter for each rule that applies:
/// `c`aught up once, `s`topped, s`t`alled, `n`on-decreasing lag, `z`ero lag lately. The index is that of the commit
/// that rewinds.
type Expect = (&'static str, Option<usize>, Status);

/// `(offset, time in ms, lag)`, a negative lag being an unknown one.
type Row = (i64, i64, i64);

fn window(slots: usize, rows: &[Row]) -> Window {
    let mut window = Window::new(slots, 0);
    for &(offset, timestamp_ms, lag) in rows {
        window.push(Commit { offset, timestamp_ms, lag: u64::try_from(lag).ok() });
    }
    window
}

#[track_caller]
fn check(rows: &[Row], broker_offsets: &[i64], current_lag: u64, now_s: i64, allowed_lag: u64, expect: Expect) {
    let (yes, rewound_at, status) = expect;
    let (window, now_ms) = (window(rows.len(), rows), now_s * 1000);
    let commits = window.commits();
    assert_eq!(commits.iter().any(|commit| is_caught_up(commit, allowed_lag)), yes.contains('c'), "rule 1");
    assert_eq!(rewind(commits), rewound_at, "rule 2");
    assert_eq!(is_stopped(commits, now_ms), yes.contains('s'), "rule 3");
    assert_eq!(is_stalled(commits), yes.contains('t'), "rule 4");
    assert_eq!(is_lag_non_decreasing(commits), yes.contains('n'), "rule 5");
    assert_eq!(was_lag_zero_lately(commits, broker_offsets), yes.contains('z'), "recent lag");

    let partition = Partition { window, broker_offsets: broker_offsets.to_vec(), current_lag };
    let verdict = evaluate(&partition, now_ms, Tolerance { allowed_lag, ..Tolerance::default() });
    assert_eq!(verdict.status, status, "{}", verdict.reason);
}

/// Five commits of 1000 records each, 100 s apart, with these lags.
fn steps(lags: [i64; 5]) -> Vec<Row> {
    lags.iter().zip(1..).map(|(&lag, n)| (n * 1000, n * 100_000, lag)).collect()
}

/// Five commits of the same offset, 100 s apart.
fn same(lags: [i64; 5]) -> Vec<Row> {
    lags.iter().zip(1..).map(|(&lag, n)| (1000, n * 100_000, lag)).collect()
}

/// Five commits of which the fourth goes back to 2000 and the fifth comes to `end`.
fn back(end: i64) -> Vec<Row> {
    vec![(1000, 100_000, 100), (2000, 200_000, 150), (3000, 300_000, 200), (2000, 400_000, 1250), (end, 500_000, 300)]
}

/// Fifteen commits about a second apart, each with zero lag.
fn busy() -> Vec<Row> {
    let times =
        [18356, 19362, 20366, 21367, 22370, 23373, 24378, 25379, 26383, 27383, 28383, 29388, 30391, 31394, 32397];
    times.iter().zip(792_748_079..).map(|(ms, offset)| (offset, 1_512_224_600_000 + ms, 0)).collect()
}

#[test]
fn burrows_sixteen_windows() {
    let from_zero = [0, 50, 100, 150, 200];
    let from_fifty = [50, 100, 150, 200, 250];
    let with_unknown =
        (2..=11).map(|n| (n * 500, n * 50_000, if n % 2 == 0 { (n - 2) * 25 } else { -1 })).collect::<Vec<_>>();
    let far_ahead = [792_749_024, 792_749_000, 792_748_800, 792_748_600, 792_748_500];
    let one_ahead = [792_748_094, 792_748_093, 792_748_093, 792_748_093];

    check(&steps(from_zero), &[5200], 200, 600, 0, ("cn", None, Status::Ok));
    check(&steps(from_zero), &[5200], 200, 900, 0, ("cn", None, Status::Ok));
    check(&steps(from_zero), &[5200], 200, 1000, 0, ("csn", None, Status::Stop));
    check(&steps(from_fifty), &[5250], 250, 1000, 0, ("sn", None, Status::Stop));
    check(&same(from_zero), &[1200], 200, 600, 0, ("ctn", None, Status::Ok));
    check(&same([100, 150, 200, 250, 300]), &[1300], 300, 600, 0, ("tn", None, Status::Stall));
    check(&same([100; 5]), &[1100], 100, 600, 0, ("tn", None, Status::Stall));
    check(&back(4000), &[4300], 300, 600, 0, ("", Some(3), Status::Ok));
    check(&steps(from_fifty), &[5250], 0, 1000, 0, ("sn", None, Status::Ok));
    check(&busy(), &far_ahead, 931, 1_512_224_650, 0, ("csn", None, Status::Stop));
    check(&busy(), &one_ahead, 1, 1_512_224_650, 0, ("csnz", None, Status::Ok));
    check(&with_unknown, &[5700], 200, 600, 0, ("cn", None, Status::Ok));
    check(&[(1000, 100_000, 2), (2000, 200_000, 1), (2000, 300_000, 1)], &[2001], 1, 550, 1, ("cs", None, Status::Ok));
    check(&same([100, 150, 200, 250, 300]), &[1300], 300, 600, 99, ("tn", None, Status::Stall));
    check(&back(4000), &[4300], 300, 600, 99, ("", Some(3), Status::Ok));
    check(&back(2500), &[4300], 300, 600, 0, ("", Some(3), Status::Rewind));
}

/// The same steps with a lag that never falls and was never zero: rule 5, which none of the sixteen reaches.
#[test]
fn a_lag_that_never_falls_is_a_warning() {
    check(&steps([50, 100, 150, 200, 250]), &[5250], 250, 600, 0, ("n", None, Status::Warn));
}

fn describe(commits: &[Row], current_lag: u64, now_ms: i64) -> String {
    let partition = Partition { window: window(10, commits), broker_offsets: vec![i64::MAX], current_lag };
    let verdict = evaluate(&partition, now_ms, Tolerance::default());
    format!("{}: {}", verdict.status, verdict.reason)
}

#[test]
fn each_verdict_says_why() {
    let rows = [(100, 0, 5), (100, 20_000, 105), (100, 40_000, 305)];
    assert_eq!(
        describe(&rows, 305, 41_000),
        "STALL: offset 100 was committed 3 times over 40 s and did not move while 300 records arrived; 305 records wait"
    );
    assert_eq!(
        describe(&rows, 305, 90_000),
        "STOP: no commit for 50 s, longer than the 40 s that the window spans, while 305 records wait"
    );
    assert_eq!(
        describe(&[(100, 0, 5), (40, 5_000, 70), (60, 10_000, 50)], 50, 11_000),
        "REWIND: the committed offset went back from 100 to 40 6.0 s ago and has not reached 100 again; 50 records wait"
    );
    assert_eq!(
        describe(&[(100, 0, 5), (110, 5_000, 70)], 71, 6_000),
        "WARN: 10 records read in 5.0 s, but the lag never fell (from 5 to 70); 71 records wait"
    );
    assert_eq!(
        describe(&[(100, 0, 5), (110, 5_000, 0)], 1, 6_000),
        "OK: everything was read 1.0 s ago; 1 record came since"
    );
    assert_eq!(describe(&[(100, 0, 5), (110, 5_000, 3)], 3, 6_000), "OK: 10 records read in 5.0 s, 3 records wait");
    assert_eq!(describe(&[(100, 0, 9)], 9, 120_000), "STOP: no commit for 2 min, while 9 records wait");
    assert_eq!(describe(&[(100, 0, 5)], 0, 6_000), "OK: everything is read");
    assert_eq!(describe(&[], 7, 6_000), "OK: nothing was committed yet");
    assert_eq!(
        describe(&[(100, 6_000, 5)], 5, 6_000),
        "STALL: the only commit known is of offset 100, while 5 records wait"
    );
}

#[test]
fn a_window_that_is_too_empty_is_not_judged() {
    let partition = Partition { window: window(10, &[(1, 0, 9)]), broker_offsets: vec![10], current_lag: 9 };
    let strict = Tolerance { minimum_complete: 0.5, ..Tolerance::default() };
    let verdict = evaluate(&partition, 1_000_000, strict);
    assert_eq!((verdict.status, verdict.reason), (Status::Ok, Reason::TooFewCommits { have: 1, slots: 10 }));
    assert_eq!(evaluate(&partition, 1_000_000, Tolerance::default()).status, Status::Stop);
    let patient = Tolerance { first_ms: 60_000, ..Tolerance::default() };
    for (now_ms, expect) in [(59_000, Status::Ok), (61_000, Status::Stop)] {
        assert_eq!(evaluate(&partition, now_ms, patient).status, expect, "{now_ms}");
    }
}
