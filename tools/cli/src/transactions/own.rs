//! `ringlog transactions`: list, describe, find-hanging, abort.

use crate::client::{Client, Error, TopicPartition};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output, print_json};
use crate::progress::counted;
use crate::table::{Table, or_dash};
use clap::{ArgGroup, Args, Subcommand};
use client::admin::transactions::coordinators::{self, OPEN_STATES, Transaction};
use client::admin::transactions::hanging::{self, Scope};
use client::admin::transactions::partitions::{self, Open, Replica};
use client::text::escaped;
use client::time;
use client::time::now_ms;
use protocol::ErrorCode;
use protocol::messages::ListTransactionsRequest;
use serde_json::{Value, json};

/// `ringlog transactions`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES, arg_required_else_help = true)]
pub struct TransactionsArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// Transactional ids, with the state of the latest transaction of each.
    List(ListArgs),
    /// Producer, state, age and partitions of transactions.
    Describe(DescribeArgs),
    /// Find hanging transactions: open in a partition, but unknown to the coordinators. Exits with 1 if there are any.
    FindHanging(FindArgs),
    /// Abort a transaction by its transactional id, or a hanging one by its start offset.
    Abort(AbortArgs),
}

#[derive(Clone, Debug, Args)]
struct ListArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Only ids with a transaction that has not ended.
    #[arg(long)]
    open: bool,
    /// Only ids with a transaction that has been open for longer: 90s, 15min, 2h.
    #[arg(long, value_name = "DURATION", value_parser = crate::duration::with_unit_ms)]
    older_than: Option<i64>,
    /// Only ids that this regular expression matches as a whole.
    #[arg(long, value_name = "REGEX")]
    pattern: Option<String>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

#[derive(Clone, Debug, Args)]
struct DescribeArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The transactional ids.
    #[arg(value_name = "ID", required = true)]
    ids: Vec<String>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

#[derive(Clone, Debug, Args)]
struct FindArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Only these topics [default: all, including internal topics].
    #[arg(short, long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Only the replicas on this broker [default: every partition's leader].
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Only transactions whose last record is older: 90s, 15min, 2h [default: of any age].
    #[arg(long, value_name = "DURATION", value_parser = crate::duration::with_unit_ms)]
    older_than: Option<i64>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

#[derive(Clone, Debug, Args)]
#[command(group = ArgGroup::new("which").required(true).args(["id", "topic"]))]
struct AbortArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The transactional id. Its coordinator aborts in all partitions, and its producer is fenced.
    #[arg(value_name = "ID", conflicts_with_all = ["partition", "start_offset", "force"])]
    id: Option<String>,
    /// The topic of a hanging transaction.
    #[arg(short, long, value_name = "TOPIC", allow_hyphen_values = true, requires_all = ["partition", "start_offset"])]
    topic: Option<String>,
    /// Its partition.
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// The offset of its first record, as find-hanging prints it.
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    start_offset: Option<i64>,
    /// Do not check with the coordinators. If the transaction does not hang, it may still commit in its other partitions.
    #[arg(long)]
    force: bool,
}

/// Runs the command.
pub fn run(args: &TransactionsArgs, io: &mut Io<'_>) -> Outcome {
    match &args.action {
        Action::List(args) => list(args, io),
        Action::Describe(args) => describe(args, io),
        Action::FindHanging(args) => find_hanging(args, io),
        Action::Abort(args) => match (&args.id, &args.topic, args.partition, args.start_offset) {
            (Some(id), ..) => abort_by_id(&args.cluster, id, io),
            (None, Some(topic), Some(partition), Some(start_offset)) => {
                abort_hanging(args, &TopicPartition { topic: topic.clone(), partition }, start_offset, io)
            }
            _ => Err(Failure::usage("expected a transactional id, or --topic, --partition and --start-offset")),
        },
    }
}

fn list(args: &ListArgs, io: &mut Io<'_>) -> Outcome {
    // The duration filter also matches transactions that have ended, so filter by state too.
    let states = if args.open || args.older_than.is_some() { &OPEN_STATES[..] } else { &[] };
    let filters = ListTransactionsRequest {
        state_filters: states.iter().map(|&state| state.into()).collect(),
        producer_id_filters: Vec::new(),
        duration_filter: args.older_than.unwrap_or(-1),
        transactional_id_pattern: args.pattern.as_deref().map(Into::into),
    };
    let mut listed = coordinators::list(&mut args.cluster.connect(io)?, &filters).map_err(|error| {
        match (error.code(), &args.pattern) {
            (Some(ErrorCode::InvalidRegularExpression), Some(pattern)) => Failure::usage(format!(
                "--pattern: `{pattern}` is not a valid regular expression; expected one like `billing-.*`"
            )),
            _ => error.into(),
        }
    })?;
    client::sort::by(&mut listed, |a, b| a.id.cmp(&b.id));
    if args.output == Output::Json {
        let rows = listed.iter().map(|row| {
            json!({
                "transactional_id": row.id, "state": row.state, "producer_id": row.producer_id,
                "coordinator": row.coordinator,
            })
        });
        let rows: Vec<Value> = rows.collect();
        return print_json(io, &json!({ "schema": "ringlog.transactions/v1", "transactions": rows }));
    }
    let mut table = Table::new(&["TRANSACTIONAL-ID", "STATE", "PRODUCER", "COORDINATOR"]);
    for row in listed {
        table.row(vec![row.id, row.state, row.producer_id.to_string(), row.coordinator.to_string()]);
    }
    Ok(table.print(io.out)?)
}

