//! `kafka-transactions`: Kafka 4.3.1's sub-commands, options, standard output and exit codes.
//!
//! Differences from Kafka's tool: a parse error exits with 2, and error messages are Ringlog's. A missing topic or
//! partition is reported at once. `find-hanging` fails while a coordinator is down, where Kafka's reports that
//! coordinator's transactions as hanging. `abort` warns if the transaction is not hanging.

use crate::client::{Client, TopicPartition};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::groups::table::print_tabbed;
use crate::io::Io;
use crate::java;
use crate::options::KafkaArgs;
use clap::{Args, Subcommand};
use client::admin::transactions::coordinators;
use client::admin::transactions::hanging::{self, Scope};
use client::admin::transactions::partitions::{self, Marker, Open, Replica};
use client::text::{escaped, joined};
use client::time::now_ms;
use protocol::messages::ListTransactionsRequest;
use protocol::messages::describe_producers::ProducerState;

const MINUTE_MS: i64 = 60_000;

const EXIT_CODES: &str = "Exit codes:
  0  done      1  failed      2  an option is unknown, missing or malformed";

/// The options of `kafka-transactions`.
#[derive(Clone, Debug, Args)]
#[command(after_help = EXIT_CODES, mut_arg("version", |arg| arg.short('v')))]
pub struct TransactionsArgs {
    #[command(flatten)]
    cluster: KafkaArgs,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// Print the transactional ids of all coordinators.
    List {
        /// Only those whose transaction began more than this many milliseconds ago; below 0, all.
        #[arg(long, value_name = "MS", allow_negative_numbers = true, value_parser = crate::duration::signed_millis)]
        duration_filter: Option<i64>,
        /// Only ids that this regular expression matches as a whole.
        #[arg(long, value_name = "REGEX")]
        transactional_id_pattern: Option<String>,
    },
    /// Print the transaction state of a transactional id.
    Describe {
        /// The id.
        #[arg(long, value_name = "ID")]
        transactional_id: String,
    },
    /// Print the producer state of a partition.
    DescribeProducers {
        /// Query this broker's replica, not the leader.
        #[arg(long, value_name = "ID")]
        broker_id: Option<i32>,
        #[command(flatten)]
        place: PartitionArgs,
    },
    /// Write an abort marker into one partition. It only warns if the transaction does not hang; `ringlog transactions abort` refuses.
    Abort(AbortArgs),
    /// Print transactions that are open in a partition and unknown to their coordinator.
    FindHanging(FindArgs),
    /// Abort the ongoing transaction of a transactional id, and fence its producer.
    #[command(name = "forceTerminateTransaction")]
    ForceTerminate {
        /// The id.
        #[arg(long = "transactionalId", value_name = "ID")]
        transactional_id: String,
    },
}

#[derive(Clone, Debug, Args)]
struct PartitionArgs {
    /// The topic.
    #[arg(long)]
    topic: String,
    /// The partition's number.
    #[arg(long, value_name = "N")]
    partition: i32,
}

#[derive(Clone, Debug, Args)]
struct AbortArgs {
    #[command(flatten)]
    place: PartitionArgs,
    /// The offset of the transaction's first record.
    #[arg(long, value_name = "OFFSET")]
    start_offset: Option<i64>,
    /// In place of --start-offset: the producer, with both epochs.
    #[arg(long, value_name = "ID")]
    producer_id: Option<i64>,
    /// The producer's epoch.
    #[arg(long, value_name = "EPOCH")]
    producer_epoch: Option<i16>,
    /// The coordinator's epoch, as describe-producers prints it.
    #[arg(long, value_name = "EPOCH", allow_negative_numbers = true)]
    coordinator_epoch: Option<i32>,
}

#[derive(Clone, Debug, Args)]
struct FindArgs {
    /// Search the replicas on this broker; this or --topic is required.
    #[arg(long, value_name = "ID")]
    broker_id: Option<i32>,
    /// Skip transactions that have written within this many minutes.
    #[arg(
        long = "max-transaction-timeout",
        value_name = "MINUTES",
        default_value = "15",
        allow_negative_numbers = true
    )]
    #[arg(value_parser = crate::duration::signed_minutes_as_millis)]
    idle_ms_min: i64,
    /// Search this topic.
    #[arg(long)]
    topic: Option<String>,
    /// Search this partition of --topic.
    #[arg(long, value_name = "N")]
    partition: Option<i32>,
}

