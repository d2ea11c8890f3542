//! The command that compares work queues.

use super::host::Host;
use super::preflight;
use bench::machine;
use bench::peers::process::remove_stale_dirs;
use bench::queues::{Plan, System};
use bench::report::manual::{self, queues};
use bench::scenario::Timing;
use clap::{Args, value_parser};
use std::path::PathBuf;

#[derive(Args)]
pub(crate) struct Queues {
    /// The systems to measure.
    #[arg(long, value_delimiter = ',', default_value = "ringlog,kafka,rabbitmq,redis")]
    systems: Vec<System>,
    /// Messages per publish, delivery and acknowledgement; one run for each.
    #[arg(long, value_delimiter = ',', default_value = "1,100", value_parser = value_parser!(u16).range(1..=200))]
    batch: Vec<u16>,
    /// Partitions on Ringlog and Kafka; one run for each.
    #[arg(long, value_delimiter = ',', default_value = "1,16", value_parser = value_parser!(i32).range(1..=16))]
    partitions: Vec<i32>,
    /// Measured seconds per run.
    #[arg(long, default_value_t = 8, value_parser = value_parser!(u32).range(1..))]
    seconds: u32,
    /// The longest JVM warm-up before the first run, in seconds. Later runs reuse the JVM, and get a sixth of it.
    #[arg(long, default_value_t = 108)]
    warm_up: u32,
    /// Write the table between the markers of this page.
    #[arg(long)]
    docs: Option<PathBuf>,
    #[command(flatten)]
    host: Host,
}

impl Queues {
    pub(crate) fn run(self) -> Result<(), String> {
        let context = self.host.context(Timing::FULL);
        preflight::check_host(&context)?;
        self.systems.iter().try_for_each(|system| system.check_installed(&context))?;

        let facts = machine::facts(&context.tools.ringlog);
        remove_stale_dirs(&context.dir);
        machine::raise_file_limit();
        machine::pin(context.cpus.load.first()).map_err(|error| format!("--load-cpu: {error}"))?;

        let (mut records, mut failures) = (Vec::new(), Vec::new());
        for &system in &self.systems {
            eprintln!("measuring {}", system.label());
            let plans = self.plans(system);
            match system.measure(&context, &plans) {
                Ok(runs) => {
                    let new = plans.iter().zip(&runs).map(|(plan, run)| queues::record(&facts, system, plan, run));
                    records.extend(new.inspect(|record| eprintln!("{record}")));
                }
                Err(failure) => failures.push(format!("{system:?}: {failure}")),
            }
        }

        print!("{}", queues::table(&Vec::from_iter(&records)));
        if let Some(page) = &self.docs {
            manual::publish(page, records)?;
        }
        if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
    }

    fn plans(&self, system: System) -> Vec<Plan> {
        let partitions = if system.has_partitions() { &self.partitions[..] } else { &[1] };
        let runs = self.batch.iter().flat_map(|&batch| partitions.iter().map(move |&count| (batch, count)));
        let plans = runs.enumerate().map(|(index, (batch, partitions))| {
            let warm_up_s_max = if index == 0 { self.warm_up } else { self.warm_up / 6 };
            Plan { batch, partitions, warm_up_s_max, seconds: self.seconds }
        });
        plans.collect()
    }
}
