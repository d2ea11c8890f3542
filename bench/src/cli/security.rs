//! The command that measures the overhead of TLS, ACLs and quotas.

use super::host::Host;
use bench::peers::contender::{KAFKA, RINGLOG_NONE};
use bench::report::manual;
use bench::report::secured::markdown;
use bench::scenario::Timing;
use bench::wan::Failure;
use bench::{machine, secured};
use clap::Args;
use std::path::PathBuf;

#[derive(Args)]
pub(crate) struct Security {
    /// Measured half-second runs per broker and workload.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..))]
    turns: u16,
    /// Measure only Ringlog.
    #[arg(long, conflicts_with = "docs")]
    alone: bool,
    /// A tmpfs directory for the latency and small-request workloads.
    #[arg(long, default_value = "/dev/shm")]
    ram: PathBuf,
    /// Write the table between the markers of this page.
    #[arg(long)]
    docs: Option<PathBuf>,
    #[command(flatten)]
    host: Host,
}

impl Security {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let context = self.host.context(Timing::FULL);
        let mut facts = machine::facts(&context.tools.ringlog);
        facts["turns"] = self.turns.into();
        machine::raise_file_limit();
        machine::pin(context.cpus.load.first())?;
        let measure = |contender| {
            secured::measure(contender, &context, &self.ram, self.turns.into())
                .inspect(|figures| eprintln!("{figures}"))
        };
        let ours = measure(RINGLOG_NONE)?;
        let kafka = if self.alone { serde_json::Value::Null } else { measure(KAFKA)? };
        print!("{}", markdown(&facts, &ours, &kafka));
        if let Some(page) = &self.docs {
            manual::publish(page, vec![manual::security::record(&facts, &ours, &kafka)])?;
        }
        Ok(())
    }
}