/// Runs the tool.
pub fn run(args: &TransactionsArgs, io: &mut Io<'_>) -> Outcome {
    if args.cluster.version {
        return crate::applet::print_version(io);
    }
    act(args, io).map_err(|failure| match failure.exit {
        Exit::Done => failure,
        _ => Failure { exit: Exit::Failed, ..failure },
    })
}

fn act(args: &TransactionsArgs, io: &mut Io<'_>) -> Outcome {
    let action = args.action.as_ref().ok_or_else(|| {
        Failure::usage("a subcommand is required")
            .hint("add list, describe, describe-producers, abort, find-hanging or forceTerminateTransaction")
    })?;
    match action {
        Action::List { duration_filter, transactional_id_pattern } => {
            let filters = ListTransactionsRequest {
                duration_filter: duration_filter.unwrap_or(-1).max(-1),
                transactional_id_pattern: transactional_id_pattern.as_deref().filter(|p| !p.is_empty()).map(Into::into),
                ..ListTransactionsRequest::default()
            };
            list(&mut args.cluster.connect(io)?, &filters, io)
        }
        Action::Describe { transactional_id } => describe(&mut args.cluster.connect(io)?, transactional_id, io),
        Action::DescribeProducers { broker_id, place } => {
            let replica = broker_id.map_or(Replica::Leader, Replica::On);
            describe_producers(&mut args.cluster.connect(io)?, &place.into(), replica, io)
        }
        Action::Abort(wanted) => abort(&args.cluster, wanted, io),
        Action::FindHanging(wanted) => find_hanging(&args.cluster, wanted, io),
        Action::ForceTerminate { transactional_id } => {
            let mut client = args.cluster.connect(io)?;
            let timeout_ms = client.settings().request_timeout_ms();
            Ok(coordinators::fence(&mut client, transactional_id, timeout_ms)?)
        }
    }
}

impl From<&PartitionArgs> for TopicPartition {
    fn from(args: &PartitionArgs) -> Self {
        TopicPartition { topic: args.topic.clone(), partition: args.partition }
    }
}

fn list(client: &mut Client, filters: &ListTransactionsRequest<'_>, io: &mut Io<'_>) -> Outcome {
    let rows = coordinators::list(client, filters)?.into_iter();
    let rows = rows.map(|row| vec![row.id, row.coordinator.to_string(), row.producer_id.to_string(), row.state]);
    Ok(print_tabbed(&["TransactionalId", "Coordinator", "ProducerId", "TransactionState"], rows.collect(), io.out)?)
}

fn describe(client: &mut Client, id: &str, io: &mut Io<'_>) -> Outcome {
    let mut found = coordinators::describe(client, id)?;
    java::hash_order(&mut found.places, 16, |place| java::topic_partition_hash(&place.topic, place.partition));
    let cells = [
        ("CoordinatorId", found.coordinator.to_string()),
        ("TransactionalId", found.id),
        ("ProducerId", found.producer_id.to_string()),
        ("ProducerEpoch", found.producer_epoch.to_string()),
        ("TransactionState", found.state),
        ("TransactionTimeoutMs", found.timeout_ms.to_string()),
        ("CurrentTransactionStartTimeMs", or_none(found.start_ms)),
        ("TransactionDurationMs", or_none(found.start_ms.map(|start| now_ms() - start))),
        ("TopicPartitions", joined(&found.places, ",")),
    ];
    Ok(print_tabbed(&cells.each_ref().map(|(head, _)| *head), vec![cells.map(|(_, cell)| cell).into()], io.out)?)
}

fn describe_producers(client: &mut Client, place: &TopicPartition, replica: Replica, io: &mut Io<'_>) -> Outcome {
    let headers = [
        "ProducerId",
        "ProducerEpoch",
        "LatestCoordinatorEpoch",
        "LastSequence",
        "LastTimestamp",
        "CurrentTransactionStartOffset",
    ];
    let rows = partitions::producers_of(client, place, replica)?.into_iter().map(|producer| {
        vec![
            producer.producer_id.to_string(),
            producer.producer_epoch.to_string(),
            producer.coordinator_epoch.max(-1).to_string(),
            producer.last_sequence.to_string(),
            producer.last_timestamp.to_string(),
            or_none(Some(producer.current_txn_start_offset).filter(|offset| *offset >= 0)),
        ]
    });
    Ok(print_tabbed(&headers, rows.collect(), io.out)?)
}

