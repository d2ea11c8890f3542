//! `drivers`: runs the same scenarios on each of Ringlog's I/O drivers.

use super::host::Host;
use bench::drivers::{self, DRIVERS, SCENARIOS};
use bench::results::Results;
use bench::scenario::{Scenario, Timing, table};
use bench::{machine, measure};
use clap::Args;
use std::path::PathBuf;

#[derive(Args)]
pub(crate) struct Drivers {
    /// Scenario names [default: those that are sensitive to the I/O driver].
    scenarios: Vec<String>,
    /// Values of `--io` to compare.
    #[arg(long = "with", value_delimiter = ',', default_values_t = DRIVERS.iter().map(|d| (*d).to_owned()))]
    drivers: Vec<String>,
    /// Number of rounds.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Measured seconds per run.
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// Minimum warm-up in seconds.
    #[arg(long, default_value_t = 5)]
    warm: u64,
    /// Discard this session's earlier results.
    #[arg(long)]
    fresh: bool,
    /// Results file, one JSON line per scenario and round.
    #[arg(long, default_value = "target/bench/drivers.jsonl")]
    results: PathBuf,
    #[command(flatten)]
    host: Host,
}

impl Drivers {
    pub(crate) fn run(&self) -> Result<(), String> {
        let timing = Timing { seconds: self.seconds, warm_s: self.warm, ..Timing::FULL };
        let context = self.host.context(timing);
        measure::check_exists(&context.tools.ringlog, "`cargo build --release -p node` first")?;
        machine::raise_file_limit();
        bench::peers::process::remove_stale_dirs(&context.dir);
        let scenarios = self.chosen()?;
        let (works, refused) = drivers::usable(&context, &self.drivers);
        refused.iter().for_each(|reason| println!("{reason}"));
        if works.is_empty() {
            return Err("no driver works here".into());
        }
        let binary = machine::fingerprint(&context.tools.ringlog);
        let session = format!("{binary}-{}-{}", self.seconds, self.warm);
        let mut results = Results::open(&self.results, &session, self.fresh)
            .map_err(|e| format!("{}: {e}", self.results.display()))?;
        let failed = drivers::run(&context, &scenarios, &works, self.rounds, &mut results)?;
        println!("\n{}", drivers::table(&scenarios, &works, &results));
        refused.iter().for_each(|reason| println!("{reason}"));
        if failed.is_empty() {
            Ok(())
        } else {
            Err(format!("{} runs failed:\n  {}", failed.len(), failed.join("\n  ")))
        }
    }

    fn chosen(&self) -> Result<Vec<Scenario>, String> {
        let all = table::all();
        let names: Vec<&str> = match self.scenarios.as_slice() {
            [] => SCENARIOS.to_vec(),
            named => named.iter().map(String::as_str).collect(),
        };
        let find = |name: &&str| {
            all.iter()
                .find(|s| s.name == **name)
                .cloned()
                .ok_or_else(|| format!("no scenario '{name}'; see compare --list"))
        };
        names.iter().map(find).collect()
    }
}
