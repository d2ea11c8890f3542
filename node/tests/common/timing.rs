//! Elapsed times that tests report but never judge: a test must pass on a busy machine. `bench timing` runs these tests
//! one at a time and compares what they report with its limits (`bench/src/timing.rs`).

use std::time::{Duration, Instant};

/// Whether this run's figures are used, by `bench timing` or in the release build of `cargo xtask hostile`. Tests then
/// take more samples.
pub fn is_measured() -> bool {
    std::env::var_os("RINGLOG_TIMING").is_some() || !cfg!(debug_assertions)
}

/// Runs `work` and reports how long it took. `metric` is one word; `case` is, for example, the driver.
pub fn measure<T>(metric: &str, case: &str, work: impl FnOnce() -> T) -> T {
    let begin = Instant::now();
    let result = work();
    report(metric, case, begin.elapsed());
    result
}

/// Reports one sample.
pub fn report(metric: &str, case: &str, time: Duration) {
    report_with_baseline(metric, case, time, Duration::ZERO);
}

/// Reports one sample, and what the same work takes undisturbed.
pub fn report_with_baseline(metric: &str, case: &str, time: Duration, baseline: Duration) {
    println!("timing: {metric} {} {} {case}", time.as_micros(), baseline.as_micros());
}
