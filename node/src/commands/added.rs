//! The top-level commands added since 0.3. They are defined apart from [`Command`](crate::args::Command), because a new
//! variant of that public enum would be a breaking change.

use crate::args::Cli;
use clap::{Arg, ArgAction, ArgMatches, CommandFactory, FromArgMatches, Subcommand};
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

const ACCEPT_LOSS: &str = "accept-loss";
const DRY_RUN: &str = "dry-run";

/// A top-level command.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub(crate) enum AddedCommand {
    /// List, read and delete stray directories, in which brokers keep what they have set aside.
    Strays(cli::strays::StraysArgs),
    /// Give up a partition's corrupt batches that no replica has intact, while its brokers run.
    ///
    /// Consumers and new replicas then get past them. All other records keep their offsets, and the damaged segments
    /// are kept in stray directories. It reads all of each replica, and all must be running. Use --dry-run first.
    SkipCorrupt(cli::skip_corrupt::SkipCorruptArgs),
    /// Rebuild the damaged metadata log of a stopped single node from its partition directories.
    ///
    /// All records are kept, and so are the settings, users and ACLs in the part of the log that is still readable. Do
    /// not use it if another broker has ever joined the node, since that has a copy of the log. Use --dry-run first.
    ///
    /// Exits with 0 on success, 1 on failure or if a partition is damaged, 2 if the command line is invalid.
    RebuildMetadata(super::rebuild_metadata::RebuildArgs),
    /// Take a restore point of a cluster's backup now, and wait until the bucket has it.
    ///
    /// It has all records, topics, settings and group offsets that were committed before the command. A running backup
    /// also takes one in every interval, and when a node stops.
    Backup(cli::internal::BackupArgs),
    /// Restore a cluster, or one topic, from its backup in a bucket.
    ///
    /// A cluster is restored into a new, empty one of any size, which has the same bucket and another cluster id. Its
    /// clients wait meanwhile. Transactions stay whole, and exactly-once jobs neither skip nor repeat input. That claims
    /// the backup, and so ends the old cluster's uploads; --drill does not.
    #[command(after_help = super::restore::EXAMPLES)]
    Restore(super::restore::RestoreArgs),
    /// Estimate what replication through the bucket would save on traffic between zones.
    ///
    /// It measures the current traffic, and changes nothing. Every broker needs broker.rack.
    Zones(cli::internal::ZonesArgs),
    /// `schemas`, and Confluent's console tools.
    #[command(flatten)]
    Registry(cli::internal::RegistryCommand),
    /// `accept-loss --dry-run`, with its paths.
    #[command(skip)]
    PreviewLoss(Vec<PathBuf>),
}

impl AddedCommand {
    /// The clap definitions of these commands, which are added to the program's.
    pub(crate) fn definitions() -> Vec<clap::Command> {
        AddedCommand::augment_subcommands(clap::Command::new("ringlog")).get_subcommands().cloned().collect()
    }

    /// The `--dry-run` option of `accept-loss`. It is defined here because a new field in that public variant would be
    /// a breaking change.
    pub(crate) fn dry_run_flag() -> Arg {
        let help = "Print the offsets that would be given up, and change nothing";
        Arg::new(DRY_RUN).long(DRY_RUN).action(ArgAction::SetTrue).help(help)
    }

    /// `None` unless the program's arguments are `accept-loss --dry-run`.
    pub(crate) fn preview_of(program: &ArgMatches) -> Option<AddedCommand> {
        let args = program.subcommand_matches(ACCEPT_LOSS).filter(|args| args.get_flag(DRY_RUN))?;
        Some(AddedCommand::PreviewLoss(args.get_many::<PathBuf>("folders").into_iter().flatten().cloned().collect()))
    }

    /// Parses a whole command line, if it names one of these commands.
    pub(crate) fn of_line(line: &[OsString]) -> Option<Result<AddedCommand, clap::Error>> {
        if line.get(1)? == ACCEPT_LOSS {
            return AddedCommand::preview_of(&Cli::command().try_get_matches_from(line).ok()?).map(Ok);
        }
        let parse = || {
            let program = Cli::command();
            let line = cli::applet::normalize(&program, line.to_vec());
            AddedCommand::from_arg_matches(&program.try_get_matches_from(line)?)
        };
        let word = line.get(1)?;
        let name =
            cli::applet::strip_sh_suffix(word).filter(|name| cli::applet::is_kafka_tool(name)).or(word.to_str())?;
        AddedCommand::has_subcommand(name).then(parse)
    }

    /// Runs the command with the process's standard output and standard error.
    pub(crate) fn run(&self) -> ExitCode {
        match self {
            AddedCommand::Strays(args) => cli::io::on_process(|io| cli::strays::run(args, io)),
            AddedCommand::SkipCorrupt(args) => cli::io::on_process(|io| cli::skip_corrupt::run(args, io)),
            AddedCommand::RebuildMetadata(args) => cli::io::on_process(|io| args.run(io)),
            AddedCommand::Backup(args) => cli::io::on_process(|io| args.run(io)),
            AddedCommand::Restore(args) => cli::io::on_process(|io| args.run(io)),
            AddedCommand::Zones(args) => cli::io::on_process(|io| args.run(io)),
            AddedCommand::Registry(command) => cli::io::on_process(|io| command.run(io)),
            AddedCommand::PreviewLoss(paths) => ExitCode::from(crate::verify::preview_all(paths).exit_code()),
        }
    }
}
