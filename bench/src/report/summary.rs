//! Summarizes each scenario's results: its estimates, ratios, verdicts and warnings.

use super::GENERATOR_BUSY_MAX;
use crate::estimate::Estimate;
use crate::goal::{Bound, DUPLICATED, ERRORS, FENCED, Goal, LOST, Metric, REORDERED, Verdict};
use crate::load::Pace;
use crate::peers::Contender;
use crate::results::{Pair, Results, estimate, measured, usable};
use crate::scenario::{ClusterWork, Produce, SWEEP_STEPS, Scenario, TransactionWork, Work};
use crate::warm_up::COMPILER_SHARE_MAX;

/// The fraction by which an open loop may miss its rate. It may also exceed it, by draining the warm-up's backlog.
const RATE_TOLERANCE: f64 = 0.02;

/// Parts of the two warnings that the manual states in its own form.
pub(super) const FIO_NOTE: &str = "a third of fio is";
pub(super) const STEAL_NOTE: &str = "others took the processors (steal)";

/// One goal, judged.
#[derive(Clone, Debug)]
pub struct Judged {
    /// The goal.
    pub goal: Goal,
    /// The ratio it was judged by, where it is one.
    pub ratio: Option<Estimate>,
    /// Ringlog's value, or its excess over the rival's if the goal limits that.
    pub ours: Option<Estimate>,
    /// Ringlog's value as a fraction of fio's, if that can meet the goal.
    pub of_disk: Option<Estimate>,
    /// Whether it was met.
    pub verdict: Verdict,
}

/// One scenario's results.
#[derive(Clone, Debug)]
pub struct Row<'a> {
    /// The scenario.
    pub scenario: &'a Scenario,
    /// The systems that have results, Ringlog first.
    pub contenders: Vec<Contender>,
    /// The pairs that the estimates use.
    pub pairs: Vec<&'a Pair>,
    /// The number of pairs, including those excluded for CPU steal.
    pub pairs_measured: usize,
    /// Its goals.
    pub goals: Vec<Judged>,
    /// fio's throughput in MB/s.
    pub fio: Option<Estimate>,
    /// The reasons to doubt the results.
    pub warnings: Vec<String>,
}

/// The key of a figure, and its heading.
type Column = (&'static str, &'static str);

const RATE: Column = ("mb_per_s", "MB/s");
const REQUESTS: Column = ("requests_per_s", "requests/s");
const RECORDS: Column = ("records_per_s", "records/s");
const RECORDS_PER_CPU_S: Column = ("records_per_cpu_s", "records per CPU-second");
const CPU_PER_GB: Column = ("cpu_s_per_gb", "CPU s/GB");
const CPU_SHARE: Column = ("cpu_share", "CPU, of a core");
const P50: Column = ("p50_us", "p50 µs");
const P99: Column = ("p99_us", "p99 µs");
const RESIDENT: Column = ("resident_mb", "resident MB");
const PEAK: Column = ("peak_resident_mb", "peak MB");
const BUSY: Column = ("generator_busy", "generator busy");

