//! The command line's syntax. [`config`](crate::config) and [`boot`](crate::boot) interpret the values.

pub use crate::start_args::{CongestionChoice, IoChoice, StartArgs, Transport};

use crate::commands::added::AddedCommand;
use crate::commands::cluster::ClusterCommand;
use crate::commands::gateway::GatewayArgs;
use crate::scripts::{self, Script};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

/// Ringlog: a log broker that speaks the Apache Kafka protocol.
///
/// Without arguments it serves 127.0.0.1:9092 from ./ringlog-data; there is no format step.
#[derive(Debug, Parser)]
#[command(name = "ringlog", version = crate::version::text(), args_conflicts_with_subcommands = true, after_help = EXAMPLES)]
#[command(subcommands = AddedCommand::definitions())]
pub struct Cli {
    /// The command; starts a broker if omitted.
    #[command(subcommand)]
    pub command: Option<Command>,
    /// How to start.
    #[command(flatten)]
    pub start: StartArgs,
}

const EXAMPLES: &str = "Examples:
  ringlog                                       serve 127.0.0.1:9092 from ./ringlog-data
  ringlog server.properties                     use a Kafka broker's settings
  ringlog --listen 0.0.0.0:9092 --data-dir /var/lib/ringlog
  ringlog --override num.partitions=8 --override log.retention.hours=24
  ringlog --transport tcp,quic                  serve QUIC too, for `ringlog gateway` and quic:// addresses
  ringlog cluster start --nodes 3               three nodes on this machine
  ringlog --listen host1:9092 --controller host1:9093     let other nodes join this one
  ringlog --listen host2:9092 --controller host2:9093 --node-id 2 --join host1:9093
  ringlog dump-log ringlog-data/orders-0/00000000000000000000.log
  ringlog verify /var/lib/ringlog
  ringlog migrate plan server.properties        plan a rolling migration from Kafka
  ringlog hand-back server.properties           go (back) to Kafka with the same log directory
  ringlog topics create orders --partitions 3
  ringlog kafka-topics --bootstrap-server 127.0.0.1:9092 --describe

Settings are taken from flags first, then --override, then the file or, without one, KAFKA_* variables, then defaults.
RUST_LOG sets what is logged to stderr, e.g. RUST_LOG=debug or RUST_LOG=node=debug.";

/// The things the program can do.
#[derive(Debug, Subcommand)]
#[expect(clippy::large_enum_variant, reason = "there is one, for as long as the process lives")]
pub enum Command {
    /// Start a broker (the default).
    Start(StartArgs),
    /// Format a controller's log directory for a new cluster. A single-node cluster needs no formatting.
    Format(crate::cluster::format::FormatArgs),
    /// Print the batches, records and indexes of log files, and the first bad byte if there is one.
    ///
    /// Exits with 0 if all files are valid, 1 if a file is corrupt, 2 if a file cannot be read.
    DumpLog {
        /// Files of a log directory: .log, .ridx, .rsnap, .rckp.
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
    },
    /// Verify the log directories of a stopped broker, and report any corruption.
    ///
    /// Changes nothing. Exits with 0 if all data is valid, 1 if it is not, 2 if a file cannot be read or a broker is
    /// using the directory.
    Verify {
        /// Log directories.
        #[arg(default_value = "ringlog-data", value_name = "DIR")]
        dirs: Vec<PathBuf>,
    },
    /// Accept the loss of missing segments, so that their partitions become writable again.
    ///
    /// Run it on a stopped broker, for partitions reported by `verify` or at startup. The missing offsets are not
    /// reused, and consumers skip them; the remaining records are kept. The only replica of a partition also gives up
    /// its corrupt batches. Exits with 0 on success, 1 if a partition still does not work, 2 on failure.
    #[command(arg = AddedCommand::dry_run_flag())]
    AcceptLoss {
        /// Partition directories, as in LOG-DIR/TOPIC-PARTITION; or a lost or corrupt journal, as in
        /// LOG-DIR/.ringlog/journal-0.rjnl.
        #[arg(required = true, value_name = "DIR")]
        folders: Vec<PathBuf>,
    },
    /// Convert the log directories of a stopped broker so that Kafka can start on them.
    ///
    /// Kafka gets all topics, settings, records and committed offsets, including those created under Ringlog. Nothing
    /// is copied, and Ringlog can take the directories over again later. Exits with 0 on success, 1 if a precondition
    /// is not met, 2 if a directory is unusable or a broker is using it.
    HandBack {
        /// The file that Kafka will be started with; or all log directories of one broker.
        #[arg(default_value = "ringlog-data", value_name = "server.properties|DIR")]
        paths: Vec<PathBuf>,
        /// Print what would be done; change nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Print the mTLS principal that ssl.principal.mapping.rules gives a certificate on each listener.
    Principal(crate::commands::principal::PrincipalArgs),
    /// Proxy Kafka clients from TCP to brokers over QUIC.
    #[cfg_attr(not(feature = "gateway"), command(hide = true))]
    Gateway(GatewayArgs),
    /// Show a cluster's health, rebalance it, maintain or decommission nodes, recover its quorum, or start a local one.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Migrate a running Kafka cluster in place, node by node, or roll back.
    #[command(subcommand)]
    Migrate(crate::commands::migrate::MigrateCommand),
    /// What talks to a running cluster.
    #[command(flatten)]
    Client(cli::Command),
    /// Print the version, as --version does.
    Version,
    /// Kafka's scripts about a broker itself.
    #[command(flatten)]
    Script(Script),
}

impl Cli {
    /// The command that a misspelled first word is closest to. Such a word counts as a properties file, unless no such
    /// file exists and a command has nearly the same name.
    pub fn nearest_command(word: &OsStr) -> Option<String> {
        let word =
            word.to_str().filter(|word| *word != "start" && !word.starts_with('-') && !Path::new(word).exists())?;
        let program = Cli::command();
        let names: Vec<&str> = program.get_subcommands().map(clap::Command::get_name).chain(["help"]).collect();
        if names.contains(&word) || cli::applet::tool(&program, word.as_ref()).is_some() {
            return None;
        }
        cli::usage::command_for(word).or_else(|| cli::suggest::nearest(word, names)).map(str::to_owned)
    }

