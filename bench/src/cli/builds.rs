//! `builds`: compares two Ringlog builds.

use super::host::Host;
use bench::builds::{self, Load};
use bench::report;
use bench::scenario::Timing;
use clap::Args;
use std::path::PathBuf;

#[derive(Args)]
pub(crate) struct Builds {
    /// The baseline binary.
    earlier: PathBuf,
    /// The baseline's label in the table, such as its commit.
    #[arg(long, default_value = "an earlier build")]
    name: String,
    /// Workloads to run.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "100b,16k")]
    loads: Vec<Load>,
    /// Runs per build and workload.
    #[arg(long, default_value_t = 100)]
    turns: usize,
    /// Write the table between the markers of this page.
    #[arg(long)]
    docs: Option<PathBuf>,
    #[command(flatten)]
    host: Host,
}

impl Builds {
    pub(crate) fn run(self) -> Result<(), String> {
        let table =
            builds::compare(&self.host.context(Timing::QUICK), &self.earlier, &self.name, &self.loads, self.turns);
        let table = table.map_err(|error| error.to_string())?;
        print!("{table}");
        self.docs.map_or(Ok(()), |page| report::write_between(&page, builds::MARK, &table))
    }
}