/// Figures that are shown for a kind of work, beside those that goals name.
pub(super) fn columns(work: &Work) -> Vec<Column> {
    let produce = [
        RATE,
        REQUESTS,
        CPU_PER_GB,
        ("cpu_us_per_request", "CPU µs/request"),
        P50,
        P99,
        ("p999_us", "p99.9 µs"),
        ("max_us", "max µs"),
        RESIDENT,
        BUSY,
    ];
    let read = ("disk_read_mb", "MB from disk");
    match work {
        Work::Steady(_) => vec![
            ("worst_window_p99_us", "worst window p99 µs"),
            ("median_window_p99_us", "median window p99 µs"),
            ("fio_p99_us", "fio p99 µs"),
            P50,
            RATE,
            ("disk_bytes_per_byte", "write amplification"),
            CPU_PER_GB,
            PEAK,
        ],
        Work::Replay { .. } => vec![RATE, ("third_pass_mb_per_s", "third pass MB/s"), CPU_PER_GB, read, PEAK, BUSY],
        Work::ColdRead => vec![
            RATE,
            CPU_PER_GB,
            read,
            ("produce_p99_us", "produce p99 µs"),
            ("quiet_p99_us", "p99 µs without reader"),
            PEAK,
        ],
        Work::ProducerPerformance => vec![RATE, ("mean_us", "mean µs"), CPU_PER_GB, PEAK, BUSY],
        Work::EndToEndLatency => vec![("mean_us", "mean µs"), ("fio_flush_us", "fio flush µs"), PEAK],
        Work::Sweep(_) => {
            let steps = SWEEP_STEPS.iter().map(|step| (step.p99_key, step.column));
            [("mb_per_s", "highest MB/s")].into_iter().chain(steps).chain([PEAK]).collect()
        }
        Work::Cluster(ClusterWork::IdlePartitions(_)) => vec![
            ("cpu_us_beside_idle", "CPU µs/record"),
            ("cpu_us_alone", "without idle partitions"),
            ("rest_cpu_share", "cores at rest"),
            ("requests_per_s", "records/s"),
            PEAK,
        ],
        Work::Produce(_) | Work::SlowDisk { .. } => produce.to_vec(),
        Work::Json(_) => vec![RECORDS_PER_CPU_S, RECORDS, ("mb_per_s", "compressed MB/s"), CPU_SHARE, P99, BUSY],
        Work::Streams => vec![RATE, CPU_PER_GB, BUSY],
        Work::Commits { .. } => {
            produce.iter().copied().filter(|(k, _)| !matches!(*k, "mb_per_s" | "cpu_s_per_gb")).collect()
        }
        Work::Fetch { .. } => produce.iter().copied().filter(|(k, _)| *k != "cpu_us_per_request").collect(),
        Work::Settle { .. } => vec![
            ("settle_ms", "settled ms"),
            ("join_ms", "after a join ms"),
            ("leave_ms", "after a leave ms"),
            ("again_ms", "right after another ms"),
            ("broker_ms", "once all know ms"),
            ("rounds", "rounds"),
            CPU_SHARE,
        ],
        Work::Transactions(work) => {
            let commits = ("transactions_per_s", "transactions/s");
            let mut all = match work {
                TransactionWork::Producers(_) | TransactionWork::LightProducers(_) => vec![commits, P99],
                TransactionWork::Seen => vec![P99, commits],
                TransactionWork::Streams => vec![RECORDS],
            };
            all.extend([CPU_SHARE, BUSY]);
            all
        }
        Work::Groups(_) => vec![CPU_SHARE, REQUESTS, RESIDENT, BUSY],
        Work::Cluster(ClusterWork::Produce(_)) => vec![
            RATE,
            ("mb_per_cpu_s", "MB per CPU-second"),
            P99,
            CPU_SHARE,
            ("disk_bytes_per_byte", "disk bytes a byte"),
            BUSY,
        ],
        Work::Cluster(ClusterWork::Keyed) => vec![
            RECORDS_PER_CPU_S,
            RECORDS,
            ("p50_us", "end to end p50 µs"),
            ("p99_us", "end to end p99 µs"),
            ("produce_p99_us", "produce p99 µs"),
            ("records_per_request", "records/request"),
            CPU_SHARE,
            BUSY,
        ],
        Work::Cluster(ClusterWork::InTurn(_)) => {
            vec![("gap_ms", "ms gap"), ("new_leader_ms", "ms to new leaders"), ("errors", "errors")]
        }
        Work::Cluster(ClusterWork::Busy) => {
            vec![("gap_ms", "ms gap"), ("fenced", "fenced"), ("machine_busy", "of all cores busy")]
        }
        Work::Cluster(ClusterWork::RandomKills) => {
            ["acknowledged", "kills", "lost", "doubled", "reordered", "errors"].map(|key| (key, key)).into()
        }
        Work::Cluster(ClusterWork::PowerCuts) => {
            ["acknowledged", "cuts", "lost", "doubled", "reordered", "errors"].map(|key| (key, key)).into()
        }
        Work::Cluster(ClusterWork::Partitions) => vec![
            ("serving_ms", "ms until serving"),
            ("moved_ms", "ms until moved"),
            ("since_kill_ms", "ms from kill to serving"),
            ("leaders_moved", "leaders"),
        ],
        Work::Cold => vec![
            ("mb_per_s", "read MB/s"),
            CPU_PER_GB,
            ("p50_us", "produce p50 µs"),
            ("p99_us", "produce p99 µs"),
            ("quiet_p99_us", "p99 µs without reader"),
            RESIDENT,
            BUSY,
        ],
        Work::Java => vec![
            RATE,
            CPU_SHARE,
            CPU_PER_GB,
            ("p50_us", "end to end p50 µs"),
            ("p99_us", "end to end p99 µs"),
            ("p999_us", "p99.9 µs"),
            BUSY,
        ],
        Work::RestartLogs => vec![("ready_s", "ready s"), ("log_gb", "log GB"), RESIDENT],
        Work::RestartPartitions(_) => {
            vec![("ready_s", "ready s"), ("created_s", "created in s"), ("resident_before_mb", "resident MB")]
        }
        Work::CreatePartitions(_) => {
            vec![("created_s", "created in s"), ("kib_per_partition", "KiB per partition"), RESIDENT]
        }
        Work::Idle | Work::Cluster(ClusterWork::Idle) => vec![RESIDENT, CPU_SHARE],
        Work::Connections(_) => vec![("kib_per_connection", "KiB per connection"), RESIDENT],
        Work::Append { .. } => vec![RATE, CPU_PER_GB, P50, P99],
    }
}

