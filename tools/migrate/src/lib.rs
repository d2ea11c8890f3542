//! `ringlog migrate`: replaces the nodes of a running Kafka cluster one by one, or rolls that back.
//!
//! Progress is derived from the cluster and the locks of the log directories, so every command can be interrupted and
//! run again. `judge` evaluates a survey of the cluster and [`show`] prints it. [`step`] replaces the local node, and
//! [`voters`] transfers the quorum to other nodes. [`server`] is the interface to the broker's own code.

mod compat;
mod connect;
pub mod hand_back;
mod judge;
mod local;
pub mod server;
pub mod show;
pub mod step;
pub mod voters;

#[doc(hidden)]
pub use compat::in_root::*;

use clap::Args;
use cli::cluster::survey::{Survey, Surveyor};
use cli::exit::Exit;
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use cli::options::{ClusterArgs, progress_mode};
use cli::progress::Progress;
use client::{Client, Error, Settings};
use local::Local;
use server::{Load, Server};
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The minimum interval between two surveys of the cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Selects a cluster and one of its nodes.
#[derive(Debug, Args)]
pub struct NodeArgs {
    /// A node's server.properties. Without -b, connects with that node's addresses and its TLS and SASL settings.
    #[arg(value_name = "server.properties")]
    file: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Options of `ringlog start` for that node, such as the --override that Kafka has.
    #[arg(last = true, value_name = "START-OPTION")]
    options: Vec<OsString>,
}

/// The options of a migration step.
#[derive(Debug, Args)]
pub struct StepArgs {
    #[command(flatten)]
    node_args: NodeArgs,
    /// A shell command that stops the running server, such as 'systemctl stop kafka' [default: SIGTERM].
    #[arg(long, value_name = "COMMAND")]
    stop: Option<String>,
    /// A shell command that starts its successor and returns [default for Ringlog: in the background, with a log in $LOG_DIR or ./logs].
    #[arg(long, value_name = "COMMAND")]
    start: Option<String>,
    /// Replace no process: transfer the quorum to controllers that run as observers.
    #[arg(long, conflicts_with_all = ["stop", "start"])]
    pub quorum: bool,
    /// Ignore the planned node order. Run only one step at a time.
    #[arg(long)]
    any_order: bool,
    /// Proceed even if partitions or the quorum are unavailable until this node is back.
    #[arg(long)]
    accept_pause: bool,
    /// Timeout for each wait; a bare number is seconds.
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = cli::duration::seconds)]
    timeout: Duration,
}

impl NodeArgs {
    fn local(&self, load: Load) -> Result<Option<Local>, Failure> {
        self.file.as_ref().map(|file| Local::of(file, &self.options, load)).transpose()
    }

    /// Connects with the command's options, or else with the node's own addresses and security settings.
    fn surveyor(&self, local: Option<&Local>, io: &mut Io<'_>) -> Result<Surveyor, Failure> {
        self.surveyor_by(connect::with_retries, local, io)
    }

    /// Like [`Self::surveyor`] with another `connect` function, for callers that retry by themselves.
    fn surveyor_by(
        &self,
        connect: fn(Settings) -> Result<Client, Error>,
        local: Option<&Local>,
        io: &mut Io<'_>,
    ) -> Result<Surveyor, Failure> {
        let (mut settings, _) = self.cluster.settings(io, &[])?;
        let mut to_controllers = settings.clone();
        if let Some(local) = local {
            to_controllers.way = Some(local.server.way_to_controllers());
            if self.cluster.bootstrap_server.is_none() {
                let (addresses, way) = local.server.way_to_brokers().ok_or_else(|| {
                    Failure::usage(
                        "this node is only a controller, and knows no broker with the listener that its server.properties names",
                    )
                    .hint("add -b HOST:PORT of a broker, and --command-config if that needs authentication")
                })?;
                (settings.bootstrap, settings.quic) = (addresses, None);
                settings.way = self.cluster.command_config.is_none().then_some(way);
            }
        }
        let mut surveyor = Surveyor::new(connect(settings)?, to_controllers);
        if surveyor.has_quorum()? {
            return Ok(surveyor);
        }
        Err(Failure::failed("this cluster has no KRaft quorum, so Ringlog cannot join it. It may use ZooKeeper, or be a single-node Ringlog cluster")
            .hint("`ringlog mirror` copies it with the same offsets; see docs/mirror.md"))
    }
}

impl StepArgs {
    /// Polls `reason_to_wait` until it returns no reason to wait. Nodes restart meanwhile, so its failures are retried
    /// too, except for authorization and usage errors.
    fn wait(
        &self,
        io: &mut Io<'_>,
        mut reason_to_wait: impl FnMut(&mut Io<'_>) -> Result<Option<String>, Failure>,
    ) -> Outcome {
        let (started_at, progress) = (Instant::now(), Progress::begin(progress_mode(io), "checking the cluster"));
        loop {
            let polled_at = Instant::now();
            let why = match reason_to_wait(io) {
                Ok(None) => return Ok(()),
                Ok(Some(why)) => why,
                Err(failure) if matches!(failure.exit, Exit::Denied | Exit::Usage) => return Err(failure),
                Err(failure) => failure.message.replace("\n ", ""),
            };
            if started_at.elapsed() >= self.timeout {
                return Err(Failure::new(Exit::TimedOut, format!("after {} s: {why}", self.timeout.as_secs_f64()))
                    .hint("run the same command again to resume"));
            }
            progress.set_message(format!("waiting: {why}"));
            // A survey of a large cluster is expensive, so the interval grows with its duration.
            std::thread::sleep(polled_at.elapsed().clamp(POLL_INTERVAL, 10 * POLL_INTERVAL));
        }
    }

    /// Runs the operator's shell command. A process that it starts outlives this process and its terminal.
    fn shell(&self, server: &dyn Server, option: &str, line: &str, io: &mut Io<'_>) -> Outcome {
        let failed = |error| Failure::failed(format!("{option}: {error}"));
        let mut child =
            server.spawn_in_session(Command::new("sh").args(["-c", line]).stdin(Stdio::null())).map_err(failed)?;
        self.wait(io, |_| {
            Ok(matches!(child.try_wait(), Ok(None)).then(|| {
                format!("the command of {option} has not returned; it must start the process in the background")
            }))
        })?;
        let status = child.wait().map_err(failed)?;
        if status.success() { Ok(()) } else { Err(Failure::failed(format!("{option} has failed ({status})"))) }
    }

    /// Waits until the cluster is healthy, and returns that survey.
    fn await_healthy(&self, surveyor: &mut Surveyor, io: &mut Io<'_>) -> Result<Survey, Failure> {
        let mut survey = Survey::default();
        self.wait(io, |_| {
            survey = surveyor.survey()?;
            Ok(judge::health_problem(&survey, None))
        })?;
        Ok(survey)
    }
}

/// Prints a line and flushes it, because the next operation may take long.
fn print_line(io: &mut Io<'_>, line: impl std::fmt::Display) {
    // A closed pipe must not abort the step and leave the node stopped.
    let _ = writeln!(io.out, "{line}").and_then(|()| io.out.flush());
}
