//! `ringlog cluster`. `start` runs a cluster on this machine with one process per node: [`layout`] has its files, and
//! [`process`] its processes. [`recover`] restores a lost quorum. The `cli` crate has the other commands.

mod layout;
mod process;
mod recover;
mod secure;

use crate::sys::{Signal, Signals};
use clap::{Args, Subcommand};
use cli::cluster::jobs::{DecommissionArgs, JobArgs, MovesArgs, RecommissionArgs};
use cli::cluster::maintenance::MaintenanceArgs;
use cli::cluster::safe_to_stop::SafeToStopArgs;
use cli::cluster::status::{self, StatusArgs};
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use cli::progress::counted;
use layout::{Layout, NODES_MAX, VOTERS_MAX};
use process::Process;
pub use recover::RecoverArgs;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

/// The poll interval for nodes that are starting or stopping.
const PAUSE: Duration = Duration::from_millis(20);
/// The poll interval for nodes that serve.
const PAUSE_SERVING: Duration = Duration::from_millis(100);
/// After this time, the nodes that are not ready are reported.
const SLOW_START: Duration = Duration::from_secs(10);
/// A node that has not exited this long after SIGTERM is killed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

/// What can be done with a cluster.
#[derive(Clone, Debug, Subcommand)]
pub enum ClusterCommand {
    /// Start several nodes on this machine, each a process, until Ctrl-C.
    ///
    /// Each has DIR/node-N with its server.properties, server.log, pid and data. Restart a killed node with `ringlog
    /// start DIR/node-N/server.properties`. A second run on the same DIR resumes the same cluster.
    Start(ClusterStartArgs),
    /// Print the nodes, the quorum, the partitions that are offline or under-replicated, and why.
    Status(StatusArgs),
    /// Restore the controller quorum after most controllers have lost their disks.
    ///
    /// Run it on one surviving controller while all nodes are stopped. It reports which partitions survive, asks for
    /// confirmation, and makes this node the only voter. It is safe to interrupt and to repeat. At its start, the node
    /// takes the newest metadata of all surviving nodes. Retention is suspended until you run the command with
    /// --finish.
    ///
    /// Exits with 0 on success. With --finish, it exits with 1 while a partition is offline, under min ISR or known to
    /// be damaged on its leader.
    Recover(RecoverArgs),
    /// Even out replicas and leaders, repair rack placement, and relieve full disks.
    Rebalance(JobArgs),
    /// Move all replicas off nodes, and remove them from the controller quorum.
    Decommission(DecommissionArgs),
    /// Allow replicas again on a decommissioned node, or on a new one with its id.
    Recommission(RecommissionArgs),
    /// Enter or leave maintenance: move leadership off a broker, or restore it.
    Maintenance(MaintenanceArgs),
    /// Show, wait for or cancel the running job and reassignments.
    Moves(MovesArgs),
    /// Check that all partitions and the quorum stay available without a node.
    SafeToStop(SafeToStopArgs),
}

/// The options of `ringlog cluster start`.
#[derive(Clone, Debug, Args)]
pub struct ClusterStartArgs {
    /// Number of nodes; the first five are controllers too [default: 3, or as many as DIR has].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=i64::from(NODES_MAX)))]
    nodes: Option<u16>,
    /// Base directory of the cluster; created if missing.
    #[arg(long, value_name = "DIR", default_value = "ringlog-cluster")]
    data_dir: PathBuf,
    /// The first node's address. The next ports are the other nodes', then the controllers'; port 0 takes free ones
    /// [default: 127.0.0.1:9092, or what DIR has].
    #[arg(long, value_name = "HOST:PORT", value_parser = layout::address)]
    listen: Option<cli::client::Address>,
    /// Enable TLS for Kafka's protocol with a generated CA, SASL/SCRAM authentication, ACLs and a user `admin`; prints
    /// the client configuration. The schema registry, the console and the metrics stay on plain HTTP.
    #[arg(long)]
    secure: bool,
    /// Serve the schema registry on every node, at port 8081 and the following ones. It uses plain HTTP, even with
    /// --secure.
    #[arg(long)]
    registry: bool,
    /// A property to persist in every node's server.properties; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = layout::property)]
    overrides: Vec<(String, String)>,
}

impl ClusterCommand {
    /// Runs the command.
    pub fn run(self) -> ExitCode {
        cli::io::on_process(|io| match self {
            ClusterCommand::Start(args) => start(&args, io),
            ClusterCommand::Status(args) => status::run(&args, io),
            ClusterCommand::Recover(args) => args.run(io),
            ClusterCommand::Rebalance(args) => args.rebalance(io),
            ClusterCommand::Decommission(args) => args.run(io),
            ClusterCommand::Recommission(args) => args.run(io),
            ClusterCommand::Maintenance(args) => args.run(io),
            ClusterCommand::Moves(args) => args.run(io),
            ClusterCommand::SafeToStop(args) => args.run(io),
        })
    }
}

