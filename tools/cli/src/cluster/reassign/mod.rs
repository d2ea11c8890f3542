//! `kafka-reassign-partitions`: Kafka 4.3.1's options and standard output.
//!
//! Differences from Kafka's tool: fatal errors go to standard error. `--generate` rejects a broker that is down, which
//! Kafka's omits silently. Changing the throttle of such a broker is skipped with a notice, where Kafka's times out.

mod args;
mod moves;
mod plan;
mod propose;
mod throttle;

pub use args::ReassignArgs;

use super::{TopicPartition, file, joined, plural};
use crate::client::{Broker, Client, Cluster, Endpoints, Error, Topics};
use crate::exit::Exit;
use crate::failure::{self, Failure, Outcome};
use crate::io::Io;
use crate::java;
use crate::progress::Progress;
use client::admin::log_dirs;
use client::admin::reassignments::{self, Factor, Refused};
use moves::ReplicaDirs;
use plan::{Assignment, DirsByReplica, Plan, Replica};
use protocol::btree::CollectBTree;
use std::path::Path;
use std::time::{Duration, Instant};

/// The backoff before retrying a log directory move on a broker that does not have the replica yet.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// Runs the tool.
pub fn run(args: &ReassignArgs, io: &mut Io<'_>) -> Outcome {
    if args.cluster.common.version {
        return crate::applet::print_version(io);
    }
    let (action, path): (fn(&_, &_, &mut _, &mut Io<'_>) -> _, _) =
        match (&args.topics_to_move_json_file, &args.reassignment_json_file) {
            _ if args.list => return list(&mut args.cluster.connect(io)?, io),
            (Some(path), _) if args.generate => return generate(args, path, io),
            (_, Some(path)) if args.execute => (execute, path),
            (_, Some(path)) if args.verify => (verify, path),
            (_, Some(path)) if args.cancel => (cancel, path),
            _ => return Err(Failure::usage("one of --generate, --execute, --verify, --cancel and --list is needed")),
        };
    action(args, &file::read(path, Plan::parse)?, &mut args.cluster.connect(io)?, io)
}

fn list(client: &mut Client, io: &mut Io<'_>) -> Outcome {
    let ongoing = moves::ongoing(client)?;
    let head =
        if ongoing.is_empty() { "No partition reassignments found." } else { "Current partition reassignments:" };
    writeln!(io.out, "{head}")?;
    for (partition, moving) in ongoing {
        let lists = [("replicas", moving.replicas), ("adding", moving.adding), ("removing", moving.removing)];
        let lists =
            lists.iter().filter(|(_, ids)| !ids.is_empty()).map(|(name, ids)| format!("{name}: {}.", joined(ids, ",")));
        writeln!(io.out, "{partition}: {}", joined(lists, " "))?;
    }
    Ok(())
}

fn generate(args: &ReassignArgs, path: &Path, io: &mut Io<'_>) -> Outcome {
    let topics =
        file::read(path, |document| file::rows(document, "topics", |row| Ok((file::topic(row)?.to_owned(), ()))))?;
    let topics: Vec<&str> = topics.iter().map(|(topic, ())| topic.as_str()).collect();
    let mut client = args.cluster.connect(io)?;
    let cluster = client.metadata(Topics::Named(&topics))?;
    topics.iter().try_for_each(|topic| cluster.require(topic).map(drop))?;
    let mut racks: Vec<(i32, Option<&str>)> = Vec::new();
    for &id in &args.broker_list {
        let rack = live(&cluster, id)?.rack.as_deref().filter(|_| !args.disable_rack_aware);
        let Err(at) = racks.binary_search_by_key(&id, |(id, _)| *id) else {
            return Err(Failure::usage(format!("--broker-list names {id} twice")));
        };
        racks.insert(at, (id, rack));
    }
    if racks.iter().any(|(_, rack)| rack.is_some()) && racks.iter().any(|(_, rack)| rack.is_none()) {
        return Err(Failure::failed("only some of these brokers have a broker.rack").hint("add --disable-rack-aware"));
    }
    let current = with_log_dirs(&mut client, &cluster, assignment(&cluster))?;
    let proposed =
        Plan { replicas: propose::propose(&current.replicas, &racks).map_err(Failure::failed)?, ..Plan::default() };
    writeln!(io.out, "Current partition replica assignment\n{current}\n")?;
    Ok(writeln!(io.out, "Proposed partition reassignment configuration\n{proposed}")?)
}

fn execute(args: &ReassignArgs, plan: &Plan, client: &mut Client, io: &mut Io<'_>) -> Outcome {
    if plan.replicas.is_empty() {
        return Err(Failure::failed("the file names no partition"));
    }
    let ongoing = moves::ongoing(client)?;
    if !ongoing.is_empty() && !args.additional {
        return Err(Failure::failed("there is an existing partition assignment in progress, which --list shows")
            .hint("--additional starts this one as well, or changes its throttle"));
    }
    let cluster = client.metadata(Topics::Named(&plan.topics()))?;
    plan.topics().iter().try_for_each(|topic| cluster.require(topic).map(drop))?;
    plan.brokers().iter().try_for_each(|id| live(&cluster, *id).map(drop))?;
    let mut current = assignment(&cluster);
    current.retain(|partition, _| plan.replicas.contains_key(partition));
    if let Some(missing) = plan.replicas.keys().find(|partition| !current.contains_key(partition)) {
        return Err(Failure::not_found(format!("topic `{}` has no partition {}", missing.topic, missing.partition)));
    }
    let current = with_log_dirs(client, &cluster, current)?;
    writeln!(io.out, "Current partition replica assignment\n\n{current}\n")?;
    writeln!(io.out, "Save this to use as the --reassignment-json-file option during rollback")?;

    let [rate, log_dir_rate] =
        [args.throttle, args.replica_alter_log_dirs_throttle].map(|rate| rate.filter(|rate| *rate >= 0));
    if rate.or(log_dir_rate).is_some() {
        let why = "until the reassignment completes, to ensure the throttle is removed";
        writeln!(io.out, "Warning: You must run --verify periodically, {why}.")?;
    }
    if let Some(rate) = rate {
        change_throttles(client, &throttle::between_brokers(&ongoing, &current.replicas, &plan.replicas, rate), io)?;
        writeln!(io.out, "The inter-broker throttle limit was set to {rate} B/s")?;
    }
    if let Some(rate) = log_dir_rate {
        let brokers = plan.dirs.keys().map(|replica| replica.broker).collect_set();
        change_throttles(client, &throttle::between_log_dirs(&brokers, rate), io)?;
        writeln!(io.out, "The replica-alter-dir throttle limit was set to {rate} B/s")?;
    }

    let factor = if args.disallow_replication_factor_change { Factor::Fixed } else { Factor::Free };
    let targets = plan.replicas.iter().map(|(partition, brokers)| (partition, Some(brokers.clone())));
    report_refused("Error reassigning partition(s):", reassignments::alter(client, targets, factor)?, io)?;
    let (s, partitions) = (plural(plan.replicas.len()), joined(plan.replicas.keys(), ","));
    writeln!(io.out, "Successfully started partition reassignment{s} for {partitions}")?;
    move_to_log_dirs(client, plan.dirs.clone(), Duration::from_millis(args.timeout), io)
}

fn verify(args: &ReassignArgs, plan: &Plan, client: &mut Client, io: &mut Io<'_>) -> Outcome {
    let ongoing = moves::ongoing(client)?;
    let current = assignment(&client.metadata(Topics::Named(&plan.topics()))?);
    writeln!(io.out, "Status of partition reassignment:")?;
    for (partition, wanted) in &plan.replicas {
        let got = current.get(partition).map_or(&[][..], Vec::as_slice);
        if ongoing.contains_key(partition) {
            writeln!(io.out, "Reassignment of partition {partition} is still in progress.")?;
        } else if got == wanted {
            writeln!(io.out, "Reassignment of partition {partition} is completed.")?;
        } else {
            let differs = format!("replica set is {} rather than {}", joined(got, ","), joined(wanted, ","));
            writeln!(io.out, "There is no active reassignment of partition {partition}, but {differs}.")?;
        }
    }
    let found = moves::replica_dirs(client, plan.dirs.keys().map(|replica| replica.broker))?;
    writeln!(io.out, "{}", joined(plan.dirs.iter().map(|(replica, wanted)| progress(replica, wanted, &found)), "\n"))?;
    let is_settled = |replica| found.present.contains_key(replica) && !found.future.contains_key(replica);
    // Throttle rates are per broker, so they must stay while any reassignment is active, even one from another file.
    if ongoing.is_empty() && plan.dirs.keys().all(is_settled) && !args.preserve_throttles {
        clear_throttles(client, plan, io)?;
    }
    Ok(())
}

/// Describes the state of a replica's move to the log directory `wanted`.
fn progress(replica: &Replica, wanted: &str, found: &ReplicaDirs) -> String {
    let Replica { broker, partition } = replica;
    let subject = format!("Partition {partition} on broker {broker}");
    match (found.present.get(replica), found.future.get(replica)) {
        (None, _) => format!(
            "Partition {partition} is not found in any live log dir on broker {broker}. \
             There is likely an offline log directory on the broker."
        ),
        (_, Some(future)) if future == wanted => format!("Reassignment of replica {replica} is still in progress."),
        (_, Some(future)) => format!("{subject} is being moved to log dir {future} instead of {wanted}."),
        (Some(present), None) if present == wanted => {
            format!("Reassignment of replica {replica} completed successfully.")
        }
        (Some(present), None) => format!("{subject} is not being moved from log dir {present} to {wanted}."),
    }
}

fn cancel(args: &ReassignArgs, plan: &Plan, client: &mut Client, io: &mut Io<'_>) -> Outcome {
    if client.endpoints() == Endpoints::Controllers && !plan.dirs.is_empty() {
        return Err(Failure::usage("the file names log_dirs, which only brokers know").hint("use --bootstrap-server"));
    }
    let mut active = moves::ongoing(client)?;
    active.retain(|partition, _| plan.replicas.contains_key(partition));
    if active.is_empty() {
        writeln!(io.out, "None of the specified partition reassignments are active.")?;
    } else {
        let refused = reassignments::alter(client, active.keys().map(|partition| (partition, None)), Factor::Free)?;
        report_refused(&format!("Error cancelling partition reassignment{} for:", plural(refused.len())), refused, io)?;
        let (s, partitions) = (plural(active.len()), joined(active.keys(), ","));
        writeln!(io.out, "Successfully cancelled partition reassignment{s} for: {partitions}")?;
    }
    // Moving a replica to its current log directory cancels the move in progress.
    let ReplicaDirs { mut present, future } =
        moves::replica_dirs(client, plan.dirs.keys().map(|replica| replica.broker))?;
    present.retain(|replica, _| plan.dirs.contains_key(replica) && future.contains_key(replica));
    if present.is_empty() {
        // Kafka's tool prints no newline here.
        write!(io.out, "None of the specified partition moves are active.")?;
    }
    move_to_log_dirs(client, present, Duration::from_millis(args.timeout), io)?;
    if args.preserve_throttles { Ok(()) } else { clear_throttles(client, plan, io) }
}

fn move_to_log_dirs(client: &mut Client, mut waiting: DirsByReplica, within: Duration, io: &mut Io<'_>) -> Outcome {
    let start = Instant::now();
    let _progress = Progress::begin(client.settings().signs, "waiting for the brokers to create the replicas to move");
    loop {
        for (replica, log_dir) in std::mem::take(&mut waiting) {
            if log_dirs::move_replica(client, replica.broker, &replica.partition, &log_dir)? {
                let which = format!("replica {} with broker {}", replica.partition, replica.broker);
                writeln!(io.out, "Successfully started moving log directory to {log_dir} for {which} ")?;
            } else {
                waiting.insert(replica, log_dir);
            }
        }
        if waiting.is_empty() {
            return Ok(());
        }
        if start.elapsed() >= within {
            let text = format!("their brokers do not have these replicas yet: {}", joined(waiting.keys(), ", "));
            return Err(Failure::new(Exit::TimedOut, text).hint("increase --timeout to wait longer"));
        }
        std::thread::sleep(RETRY_BACKOFF);
    }
}

fn clear_throttles(client: &mut Client, plan: &Plan, io: &mut Io<'_>) -> Outcome {
    let (nodes, mut brokers) = (client.nodes()?, plan.brokers());
    brokers.extend(nodes.all.iter().map(|node| node.id).filter(|id| !nodes.fenced.contains(id)));
    let (mut brokers, mut topics) = (Vec::from_iter(brokers), plan.topics());
    java::hash_order(&mut brokers, 16, |id| *id);
    java::hash_order(&mut topics, 16, |topic| java::string_hash(topic));
    writeln!(io.out, "Clearing broker-level throttles on broker{} {}", plural(brokers.len()), joined(&brokers, ","))?;
    writeln!(io.out, "Clearing topic-level throttles on topic{} {}", plural(topics.len()), topics.join(","))?;
    change_throttles(client, &throttle::cleared(&brokers, &topics), io)
}

fn change_throttles(client: &mut Client, changes: &throttle::Changes, io: &mut Io<'_>) -> Outcome {
    for id in throttle::apply(client, changes)? {
        io.notice(format!("broker {id} is not running; its throttle is unchanged"));
    }
    Ok(())
}

fn report_refused(head: &str, refused: Refused, io: &mut Io<'_>) -> Outcome {
    if !refused.is_empty() {
        let lines = refused.iter().map(|(partition, error)| format!("{partition}: {}", error.broker_message()));
        writeln!(io.out, "{head}\n{}", joined(lines, "\n"))?;
    }
    failure::all(refused.into_values().map(Failure::from).collect()).map_err(Failure::without_message)
}

fn assignment(cluster: &Cluster) -> Assignment {
    let partitions = cluster.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |row| (topic, row)));
    partitions.map(|(topic, row)| (TopicPartition::new(&topic.name, row.index), row.replicas.clone())).collect_map()
}

/// Adds to an assignment the log directory of each replica whose broker is running.
fn with_log_dirs(client: &mut Client, cluster: &Cluster, replicas: Assignment) -> Result<Plan, Error> {
    let brokers = replicas.values().flatten().copied().filter(|id| live(cluster, *id).is_ok());
    Ok(Plan { dirs: moves::replica_dirs(client, brokers)?.present, replicas })
}

fn live(cluster: &Cluster, id: i32) -> Result<&Broker, Error> {
    let unknown = || Error::UnknownBroker { id, known: cluster.brokers.iter().map(|broker| broker.id).collect() };
    cluster.brokers.iter().find(|broker| broker.id == id).ok_or_else(unknown)
}
