//! `settle` and `live`: the consumer group benchmarks.

use super::drive::signal_begin;
use bench::members::{self, Figures, MembersError, Plan, Protocol};
use clap::Args;
use std::net::SocketAddr;
use std::time::Duration;

#[derive(Args)]
pub(crate) struct Groups {
    /// Broker address.
    #[arg(long, default_value = "127.0.0.1:9092")]
    bootstrap: SocketAddr,
    /// An existing topic.
    #[arg(long, default_value = "bench")]
    topic: String,
    /// The topic's partition count.
    #[arg(long, default_value_t = 1_000)]
    partitions: i32,
    /// Number of groups; `settle` uses one.
    #[arg(long, default_value_t = 1)]
    groups: usize,
    /// Members per group.
    #[arg(long, default_value_t = 100)]
    members: usize,
    /// Rebalance protocol.
    #[arg(long, value_enum, default_value_t = Protocol::Classic)]
    protocol: Protocol,
    /// Heartbeat interval in milliseconds for the classic protocol; the broker sets it for the consumer protocol.
    #[arg(long, default_value_t = 3_000)]
    heartbeat_ms: u64,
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

impl Groups {
    pub(crate) fn settle(&self) -> Result<(), String> {
        self.print_results(members::settle(&Plan { groups: 1, ..self.plan() }, || signal_begin(self.json)))
    }

    pub(crate) fn live(&self) -> Result<(), String> {
        self.print_results(members::heartbeats(&self.plan(), || signal_begin(self.json)))
    }

    fn plan(&self) -> Plan {
        Plan {
            address: self.bootstrap,
            groups: self.groups,
            members: self.members,
            protocol: self.protocol,
            topic: self.topic.clone(),
            partitions: self.partitions,
            heartbeat: Duration::from_millis(self.heartbeat_ms),
            warm_up: Duration::from_secs(self.warm_up),
            duration: Duration::from_secs(self.seconds),
        }
    }

    fn print_results(&self, figures: Result<Figures, MembersError>) -> Result<(), String> {
        println!("{}", figures.map_err(|e| e.to_string())?);
        Ok(())
    }
}
