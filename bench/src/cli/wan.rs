//! The command that compares QUIC and TCP on an emulated WAN link.

use super::host::Host;
use bench::machine;
use bench::report::manual;
use bench::report::wan::{Results, name};
use bench::scenario::Timing;
use bench::wan::{self, CONTENDERS, Cell, Failure, GROUPS};
use clap::Args;
use clap::builder::PossibleValuesParser;
use serde_json::Value;
use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Args)]
pub(crate) struct Wan {
    /// What to measure; all if nothing is named.
    #[arg(value_parser = PossibleValuesParser::new(CONTENDERS.iter().map(|it| it.name).chain(GROUPS)))]
    names: Vec<String>,
    /// Measure replication only on a saturated link with these losses, in percent.
    #[arg(long, value_delimiter = ',')]
    loss: Vec<f64>,
    /// Consecutive packets in each loss, on average.
    #[arg(long, default_value_t = 1, requires = "loss", value_parser = clap::value_parser!(u8).range(1..))]
    burst: u8,
    /// Only the cells whose name contains this, such as "48 busy". May be repeated.
    #[arg(long, value_name = "TEXT")]
    only: Vec<String>,
    /// Measured seconds per cell.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// Cells to run in parallel, each on its own link; doubled for light loads.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    /// Report existing results; measure nothing.
    #[arg(long, conflicts_with = "names")]
    report: bool,
    /// Results are added to this file.
    #[arg(long, default_value = "target/bench/wan.jsonl")]
    results: PathBuf,
    /// Write the tables between the markers of this page, and the plots beside it.
    #[arg(long)]
    docs: Option<PathBuf>,
    #[command(flatten)]
    host: Host,
}

impl Wan {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let failed = if self.report { Vec::new() } else { self.measure(&self.cells()?)? };
        let text = fs::read_to_string(&self.results).map_err(|error| format!("{}: {error}", self.results.display()))?;
        let all = text.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
        print!("{}", Results(&all).markdown());
        if let Some(page) = &self.docs {
            manual::publish(page, manual::wan::records(&all))?;
        }
        if failed.is_empty() { Ok(()) } else { Err(format!("these cells failed: {}", failed.join("; ")).into()) }
    }

    fn cells(&self) -> Result<Vec<Cell>, Failure> {
        if self.loss.iter().any(|percent| !(0.0..50.0).contains(percent)) {
            return Err("--loss takes percents below 50".into());
        }
        let is_wanted = |name: &&str| self.names.is_empty() || self.names.iter().any(|wanted| wanted == name);
        let mut cells = Vec::new();
        for contender in CONTENDERS.into_iter().filter(|contender| is_wanted(&contender.name)) {
            cells.extend(self.loss.iter().map(|percent| Cell::at_loss(contender, percent / 100.0, self.burst.into())));
            if self.loss.is_empty() {
                cells.extend(Cell::group(contender.name));
            }
        }
        cells.extend(GROUPS.into_iter().filter(is_wanted).flat_map(Cell::group));

        let names: Vec<String> = cells.iter().map(|cell| name(&cell.key())).collect();
        if let Some(text) = self.only.iter().find(|text| !names.iter().any(|name| name.contains(*text))) {
            return Err(format!("--only {text:?} matches none of these cells:\n{}", names.join("\n")).into());
        }
        cells.retain(|cell| self.only.is_empty() || self.only.iter().any(|text| name(&cell.key()).contains(text)));
        Ok(cells)
    }

    /// Returns the names of the cells that failed.
    fn measure(&self, cells: &[Cell]) -> Result<Vec<String>, Failure> {
        let context = self.host.context(Timing::FULL);
        let mut facts = machine::facts(&context.tools.ringlog);
        facts["seconds"] = self.seconds.into();
        self.results.parent().map_or(Ok(()), fs::create_dir_all)?;
        let mut file = fs::File::options().create(true).append(true).open(&self.results)?;
        let mut keep = |mut result: Value| {
            eprintln!("{result}");
            result["facts"] = facts.clone();
            Ok(file.write_all(format!("{result}\n").as_bytes())?)
        };

        let mut failed = Vec::new();
        wan::run(cells, self.jobs.into(), Duration::from_secs(self.seconds), &context, |cell, outcome| {
            if let Err(error) = outcome.and_then(|results| results.into_iter().try_for_each(&mut keep)) {
                eprintln!("{}: {error}", name(&cell.key()));
                failed.push(name(&cell.key()));
            }
        });
        Ok(failed)
    }
}
