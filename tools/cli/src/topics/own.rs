//! `ringlog topics`: list, describe, create, add-partitions, delete.

use super::tiers::{self, Tiers};
use crate::client::{Client, Cluster, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output, print_json};
use crate::table::Table;
use crate::topic_filter::TopicFilter;
use clap::{Args, Subcommand};
use client::admin::topics::change::{self, MorePartitions, NewTopic};
use client::admin::topics::read::{self, Described};
use client::admin::topics::{IfMissing, creation_failure, delete_existing, no_such_topic};
use client::text::{escaped, joined};
use protocol::ErrorCode;
use serde_json::{Value, json};
use std::time::Instant;

/// `ringlog topics`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct TopicsArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// List topics with their partition count and replication factor.
    List {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// Only topics whose whole name matches.
        #[arg(long = "match", value_name = "REGEX")]
        pattern: Option<String>,
        /// Include internal topics.
        #[arg(long)]
        internal: bool,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Print the leaders, replicas, ISR and config overrides of topics.
    Describe {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// The topics; all except internal topics if none is named.
        #[arg(value_name = "TOPIC")]
        topics: Vec<String>,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Create a topic.
    Create {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// Topic name.
        topic: String,
        /// Number of partitions [default: the broker's num.partitions].
        #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
        partitions: Option<i32>,
        /// Replication factor [default: the broker's default.replication.factor].
        #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
        replication_factor: Option<i16>,
        /// A setting, as in retention.ms=7d; may be repeated.
        #[arg(short, long, value_name = "NAME=VALUE")]
        config: Vec<String>,
        /// Succeed if the topic already exists.
        #[arg(long)]
        if_not_exists: bool,
        /// Validate only; create nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Add partitions to a topic. This changes the key-to-partition mapping.
    AddPartitions {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// The topic.
        topic: String,
        /// The new total number of partitions.
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
        total: i32,
    },
    /// Add or remove replicas of every partition of a topic.
    SetReplicationFactor(crate::cluster::jobs::ReplicationFactorArgs),
    /// Delete topics with all their records.
    Delete {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// The topics, by their names.
        #[arg(value_name = "TOPIC", required = true)]
        topics: Vec<String>,
        /// Succeed if a topic does not exist.
        #[arg(long)]
        if_exists: bool,
    },
}

/// Runs the command.
pub fn run(args: &TopicsArgs, io: &mut Io<'_>) -> Outcome {
    match &args.action {
        Action::List { cluster, pattern, internal, output } => {
            list(&mut cluster.connect(io)?, pattern.as_deref(), *internal, *output, io)
        }
        Action::Describe { cluster, topics, output } => describe(&mut cluster.connect(io)?, topics, *output, io),
        Action::Create { cluster, topic, partitions, replication_factor, config, if_not_exists, dry_run } => {
            let configs = config.iter().map(|text| setting(text, io)).collect::<Result<_, _>>()?;
            let (partitions, replication_factor) = (*partitions, *replication_factor);
            let topic =
                NewTopic { name: topic.clone(), partitions, replication_factor, assignment: Vec::new(), configs };
            create(&mut cluster.connect(io)?, &topic, *if_not_exists, *dry_run, io)
        }
        Action::AddPartitions { cluster, topic, total } => add_partitions(&mut cluster.connect(io)?, topic, *total, io),
        Action::SetReplicationFactor(args) => args.run(io),
        Action::Delete { cluster, topics, if_exists } => delete(&mut cluster.connect(io)?, topics, *if_exists, io),
    }
}

fn setting(text: &str, io: &mut Io<'_>) -> Result<(String, String), Failure> {
    let (name, value) =
        text.split_once('=').ok_or_else(|| Failure::usage(format!("--config {text}: expected NAME=VALUE")))?;
    let (name, value) = (name.trim(), value.trim());
    client::units::minutes_notice(name, value).into_iter().for_each(|notice| io.notice(notice));
    Ok((name.to_owned(), client::units::plain(name, value)))
}

fn list(client: &mut Client, pattern: Option<&str>, internal: bool, output: Output, io: &mut Io<'_>) -> Outcome {
    let filter = pattern.map(|pattern| TopicFilter::new("--match", pattern)).transpose()?;
    let mut cluster = client.metadata(Topics::All)?;
    cluster.topics.retain(|topic| internal || !topic.is_internal);
    cluster.topics.retain(|topic| filter.as_ref().is_none_or(|filter| filter.matches(&topic.name)));
    match output {
        Output::Json => print_json(io, &json!({ "schema": "ringlog.topics/v1", "topics": listed(&cluster) })),
        Output::Table => {
            let mut table = Table::new(&["TOPIC", "PARTITIONS", "REPLICAS"]);
            for topic in &cluster.topics {
                let replicas = topic.partitions.first().map_or(0, |partition| partition.replicas.len());
                table.row(vec![topic.name.clone(), topic.partitions.len().to_string(), replicas.to_string()]);
            }
            Ok(table.print(io.out)?)
        }
    }
}

fn listed(cluster: &Cluster) -> Vec<Value> {
    let row = |topic: &crate::client::Topic| {
        json!({
            "name": topic.name, "id": topic.id.to_string(), "internal": topic.is_internal,
            "partitions": topic.partitions.len(),
            "replication_factor": topic.partitions.first().map_or(0, |partition| partition.replicas.len()),
        })
    };
    cluster.topics.iter().map(row).collect()
}

fn describe(client: &mut Client, names: &[String], output: Output, io: &mut Io<'_>) -> Outcome {
    let cluster = client.metadata(Topics::All)?;
    let names: Vec<&str> = match names {
        [] => cluster.topics.iter().filter(|topic| !topic.is_internal).map(|topic| topic.name.as_str()).collect(),
        names => names.iter().map(String::as_str).collect(),
    };
    if let Some(missing) = names.iter().find(|name| cluster.topic(name).is_none()) {
        return Err(no_such_topic(missing, &cluster));
    }
    let described = read::by_name(client, &names, read::PARTITIONS_PER_PAGE)?;
    let tiers = Tiers::read(client, &described, io);
    if output == Output::Json {
        let topics: Vec<Value> = described.iter().map(|topic| document(topic, &tiers)).collect();
        return print_json(io, &json!({ "schema": "ringlog.topics.describe/v1", "topics": topics }));
    }
    for (at, topic) in described.iter().enumerate() {
        if at > 0 {
            writeln!(io.out)?;
        }
        print_one(topic, &tiers, io)?;
    }
    Ok(())
}

fn print_one(topic: &Described, tiers: &Tiers, io: &mut Io<'_>) -> Outcome {
    writeln!(io.out, "{}  {}", topic.topic.name, topic.topic.id)?;
    for setting in topic.overrides() {
        writeln!(io.out, "  {}={}", setting.name, escaped(setting.value.as_deref().unwrap_or("(secret)")))?;
    }

    let (name, is_tiered) = (&topic.topic.name, tiers::is_tiered(topic));
    let mut titles = vec!["PARTITION", "LEADER", "REPLICAS", "IN SYNC"];
    if is_tiered {
        titles.extend(tiers::TITLES);
    }
    let mut table = Table::new(&titles);
    for partition in &topic.topic.partitions {
        let leader = partition.leader.map_or_else(|| "none".to_owned(), |id| id.to_string());
        let ids = |ids: &[i32]| joined(ids, ",");
        let mut row = vec![partition.index.to_string(), leader, ids(&partition.replicas), ids(&partition.isr)];
        if is_tiered {
            row.extend(tiers.cells(name, partition.index));
        }
        table.row(row);
    }
    table.print(io.out)?;

    for line in topic.topic.partitions.iter().filter_map(|partition| tiers.set_aside(name, partition.index)) {
        writeln!(io.out, "{line}")?;
    }
    Ok(())
}

fn document(topic: &Described, tiers: &Tiers) -> Value {
    let configs: serde_json::Map<String, Value> =
        topic.overrides().map(|setting| (setting.name.clone(), json!(setting.value))).collect();
    let partitions = topic.topic.partitions.iter().map(|partition| {
        let mut row = json!({
            "partition": partition.index, "leader": partition.leader, "leader_epoch": partition.leader_epoch,
            "replicas": partition.replicas, "isr": partition.isr, "offline": partition.offline,
        });
        if tiers::is_tiered(topic) {
            row["tiers"] = tiers.document(&topic.topic.name, partition.index);
        }
        row
    });
    json!({
        "name": topic.topic.name, "id": topic.topic.id.to_string(), "internal": topic.topic.is_internal,
        "configs": configs, "partitions": partitions.collect::<Vec<_>>(),
    })
}

fn create(client: &mut Client, topic: &NewTopic, if_not_exists: bool, dry_run: bool, io: &mut Io<'_>) -> Outcome {
    match change::create(client, topic, dry_run) {
        Err(error) if if_not_exists && error.code() == Some(ErrorCode::TopicAlreadyExists) => {
            io.notice(format!("topic `{}` already exists", topic.name));
            Ok(())
        }
        Err(error) => Err(creation_failure(error, topic)),
        Ok(()) if dry_run => Ok(writeln!(io.out, "Topic {} could be created.", topic.name)?),
        Ok(()) => Ok(writeln!(io.out, "Created topic {}.", topic.name)?),
    }
}

fn add_partitions(client: &mut Client, topic: &str, total: i32, io: &mut Io<'_>) -> Outcome {
    let cluster = client.metadata(Topics::All)?;
    let before = cluster.topic(topic).ok_or_else(|| no_such_topic(topic, &cluster))?.partitions.len();
    let more = MorePartitions { topic: topic.to_owned(), count: total, assignment: Vec::new() };
    for (_, result) in change::grow(client, &[more])? {
        result?;
    }
    Ok(writeln!(io.out, "Topic {topic} has {total} partitions; it had {before}.")?)
}

fn delete(client: &mut Client, names: &[String], if_exists: bool, io: &mut Io<'_>) -> Outcome {
    let if_missing = if if_exists { IfMissing::Skip } else { IfMissing::Fail };
    let (mut failures, mut deleted, start) = (Vec::new(), 0, Instant::now());
    for (name, result) in delete_existing(client, names, if_missing)? {
        match result {
            Ok(()) => {
                deleted += 1;
                writeln!(io.out, "Deleted topic {name}.")?;
            }
            Err(error) => failures.push(Failure::from(error)),
        }
    }
    if deleted > 0
        && let Some(cause) = crate::backup::why_no_point_since(client, start)
    {
        io.notice(format!("the backup may lack the last records of what was deleted: {cause}"));
    }
    if deleted > 0 && io.watched {
        io.notice("disk space is freed in a minute (the broker's file.delete.delay.ms)");
    }
    crate::failure::all(failures)
}
