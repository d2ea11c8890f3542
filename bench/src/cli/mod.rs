//! The commands. [`drive`] runs the load generator, [`groups`] simulates consumer groups, [`comparison`] compares
//! brokers and writes reports, and [`drivers`] compares Ringlog's I/O drivers. [`host`] has the shared options.

mod builds;
mod compaction;
mod comparison;
mod drive;
mod drivers;
mod groups;
mod host;
mod keyed;
mod preflight;
mod queues;
mod security;
mod timing;
mod transactions;
mod wan;

use bench::report::manual;
use clap::{Parser, Subcommand};
use std::path::PathBuf;

/// Drives any Kafka broker, and compares Ringlog with Kafka 4.3.1 and others on the same CPUs.
#[derive(Parser)]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: Cmd,
}

#[derive(Subcommand)]
enum Cmd {
    /// Produce as fast as the broker responds (closed loop), or at a fixed rate (open loop).
    Produce(drive::Produce),
    /// Run keyed, idempotent producers with linger.ms=1 at a fixed rate, and measure end-to-end latency to their
    /// consumers.
    Keyed(keyed::Keyed),
    /// Commit offsets, each connection for a group of its own.
    Commit(drive::Commit),
    /// Commit transactions of 10 records over 3 partitions, back to back.
    Transact(transactions::Transact),
    /// Measure a group's rebalance time after a member joins or leaves.
    Settle(groups::Groups),
    /// Run idle groups whose members only send heartbeats.
    Live(groups::Groups),
    /// Fetch partitions from the beginning, repeatedly.
    Fetch(drive::Fetch),
    /// Produce at a fixed rate and measure end-to-end latency to a long-polling consumer. The topic must be empty.
    EndToEnd(drive::Produce),
    /// Produce at a fixed rate while another topic is read once from its start.
    CatchUp(drive::CatchUp),
    /// Append to the storage engine in-process, without a broker or network.
    Append(drive::Append),
    /// Fill a compacted topic, and measure the cost of compaction on Ringlog and Kafka.
    Compaction(compaction::Compaction),
    /// Run scenarios on Ringlog and other systems in turn; print a table and write an HTML report. Resumable.
    Compare(Box<comparison::Compare>),
    /// Run scenarios on each of Ringlog's I/O drivers in turn, and print a comparison.
    Drivers(drivers::Drivers),
    /// Alternate short runs of two Ringlog builds under the same load, and print their ratio.
    Builds(builds::Builds),
    /// Compare QUIC and TLS on an emulated WAN link: replication, MirrorMaker 2, Java clients, CPU. Needs root.
    Wan(wan::Wan),
    /// Compare share groups with Kafka's, RabbitMQ's quorum queues and Redis Streams.
    Queues(queues::Queues),
    /// Measure the overhead of TLS, ACLs and quotas, compared with Kafka.
    Security(security::Security),
    /// Check the limits on startup, shutdown, and latency with stuck disks and hostile clients.
    Timing(timing::Timing),
    /// Write the table and the report from existing results.
    Report(comparison::Report),
    /// Rewrite the tables and plots of performance pages from the results stored beside them.
    Docs {
        /// The pages, such as docs/performance.md.
        #[arg(required = true)]
        pages: Vec<PathBuf>,
    },
}

impl Cli {
    pub(crate) fn run(self) -> Result<(), String> {
        match self.command {
            Cmd::Produce(args) => args.produce(),
            Cmd::Keyed(args) => args.run(),
            Cmd::Commit(args) => args.run(),
            Cmd::Transact(args) => args.run(),
            Cmd::Settle(args) => args.settle(),
            Cmd::Live(args) => args.live(),
            Cmd::Fetch(args) => args.run(),
            Cmd::EndToEnd(args) => args.end_to_end(),
            Cmd::CatchUp(args) => args.run(),
            Cmd::Append(args) => args.run(),
            Cmd::Compaction(args) => args.run(),
            Cmd::Compare(args) => args.run(),
            Cmd::Drivers(args) => args.run(),
            Cmd::Builds(args) => args.run(),
            Cmd::Queues(args) => args.run(),
            Cmd::Security(args) => args.run().map_err(|error| error.to_string()),
            Cmd::Wan(args) => args.run().map_err(|error| error.to_string()),
            Cmd::Timing(args) => args.run(),
            Cmd::Report(args) => args.run(),
            Cmd::Docs { pages } => pages.iter().try_for_each(|page| manual::publish(page, Vec::new())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_definition_is_valid() {
        Cli::command().debug_assert();
    }
}
