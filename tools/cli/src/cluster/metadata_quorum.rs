//! `kafka-metadata-quorum`: Kafka 4.3.1's options and standard output.
//!
//! `--human-readable` computes ages from the leader's clock. Kafka's tool uses the local clock, and fails if they
//! differ.

use super::{joined, nodes};
use crate::client::{Address, read_file};
use crate::failure::{Failure, Outcome};
use crate::groups::table::print_tabbed;
use crate::io::Io;
use crate::options::ControllerArgs;
use crate::properties::Entry;
use clap::{ArgGroup, Args, Subcommand};
use client::admin::cluster::unregister_controller;
use client::admin::quorum::{self, Quorum};
use protocol::Uuid;
use protocol::messages::describe_quorum::ReplicaState;
use std::path::PathBuf;

/// The options of `kafka-metadata-quorum`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct QuorumArgs {
    #[command(flatten)]
    cluster: ControllerArgs,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// Print the state of the quorum.
    #[command(group = ArgGroup::new("view").required(true))]
    Describe {
        /// The leader, the voters and the largest lag.
        #[arg(long, group = "view")]
        status: bool,
        /// A line for each voter and observer.
        #[arg(long, group = "view")]
        replication: bool,
        /// With --replication: how long ago, instead of timestamps.
        #[arg(long, conflicts_with = "status")]
        human_readable: bool,
    },
    /// Add a controller as a voter; pass its server.properties as --command-config.
    AddController {
        /// Print what would be done; change nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Remove a controller from the voters.
    RemoveController {
        /// Its node.id.
        #[arg(short = 'i', long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
        controller_id: i32,
        /// Its directory id, which `describe --replication` shows.
        #[arg(short = 'd', long, value_name = "ID", allow_hyphen_values = true)]
        controller_directory_id: Uuid,
        /// Also remove its registration.
        #[arg(long)]
        unregister: bool,
        /// Print what would be done; change nothing.
        #[arg(long)]
        dry_run: bool,
    },
}

/// Runs the tool.
pub fn run(args: &QuorumArgs, io: &mut Io<'_>) -> Outcome {
    if args.cluster.common.version {
        return crate::applet::print_version(io);
    }
    let text = match args.action {
        None => return Err(Failure::usage("one of describe, add-controller and remove-controller is needed")),
        Some(Action::Describe { status, human_readable, .. }) => {
            let mut client = args.cluster.connect(io)?;
            let quorum = quorum::describe(&mut client)?;
            if !status {
                return replication(&quorum, human_readable, io);
            }
            summary(&nodes::cluster_id(&mut client)?, &quorum)
        }
        Some(Action::AddController { dry_run }) => {
            let missing =
                || Failure::usage("add-controller needs --command-config with the new controller's server.properties");
            let path = args.cluster.common.command_config.as_ref().ok_or_else(missing)?;
            let entries = read_file(path)?;
            let voter = Voter::new(&entries).map_err(|why| Failure::failed(why).within(path))?;
            let directory = voter.directory_id()?;
            if !dry_run {
                // Most server settings do not apply to a client, so suppress the notices about them.
                let quiet = &mut Io { out: io.out, err: &mut std::io::sink(), watched: io.watched, cluster: None };
                // Its ssl.* and sasl.* keys are for its listeners, so Kafka's default protocol applies despite them.
                let mut client = args.cluster.connect_with_default(Some(security::Protocol::Plaintext), quiet)?;
                quorum::add_voter(&mut client, voter.id, directory, &voter.listeners)?;
            }
            let done = if dry_run { "DRY RUN of adding" } else { "Added" };
            let endpoints = joined(voter.listeners.iter().map(|(name, address)| format!("{name}://{address}")), ", ");
            format!("{done} controller {} with directory id {directory} and endpoints: {endpoints}", voter.id)
        }
        Some(Action::RemoveController {
            controller_id: id,
            controller_directory_id: directory,
            unregister,
            dry_run,
        }) => {
            if !dry_run {
                quorum::remove_voter(&mut args.cluster.connect(io)?, id, directory)?;
            }
            let done = if dry_run { "DRY RUN of removing" } else { "Removed" };
            // Kafka's tool prints two spaces here.
            writeln!(io.out, "{done}  KRaft controller {id} with directory id {directory}")?;
            if !unregister {
                return Ok(());
            }

            if !dry_run {
                unregister_controller(&mut args.cluster.connect(io)?, id).map_err(|error| {
                    Failure::from(error).hint(format!("retry with kafka-cluster unregister-controller --id {id}"))
                })?;
            }
            format!("{} KRaft controller {id}", if dry_run { "DRY RUN of unregistering" } else { "Unregistered" })
        }
    };
    Ok(writeln!(io.out, "{text}")?)
}

