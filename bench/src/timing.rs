//! Limits on elapsed time: startup, shutdown, and latency beside stuck disks and hostile clients.
//!
//! The workloads are tests, which check behavior and only print their times, one sample per line:
//!
//! ```text
//! timing: METRIC MICROSECONDS BASELINE_MICROSECONDS CASE
//! ```

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Tests that report times, and the limits for them.
#[derive(Debug)]
pub struct Workload {
    /// Selects the tests by name.
    pub filter: &'static str,
    target: Target,
    /// Each metric with its limit in milliseconds. A sample with a baseline may also take twice that baseline.
    limits_ms: &'static [(&'static str, u64)],
}

#[derive(Debug)]
enum Target {
    /// An integration test binary of `node`.
    Node(&'static str),
    /// The unit tests of the libraries.
    Unit,
}

/// Every limit.
pub const WORKLOADS: &[Workload] = &[
    // Startup with an empty log directory, and with 200 partitions after a stop or a kill.
    Workload { filter: "start_time::an_empty_broker", target: Target::Node("broker"), limits_ms: &[("start", 150)] },
    Workload {
        filter: "start_time::many_partitions",
        target: Target::Node("broker"),
        limits_ms: &[("restart", 1_000)],
    },
    // Shutdown with a waiting fetch and a half-sent request.
    Workload { filter: "survival::signals_end", target: Target::Node("broker"), limits_ms: &[("stop", 2_000)] },
    // The first JoinGroup without a properties file, and with Kafka's default delay of 3 s.
    Workload {
        filter: "groups::the_first_member",
        target: Target::Node("broker"),
        limits_ms: &[("first-join", 1_500), ("delayed-join", 8_000)],
    },
    // A heartbeat that may be held for 20 s reports a rebalance, and three heartbeats that are not held.
    Workload {
        filter: "heartbeats::",
        target: Target::Node("broker"),
        limits_ms: &[("rebalance-noticed", 8_000), ("heartbeats", 8_000)],
    },
    // On a stuck disk: a response that does not need it, the log line after a SIGTERM, and the exit after the second.
    Workload {
        filter: "slow::",
        target: Target::Node("disks"),
        limits_ms: &[("response", 2_000), ("stop-logged", 4_000), ("forced-exit", 8_000)],
    },
    Workload { filter: "bombs::bombs", target: Target::Node("hostile"), limits_ms: &[("bomb-refused", 50)] },
    // A produce and a fetch beside hostile connections, and closing those that send one byte per second.
    Workload {
        filter: "crowd::",
        target: Target::Node("hostile"),
        limits_ms: &[("p99", 5), ("slow-frames-closed", 45_000)],
    },
    Workload { filter: "flood::connections", target: Target::Node("hostile"), limits_ms: &[("p99", 5)] },
    Workload { filter: "flood::bursts", target: Target::Node("hostile"), limits_ms: &[("p99", 5)] },
    // A fetch from disk beside consumers that never read their responses.
    Workload { filter: "readers::", target: Target::Node("hostile"), limits_ms: &[("cold-fetch", 500)] },
    Workload { filter: "client::connect::tests::", target: Target::Unit, limits_ms: &[("connect-timeout", 1_500)] },
    // The load generator's busy time per second of a slow open loop, and the fifth percentile of its delivery latency.
    Workload {
        filter: "load::tests::",
        target: Target::Unit,
        limits_ms: &[("generator-busy", 900), ("delivery", 100)],
    },
];

/// One measured time and its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample<'a> {
    /// What was measured.
    pub metric: &'a str,
    /// Under which conditions, such as the driver.
    pub case: &'a str,
    /// How long it took.
    pub time: Duration,
    /// How long it may take.
    pub limit: Duration,
}

impl Workload {
    /// Runs the tests one at a time against `ringlog`, an absolute path, and returns their output.
    pub fn run(&self, ringlog: &Path) -> Result<String, String> {
        // With the whole workspace selected, cargo reuses the build of `cargo xtask test`.
        let mut cargo = Command::new("cargo");
        cargo.args(["test", "--quiet", "--workspace"]);
        match self.target {
            Target::Node(name) => cargo.args(["--test", name]),
            Target::Unit => cargo.arg("--lib"),
        };
        cargo.args(["--", self.filter, "--include-ignored", "--nocapture", "--test-threads", "1"]);
        cargo.envs([("RINGLOG_TIMING", "1"), ("RINGLOG_CROWD", "10000"), ("RINGLOG_FLOOD_SECONDS", "3")]);
        cargo.env("RINGLOG_BIN", ringlog).env_remove("RINGLOG_SKIPS");

        let output = cargo.output().map_err(|error| format!("cargo: {error}"))?;
        let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        if output.status.success() {
            Ok(stdout.into_owned())
        } else {
            Err(format!("the tests failed:\n{stdout}{stderr}"))
        }
    }

    /// The median sample of each metric and case in `output`, by its share of the limit.
    ///
    /// A metric without samples is an error, so that a renamed test cannot drop its limit unnoticed.
    pub fn medians<'a>(&self, output: &'a str) -> Result<Vec<Sample<'a>>, String> {
        let mut by_case: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (_, line) in output.lines().filter_map(|line| line.split_once("timing: ")) {
            let sample =
                self.parse(line).ok_or_else(|| format!("a malformed sample, or one without a limit: {line}"))?;
            by_case.entry((sample.metric, sample.case)).or_default().push(sample);
        }

        for (metric, _) in self.limits_ms {
            if !by_case.keys().any(|(reported, _)| reported == metric) {
                return Err(format!("no test reported {metric}"));
            }
        }

        let share = |sample: &Sample<'_>| sample.time.div_duration_f64(sample.limit);
        let median = |mut samples: Vec<Sample<'a>>| {
            samples.sort_by(|a, b| share(a).total_cmp(&share(b)));
            samples[samples.len() / 2]
        };
        Ok(by_case.into_values().map(median).collect())
    }

    fn parse<'a>(&self, line: &'a str) -> Option<Sample<'a>> {
        let mut words = line.splitn(4, ' ');
        let metric = words.next()?;
        let time = Duration::from_micros(words.next()?.parse().ok()?);
        let baseline = Duration::from_micros(words.next()?.parse().ok()?);
        let (_, limit_ms) = self.limits_ms.iter().find(|(name, _)| *name == metric)?;
        Some(Sample { metric, case: words.next()?, time, limit: Duration::from_millis(*limit_ms).max(2 * baseline) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const P99: Workload = Workload { filter: "", target: Target::Unit, limits_ms: &[("p99", 5)] };

    #[test]
    fn each_case_has_its_median_and_a_baseline_raises_the_limit() {
        let output = ".timing: p99 9000 0 a\ntiming: p99 1000 0 a\nok\ntiming: p99 6000 0 a\ntiming: p99 7000 4000 b c";
        let medians = P99.medians(output).unwrap();
        let medians: Vec<_> = medians.iter().map(|it| (it.case, it.time.as_millis(), it.limit.as_millis())).collect();
        assert_eq!(medians, [("a", 6, 5), ("b c", 7, 8)]);
    }

    #[test]
    fn missing_malformed_and_unknown_samples_are_errors() {
        for output in ["running 0 tests", "timing: p99 fast 0 a", "timing: p99 1 0 a\ntiming: p50 1 0 a"] {
            P99.medians(output).unwrap_err();
        }
    }
}
