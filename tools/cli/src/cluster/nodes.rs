//! `kafka-cluster`: prints the cluster id, lists nodes, and unregisters them.

use crate::client::{Client, Endpoints, Nodes, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::java;
use crate::options::ControllerArgs;
use crate::progress::counted;
use clap::{Args, Subcommand};
use client::admin::cluster::{unregister_broker, unregister_controller};

/// The options of `kafka-cluster`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct ClusterArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// Print the cluster's id.
    ClusterId {
        #[command(flatten)]
        to: ShortOptions,
    },
    /// Unregister a decommissioned broker.
    Unregister {
        #[command(flatten)]
        to: ShortOptions,
        /// The broker.
        #[arg(short, long)]
        id: i32,
    },
    /// Unregister a controller that was removed from the quorum.
    UnregisterController {
        #[command(flatten)]
        to: ShortOptions,
        /// The controller.
        #[arg(short, long)]
        id: i32,
    },
    /// Print the brokers, or with --bootstrap-controller the controllers.
    ListEndpoints {
        #[command(flatten)]
        to: ShortOptions,
        /// Include fenced brokers.
        #[arg(long, conflicts_with = "bootstrap_controller")]
        include_fenced_brokers: bool,
    },
}

// Only this tool has short forms of these options.
#[derive(Clone, Debug, Args)]
#[command(
    mut_arg("bootstrap_server", |arg| arg.short('b')),
    mut_arg("bootstrap_controller", |arg| arg.short('C')),
    mut_arg("command_config", |arg| arg.short('c').alias("config"))
)]
struct ShortOptions {
    #[command(flatten)]
    cluster: ControllerArgs,
}

/// Runs the tool.
pub fn run(args: &ClusterArgs, io: &mut Io<'_>) -> Outcome {
    let (Action::ClusterId { to }
    | Action::Unregister { to, .. }
    | Action::UnregisterController { to, .. }
    | Action::ListEndpoints { to, .. }) = &args.action;
    if to.cluster.common.version {
        return crate::applet::print_version(io);
    }
    let mut client = to.cluster.connect(io)?;
    match args.action {
        Action::ClusterId { .. } => writeln!(io.out, "Cluster ID: {}", cluster_id(&mut client)?)?,
        Action::Unregister { id, .. } => {
            unregister_broker(&mut client, id)?;
            writeln!(io.out, "Broker {id} is no longer registered.")?;
            if let Ok(cluster) = client.metadata(Topics::All) {
                let partitions = cluster.topics.iter().flat_map(|topic| &topic.partitions);
                let assigned = Vec::from_iter(partitions.filter(|partition| partition.replicas.contains(&id)));
                if !assigned.is_empty() {
                    io.notice(format!(
                        "broker {id} still has {}: start it again, and move them with kafka-reassign-partitions",
                        counted(assigned.len() as u64, "replica")
                    ));
                }
                let offline = assigned.iter().filter(|partition| partition.leader.is_none()).count() as u64;
                if offline > 0 {
                    io.notice(format!(
                        "broker {id} may have the only complete replica of {}: start it on the log directories that it had. On \
                         empty or older ones, the records that only it had are lost without further warning",
                        counted(offline, "offline partition")
                    ));
                }
            }
        }
        Action::UnregisterController { id, .. } => {
            unregister_controller(&mut client, id)?;
            writeln!(io.out, "Controller {id} is no longer registered.")?;
        }
        Action::ListEndpoints { include_fenced_brokers, .. } => {
            let mut nodes = client.nodes()?;
            nodes.all.retain(|node| include_fenced_brokers || !nodes.fenced.contains(&node.id));
            java::hash_order(&mut nodes.all, 16, |node| node.id);
            write!(io.out, "{}", table(&nodes, client.endpoints()))?;
        }
    }
    Ok(())
}

pub(super) fn cluster_id(client: &mut Client) -> Result<String, Failure> {
    let too_old = || Failure::failed("the cluster has no id: it is older than Kafka 0.10.1");
    match client.endpoints() {
        Endpoints::Brokers => client.metadata(Topics::None)?.id.ok_or_else(too_old),
        Endpoints::Controllers => Ok(client.nodes()?.cluster_id),
    }
}

fn table(nodes: &Nodes, endpoints: Endpoints) -> String {
    let hosts = nodes.all.iter().map(|node| node.address.shown().host.len()).max().unwrap_or(100);
    let racks = nodes.all.iter().filter_map(|node| Some(node.rack.as_ref()?.chars().count())).max().unwrap_or(10);
    let line = |[id, host, port, rack, state, kind]: [&str; 6]| {
        let state = if endpoints == Endpoints::Brokers { format!("{state:10} ") } else { String::new() };
        format!("{id:10} {host:hosts$} {port:10} {rack:racks$} {state}{kind:15}\n")
    };
    let kind = if endpoints == Endpoints::Brokers { "broker" } else { "controller" };
    let mut text = line(["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"]);
    for node in &nodes.all {
        let (address, rack) = (node.address.shown(), node.rack.as_deref().unwrap_or("null"));
        let state = if nodes.fenced.contains(&node.id) { "fenced" } else { "unfenced" };
        text += &line([&node.id.to_string(), &address.host, &address.port.to_string(), rack, state, kind]);
    }
    text
}