fn abort(cluster: &KafkaArgs, args: &AbortArgs, io: &mut Io<'_>) -> Outcome {
    let place = TopicPartition::from(&args.place);
    if let Some(start_offset) = args.start_offset {
        let mut client = cluster.connect(io)?;
        let marker = partitions::open_at(&mut client, &place, start_offset)?.marker()?;
        return write_marker(&mut client, &place, marker, io);
    }
    let missing = |option: &str| {
        Failure::usage(format!("{option} is missing")).hint(
            "name the transaction by --start-offset, or by --producer-id, --producer-epoch and --coordinator-epoch",
        )
    };
    let marker = Marker {
        producer_id: args.producer_id.ok_or_else(|| missing("--start-offset"))?,
        producer_epoch: args.producer_epoch.ok_or_else(|| missing("--producer-epoch"))?,
        coordinator_epoch: args.coordinator_epoch.ok_or_else(|| missing("--coordinator-epoch"))?,
    };
    write_marker(&mut cluster.connect(io)?, &place, marker, io)
}

/// Checks with the coordinators first. It only warns, because scripts rely on Kafka's tool, which always writes.
fn write_marker(client: &mut Client, place: &TopicPartition, marker: Marker, io: &mut Io<'_>) -> Outcome {
    let producer = ProducerState { producer_id: marker.producer_id, ..ProducerState::default() };
    let warning = match hanging::owner(client, &Open { place: place.clone(), producer }) {
        Ok(None) => None,
        Ok(Some(owner)) => Some(format!(
            "the transaction does not hang: broker {} knows it as `{}` ({}). This aborts it in {place} alone, and its other \
             partitions may still commit; forceTerminateTransaction aborts a transaction in all of them",
            owner.coordinator,
            escaped(&owner.id),
            escaped(&owner.state)
        )),
        Err(failure) => Some(failure.message),
    };
    if let Some(warning) = warning {
        io.notice(warning);
    }
    Ok(partitions::abort(client, place, marker)?)
}

fn find_hanging(cluster: &KafkaArgs, args: &FindArgs, io: &mut Io<'_>) -> Outcome {
    if args.topic.is_none() && args.broker_id.is_none() {
        return Err(Failure::usage("find-hanging needs --topic or --broker-id")
            .hint("ringlog transactions find-hanging searches the whole cluster"));
    }
    if args.topic.is_none() && args.partition.is_some() {
        return Err(Failure::usage("--partition needs --topic"));
    }
    let scope = Scope {
        topics: args.topic.as_slice(),
        partition: args.partition,
        replica: args.broker_id.map_or(Replica::Leader, Replica::On),
        idle_ms_min: Some(args.idle_ms_min),
    };
    let mut found = hanging::find(&mut cluster.connect(io)?, scope)?;
    crate::failure::all(found.unsearched)?;
    // Kafka's tool keeps them in a hash map by producer id, and `Long.hashCode` XORs the two halves.
    java::hash_order(&mut found.hanging, 16, |open| {
        (open.producer.producer_id ^ (open.producer.producer_id >> 32)) as i32
    });
    let headers = [
        "Topic",
        "Partition",
        "ProducerId",
        "ProducerEpoch",
        "CoordinatorEpoch",
        "StartOffset",
        "LastTimestamp",
        "Duration(min)",
    ];
    let now_ms = now_ms();
    let rows = found.hanging.iter().map(|open| {
        vec![
            open.place.topic.clone(),
            open.place.partition.to_string(),
            open.producer.producer_id.to_string(),
            open.producer.producer_epoch.to_string(),
            open.producer.coordinator_epoch.max(-1).to_string(),
            open.start_offset().to_string(),
            open.producer.last_timestamp.to_string(),
            (open.idle_ms(now_ms) / MINUTE_MS).to_string(),
        ]
    });
    Ok(print_tabbed(&headers, rows.collect(), io.out)?)
}

fn or_none(number: Option<i64>) -> String {
    number.map_or_else(|| "None".to_owned(), |number| number.to_string())
}
