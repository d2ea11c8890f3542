//! `ringlog cluster status`: prints what [`client::admin::health`] finds.

mod one_cluster;
mod schema_registry;
mod zones;

use super::{grouped, joined};
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output, print_json};
use crate::progress::counted;
use crate::table::Table;
use crate::watch::WatchArgs;
use clap::Args;
use client::admin::health::{ClusterSnapshot, Finding, QuorumRole, Status};
use client::admin::{balancing, health, json, tiers};

/// The most partitions that are listed without `--all`.
const SHOWN_MAX: usize = 20;

const HISTORY_UNCONFIRMED: &str = "all brokers have restarted, and the cluster still checks that no copy or restored cluster has \
                                   taken its place in the bucket. That takes up to 40 s";

/// `ringlog cluster status`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "LEADS and REPLICAS count the partitions that a node leads and stores. LAG is that of its metadata log.\n\n\
        Exits with 0 if the cluster is healthy, 1 if it is not or the addresses belong to different clusters, 3 if no broker is reachable."
)]
pub struct StatusArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// List every unhealthy partition, not only the worst 20.
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    watch: WatchArgs,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

/// Runs the command.
pub fn run(args: &StatusArgs, io: &mut Io<'_>) -> Outcome {
    let mut client = args.cluster.connect(io)?;
    one_cluster::check(client.settings())?;

    let mut is_healthy = true;
    args.watch.run(args.output == Output::Json, io, |io| {
        let status = health::status(&mut client)?;
        let snapshot = &status.picture;
        let findings = snapshot.findings();
        is_healthy = findings.is_empty() && status.problems().is_empty();
        match args.output {
            Output::Json => print_json(io, &json::status(&status)),
            Output::Table => {
                print_nodes(&status, io)?;
                print_operations(&mut client, snapshot, io)?;
                if let Some(line) = schema_registry::line(&mut client, snapshot) {
                    writeln!(io.out, "{line}")?;
                }
                warn_of_unreplicated_internal_topics(snapshot, io);
                let shown = if args.all { usize::MAX } else { SHOWN_MAX };
                if let Some(summary) = &status.zones {
                    zones::print(summary, shown, io)?;
                }
                print_partitions(snapshot, &findings, shown, io)
            }
        }
    })?;
    if is_healthy { Ok(()) } else { Err(Failure::failed("")) }
}

fn print_nodes(status: &Status, io: &mut Io<'_>) -> Outcome {
    let snapshot = &status.picture;
    let controller = snapshot.quorum.as_ref().map_or_else(
        || "no controller".to_owned(),
        |quorum| format!("node {} is the controller, in epoch {}", quorum.leader.replica_id, quorum.epoch),
    );
    writeln!(io.out, "cluster {}: {controller}\n", snapshot.cluster_id)?;
    let mut table = Table::new(&[
        "NODE", "ADDRESS", "RACK", "ROLES", "STATE", "QUORUM", "LAG", "LEADS", "REPLICAS", "VERSION", "COMMIT",
    ]);
    for (id, node) in &snapshot.nodes {
        let (leads, replicas) = snapshot.load(*id);
        let build = status.builds.get(id);
        table.row(vec![
            id.to_string(),
            cell(&node.address),
            cell(&node.rack),
            cell(node.roles()),
            snapshot.node_problem(node).map_or("up", |(word, _)| word).to_owned(),
            cell(node.seat.map(QuorumRole::name)),
            cell(node.lag),
            leads.to_string(),
            replicas.to_string(),
            cell(build.map(|build| &build.version)),
            cell(build.map(|build| &build.commit)),
        ]);
    }
    table.print(io.out)?;
    writeln!(io.out)?;
    status.problems().iter().try_for_each(|problem| writeln!(io.out, "{problem}"))?;
    if let Some(backup) = status.backup().filter(|backup| !tiers::is_backup_failing(backup)) {
        writeln!(io.out, "{}", tiers::describe_backup(backup))?;
    }
    // Every restart of a whole cluster passes through this state, so it is not unhealthy.
    if status.tiers.values().any(|report| report.is_history_unconfirmed) {
        writeln!(io.out, "{HISTORY_UNCONFIRMED}")?;
    }

    // They stay in the bucket for as long as the topic is tiered, so they do not make the cluster unhealthy.
    for (id, report) in &status.tiers {
        if let Some(set_aside) = tiers::describe_set_aside(report) {
            writeln!(io.out, "node {id} {set_aside}")?;
        }
    }
    Ok(())
}

/// Prints the nodes that are in maintenance or decommissioned, which explains why they have no leaderships or replicas.
/// Neither state makes the cluster unhealthy.
fn print_operations(client: &mut Client, snapshot: &ClusterSnapshot, io: &mut Io<'_>) -> Outcome {
    let mut serving = snapshot.nodes.iter().filter(|(_, it)| it.is_broker && snapshot.node_problem(it).is_none());
    let Some((&broker, _)) = serving.next() else { return Ok(()) };

    let (maintenance, decommissioned) = balancing::withdrawn_nodes(client, broker);
    for id in maintenance {
        writeln!(io.out, "node {id} is in maintenance until `ringlog cluster maintenance off {id}`")?;
    }
    for id in decommissioned.iter().filter(|id| snapshot.nodes.contains_key(id)) {
        writeln!(io.out, "node {id} is decommissioned")?;
    }
    Ok(())
}

/// Kafka's sample configuration gives internal topics replication factor 1, which they keep when the cluster grows.
fn warn_of_unreplicated_internal_topics(snapshot: &ClusterSnapshot, io: &mut Io<'_>) {
    if snapshot.nodes.values().filter(|node| node.is_broker).count() < 3 {
        return;
    }
    for topic in snapshot.topics.iter().map(|it| &it.topic) {
        if topic.is_internal && topic.partitions.iter().any(|partition| partition.replicas.len() == 1) {
            let name = &topic.name;
            io.notice(format!(
                "{name} has one replica and cannot fail over: `ringlog topics set-replication-factor {name} 3`"
            ));
        }
    }
}

fn print_partitions(snapshot: &ClusterSnapshot, findings: &[Finding<'_>], shown: usize, io: &mut Io<'_>) -> Outcome {
    let all = format!(
        "{}, {}",
        counted(snapshot.topics.len() as u64, "topic"),
        counted(snapshot.partitions().count() as u64, "partition")
    );
    if findings.is_empty() {
        return Ok(writeln!(io.out, "{all}: none offline or under-replicated")?);
    }
    let harms = grouped(findings.iter().map(|finding| (finding.harm, finding)));
    writeln!(
        io.out,
        "{all}: {}\n",
        joined(harms.iter().map(|(harm, rows)| format!("{} {}", rows.len(), harm.name())), ", ")
    )?;
    let mut table = Table::new(&["PARTITION", "STATE", "LEADER", "REPLICAS", "ISR", "WHY"]);
    for Finding { topic, partition, harm, why } in findings.iter().take(shown) {
        let name = format!("{topic}-{}", partition.index);
        table.row(vec![
            name,
            harm.name().to_owned(),
            cell(partition.leader),
            cell(&partition.replicas),
            cell(&partition.isr),
            why.clone(),
        ]);
    }
    table.print(io.out)?;
    if findings.len() > shown {
        writeln!(io.out, "and {} more, which --all lists", findings.len() - shown)?;
    }
    Ok(())
}

fn cell(items: impl IntoIterator<Item = impl std::fmt::Display>) -> String {
    let text = joined(items, ",");
    if text.is_empty() { "-".to_owned() } else { text }
}