/// Judges every scenario that has results.
pub fn summarize<'a>(scenarios: &'a [Scenario], results: &'a Results) -> Vec<Row<'a>> {
    scenarios.iter().filter_map(|s| row(s, results.of(&s.name))).collect()
}

/// Pairs with CPU steal are left out only if enough others remain for a median.
fn counted<'a>(all: &[&'a Pair]) -> Vec<&'a Pair> {
    const PAIRS_MIN: usize = 5;
    let quiet = usable(all);
    if quiet.len() < PAIRS_MIN { all.to_vec() } else { quiet }
}

fn row<'a>(scenario: &'a Scenario, all: Vec<&'a Pair>) -> Option<Row<'a>> {
    if all.is_empty() {
        return None;
    }
    let pairs = counted(&all);
    let known = std::iter::once(scenario.ours).chain(scenario.rival).chain(scenario.others.iter().copied());
    let contenders: Vec<Contender> = known.filter(|c| pairs.iter().any(|p| p.of(c.id()).is_some())).collect();
    let goals = scenario.goals.iter().map(|goal| judged(scenario, &all, *goal)).collect();
    let fio = Estimate::of(&pairs.iter().filter_map(|p| p.fio_mb_per_s).collect::<Vec<_>>());
    let mut warnings = Vec::new();
    warnings.extend(shortened(scenario, &all).map(|how| format!("shortened to {how}")));
    let busy_with = all.iter().find_map(|pair| pair.of(scenario.ours.id())?["busy_with"].as_str());
    warnings.extend(busy_with.map(|command| format!("the cores ran `{command}`")));
    warnings
        .extend(fio.filter(|_| scenario.is_cluster()).map(|fio| format!("{FIO_NOTE} {:.0} MB/s", fio.median / 3.0)));
    for c in &contenders {
        for metric in [ERRORS, FENCED, LOST, DUPLICATED, REORDERED] {
            let count = total(&all, *c, metric).filter(|count| *count > 0.0);
            warnings.extend(count.map(|count| format!("{}: {count} {} {}", c.name(), metric.unit, metric.title)));
        }
        let busy = estimate(&pairs, c.id(), "generator_busy");
        if let Some(busy) = busy.filter(|b| b.median >= GENERATOR_BUSY_MAX && takes_a_generator(scenario)) {
            let share = busy.median * 100.0;
            warnings
                .push(format!("the generator was {share:.0} % busy against {}: its figure is a lower bound", c.name()));
        }
        warnings.extend(off_rate(scenario, &pairs, *c));
        if let Some(limit) = pairs.iter().find_map(|p| p.figure(c.id(), "warm_up_limit_s")) {
            warnings.push(format!("{}: a JVM was not warm after the limit of {limit} s", c.name()));
        }
        if let Some(jit) = estimate(&pairs, c.id(), "jit_cpu_share").filter(|it| it.median > COMPILER_SHARE_MAX) {
            warnings.push(format!("{}: the JIT compiler still used {:.0} % of a core", c.name(), jit.median * 100.0));
        }
        if let Some(how) = pairs.iter().find_map(|p| p.of(c.id())?["memory_bound"].as_str()) {
            warnings.push(format!("{}: memory bound: {how}", c.name()));
        }
    }
    let noisy = all.len() - all.iter().filter(|p| p.is_quiet()).count();
    if noisy > 0 {
        warnings.push(format!("during {noisy} of {} pairs {STEAL_NOTE}", all.len()));
    }
    Some(Row { scenario, contenders, pairs, pairs_measured: all.len(), goals, fio, warnings })
}

/// Warns if an open loop missed its rate, because its latency then reflects a growing queue.
fn off_rate(scenario: &Scenario, pairs: &[&Pair], contender: Contender) -> Option<String> {
    let per_s = match scenario.work {
        Work::Produce(Produce { pace: Pace::Open { per_s }, .. }) => per_s,
        _ => estimate(pairs, contender.id(), "offered_per_s")?.median,
    };
    let unit = if scenario.work == Work::Cluster(ClusterWork::Keyed) { "records" } else { "requests" };
    let got = estimate(pairs, contender.id(), &format!("{unit}_per_s"))?.median;
    let off = (got / per_s - 1.0).abs() > RATE_TOLERANCE;
    off.then(|| format!("{} did not hold the rate: {got:.0} of {per_s:.0} {unit} per second", contender.name()))
}

/// The append benchmark has no separate load generator.
fn takes_a_generator(scenario: &Scenario) -> bool {
    !matches!(scenario.work, Work::Append { .. })
}

/// The note of a run that was shorter than its goal requires.
fn shortened<'a>(scenario: &Scenario, pairs: &[&'a Pair]) -> Option<&'a str> {
    pairs.iter().find_map(|pair| pair.of(scenario.ours.id())?["shortened"].as_str())
}

