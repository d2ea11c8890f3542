//! The command that checks the limits on elapsed time.

use bench::timing::{WORKLOADS, Workload};
use clap::Args;
use std::path::{Path, PathBuf};

#[derive(Args)]
pub(crate) struct Timing {
    /// Only the workloads whose name contains this.
    name: Option<String>,
    /// Runs of each workload; the median counts.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// The Ringlog binary.
    #[arg(long, default_value = "target/release/ringlog")]
    ringlog: PathBuf,
}

impl Timing {
    pub(crate) fn run(self) -> Result<(), String> {
        let ringlog = self.ringlog.canonicalize().map_err(|error| format!("{}: {error}", self.ringlog.display()))?;
        let name = self.name.as_deref().unwrap_or_default();
        let chosen: Vec<_> = WORKLOADS.iter().filter(|workload| workload.filter.contains(name)).collect();
        if chosen.is_empty() {
            return Err(format!("no workload has {name:?} in its name"));
        }

        let mut failed = Vec::new();
        for workload in chosen {
            println!("{}", workload.filter);
            if let Err(reason) = self.check(workload, &ringlog) {
                println!("  {reason}");
                failed.push(workload.filter);
            }
        }
        if failed.is_empty() { Ok(()) } else { Err(format!("failed: {}", failed.join(", "))) }
    }

    fn check(&self, workload: &Workload, ringlog: &Path) -> Result<(), String> {
        let output = (0..self.rounds).map(|_| workload.run(ringlog)).collect::<Result<String, _>>()?;

        let mut missed = 0;
        for sample in workload.medians(&output)? {
            let is_missed = sample.time > sample.limit;
            missed += usize::from(is_missed);
            let verdict = if is_missed { "MISSED" } else { "met" };
            println!(
                "  {verdict:<7}{:>9.1?} of {:>9.1?}  {}: {}",
                sample.time, sample.limit, sample.metric, sample.case
            );
        }
        if missed == 0 { Ok(()) } else { Err(format!("{missed} over the limit")) }
    }
}
