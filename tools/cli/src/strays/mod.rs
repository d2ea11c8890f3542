//! `ringlog strays`: lists, reads and deletes stray directories, in which brokers keep the data that they have set
//! aside.

mod read;

use crate::client::{Client, Cluster, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output, print_json};
use crate::progress;
use crate::table::{Table, or_dash};
use clap::{Args, Subcommand};
use client::admin::strays::{self, Cause, Stray, StrayReason};
use client::text::{escaped, joined};
use serde_json::{Value, json};

/// `ringlog strays`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct StraysArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// List the stray directories of the running brokers, with the cause of each.
    List(ListArgs),
    /// Print the records of a stray directory on this machine, as `produce --input json` reads them.
    Read(read::ReadArgs),
    /// Delete stray directories. One that may be the only copy of committed records needs --force.
    Delete(DeleteArgs),
}

#[derive(Clone, Debug, Args)]
struct ListArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Only these brokers.
    #[arg(long = "broker", value_name = "ID")]
    brokers: Vec<i32>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

#[derive(Clone, Debug, Args)]
struct DeleteArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Their paths or names, as `strays list` prints them.
    #[arg(value_name = "DIR", required_unless_present = "all")]
    names: Vec<String>,
    /// All stray directories.
    #[arg(long, conflicts_with = "names")]
    all: bool,
    /// Only on these brokers.
    #[arg(long = "broker", value_name = "ID")]
    brokers: Vec<i32>,
    /// Also those that may be the only copy of committed records.
    #[arg(long)]
    force: bool,
    /// Print what would be lost; change nothing.
    #[arg(long)]
    dry_run: bool,
}

/// Runs the subcommand.
pub fn run(args: &StraysArgs, io: &mut Io<'_>) -> Outcome {
    match &args.action {
        Action::List(args) => list(args, io),
        Action::Read(args) => read::run(args, io),
        Action::Delete(args) => delete(args, io),
    }
}

fn list(args: &ListArgs, io: &mut Io<'_>) -> Outcome {
    let mut failures = Vec::new();
    let found = find(&mut args.cluster.connect(io)?, &args.brokers, &mut failures, io)?;
    match args.output {
        Output::Json => {
            let strays = Value::from_iter(found.iter().map(|(broker, stray)| document(*broker, stray)));
            print_json(io, &json!({ "schema": "ringlog.strays/v1", "strays": strays }))?;
        }
        Output::Table => {
            let mut table = Table::new(&["BROKER", "CAUSE", "FROM", "BYTES", "DIRECTORY"]);
            for (broker, Stray { label, bytes, path, .. }) in &found {
                let from = or_dash(Some(label.offset).filter(|offset| *offset > 0));
                table.row(vec![broker.to_string(), label.cause.to_string(), from, bytes.to_string(), path.clone()]);
            }
            table.print(io.out)?;
        }
    }
    crate::failure::all(failures)
}

fn document(broker: i32, stray: &Stray) -> Value {
    json!({
        "broker": broker, "path": stray.path, "topic": stray.topic, "partition": stray.partition, "bytes": stray.bytes,
        "cause": stray.label.cause.to_string(), "from_offset": stray.label.offset, "hides_records": stray.hides_records(),
    })
}