fn total(pairs: &[&Pair], contender: Contender, metric: Metric) -> Option<f64> {
    pairs.iter().filter_map(|pair| pair.figure(contender.id(), metric.key)).reduce(|a, b| a + b)
}

fn judged(scenario: &Scenario, all: &[&Pair], goal: Goal) -> Judged {
    let mut m = measured(scenario, &counted(all), goal.metric);
    if goal.bound == Bound::Never {
        // A median would hide the one run that lost a record, and a noisy machine is no excuse.
        m.ours = total(all, scenario.ours, goal.metric).and_then(|count| Estimate::of(&[count]));
    }
    let verdict = match goal.judge(&m) {
        Verdict::Met | Verdict::Unsure if shortened(scenario, all).is_some() => Verdict::Shortened,
        verdict => verdict,
    };
    Judged {
        goal,
        ratio: m.ratio.filter(|_| goal.is_ratio()),
        ours: if matches!(goal.bound, Bound::MoreMax(_)) { m.more } else { m.ours },
        of_disk: m.of_disk.filter(|_| matches!(goal.bound, Bound::RatioMinOrDisk { .. })),
        verdict,
    }
}

impl Row<'_> {
    /// A contender's figure.
    pub fn estimate(&self, contender: Contender, key: &str) -> Option<Estimate> {
        // A rate that saturated the system in half of the runs has no median latency; the other runs alone would
        // flatter it.
        let is_sweep = matches!(self.scenario.work, Work::Sweep(_));
        let runs = self.pairs.iter().filter(|pair| pair.of(contender.id()).is_some()).count();
        estimate(&self.pairs, contender.id(), key).filter(|it| !is_sweep || 2 * it.count > runs)
    }

    /// The columns of its table. A sweep omits the rates that no system sustained.
    pub(super) fn columns(&self) -> Vec<Column> {
        let mut columns = columns(&self.scenario.work);
        if matches!(self.scenario.work, Work::Sweep(_)) {
            columns.retain(|(key, _)| self.contenders.iter().any(|c| self.estimate(*c, key).is_some()));
        }
        columns
    }

    /// The ratio of Ringlog's value to the rival's.
    pub fn ratio(&self, key: &'static str) -> Option<Estimate> {
        measured(self.scenario, &self.pairs, Metric { key, title: "", unit: "" }).ratio
    }

    /// The pair with Ringlog's median throughput. Time series show this one run instead of a mixture.
    pub fn typical(&self) -> Option<&Pair> {
        let ours = self.scenario.ours.id();
        let mut pairs = self.pairs.clone();
        let key = |p: &Pair| p.figure(ours, "mb_per_s").unwrap_or(f64::NAN);
        pairs.sort_by(|a, b| key(a).total_cmp(&key(b)));
        pairs.get(pairs.len() / 2).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::{into_page, table};
    use serde_json::{Value, json};

    /// Checks the terminal report and the manual's cluster section for these runs, which the single-broker section
    /// omits.
    fn check(runs: &[Value], verdict: &str, expect: &str) {
        let scenario = crate::scenario::table::all().into_iter().find(|s| s.name == "cluster-random-kills").unwrap();
        let pair = |figures: &Value| Pair {
            scenario: scenario.name.clone(),
            round: 0,
            fio_mb_per_s: None,
            runs: vec![("ringlog".into(), figures.clone())],
            facts: Value::Null,
        };
        let pairs: Vec<Pair> = runs.iter().map(pair).collect();
        let rows = [row(&scenario, pairs.iter().collect()).unwrap()];
        let page = |mark| into_page(&format!("<!-- figures: {mark} -->\n<!-- end of figures -->"), &rows).unwrap();
        assert!(page("bench cluster").contains(expect), "{}", page("bench cluster"));
        assert!(table(&rows).contains(verdict), "{}", table(&rows));
        assert!(!page("bench").contains("cluster-"));
    }

    #[test]
    fn one_loss_in_any_run_misses_the_goal() {
        check(&[json!({"lost": 0})], "lost: met", "| Lost | 0 |");
        check(
            &[json!({"lost": 0}), json!({"lost": 0}), json!({"lost": 100, "steal": 0.5})],
            "lost: missed",
            "| Lost | 100 |",
        );
    }

    #[test]
    fn a_shortened_run_says_so_and_can_only_miss() {
        let short = |lost| [json!({"lost": lost, "shortened": "30 of 600 s"})];
        check(&short(0), "shortened to 30 of 600 s", "shortened to 30 of 600 s");
        check(&short(0), "lost: not shown by a shortened run", "| Lost | 0 |");
        check(&short(100), "lost: missed", "| Lost | 100 |");
    }
}