fn summary(cluster_id: &str, quorum: &Quorum) -> String {
    let slowest = quorum.voters.iter().min_by_key(|voter| voter.log_end_offset).unwrap_or(&quorum.leader);
    let lag_ms = if *slowest == quorum.leader { Some(0) } else { quorum.age_ms(slowest.last_caught_up_timestamp) };
    let list =
        |replicas: &[ReplicaState]| format!("[{}]", joined(replicas.iter().map(|one| object(quorum, one)), ", "));
    let lines = [
        ("ClusterId:", cluster_id.to_owned()),
        ("LeaderId:", quorum.leader.replica_id.to_string()),
        ("LeaderEpoch:", quorum.epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        ("MaxFollowerLag:", quorum.lag(slowest).to_string()),
        ("MaxFollowerLagTimeMs:", lag_ms.unwrap_or(-1).to_string()),
        ("CurrentVoters:", list(&quorum.voters)),
        ("CurrentObservers:", list(&quorum.observers)),
    ];
    joined(lines.map(|(name, value)| format!("{name:24}{value}")), "\n")
}

fn object(quorum: &Quorum, replica: &ReplicaState) -> String {
    let mut fields = vec![format!("\"id\": {}", replica.replica_id)];
    if !replica.replica_directory_id.is_zero() {
        fields.push(format!("\"directoryId\": \"{}\"", replica.replica_directory_id));
    }
    if let Some(listeners) = quorum.listeners.get(&replica.replica_id).filter(|listeners| !listeners.is_empty()) {
        let quoted = listeners.iter().map(|(name, address)| format!("\"{name}://{address}\""));
        fields.push(format!("\"endpoints\": [{}]", joined(quoted, ", ")));
    }
    format!("{{{}}}", fields.join(", "))
}

fn replication(quorum: &Quorum, human_readable: bool, io: &mut Io<'_>) -> Outcome {
    let timestamp = |timestamp: i64| match quorum.age_ms(timestamp) {
        Some(age) if human_readable => format!("{age} ms ago"),
        _ => timestamp.to_string(),
    };
    let row = |replica: &ReplicaState, status: &str| {
        vec![
            replica.replica_id.to_string(),
            replica.replica_directory_id.to_string(),
            replica.log_end_offset.to_string(),
            quorum.lag(replica).to_string(),
            timestamp(replica.last_fetch_timestamp),
            timestamp(replica.last_caught_up_timestamp),
            status.to_owned(),
        ]
    };
    let headers =
        ["NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status"];
    let mut rows = vec![row(&quorum.leader, "Leader")];
    for (replicas, status) in [(&quorum.voters, "Follower"), (&quorum.observers, "Observer")] {
        rows.extend(replicas.iter().filter(|replica| **replica != quorum.leader).map(|replica| row(replica, status)));
    }
    Ok(print_tabbed(&headers, rows, io.out)?)
}

/// A controller, as its server.properties describes it.
#[derive(Debug, PartialEq, Eq)]
struct Voter {
    id: i32,
    /// The directory of its metadata log.
    metadata_dir: PathBuf,
    listeners: Vec<(String, Address)>,
}

impl Voter {
    fn new(entries: &[Entry]) -> Result<Self, String> {
        let needed =
            |key: &str| value(entries, key).ok_or_else(|| format!("{key} is missing; is this a controller's file?"));
        let id =
            needed("node.id")?.parse().ok().filter(|id| *id >= 0).ok_or("node.id: expected a non-negative integer")?;
        // Without the key, a node has both roles.
        if value(entries, "process.roles").is_some_and(|roles| !items(roles).any(|role| role == "controller")) {
            return Err("process.roles does not have `controller`".to_owned());
        }
        let log_dirs = needed("metadata.log.dir").or_else(|_| needed("log.dirs"))?;
        let listener = |name: &str| {
            let known = ["advertised.listeners", "listeners"].into_iter().filter_map(|key| value(entries, key));
            let mut known = known.flat_map(items).filter_map(|listener| listener.split_once("://"));
            let found = known.find(|(known, _)| known.eq_ignore_ascii_case(name));
            let (_, address) = found.ok_or_else(|| format!("listeners has none with the name {name}"))?;
            let host = if address.starts_with(':') { "localhost" } else { "" };
            let address = format!("{host}{address}").parse().map_err(|error| format!("listener {name}: {error}"))?;
            Ok((name.to_uppercase(), address))
        };
        let listeners = items(needed("controller.listener.names")?).map(listener).collect::<Result<_, String>>()?;
        Ok(Voter { id, metadata_dir: items(log_dirs).take(1).collect(), listeners })
    }

    fn directory_id(&self) -> Result<Uuid, Failure> {
        let path = self.metadata_dir.join("meta.properties");
        let invalid =
            |why: String| Failure::failed(why).hint("start the new controller first, and run this on its machine");
        let entries = read_file(&path).map_err(|error| invalid(error.to_string()))?;
        let id = value(&entries, "directory.id").and_then(|id| id.parse().ok());
        id.ok_or_else(|| invalid(format!("{} has no directory.id", path.display())))
    }
}

fn value<'e>(entries: &'e [Entry], key: &str) -> Option<&'e str> {
    entries.iter().rfind(|entry| entry.key == key).map(|entry| entry.value.as_str())
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_is_parsed_from_server_properties() {
        let file = "node.id=4\nlog.dirs=/a,/b\nlisteners=P://:1,C://:2\ncontroller.listener.names=c";
        let voter = |more: &str| Voter::new(&crate::properties::parse(format!("{file}\n{more}").as_bytes()).unwrap());
        let expect = |metadata_dir: &str, host, port| {
            Ok(Voter {
                id: 4,
                metadata_dir: metadata_dir.into(),
                listeners: vec![("C".into(), Address::new(host, port))],
            })
        };
        assert_eq!(voter(""), expect("/a", "localhost", 2));
        assert_eq!(voter("process.roles=broker, controller"), voter(""));
        assert_eq!(voter("metadata.log.dir=/m\nadvertised.listeners=C://[::1]:3"), expect("/m", "::1", 3));
        for invalid in ["node.id=-1", "process.roles=broker", "listeners=P://:1"] {
            assert!(voter(invalid).unwrap_err().starts_with(invalid.split('=').next().unwrap()), "{invalid}");
        }
    }

    #[test]
    fn the_largest_lag_is_that_of_the_shortest_log() {
        let replica = |replica_id, log_end_offset, last_caught_up_timestamp| ReplicaState {
            replica_id,
            log_end_offset,
            last_caught_up_timestamp,
            ..ReplicaState::default()
        };
        for (follower, lag, ms) in
            [(replica(2, 7, 600), 3, 400), (replica(2, -1, -1), 11, -1), (replica(2, 10, 900), 0, 0)]
        {
            let leader = replica(1, 10, 1000);
            let text = summary("c", &Quorum { voters: vec![leader.clone(), follower], leader, ..Quorum::default() });
            assert!(text.contains(&format!("MaxFollowerLag:         {lag}\nMaxFollowerLagTimeMs:   {ms}\n")), "{text}");
        }
    }
}