fn describe(args: &DescribeArgs, io: &mut Io<'_>) -> Outcome {
    let mut client = args.cluster.connect(io)?;
    let (mut found, mut failures) = (Vec::new(), Vec::new());
    for id in &args.ids {
        match described(&mut client, id) {
            Ok(transaction) => found.push(transaction),
            Err(failure) => failures.push(failure),
        }
    }
    let now_ms = now_ms();
    match args.output {
        Output::Json => {
            let rows: Vec<Value> = found.iter().map(|transaction| document(transaction, now_ms)).collect();
            print_json(io, &json!({ "schema": "ringlog.transactions.describe/v1", "transactions": rows }))?;
        }
        Output::Table if found.is_empty() => {}
        Output::Table => table(&found, now_ms).print(io.out)?,
    }
    crate::failure::all(failures)
}

/// Describes a transaction, with its partitions sorted. For an unknown id, the error suggests the closest one.
fn described(client: &mut Client, id: &str) -> Result<Transaction, Failure> {
    let mut transaction = coordinators::describe(client, id).map_err(|error: Error| {
        if error.code() != Some(ErrorCode::TransactionalIdNotFound) {
            return error.into();
        }
        let known = coordinators::list(client, &ListTransactionsRequest::default()).unwrap_or_default();
        Failure::not_found(format!("transactional id `{}` does not exist", escaped(id)))
            .did_you_mean(id, known.iter().map(|row| row.id.as_str()))
            .hint("ringlog transactions list prints those that do")
    })?;
    client::sort::ascending(&mut transaction.places);
    Ok(transaction)
}

/// How long the transaction has been open, if it is.
fn open_ms(transaction: &Transaction, now_ms: i64) -> Option<i64> {
    transaction.start_ms.filter(|_| transaction.is_open()).map(|start| (now_ms - start).max(0))
}

fn table(transactions: &[Transaction], now_ms: i64) -> Table {
    let headers =
        ["TRANSACTIONAL-ID", "STATE", "PRODUCER", "EPOCH", "COORDINATOR", "TIMEOUT-MS", "OPEN-MS", "PARTITIONS"];
    let mut table = Table::new(&headers);
    for transaction in transactions {
        let places: Vec<String> = transaction.places.iter().map(TopicPartition::to_string).collect();
        table.row(vec![
            transaction.id.clone(),
            transaction.state.clone(),
            transaction.producer_id.to_string(),
            transaction.producer_epoch.to_string(),
            transaction.coordinator.to_string(),
            transaction.timeout_ms.to_string(),
            or_dash(open_ms(transaction, now_ms)),
            if places.is_empty() { "-".to_owned() } else { places.join(",") },
        ]);
    }
    table
}

fn document(transaction: &Transaction, now_ms: i64) -> Value {
    let places = transaction.places.iter().map(|place| json!({ "topic": place.topic, "partition": place.partition }));
    json!({
        "transactional_id": transaction.id, "state": transaction.state, "producer_id": transaction.producer_id,
        "producer_epoch": transaction.producer_epoch, "coordinator": transaction.coordinator,
        "timeout_ms": transaction.timeout_ms, "start_ms": transaction.start_ms, "open_ms": open_ms(transaction, now_ms),
        "partitions": places.collect::<Vec<_>>(),
    })
}

fn find_hanging(args: &FindArgs, io: &mut Io<'_>) -> Outcome {
    let replica = args.broker.map_or(Replica::Leader, Replica::On);
    let scope = Scope { topics: &args.topics, partition: None, replica, idle_ms_min: args.older_than };
    let hanging::Found { hanging, unsearched: mut failures } = hanging::find(&mut args.cluster.connect(io)?, scope)?;
    let command = |open: &Open| {
        let TopicPartition { topic, partition } = &open.place;
        let which = format!("--topic {} --partition {partition} --start-offset {}", quoted(topic), open.start_offset());
        abort_command(&args.cluster, &which)
    };
    match args.output {
        Output::Json => {
            let rows: Vec<Value> = hanging.iter().map(|open| hanging_document(open, &command(open))).collect();
            let schema = "ringlog.transactions.find-hanging/v1";
            print_json(io, &json!({ "schema": schema, "hanging": rows, "complete": failures.is_empty() }))?;
        }
        Output::Table if hanging.is_empty() && failures.is_empty() => writeln!(io.out, "No transaction hangs.")?,
        Output::Table if hanging.is_empty() => {}
        Output::Table => {
            hanging_table(&hanging).print(io.out)?;
            writeln!(io.out, "\nTo abort:")?;
            hanging.iter().try_for_each(|open| writeln!(io.out, "  {}", command(open)))?;
        }
    }
    if !hanging.is_empty() {
        let count = counted(hanging.len() as u64, "hanging transaction");
        failures.push(Failure::failed(format!("{count}: read_committed consumers cannot read past the start of one")));
    }
    crate::failure::all(failures)
}

