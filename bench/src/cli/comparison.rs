//! `compare` and `report`.

use super::host::Host;
use super::preflight;
use bench::compare::{self, Outcome, Plan};
use bench::measure;
use bench::peers::Peer;
use bench::placement::Topology;
use bench::report::manual;
use bench::results::Results;
use bench::scenario::{Scenario, Timing, table};
use bench::{machine, report};
use clap::{Args, ValueEnum};
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Rival {
    /// Apache Kafka 4.3.1.
    Kafka,
    /// NATS JetStream with sync_interval always, for produce scenarios.
    Nats,
}

impl Rival {
    fn peer(self) -> Peer {
        match self {
            Rival::Kafka => Peer::Kafka,
            Rival::Nats => Peer::Nats,
        }
    }
}

#[derive(Args)]
pub(crate) struct Compare {
    /// Scenario names or prefixes (16k) [default: all single-node scenarios].
    scenarios: Vec<String>,
    /// Only these rows of the table of goals.
    #[arg(long, value_delimiter = ',')]
    rows: Vec<u8>,
    /// Fewer scenarios and short runs: half an hour, or longer where JVMs warm up slowly.
    #[arg(long)]
    quick: bool,
    /// Print the scenarios with their goals, and how long they will take; measure nothing.
    #[arg(long)]
    list: bool,
    /// The systems to measure.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "kafka", num_args = 0..)]
    peers: Vec<Rival>,
    /// Pairs of runs per scenario [default: 5, quick: 1].
    #[arg(long)]
    rounds: Option<usize>,
    /// Measured seconds per run [default: 30, quick: 5].
    #[arg(long)]
    seconds: Option<u64>,
    /// Minimum Ringlog warm-up in seconds [default: 5, quick: 2].
    #[arg(long)]
    warm: Option<u64>,
    /// Minimum JVM warm-up in seconds [default: 20, quick: 6].
    #[arg(long)]
    warm_jvm: Option<u64>,
    /// Maximum warm-up in seconds for a JVM that is still getting faster [default: 120].
    #[arg(long)]
    warm_jvm_max: Option<u64>,
    /// Gigabytes of logs before a restart [default: 20, quick: 4].
    #[arg(long)]
    restart_gb: Option<f64>,
    /// Seconds of cluster-busy; fewer cannot meet its goal [default: 3600, quick: 30].
    #[arg(long)]
    busy_seconds: Option<u64>,
    /// A shell command that saturates the CPUs in cluster-busy, in place of spinning threads; the scenario lasts as
    /// long as it does.
    #[arg(long, value_name = "COMMAND", conflicts_with = "busy_seconds")]
    busy_with: Option<String>,
    /// Power failures in cluster-power-cuts; fewer cannot meet its goals [default: 100, quick: 5].
    #[arg(long)]
    power_cuts: Option<u64>,
    /// Seconds of cluster-random-kills; fewer cannot meet its goals [default: 600, quick: 30].
    #[arg(long)]
    kills_seconds: Option<u64>,
    /// Partitions of cluster-10k; fewer cannot meet its goal [default: 10000].
    #[arg(long, value_parser = clap::value_parser!(i32).range(3..))]
    cluster_partitions: Option<i32>,
    /// Records per second of cluster-keyed, for each of the broker's CPUs [default: 5000].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    keyed_rate: Option<u32>,
    /// Time limit in minutes; pairs that would exceed it are not started.
    #[arg(long)]
    minutes: Option<u64>,
    /// Discard this session's earlier results.
    #[arg(long)]
    fresh: bool,
    #[command(flatten)]
    files: Files,
    #[command(flatten)]
    host: Host,
}

#[derive(Args)]
pub(crate) struct Files {
    /// Results file, one JSON line per pair; the comparison resumes from it.
    #[arg(long, default_value = "target/bench/results.jsonl")]
    results: PathBuf,
    /// HTML report file.
    #[arg(long, default_value = "target/bench/report.html")]
    html: PathBuf,
    /// File for machine-readable verdicts and medians.
    #[arg(long, default_value = "target/bench/report.json")]
    out: PathBuf,
}

#[derive(Args)]
pub(crate) struct Report {
    #[command(flatten)]
    files: Files,
    /// The session to report [default: the newest in the file].
    #[arg(long)]
    session: Option<String>,
    /// Also update the tables, plots and stored results of this page, such as docs/performance.md.
    #[arg(long, value_name = "FILE")]
    docs: Option<PathBuf>,
}