    /// Parses a whole command line, including the program's name. An `AddedCommand` is an error here.
    pub fn command_of(line: Vec<OsString>) -> Result<Command, clap::Error> {
        if let Some(script) = scripts::called(&line) {
            return script.map(Command::Script);
        }
        if let Some(start) = StartArgs::parse_fast(&line) {
            return Ok(Command::Start(start.resolved()));
        }
        let program = crate::help::grouped(Cli::command());
        let line = cli::applet::normalize(&program, line);
        let matches = program.try_get_matches_from(line)?;
        if matches.subcommand_name().is_some_and(AddedCommand::has_subcommand)
            || AddedCommand::preview_of(&matches).is_some()
        {
            return Err(clap::Error::new(clap::error::ErrorKind::InvalidSubcommand));
        }
        let cli = Cli::from_arg_matches(&matches).map_err(|error| error.format(&mut Cli::command()))?;
        Ok(match cli.into_command() {
            Command::Start(start) => {
                Command::Start(start.with_registry_flag(matches.subcommand_matches("start").unwrap_or(&matches)))
            }
            Command::Script(script) => Command::Script(script.with_registry_flag(&matches)),
            other => other,
        })
    }

    /// The start arguments of a process with this command line, if it is a broker.
    pub fn served_by(line: Vec<OsString>) -> Option<StartArgs> {
        if line.first().is_none_or(|program| cli::applet::tool_name(program).is_some()) {
            return None;
        }
        match Cli::command_of(line).ok()? {
            Command::Start(args) => Some(args),
            Command::Script(script) => script.served(),
            _ => None,
        }
    }

