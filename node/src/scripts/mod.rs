//! Kafka's server scripts, under their own names: start, stop, format and dump logs. The `cli` crate has the tools that
//! connect to a cluster.
//!
//! `kafka-server-start`, `kafka-server-start.sh` and `ringlog kafka-server-start` are the same.

mod background;
mod start;
mod stop;
mod storage;
mod zookeeper;

pub(crate) use background::{READY, program, read_log_since};
pub(crate) use stop::command_line;

use crate::start_args::StartArgs;
use clap::{Args, CommandFactory, Parser, Subcommand};
use std::ffi::OsString;
use std::process::ExitCode;

/// The scripts.
#[derive(Clone, Debug, Subcommand)]
pub enum Script {
    /// Start a broker with the settings of a file, as Kafka's script does; with -daemon in the background.
    #[command(name = "kafka-server-start")]
    ServerStart(start::ServerStartArgs),
    /// Stop this user's Ringlog brokers (all users' for root), and wait for them to exit.
    #[command(name = "kafka-server-stop")]
    ServerStop(stop::ServerStopArgs),
    /// Generate a cluster id, format log directories, or show their cluster. Optional for a single node.
    #[command(name = "kafka-storage")]
    Storage(storage::StorageArgs),
    /// Print batches and records of log files as Kafka's tool does.
    #[command(name = "kafka-dump-log")]
    DumpLog(dump::kafka::DumpLogArgs),
    /// Start a controller from ZooKeeper's file; brokers find it through zookeeper.connect.
    ///
    /// It runs in the background, unless it is typed at a terminal without -daemon, or is the main process of a service
    /// or container.
    #[command(
        name = "zookeeper-server-start",
        override_usage = "zookeeper-server-start [-daemon] zookeeper.properties"
    )]
    ZookeeperStart(Ignored),
    /// Stop the controllers that this user started from ZooKeeper's files (all users' for root).
    #[command(name = "zookeeper-server-stop")]
    ZookeeperStop(Ignored),
    /// Start, stop or query the controller of one zoo.cfg, as ZooKeeper's script does.
    #[command(name = "zkServer")]
    ZkServer(zookeeper::ZkServerArgs),
}

/// Arguments that clap does not check, so that any line of an old script is accepted.
#[derive(Clone, Debug, Args)]
pub struct Ignored {
    #[arg(hide = true, trailing_var_arg = true, allow_hyphen_values = true)]
    rest: Vec<OsString>,
}

/// The result of running a script.
#[derive(Debug)]
pub enum Todo {
    /// Start a broker in this process.
    Start(Box<StartArgs>),
    /// Exit with this code.
    Ended(ExitCode),
}

/// What clap calls a program whose name is the script's.
#[derive(Debug, Parser)]
#[command(multicall = true)]
struct Called {
    #[command(subcommand)]
    script: Script,
}

/// The script that the program was invoked as, if any.
pub fn called(args: &[OsString]) -> Option<Result<Script, clap::Error>> {
    let line =
        cli::applet::is_invoked_as_kafka_tool(args).then(|| cli::applet::as_called(&Called::command(), args))??;
    let parse = |matches: clap::ArgMatches| {
        let called = <Called as clap::FromArgMatches>::from_arg_matches(&matches);
        called
            .map(|called| called.script.with_registry_flag(&matches))
            .map_err(|error| error.format(&mut Called::command()))
    };
    Some(Called::command().try_get_matches_from(line).and_then(parse))
}

impl Script {
    /// Applies `--registry`. `matches` are those of the program, whose subcommand is this script.
    pub(crate) fn with_registry_flag(self, matches: &clap::ArgMatches) -> Script {
        match (self, matches.subcommand()) {
            (Script::ServerStart(mut args), Some((_, own))) => {
                args.start = args.start.with_registry_flag(own);
                Script::ServerStart(args)
            }
            (other, _) => other,
        }
    }

    /// Runs the script. Starting a broker in this process is left to the caller.
    pub fn run(self) -> Todo {
        match self {
            Script::ServerStart(args) => start::run(args),
            Script::ServerStop(args) => Todo::Ended(cli::io::on_process(|io| stop::run(&args, io))),
            Script::Storage(args) => Todo::Ended(cli::io::on_process(|io| storage::run(&args, io))),
            Script::DumpLog(args) => Todo::Ended(ExitCode::from(dump::kafka::run(&args).exit_code())),
            Script::ZookeeperStart(args) => zookeeper::server_start(&args),
            Script::ZookeeperStop(_) => Todo::Ended(cli::io::on_process(zookeeper::server_stop)),
            Script::ZkServer(args) => zookeeper::zk_server(&args),
        }
    }

    /// The start arguments, if this script runs a broker in its own process and not in a child.
    pub fn served(self) -> Option<StartArgs> {
        match self {
            Script::ServerStart(args) => args.served(),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn definitions_are_consistent() {
        Called::command().debug_assert();
    }

    #[test]
    fn a_script_by_any_of_its_names() {
        for name in ["kafka-server-start", "/opt/kafka/bin/kafka-server-start.sh"] {
            let line = [name, "-daemon", "a.properties", "--override", "a=b"].map(OsString::from);
            let Some(Ok(Script::ServerStart(args))) = called(&line) else { panic!("{name}") };
            assert!(args.served().is_none(), "it runs elsewhere");
        }
        for name in ["ringlog", "kafka-topics", "kafka-server-start.bat"] {
            assert!(called(&[name.into()]).is_none(), "{name}");
        }
        let ignored = ["zookeeper-server-start.sh", "-daemon", "config/zookeeper.properties"].map(OsString::from);
        assert!(matches!(called(&ignored), Some(Ok(Script::ZookeeperStart(_)))));
    }
}