fn hanging_table(hanging: &[Open]) -> Table {
    let mut table = Table::new(&["TOPIC", "PARTITION", "START-OFFSET", "PRODUCER", "EPOCH", "LAST-RECORD"]);
    for open in hanging {
        let last_ms = open.producer.last_timestamp;
        table.row(vec![
            open.place.topic.clone(),
            open.place.partition.to_string(),
            open.start_offset().to_string(),
            open.producer.producer_id.to_string(),
            open.producer.producer_epoch.to_string(),
            if last_ms < 0 { "-".to_owned() } else { time::text(last_ms) },
        ]);
    }
    table
}

fn hanging_document(open: &Open, command: &str) -> Value {
    json!({
        "topic": open.place.topic, "partition": open.place.partition, "start_offset": open.start_offset(),
        "producer_id": open.producer.producer_id, "producer_epoch": open.producer.producer_epoch,
        "coordinator_epoch": open.producer.coordinator_epoch, "last_timestamp_ms": open.producer.last_timestamp,
        "abort_command": command,
    })
}

/// Aborts by fencing the producer. That is fatal to it, so a producer without an ongoing transaction is left alone.
fn abort_by_id(cluster: &ClusterArgs, id: &str, io: &mut Io<'_>) -> Outcome {
    let mut client = cluster.connect(io)?;
    let (transaction, shown) = (described(&mut client, id)?, escaped(id));
    match transaction.state.as_str() {
        "Ongoing" => {}
        "PrepareCommit" => {
            return Err(Failure::failed(format!(
                "the transaction of `{shown}` is being committed, which cannot be undone"
            ))
            .hint("it ends when each of its partitions has a leader, enough in-sync replicas and disk space; its coordinator's log names the one that does not"));
        }
        _ if transaction.is_open() => {
            return Ok(writeln!(io.out, "The transaction of `{shown}` is being aborted already.")?);
        }
        state => return Ok(writeln!(io.out, "`{shown}` has no open transaction ({state}); nothing was done.")?),
    }
    // The coordinator has already accepted the producer's timeout, so it does not exceed `transaction.max.timeout.ms`.
    let timeout_ms = transaction.timeout_ms.min(client.settings().request_timeout_ms());
    coordinators::fence(&mut client, id, timeout_ms)?;
    // The response does not say whether the producer's own commit came first.
    Ok(writeln!(io.out, "The transaction of `{shown}` has ended, and its producer is fenced.")?)
}

fn abort_hanging(args: &AbortArgs, place: &TopicPartition, start_offset: i64, io: &mut Io<'_>) -> Outcome {
    let mut client = args.cluster.connect(io)?;
    let open = partitions::open_at(&mut client, place, start_offset)?;
    let which = format!("the transaction at offset {start_offset} of {place}");
    if !args.force && hanging::among(&mut client, vec![open.clone()], Replica::Leader)?.is_empty() {
        let Some(Transaction { id, state, coordinator, .. }) = hanging::owner(&mut client, &open)? else {
            return Err(Failure::not_found(format!("{which} has ended meanwhile; nothing was done")));
        };
        let by_id = if id.starts_with('-') { format!("-- {}", quoted(&id)) } else { quoted(&id) };
        let (id, by_id) = (escaped(id), escaped(by_id));
        return Err(Failure::failed(format!(
            "{which} does not hang: broker {coordinator} knows it as `{id}` ({state})"
        ))
        .hint(format!("to abort it in all of its partitions: {}", abort_command(&args.cluster, &by_id)))
        .hint("--force aborts it in this partition alone, and the others may still commit"));
    }
    partitions::abort(&mut client, place, open.marker()?)?;
    Ok(writeln!(io.out, "Aborted {which} (producer {}).", open.producer.producer_id)?)
}

/// A shell command that aborts the transaction `which`, on the same cluster as this command.
fn abort_command(cluster: &ClusterArgs, which: &str) -> String {
    let mut line = "ringlog transactions abort".to_owned();
    if let Some(list) = &cluster.bootstrap_server {
        line += &format!(" -b {}", quoted(list));
    }
    if let Some(path) = &cluster.command_config {
        line += &format!(" --command-config {}", quoted(&path.to_string_lossy()));
    }
    format!("{line} {which}")
}

/// Quotes a word for a shell. Producers choose their ids, so an id may contain anything.
fn quoted(word: &str) -> String {
    let is_plain = !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:,/@+".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
