//! Ringlog's commands and Kafka's tools as one subcommand enum, which the binary flattens into its own command line.

use crate::applet::Applet;
use crate::failure::Outcome;
use crate::io::{self, Io};
use crate::{
    acls, complete, completions, configs, console, groups, links, log_dirs, manuals, mirror, offsets, records, region,
    topics, transactions,
};
use clap::Subcommand;
use std::process::ExitCode;

/// Everything that talks to a running cluster.
#[derive(Clone, Debug, Subcommand)]
pub enum Command {
    /// List, describe, create and delete topics, add partitions, and change the replication factor.
    Topics(topics::TopicsArgs),
    /// List, describe and delete consumer groups, check consumer lag, and reset offsets.
    Groups(groups::GroupsArgs),
    /// Write lines or files to a topic.
    Produce(console::ProduceArgs),
    /// Print the records of topics.
    Consume(console::ConsumeArgs),
    /// Show and change settings of topics, brokers, loggers, client metrics and groups.
    Configs(configs::ConfigsArgs),
    /// List, add and remove ACLs.
    Acls(acls::AclsArgs),
    /// Print the start and end offsets of partitions.
    Offsets(offsets::OffsetsArgs),
    /// Delete records from the start of partitions.
    DeleteRecords(records::DeleteRecordsArgs),
    /// Print the disk usage of each broker's log directories.
    LogDirs(log_dirs::LogDirsArgs),
    /// List, describe and abort transactions, and find hanging transactions.
    Transactions(transactions::TransactionsArgs),
    /// Replicate a cluster to another region, show replication lag, and fail over.
    Region(region::RegionArgs),
    /// Copy topics and group offsets from another cluster, with the same offsets, and cut over.
    Mirror(mirror::MirrorArgs),
    /// Install links named after Kafka's tools into a directory.
    InstallLinks(links::InstallLinksArgs),
    /// Print a shell completion script.
    Completions(completions::CompletionsArgs),
    /// Write a man page for each command.
    Manuals(manuals::ManualsArgs),
    /// Print completion candidates for a command line. Used by the completion scripts.
    #[command(name = "__complete", hide = true)]
    Complete(complete::CompleteArgs),
    /// The tools with Kafka's names.
    #[command(flatten)]
    Kafka(Applet),
}

impl Command {
    /// Runs the command on the given streams. `program` is the definition of the whole command line, for completions.
    pub fn run(self, program: clap::Command, io: &mut Io<'_>) -> Outcome {
        match self {
            Command::Topics(args) => topics::run(&args, io),
            Command::Groups(args) => groups::run(&args, io),
            Command::Produce(args) => console::produce(&args, io),
            Command::Consume(args) => console::consume(&args, io),
            Command::Configs(args) => configs::run(&args, io),
            Command::Acls(args) => acls::run(&args, io),
            Command::Offsets(args) => offsets::run(&args, io),
            Command::DeleteRecords(args) => records::run(&args, io),
            Command::LogDirs(args) => log_dirs::run(&args, io),
            Command::Transactions(args) => transactions::run(&args, io),
            Command::Region(args) => region::run(&args, io),
            Command::Mirror(args) => mirror::run(&args, io),
            Command::InstallLinks(args) => links::run(&args, &program, io),
            Command::Completions(args) => completions::run(&args, &program, io),
            Command::Manuals(args) => manuals::run(&args, program, io),
            Command::Complete(args) => complete::run(&args, program, io),
            Command::Kafka(applet) => applet.run(io),
        }
    }

    /// Runs the command on the process's standard streams.
    pub fn main(self, program: clap::Command) -> ExitCode {
        io::on_process(|io| self.run(program, io))
    }
}
