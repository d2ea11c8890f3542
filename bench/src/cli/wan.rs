//! The command that measures replication over a long and lossy line.

use super::host::Host;
use bench::machine;
use bench::report::manual;
use bench::report::wan::Results;
use bench::scenario::Timing;
use bench::wan::{self, CONTENDERS, Failure, LOSSES, Plan};
use clap::Args;
use clap::builder::PossibleValuesParser;
use serde_json::Value;
use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

/// Whose catching up is measured; with CUBIC it would take an hour.
const WITH_OUTAGE: [&str; 3] = ["quic", "tcp-bbr", "mm2-tuned"];
/// Beside the contenders: how soon a cluster sees that a node has ended.
const DEATHS: &str = "deaths";

#[derive(Args)]
pub(crate) struct Wan {
    /// What to measure; all if nothing is named.
    #[arg(value_parser = PossibleValuesParser::new(CONTENDERS.iter().map(|it| it.name).chain([DEATHS])))]
    names: Vec<String>,
    /// Only these losses, in percent, and no outage.
    #[arg(long, value_delimiter = ',')]
    loss: Vec<f64>,
    /// Counted seconds at each loss, on a full line.
    #[arg(long, default_value_t = 15)]
    seconds: u64,
    /// Measure nothing; tell what the results have.
    #[arg(long, conflicts_with = "names")]
    report: bool,
    /// Results are added to this file.
    #[arg(long, default_value = "target/bench/wan.jsonl")]
    results: PathBuf,
    /// A page that gets the tables between its marks, and the plots beside it.
    #[arg(long)]
    docs: Option<PathBuf>,
    #[command(flatten)]
    host: Host,
}

impl Wan {
    pub(crate) fn run(self) -> Result<(), Failure> {
        if !self.report {
            self.measure()?;
        }
        let text = fs::read_to_string(&self.results).map_err(|error| format!("{}: {error}", self.results.display()))?;
        let all = text.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
        print!("{}", Results(&all).markdown());
        if let Some(page) = &self.docs {
            manual::publish(page, manual::wan::records(&all))?;
        }
        Ok(())
    }

    fn measure(&self) -> Result<(), Failure> {
        if self.loss.iter().any(|percent| !(0.0..50.0).contains(percent)) {
            return Err("--loss takes percents below 50".into());
        }
        let context = self.host.context(Timing::FULL);
        let mut facts = machine::facts(&context.tools.ringlog);
        facts["seconds"] = self.seconds.into();
        self.results.parent().map_or(Ok(()), fs::create_dir_all)?;
        let (mut file, mut written) = (fs::File::options().create(true).append(true).open(&self.results)?, Ok(()));
        let mut keep = |mut result: Value| {
            eprintln!("{result}");
            result["facts"] = facts.clone();
            written = std::mem::replace(&mut written, Ok(())).and_then(|()| writeln!(file, "{result}"));
        };
        let is_wanted = |name: &str| self.names.is_empty() || self.names.iter().any(|wanted| wanted == name);
        let losses: Vec<_> = if self.loss.is_empty() {
            LOSSES.into()
        } else {
            self.loss.iter().map(|percent| (percent / 100.0, 1.0)).collect()
        };
        for contender in CONTENDERS.iter().filter(|contender| is_wanted(contender.name)) {
            let has_outage = self.loss.is_empty() && WITH_OUTAGE.contains(&contender.name);
            let plan = Plan { losses: losses.clone(), time: Duration::from_secs(self.seconds), has_outage };
            wan::measure(contender, &plan, &context, &mut keep)
                .map_err(|error| format!("{}: {error}", contender.name))?;
        }
        for transport in ["tcp", "quic"].into_iter().filter(|_| is_wanted(DEATHS)) {
            keep(wan::deaths(transport, &context)?);
        }
        Ok(written?)
    }
}
