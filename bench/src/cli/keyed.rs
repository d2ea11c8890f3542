//! The command that runs keyed producers and their consumers.

use super::drive::{Times, print_results, signal_begin};
use bench::load::Options;
use bench::load::keyed::{self, Plan, RECORD_BYTES_MIN};
use clap::{Args, value_parser};
use std::net::SocketAddr;

#[derive(Args)]
pub(crate) struct Keyed {
    /// Broker address.
    #[arg(long, default_value = "127.0.0.1:9092")]
    bootstrap: SocketAddr,
    /// For a cluster: the address of each partition's leader, in order.
    #[arg(long, value_delimiter = ',')]
    leaders: Vec<SocketAddr>,
    /// An existing topic that nothing else writes to.
    #[arg(long, default_value = "bench")]
    topic: String,
    /// Number of partitions to use.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u16).range(1..))]
    partitions: u16,
    /// Number of producers.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u16).range(1..))]
    producers: u16,
    /// Number of consumers, which divide the partitions.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u16).range(1..))]
    consumers: u16,
    /// Record value size in bytes.
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u32).range(RECORD_BYTES_MIN as i64..=1_000_000))]
    record: u32,
    /// Records per second across all producers.
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    rate: u32,
    /// Threads to divide the producers and consumers among.
    #[arg(long, default_value_t = 1)]
    threads: usize,
    #[command(flatten)]
    times: Times,
    /// Print one JSON object instead of text, and `begin` before it when the warm-up is over.
    #[arg(long)]
    json: bool,
}

impl Keyed {
    pub(crate) fn run(self) -> Result<(), String> {
        let partitions = usize::from(self.partitions);
        let leaders = if self.leaders.is_empty() { vec![self.bootstrap; partitions] } else { self.leaders };
        if leaders.len() != partitions {
            return Err("--leaders needs one address for each partition".into());
        }

        let plan = Plan {
            topic: self.topic,
            leaders,
            producers: self.producers.into(),
            consumers: self.consumers.into(),
            record_bytes: self.record as usize,
            records_per_s: self.rate.into(),
            window: self.times.window(),
        };
        let options = Options { threads: self.threads, ..self.times.options() };
        print_results(keyed::run(&plan, &options, || signal_begin(self.json)), self.json)
    }
}
