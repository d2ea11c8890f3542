//! The commands that rescue data. They are defined apart from [`Command`](crate::args::Command), which is exhaustive and released.

use crate::args::Cli;
use clap::{CommandFactory, FromArgMatches, Subcommand};
use std::ffi::OsString;
use std::process::ExitCode;

/// A top-level command.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum RescueCommand {
    /// List, read and delete stray directories, in which brokers keep what they have set aside.
    Strays(cli::strays::StraysArgs),
    /// Give up a partition's corrupt batches that no replica has intact, while its brokers run.
    ///
    /// Consumers and new replicas then get past them. All other records keep their offsets, and the damaged segments are kept in stray
    /// directories. It reads all of each replica, and all must be running. Use --dry-run first.
    SkipCorrupt(cli::skip_corrupt::SkipCorruptArgs),
    /// Rebuild the damaged metadata log of a stopped single node from its partition directories.
    ///
    /// All records are kept, and so are the settings, users and ACLs in the part of the log that is still readable. Do not use it if
    /// another broker has ever joined the node, since that has a copy of the log. Use --dry-run first.
    RebuildMetadata(super::rebuild_metadata::RebuildArgs),
}

impl RescueCommand {
    /// For the program's command line.
    pub(crate) fn definitions() -> Vec<clap::Command> {
        RescueCommand::augment_subcommands(clap::Command::new("ringlog")).get_subcommands().cloned().collect()
    }

    /// Parses a whole command line, if it names one of these commands.
    pub fn of_line(line: &[OsString]) -> Option<Result<RescueCommand, clap::Error>> {
        let parse = || RescueCommand::from_arg_matches(&Cli::command().try_get_matches_from(line)?);
        RescueCommand::has_subcommand(line.get(1)?.to_str()?).then(parse)
    }

    /// Runs it on the process's outputs.
    pub fn run(&self) -> ExitCode {
        cli::io::on_process(|io| match self {
            RescueCommand::Strays(args) => cli::strays::run(args, io),
            RescueCommand::SkipCorrupt(args) => cli::skip_corrupt::run(args, io),
            RescueCommand::RebuildMetadata(args) => args.run(io),
        })
    }
}
