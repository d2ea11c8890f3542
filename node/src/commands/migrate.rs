//! Connects the `migrate` crate to the command line and to this node's configuration.

#[doc(hidden)]
pub use crate::compat::in_commands_migrate::*;
pub use migrate::{NodeArgs, StepArgs};

use crate::args::{Cli, StartArgs};
use crate::config::{Config, ConfigError};
use crate::failure::failed;
use crate::identity::{self, Identity};
use crate::sys;
use clap::Subcommand;
use cli::client::{self, Address, Program, Transport};
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use cli::options::Output;
use migrate::server::{Server, ServerInfo};
use migrate::{show, step, voters};
use std::ffi::OsString;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Child, Command};

/// The commands of `ringlog migrate`.
#[derive(Debug, Subcommand)]
pub enum MigrateCommand {
    /// Print blockers, the node order, and durability during the migration. Exits with 1 if there is a blocker.
    Plan(NodeArgs),
    /// Check whether the node of this file can be replaced now. Changes nothing.
    Check(StepArgs),
    /// Replace this node's Kafka with Ringlog, and wait until it is in sync. Run it on that node's machine.
    Step(StepArgs),
    /// Print what each node runs, and what comes next.
    Status {
        /// Which cluster.
        #[command(flatten)]
        whose: NodeArgs,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Replace this node's Ringlog with Kafka, which --start starts.
    Undo(StepArgs),
}

impl MigrateCommand {
    /// Runs the command.
    pub fn run(&self, io: &mut Io<'_>) -> Outcome {
        match self {
            MigrateCommand::Plan(whose) => show::plan(whose, load_to_start, io),
            MigrateCommand::Status { whose, output } => show::status(whose, load, *output, io),
            MigrateCommand::Check(args) if args.quorum => voters::check(args, load_to_start, io),
            MigrateCommand::Step(args) if args.quorum => voters::hand_over(args, load_to_start, Program::Ringlog, io),
            MigrateCommand::Undo(args) if args.quorum => voters::hand_over(args, load, Program::Kafka, io),
            MigrateCommand::Check(args) => step::check(args, load_to_start, io),
            MigrateCommand::Step(args) => step::replace(args, load_to_start, Program::Ringlog, io),
            MigrateCommand::Undo(args) => step::replace(args, load, Program::Kafka, io),
        }
    }
}

struct Configured {
    args: StartArgs,
    config: Config,
    identity: Identity,
}

fn load(file: &Path, options: &[OsString]) -> Result<Box<dyn Server>, Failure> {
    Ok(Box::new(configured(file, options)?))
}

/// As [`load`], but also runs the startup checks, so that they fail before Kafka is stopped.
fn load_to_start(file: &Path, options: &[OsString]) -> Result<Box<dyn Server>, Failure> {
    let node = configured(file, options)?;
    // Root can read every keytab, and Ringlog will run as the owner of the log directories.
    std::fs::metadata(&node.config.data_dirs[0])
        .and_then(|dir| sys::with_file_access_of(dir.uid(), dir.gid(), || crate::kerberos::check(&node.config)))
        .map_err(|error| Failure::failed(format!("Ringlog would not start with this file: {error}")))?;
    Ok(Box::new(node))
}

fn configured(file: &Path, options: &[OsString]) -> Result<Configured, Failure> {
    let line = ["ringlog".into(), "start".into(), file.into()].into_iter().chain(options.iter().cloned());
    let args = Cli::served_by(line.collect())
        .ok_or_else(|| Failure::usage("the arguments after `--` are not options of `ringlog start`"))?;
    let refused = |error: ConfigError| match error {
        ConfigError::Read { .. } => Failure::usage(error.to_string()),
        _ => Failure::failed(format!("Ringlog would not start with this file: {error}")),
    };
    let is_of_zookeeper = client::read_file(file).is_ok_and(|entries| {
        let has = |key: &str| entries.iter().any(|entry| entry.key == key && !entry.value.trim().is_empty());
        has("zookeeper.connect") && !has("controller.listener.names")
    });
    if is_of_zookeeper {
        return Err(Failure::failed("this broker uses ZooKeeper, so Ringlog cannot join its cluster")
            .hint("`ringlog mirror` copies it with the same offsets; see docs/mirror.md"));
    }
    let config = Config::load(&StartArgs { is_member: true, ..args.clone() }).map_err(refused)?;
    let first = &config.data_dirs[0];
    let stored = identity::stored(first).map_err(failed)?;
    let identity = stored.ok_or_else(|| {
        Failure::failed(format!("{} has no meta.properties, so it belongs to no node", first.display()))
            .hint("run this on the node's machine, and in its working directory if log.dirs is relative")
    })?;
    if config.node_id.is_some_and(|id| id != identity.node_id) {
        return Err(Failure::failed(format!(
            "{} belongs to node {}, and the file has another node.id",
            first.display(),
            identity.node_id
        )));
    }
    Ok(Configured { args, config, identity })
}

impl Server for Configured {
    fn facts(&self) -> ServerInfo {
        ServerInfo {
            node_id: self.identity.node_id,
            cluster_id: self.identity.cluster_id.clone(),
            log_dirs: self.config.data_dirs.clone(),
            overrides: self.args.overrides.clone(),
            has_data_dir_option: self.args.data_dir.is_some(),
        }
    }

    fn way_to_brokers(&self) -> Option<(Vec<Address>, Transport)> {
        let name = &self.config.cluster.as_ref()?.inter_broker_listener_name;
        let own = self.config.listeners.iter().filter(|it| it.name == *name).map(crate::config::cluster::reachable);
        let image = crate::stopped::metadata_of_member(&self.config.data_dirs[0]).unwrap_or_default();
        let others = image
            .members()
            .brokers
            .values()
            .filter(|it| it.broker_id != self.identity.node_id)
            .flat_map(|it| &it.end_points);
        let others = others.filter(|at| at.name.eq_ignore_ascii_case(name));
        // This node comes last, because it may be down.
        let addresses: Vec<_> = others
            .map(|at| (at.host.to_string(), at.port))
            .chain(own)
            .map(|(host, port)| Address::new(host, port))
            .collect();
        (!addresses.is_empty())
            .then(|| (addresses, Transport { protection: self.config.security.to_brokers.clone(), door: None }))
    }

    fn way_to_controllers(&self) -> Transport {
        Transport { protection: self.config.security.to_controllers.clone(), door: None }
    }

    fn needs_join(&self) -> bool {
        Config::load(&self.args).is_ok_and(|config| config.cluster.is_none())
    }

    fn is_started_by(&self, command_line: &[String]) -> bool {
        Cli::served_by(command_line.iter().map(OsString::from).collect()).is_some()
    }

    fn set_user(&self, command: &mut Command, uid: u32, gid: u32) {
        sys::set_user(command, uid, gid);
    }

    fn spawn_in_session(&self, command: &mut Command) -> io::Result<Child> {
        sys::spawn_in_session(command)
    }

    fn spawn_dependent(&self, command: &mut Command) -> io::Result<Child> {
        sys::spawn_dependent(command)
    }

    fn terminate(&self, pid: i32) -> io::Result<()> {
        sys::terminate(pid)
    }
}