fn delete(args: &DeleteArgs, io: &mut Io<'_>) -> Outcome {
    let (mut client, mut failures) = (args.cluster.connect(io)?, Vec::new());
    let mut found = find(&mut client, &args.brokers, &mut failures, io)?;
    let is_named = |stray: &Stray, name: &String| [stray.name(), &stray.path].contains(&name.trim_end_matches('/'));
    for name in args.names.iter().filter(|name| !found.iter().any(|(_, stray)| is_named(stray, name))) {
        failures.push(Failure::not_found(format!("no running broker has the stray directory {name}")));
    }
    found.retain(|(_, stray)| args.all || args.names.iter().any(|name| is_named(stray, name)));
    if found.is_empty() && failures.is_empty() {
        io.notice("there are no stray directories");
    }

    let (cluster, mut kept) = (client.metadata(Topics::All)?, 0);
    if args.dry_run && found.iter().any(|(_, stray)| stray.hides_records()) {
        io.notice("the bucket was not checked. With a backup, `ringlog restore --topic NAME --at TIME --dry-run` says what it has");
    }
    for (broker, stray) in &found {
        let what = escaped(format!("{} on broker {broker} ({})", stray.path, progress::bytes(stray.bytes)));
        let (contents, needs_force) = assess(stray, &cluster);
        if needs_force && !args.force {
            kept += 1;
            writeln!(io.out, "{} {what}: {contents}", if args.dry_run { "Would keep" } else { "Kept" })?;
        } else if args.dry_run {
            writeln!(io.out, "Would delete {what}: {contents}")?;
        } else {
            match strays::delete(&mut client, *broker, stray) {
                Ok(()) => writeln!(io.out, "Deleted {what}: {contents}")?,
                Err(error) => failures.push(error.into()),
            }
        }
    }

    let advice = "save what you need with `ringlog strays read DIR` on that broker's machine, then add --force";
    if kept > 0 && args.dry_run {
        io.notice(advice);
    } else if kept > 0 {
        let message = format!("stray directories that may be the only copy of committed records were kept: {kept}");
        failures.push(Failure::failed(message).hint(advice));
    }
    crate::failure::all(failures)
}

/// What a directory holds, and whether that may be the only copy of committed records.
fn assess(stray: &Stray, cluster: &Cluster) -> (String, bool) {
    let StrayReason { cause, offset } = stray.label;
    let contents = match cause {
        _ if stray.bytes == 0 => return ("no records".to_owned(), false),
        Cause::Reassigned | Cause::Replaced => "an old copy of a replica".to_owned(),
        Cause::Uncommitted => format!("records from offset {offset} on that were never committed"),
        Cause::Skipped => "the original of a segment whose corrupt batches were skipped".to_owned(),
        Cause::Lost => format!("records from offset {offset} on that the leader may lack"),
        Cause::UnknownTopic => "records of a topic that the cluster does not know".to_owned(),
        Cause::Salvaged => "records that an unclean election may have given up".to_owned(),
        _ => return ("records that were set aside for an unknown cause".to_owned(), true),
    };

    let partitions = cluster.topic(&stray.topic).map(|topic| &topic.partitions[..]).unwrap_or_default();
    match partitions.iter().find(|partition| partition.index == stray.partition) {
        Some(partition) if partition.leader.is_none() || partition.isr.len() < partition.replicas.len() => {
            (format!("{contents}, and the partition is offline or under-replicated"), true)
        }
        _ => (contents, cause.hides_records()),
    }
}

/// The strays of the running brokers among `wanted`, or of all. A broker that fails does not stop the others.
fn find(
    client: &mut Client,
    wanted: &[i32],
    failures: &mut Vec<Failure>,
    io: &mut Io<'_>,
) -> Result<Vec<(i32, Stray)>, Failure> {
    let nodes = client.nodes()?;
    let all = Vec::from_iter(nodes.all.iter().map(|broker| broker.id));
    if let Some(id) = wanted.iter().find(|id| !all.contains(id)) {
        return Err(Failure::not_found(format!("there is no broker {id}; there are {}", joined(&all, ", "))));
    }

    let (timeout, mut found) = (client.settings().request_timeout, Vec::new());
    for id in all.into_iter().filter(|id| wanted.is_empty() || wanted.contains(id)) {
        if nodes.fenced.contains(&id) {
            io.notice(format!("broker {id} is down, so its stray directories are unknown"));
            continue;
        }
        match strays::list(client, id, timeout) {
            Ok(strays) => found.extend(strays.into_iter().map(|stray| (id, stray))),
            Err(error) => failures.push(error.into()),
        }
    }
    Ok(found)
}
