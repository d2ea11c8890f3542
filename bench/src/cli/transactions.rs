//! The command that commits transactions.

use super::drive::signal_begin;
use bench::transactors::{self, Plan};
use clap::Args;
use std::net::SocketAddr;
use std::time::Duration;

#[derive(Args)]
pub(crate) struct Transact {
    /// A single-node cluster with transaction.version 2.
    #[arg(long, default_value = "127.0.0.1:9092")]
    bootstrap: SocketAddr,
    /// An existing topic with three partitions.
    #[arg(long, default_value = "bench")]
    topic: String,
    /// Producers, each with a connection.
    #[arg(long, default_value_t = 64)]
    producers: usize,
    /// Measured seconds.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Warm-up in seconds.
    #[arg(long, default_value_t = 2)]
    warm_up: u64,
    /// Print `begin` when the warm-up is over.
    #[arg(long)]
    json: bool,
}

impl Transact {
    pub(crate) fn run(self) -> Result<(), String> {
        let (warm_up, duration) = (Duration::from_secs(self.warm_up), Duration::from_secs(self.seconds));
        let plan = Plan { address: self.bootstrap, topic: self.topic, producers: self.producers, warm_up, duration };
        println!("{}", transactors::run(&plan, || signal_begin(self.json)).map_err(|error| error.to_string())?);
        Ok(())
    }
}