    /// The command to run, which is `start` by default.
    pub fn into_command(self) -> Command {
        match self.command.unwrap_or(Command::Start(self.start)) {
            Command::Start(args) => Command::Start(args.resolved()),
            other => other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_registry_flag_sets_its_listener() {
        for line in ["ringlog --registry", "ringlog start --registry", "ringlog settings --registry"] {
            let start = Cli::served_by(line.split_whitespace().map(OsString::from).collect()).unwrap();
            assert_eq!(start.overrides, ["schema.registry.listener=127.0.0.1:8081"], "{line}");
        }
    }

    fn start(line: &str) -> StartArgs {
        let cli = Cli::try_parse_from(line.split_whitespace()).unwrap_or_else(|error| panic!("{line}: {error}"));
        match cli.into_command() {
            Command::Start(args) => {
                let short = Cli::served_by(line.split_whitespace().map(OsString::from).collect());
                assert_eq!(format!("{short:?}"), format!("{:?}", Some(&args)), "{line}");
                args
            }
            _ => panic!("{line} starts nothing"),
        }
    }

    #[test]
    fn definitions_are_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn help_offers_the_drivers_that_this_build_has() {
        let help = Cli::command().render_long_help().to_string();
        assert_eq!(help.contains("through tokio-uring"), cfg!(feature = "tokio-uring"));
        assert_eq!(help.contains("through glommio"), cfg!(feature = "glommio"));
        assert_eq!(start("ringlog --io glommio").io, IoChoice::Glommio, "the start says what is missing");
    }

    #[test]
    fn a_misspelled_command_gets_a_suggestion() {
        for (word, expect) in [
            ("topcis", Some("topics")),
            ("topic", Some("topics")),
            ("kafka-topic", Some("kafka-topics")),
            ("verfy", Some("verify")),
            ("topics", None),
            ("kafka-topics.sh", None),
            ("help", None),
            ("--list", None),
            ("server.properties", None),
            ("Cargo.toml", None),
        ] {
            assert_eq!(Cli::nearest_command(OsStr::new(word)).as_deref(), expect, "{word}");
        }
    }

    #[test]
    fn start_is_the_default() {
        for line in ["ringlog", "ringlog start"] {
            let args = start(line);
            assert_eq!((args.properties, args.listen, args.data_dir), (None, None, None), "{line}");
            assert_eq!((args.io, args.shards, args.transport), (IoChoice::Auto, None, vec![Transport::Tcp]), "{line}");
        }
    }

    #[test]
    fn all_options_parse_with_and_without_start() {
        let rest = "server.properties --override a=b --override c= --transport tcp --listen [::1]:0 --data-dir /d --io posix --shards 2";
        for line in [format!("ringlog {rest}"), format!("ringlog start {rest}")] {
            let args = start(&line);
            assert_eq!(args.properties, Some("server.properties".into()), "{line}");
            assert_eq!(args.overrides, ["a=b", "c="], "{line}");
            assert_eq!((args.listen, args.data_dir), (Some("[::1]:0".into()), Some("/d".into())), "{line}");
            assert_eq!((args.io, args.shards), (IoChoice::Posix, Some(2)), "{line}");
        }
    }

    #[test]
    fn every_driver_by_its_name() {
        for (name, io) in [
            ("auto", IoChoice::Auto),
            ("uring", IoChoice::Uring),
            ("posix", IoChoice::Posix),
            ("tokio-uring", IoChoice::TokioUring),
            ("glommio", IoChoice::Glommio),
        ] {
            assert_eq!(start(&format!("ringlog --io {name}")).io, io);
        }
    }

    #[test]
    fn refused_lines() {
        for line in [
            "ringlog --shards 0",
            "ringlog --io kqueue",
            "ringlog --transport tcp,udp",
            "ringlog a.properties b.properties",
            "ringlog dump-log",
        ] {
            assert!(Cli::try_parse_from(line.split_whitespace()).is_err(), "{line}");
        }
    }

    #[test]
    fn dump_log_takes_files() {
        let cli = Cli::try_parse_from(["ringlog", "dump-log", "a.log", "b.ridx"]).expect("it is documented");
        assert!(matches!(cli.into_command(), Command::DumpLog { files } if files.len() == 2));
    }

    #[test]
    fn verify_takes_directories_or_the_default_one() {
        for (line, expect) in [("ringlog verify", &["ringlog-data"][..]), ("ringlog verify /a /b", &["/a", "/b"])] {
            let cli = Cli::try_parse_from(line.split_whitespace()).expect("it is documented");
            let Command::Verify { dirs } = cli.into_command() else { panic!("{line}") };
            assert_eq!(dirs, expect.iter().map(PathBuf::from).collect::<Vec<_>>());
        }
    }

    #[test]
    fn hand_back_takes_a_file_or_directories() {
        for (line, expect, is_dry) in [
            ("ringlog hand-back", &["ringlog-data"][..], false),
            ("ringlog hand-back --dry-run server.properties", &["server.properties"], true),
            ("ringlog hand-back /a /b", &["/a", "/b"], false),
        ] {
            let cli = Cli::try_parse_from(line.split_whitespace()).expect("it is documented");
            let Command::HandBack { paths, dry_run } = cli.into_command() else { panic!("{line}") };
            assert_eq!((paths, dry_run), (expect.iter().map(PathBuf::from).collect::<Vec<_>>(), is_dry));
        }
    }
}