fn start(args: &ClusterStartArgs, io: &mut Io<'_>) -> Outcome {
    let (layout, _lock) = Layout::prepare(args)?;
    let stops = stops()?;
    let mut nodes = Vec::new();
    let served = serve(&layout, &mut nodes, &stops, io);
    // Brokers stop first, while a controller can still approve their controlled shutdown.
    let voter_count = nodes.len().min(VOTERS_MAX.into());
    let (voters, brokers) = nodes.split_at_mut(voter_count);
    let mut end = Instant::now() + EXIT_TIMEOUT;
    let stopped = [brokers, voters].map(|nodes| stop(nodes, &stops, &mut end));
    served.and(cli::failure::all(stopped.concat()))
}

/// A channel with one message per stop signal.
fn stops() -> Result<Receiver<()>, Failure> {
    let signals = Signals::block().map_err(|error| Failure::failed(format!("signals: {error}")))?;
    let (stop_sender, stops) = mpsc::channel();
    std::thread::spawn(move || while signals.wait() == Signal::Counts || stop_sender.send(()).is_ok() {});
    Ok(stops)
}

/// Starts the nodes and monitors them until a stop signal. The caller stops `nodes`, whatever the result.
fn serve(layout: &Layout, nodes: &mut Vec<Process>, stops: &Receiver<()>, io: &mut Io<'_>) -> Outcome {
    for id in layout.ids() {
        nodes.push(Process::start(layout.node(id), io)?);
    }
    let mut slow_at = Some(Instant::now() + SLOW_START);
    loop {
        let is_slow = slow_at.take_if(|at| Instant::now() > *at).is_some();
        let mut are_ready = true;
        for node in nodes.iter_mut() {
            let is_ready = node.is_ready()?;
            if is_slow && !is_ready {
                io.notice(format!("waiting for node {}; {}", node.files.id, node.log_tail()));
            }
            are_ready &= is_ready;
        }
        if are_ready {
            break;
        }
        if stops.recv_timeout(PAUSE).is_ok() {
            return Ok(());
        }
    }
    announce(layout, nodes, io)?;
    while stops.recv_timeout(PAUSE_SERVING).is_err() {
        nodes.iter_mut().filter_map(Process::poll_change).for_each(|change| io.notice(change));
    }
    io.notice("stopping the nodes; another Ctrl-C kills them");
    Ok(())
}

fn announce(layout: &Layout, nodes: &[Process], io: &mut Io<'_>) -> Outcome {
    for node in nodes {
        let (id, pid) = (node.files.id, node.pid().unwrap_or_default());
        writeln!(io.out, "node {id}: {}, process {pid}, log {}", layout.reached_at(id), node.files.log.display())?;
    }
    for (node, url) in nodes.iter().filter_map(|node| Some((node, node.url("console")?))) {
        // As for a single broker, the token is printed only to a terminal, because others may read a file.
        let token = std::io::stdout().is_terminal().then(|| node.console_token()).flatten();
        let fragment = token.map(|token| format!("#token={token}")).unwrap_or_default();
        writeln!(io.out, "console of {}: {url}{fragment}", node.files.id)?;
    }
    for (id, url) in nodes.iter().filter_map(|node| Some((node.files.id, node.url("metrics")?))) {
        writeln!(io.out, "metrics of {id}: {url}")?;
    }
    let mut registries = Vec::new();
    for (id, url) in nodes.iter().filter_map(|node| Some((node.files.id, node.url("registry")?))) {
        let url = url.replace("//0.0.0.0:", "//localhost:").replace("//[::]:", "//localhost:");
        writeln!(io.out, "registry of {id}: {url}")?;
        registries.push(url);
    }
    let all = layout.ids().map(|id| layout.reached_at(id).to_string()).collect::<Vec<_>>().join(",");
    let mut login = String::new();
    if let Some(path) = layout.client_file() {
        if !registries.is_empty() {
            secure::add_registry(&path, &registries.join(","))?;
        }
        if registries.iter().any(|url| url.starts_with("http://")) {
            writeln!(
                io.out,
                "the registry uses plain HTTP, so passwords reach it unencrypted; for TLS, put https:// before the \
                 address in schema.registry.listener of each node's server.properties, and restart"
            )?;
        }
        let text = client::input::read(&path).map_err(at(&path))?;
        writeln!(io.out, "clients need what is in {}:\n\n{text}", path.display())?;
        login = format!(" --command-config {}", path.display());
    }
    writeln!(io.out, "`ringlog cluster status -b {all}{login}` shows how they are; Ctrl-C stops them")?;
    writeln!(io.out, "ready: Kafka clients can connect to {all} ({})", counted(nodes.len() as u64, "node"))?;
    Ok(io.out.flush()?)
}

/// Stops the nodes by the deadline `end`, which another signal brings forward. Returns a failure for each unclean exit.
fn stop(nodes: &mut [Process], stops: &Receiver<()>, end: &mut Instant) -> Vec<Failure> {
    nodes.iter_mut().for_each(Process::terminate);
    while nodes.iter_mut().any(Process::runs) && Instant::now() < *end {
        if stops.recv_timeout(PAUSE).is_ok() {
            *end = Instant::now();
        }
    }
    nodes.iter_mut().filter_map(|node| node.finish().err()).collect()
}

/// Converts an error about `path` into a command's failure.
fn at<E: std::fmt::Display>(path: &Path) -> impl Fn(E) -> Failure {
    move |error| Failure::failed(error.to_string()).within(path)
}