impl Compare {
    pub(crate) fn run(&self) -> Result<(), String> {
        let scenarios = self.chosen()?;
        let plan = self.plan(scenarios);
        if self.list {
            list(&plan);
            return Ok(());
        }
        self.check_programs(&plan)?;
        machine::raise_file_limit();
        bench::peers::process::remove_stale_dirs(&plan.context.dir);
        let session = plan.session();
        let mut results = Results::open(&self.files.results, &session, self.fresh)
            .map_err(|e| format!("{}: {e}", self.files.results.display()))?;
        announce(&plan, &results, &session);
        let outcome = compare::run(&plan, &mut results).map_err(|e| e.to_string())?;
        // A run that only failed leaves the previous report in place.
        if outcome.failed.is_empty() || !results.pairs.is_empty() {
            self.files.print_results(&results, &session)?;
        }
        conclude(&outcome)
    }

    fn chosen(&self) -> Result<Vec<Scenario>, String> {
        let all = table::all();
        for name in &self.scenarios {
            if !all.iter().any(|s| s.name.starts_with(name.as_str())) {
                let names: Vec<&str> = all.iter().map(|s| s.name.as_str()).collect();
                return Err(format!("no scenario begins with '{name}'; there are: {}", names.join(", ")));
            }
        }
        let named = |s: &Scenario| {
            let exact = self.scenarios.contains(&s.name);
            let begins = |n: &String| s.name.starts_with(n.as_str()) && !all.iter().any(|other| other.name == *n);
            self.scenarios.is_empty() || exact || self.scenarios.iter().any(begins)
        };
        let of_row = |s: &Scenario| self.rows.is_empty() || self.rows.contains(&s.row);
        // A scenario that is selected explicitly runs even with `--quick`. Cluster scenarios take hours, so they run
        // only if selected.
        let fits = |s: &Scenario| {
            (!self.quick && !s.is_cluster()) || s.quick || !self.scenarios.is_empty() || !self.rows.is_empty()
        };
        Ok(all.iter().filter(|s| named(s) && of_row(s) && fits(s)).cloned().collect())
    }

    fn plan(&self, scenarios: Vec<Scenario>) -> Plan {
        let base = if self.quick { Timing::QUICK } else { Timing::FULL };
        let timing = Timing {
            seconds: self.seconds.unwrap_or(base.seconds),
            warm_s: self.warm.unwrap_or(base.warm_s),
            warm_jvm_s: self.warm_jvm.unwrap_or(base.warm_jvm_s),
            warm_jvm_max_s: self.warm_jvm_max.unwrap_or(base.warm_jvm_max_s).max(self.warm_jvm.unwrap_or(0)),
            restart_bytes: self.restart_gb.map_or(base.restart_bytes, |gb| (gb * 1e9) as u64),
            busy_s: self.busy_seconds.unwrap_or(base.busy_s),
            kills_s: self.kills_seconds.unwrap_or(base.kills_s),
            cluster_partitions: self.cluster_partitions.unwrap_or(base.cluster_partitions),
            keyed_rate: self.keyed_rate.unwrap_or(base.keyed_rate),
            power_cuts: self.power_cuts.unwrap_or(base.power_cuts),
            ..base
        };
        let context = self.host.context_on(&Topology::detect(), timing);
        let context = measure::Context { busy_with: self.busy_with.clone(), ..context };
        Plan {
            context,
            scenarios,
            rounds: self.rounds.unwrap_or(if self.quick { 1 } else { 5 }),
            peers: self.peers.iter().map(|p| p.peer()).collect(),
            budget: self.minutes.map(|m| Duration::from_secs(m * 60)),
        }
    }

    fn check_programs(&self, plan: &Plan) -> Result<(), String> {
        let tools = &plan.context.tools;
        measure::check_exists(&tools.ringlog, "`cargo build --release -p node` first")?;
        preflight::check_host(&plan.context)?;
        // If only some scenarios need Java, they fail by themselves and the others run.
        let only_java = !plan.scenarios.is_empty() && plan.scenarios.iter().all(Scenario::needs_java_clients);
        if plan.peers.contains(&Peer::Kafka) || only_java {
            measure::check_exists(&tools.kafka_libs, "`cargo xtask install` fetches Kafka 4.3.1")?;
            preflight::check_program("java", "-version", "a JDK, version 25 or later")?;
        }
        if plan.peers.contains(&Peer::Nats) {
            measure::check_exists(&tools.nats, "`cargo xtask install-peers` builds it")?;
        }
        Ok(())
    }
}

