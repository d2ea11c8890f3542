//! `ringlog offsets`: prints the log start and end offsets, or the offset for a timestamp.

use super::which::{self, Rule};
use crate::client::{Client, Cluster, FoundOffset, Isolation, OffsetSpec, Topics};
use crate::failure::{self, Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output, print_json};
use crate::table::{Table, or_dash};
use clap::Args;
use client::admin::topics::no_such_topic;
use serde_json::json;

const COLUMNS: &str = "FIRST is the earliest offset, and END the latest, which the next record gets. RECORDS is their \
    difference, so it includes compacted records and transaction markers.";

/// `ringlog offsets`.
#[derive(Clone, Debug, Args)]
#[command(after_help = format!("{COLUMNS}\n\n{}", crate::exit::EXIT_CODES))]
pub struct OffsetsArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The topics; all except internal topics if none is named.
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// Look up one offset instead of start and end: earliest, latest, max-timestamp, or milliseconds since 1970.
    #[arg(long, value_name = "POINT", allow_hyphen_values = true)]
    time: Option<String>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

/// Runs the command.
pub fn run(args: &OffsetsArgs, io: &mut Io<'_>) -> Outcome {
    let point = args.time.as_deref().map(which::point).transpose()?;
    let mut client = args.cluster.connect(io)?;
    let cluster = client.metadata(Topics::All)?;
    let partitions = chosen(&args.topics, &cluster)?;
    match point {
        Some(at) => one_point(&mut client, &cluster, &partitions, at, args.output, io),
        None => both_ends(&mut client, &cluster, &partitions, args.output, io),
    }
}

fn chosen<'a>(names: &[String], cluster: &'a Cluster) -> Result<Vec<(&'a str, i32)>, Failure> {
    if names.is_empty() {
        return Ok(which::partitions(cluster, &[Rule::of(None, None)?], false));
    }
    let mut partitions = Vec::new();
    for name in names {
        let topic = cluster.topic(name).ok_or_else(|| no_such_topic(name, cluster))?;
        partitions.extend(topic.partitions.iter().map(|partition| (topic.name.as_str(), partition.index)));
    }
    Ok(partitions)
}

fn list_offsets(
    client: &mut Client,
    cluster: &Cluster,
    partitions: &[(&str, i32)],
    at: OffsetSpec,
) -> Result<Vec<FoundOffset>, Failure> {
    let wanted: Vec<_> = partitions.iter().map(|(topic, partition)| (*topic, *partition, at)).collect();
    Ok(client.list_offsets(cluster, &wanted, Isolation::ReadUncommitted)?)
}

fn one_point(
    client: &mut Client,
    cluster: &Cluster,
    partitions: &[(&str, i32)],
    at: OffsetSpec,
    output: Output,
    io: &mut Io<'_>,
) -> Outcome {
    let mut table = Table::new(&["TOPIC", "PARTITION", "OFFSET", "TIMESTAMP"]);
    let (mut rows, mut failures) = (Vec::new(), Vec::new());
    for FoundOffset { topic, partition, result } in list_offsets(client, cluster, partitions, at)? {
        match result {
            Ok((offset, timestamp)) => {
                let known = |number: i64| Some(number).filter(|number| *number >= 0);
                rows.push(json!({ "topic": topic, "partition": partition, "offset": known(offset), "timestamp": known(timestamp) }));
                table.row(vec![topic, partition.to_string(), or_dash(known(offset)), or_dash(known(timestamp))]);
            }
            Err(error) => failures.push(Failure::from(error)),
        }
    }
    match output {
        Output::Table => table.print(io.out)?,
        Output::Json => print_json(io, &json!({ "schema": "ringlog.offsets.at/v1", "partitions": rows }))?,
    }
    failure::all(failures)
}

fn both_ends(
    client: &mut Client,
    cluster: &Cluster,
    partitions: &[(&str, i32)],
    output: Output,
    io: &mut Io<'_>,
) -> Outcome {
    let first = list_offsets(client, cluster, partitions, OffsetSpec::Earliest)?;
    let end = list_offsets(client, cluster, partitions, OffsetSpec::Latest)?;
    let mut table = Table::new(&["TOPIC", "PARTITION", "FIRST", "END", "RECORDS"]);
    let (mut rows, mut failures) = (Vec::new(), Vec::new());
    // Both lists have the same order, and contain every requested partition.
    for (FoundOffset { topic, partition, result }, end) in first.into_iter().zip(end) {
        match (result, end.result) {
            (Ok((first, _)), Ok((end, _))) => {
                // This is only an upper bound on the record count, because compaction leaves gaps.
                let between = (end - first).max(0);
                rows.push(json!({ "topic": topic, "partition": partition, "first": first, "end": end, "records_max": between }));
                table.row(vec![topic, partition.to_string(), first.to_string(), end.to_string(), between.to_string()]);
            }
            (Err(error), _) | (_, Err(error)) => failures.push(Failure::from(error)),
        }
    }
    match output {
        Output::Table => table.print(io.out)?,
        Output::Json => print_json(io, &json!({ "schema": "ringlog.offsets/v1", "partitions": rows }))?,
    }
    failure::all(failures)
}