impl Report {
    pub(crate) fn run(&self) -> Result<(), String> {
        let path = &self.files.results;
        let failed = |e: std::io::Error| format!("{}: {e}", path.display());
        let session = match &self.session {
            Some(session) => session.clone(),
            None => Results::newest_session(path).map_err(failed)?.ok_or("no results yet")?,
        };
        let results = Results::open(path, &session, false).map_err(failed)?;
        if let Some(page) = &self.docs {
            let scenarios = table::all();
            let rows = report::summarize(&scenarios, &results);
            manual::publish(page, manual::comparison::records(&rows))?;
        }
        self.files.print_results(&results, &session)
    }
}

impl Files {
    fn print_results(&self, results: &Results, session: &str) -> Result<(), String> {
        let scenarios = table::all();
        let rows = report::summarize(&scenarios, results);
        println!("{}", report::table(&rows));
        write(&self.html, &report::page(&rows, session))?;
        write(&self.out, &format!("{:#}\n", report::machine_readable(&rows, session)))?;
        println!(
            "results: {}; report: {}; verdicts: {}",
            self.results.display(),
            self.html.display(),
            self.out.display()
        );
        Ok(())
    }
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    let failed = |e: std::io::Error| format!("{}: {e}", path.display());
    if let Some(dir) = path.parent() {
        std::fs::create_dir_all(dir).map_err(failed)?;
    }
    std::fs::write(path, text).map_err(failed)
}

fn list(plan: &Plan) {
    for s in &plan.scenarios {
        let goals: Vec<String> = s.goals.iter().map(bench::goal::Goal::text).collect();
        let who: Vec<&str> = plan.contenders(s).iter().map(|c| c.id()).collect();
        let row = if s.row == 0 { "-".to_owned() } else { s.row.to_string() };
        println!("{row:>3}  {:<22} {} [{}]", s.name, s.title, who.join(", "));
        println!("     {:<22} about {} s a pair; {}", "", plan.estimate(s).as_secs(), goals.join("; "));
    }
    let minutes = plan.estimate_total().as_secs().div_ceil(60);
    println!("{} scenarios, {} rounds: about {minutes} minutes", plan.scenarios.len(), plan.rounds);
}

fn announce(plan: &Plan, results: &Results, session: &str) {
    let c = &plan.context;
    println!(
        "broker on core {}, load on core {}, runs of {} s, {} rounds, about {} minutes in all; session {session}",
        c.cpus.broker,
        c.cpus.load,
        c.timing.seconds,
        plan.rounds,
        plan.estimate_total().as_secs().div_ceil(60)
    );
    if c.cpus.broker.count() > 1 {
        println!("Ringlog runs {} shards; goals that are not ratios were set for one", c.cpus.broker.count());
    }
    if plan.scenarios.iter().any(Scenario::is_cluster) && c.cpus.nodes_share_cpus() {
        println!("the nodes of a cluster share cores {} with their load", c.cpus.all());
    }
    if !results.pairs.is_empty() {
        println!("goes on: {} pairs of this session are there (--fresh forgets them)", results.pairs.len());
    }
    if results.foreign > 0 {
        println!("{} pairs in the file are of other binaries or settings and are not used", results.foreign);
    }
}

fn conclude(outcome: &Outcome) -> Result<(), String> {
    if outcome.left > 0 {
        println!("{} pairs did not fit into the time; run again to go on", outcome.left);
    }
    if outcome.failed.is_empty() {
        return Ok(());
    }
    Err(format!("{} pairs failed:\n  {}", outcome.failed.len(), outcome.failed.join("\n  ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        compare: Compare,
    }

    #[test]
    fn a_quick_comparison_skips_no_pair_unless_a_time_limit_is_given() {
        let budget = |line: &str| Line::parse_from(line.split(' ')).compare.plan(Vec::new()).budget;
        assert_eq!(budget("compare --quick"), None);
        assert_eq!(budget("compare --quick --minutes 2"), Some(Duration::from_secs(120)));
    }
}
