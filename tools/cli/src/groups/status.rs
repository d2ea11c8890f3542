//! `ringlog groups --status`: evaluates the consumer lag of groups, and prints the result.

use crate::client::Client;
use crate::exit::Exit;
use crate::failure::{self, Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output, print_json};
use crate::progress::counted;
use crate::table::{Table, or_dash};
use crate::watch::WatchArgs;
use clap::Args;
use client::admin::groups::any;
use client::admin::groups::read::{self, Group, Kind};
use client::lag::rules::{Status, Tolerance};
use client::lag::verdict::{self, Span};
use client::lag::{Commit, GroupVerdict, Partition, evaluate_group, markers};
use client::text::escaped;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::time::Duration;

/// The groups to evaluate, and the lag to tolerate.
#[derive(Clone, Debug, Args)]
pub(super) struct StatusArgs {
    /// The groups; all if none is named. May be repeated.
    #[arg(short, long, value_name = "GROUP|all")]
    group: Vec<String>,
    /// Evaluation window: the number of commits per partition, and of intervals over which the log end offset is sampled.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=1000))]
    window: u16,
    /// Interval length; a bare number is seconds.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = span)]
    interval: Duration,
    /// Commits within this time of each other count as one; a bare number is seconds.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = span)]
    min_distance: Duration,
    /// Treat lag up to this value as zero.
    #[arg(long, value_name = "RECORDS", default_value_t = 0)]
    allowed_lag: u64,
    /// The fraction of the window, from 0 to 1, below which a partition is not evaluated.
    #[arg(long, value_name = "FRACTION", default_value_t = 0.0)]
    minimum_complete: f32,
    /// Exit like a Nagios check: 0 all OK, 1 a group is WARN, 2 a group is ERR, 3 unknown.
    #[arg(long, conflicts_with = "watch")]
    check: bool,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
    #[command(flatten)]
    watch: WatchArgs,
}

impl StatusArgs {
    /// With `--check`, every failure that prevents an evaluation exits with 3, which is Nagios's UNKNOWN.
    fn as_unknown(&self, failure: Failure) -> Failure {
        if self.check { Failure { exit: Exit::Unreachable, ..failure } } else { failure }
    }

    /// Returns a copy that also selects these groups.
    pub(super) fn and(&self, groups: &[String]) -> StatusArgs {
        StatusArgs { group: [self.group.as_slice(), groups].concat(), ..self.clone() }
    }
}

fn span(text: &str) -> Result<Duration, String> {
    let span = crate::duration::seconds(text)?;
    if span <= Duration::from_secs(1_000_000) { Ok(span) } else { Err("expected 0 to 1000000 seconds".to_owned()) }
}

/// A group is evaluated this many intervals after its first commit.
const FIRST_INTERVALS: i64 = 6;

const SHARE_GROUPS: &str = "`ringlog groups describe` shows a share group's lag; the console and metrics evaluate it";

/// A group with its evaluation.
struct Evaluated {
    group: Group,
    partitions: Vec<(String, i32, Partition)>,
    verdict: GroupVerdict,
    /// Partitions that are omitted because their log end offset is unavailable.
    unavailable: Vec<(String, i32)>,
}

impl Evaluated {
    /// How many assigned partitions have no committed offset, and so no known lag.
    fn uncommitted(&self) -> usize {
        let evaluated = self.partitions.iter().map(|(topic, index, _)| (topic, *index));
        let committed: HashSet<_> =
            evaluated.chain(self.unavailable.iter().map(|(topic, index)| (topic, *index))).collect();
        let assigned = self.group.members.iter().flat_map(|member| &member.assigned);
        assigned.filter(|(topic, index)| !committed.contains(&(topic, *index))).count()
    }
}

/// Runs the command.
pub(super) fn run(args: &StatusArgs, cluster: &ClusterArgs, io: &mut Io<'_>) -> Outcome {
    let client = &mut cluster.connect(io).map_err(|failure| args.as_unknown(failure))?;
    let mut worst = Status::Ok;
    let outcome = args.watch.run(args.output == Output::Json, io, |io| evaluate_all(args, client, &mut worst, io));
    match worst {
        Status::Ok => outcome.map_err(|failure| args.as_unknown(failure)),
        _ if !args.check => outcome,
        _ => {
            let exit = if worst == Status::Warn { Exit::Failed } else { Exit::Usage };
            Err(Failure { exit, ..outcome.err().unwrap_or(Failure::failed("")) })
        }
    }
}

fn evaluate_all(args: &StatusArgs, client: &mut Client, worst: &mut Status, io: &mut Io<'_>) -> Outcome {
    let is_all = args.group.is_empty() || args.group.iter().any(|group| group == "all");
    let (shared, committing): (Vec<_>, Vec<_>) =
        any::list(client)?.into_iter().partition(|group| group.consumes_as() == Some(Kind::Share));
    let mut known: Vec<String> = committing.into_iter().map(|group| group.id).collect();
    client::sort::ascending(&mut known);
    let names = if is_all { known.clone() } else { args.group.clone() };
    let (mut evaluated, mut failed) = (Vec::new(), Vec::new());
    for name in &names {
        match describe_and_evaluate(args, client, name) {
            // The group was deleted after it was listed.
            Err(failure) if is_all && failure.exit == Exit::NotFound => {}
            // One group's failure must not hide the status of the others.
            Err(failure) if is_all => {
                failed.push(Failure { message: format!("group `{}`: {failure}", escaped(name)), ..failure })
            }
            Err(failure) => return Err(failure.did_you_mean(name, known.iter().map(String::as_str))),
            Ok(one) => evaluated.push(one),
        }
    }
    *worst = evaluated.iter().map(|one| one.verdict.status).max().unwrap_or(Status::Ok);
    if is_all && !shared.is_empty() {
        io.notice(format!("skipped {}: {SHARE_GROUPS}", counted(shared.len() as u64, "share group")));
    } else if evaluated.is_empty() && failed.is_empty() {
        io.notice("the cluster has no groups");
    }
    match args.output {
        Output::Json => {
            let groups: Vec<Value> = evaluated.iter().map(document).collect();
            print_json(io, &json!({ "schema": "ringlog.groups.status/v1", "groups": groups }))?;
        }
        Output::Table => evaluated.iter().try_for_each(|one| table(one, io))?,
    }
    for one in &evaluated {
        let uncommitted = one.uncommitted() as u64;
        if uncommitted > 0 {
            let (group, count) = (escaped(&one.group.id), counted(uncommitted, "assigned partition"));
            io.notice(format!("group `{group}`: the status omits {count} without a committed offset"));
        }

        let Some((topic, partition)) = one.unavailable.first() else { continue };
        let (group, count) = (escaped(&one.group.id), counted(one.unavailable.len() as u64, "partition"));
        let text = format!(
            "group `{group}`: the status omits {count} whose log end offset is unavailable, such as {topic}-{partition}"
        );
        if args.check { failed.push(Failure::failed(text)) } else { io.notice(text) }
    }
    failure::all(failed)
}

fn describe_and_evaluate(args: &StatusArgs, client: &mut Client, name: &str) -> Result<Evaluated, Failure> {
    let group = any::describe(client, name)?;
    if group.kind == Kind::Share {
        let message = format!("`{}` is a share group, which has no commit history to evaluate", escaped(name));
        return Err(Failure::failed(message).hint(SHARE_GROUPS));
    }
    let span = Span { slots: usize::from(args.window), interval: args.interval, min_distance: args.min_distance };
    let now_ms = client::time::now_ms();
    let mut unavailable = Vec::new();
    let partitions = verdict::partitions(client, name, span, now_ms, &mut unavailable)?;
    let (allowed_lag, minimum_complete) = (args.allowed_lag, args.minimum_complete);
    let first_ms = FIRST_INTERVALS * i64::try_from(span.interval.as_millis()).unwrap_or(0);
    let tolerance = Tolerance { allowed_lag, minimum_complete, first_ms };
    let mut verdict = evaluate_group(&partitions, now_ms, tolerance);
    markers::discount(client, &partitions, &mut verdict);
    Ok(Evaluated { group, partitions, verdict, unavailable })
}

fn table(evaluated: &Evaluated, io: &mut Io<'_>) -> Outcome {
    let verdict = &evaluated.verdict;
    let partitions = counted(evaluated.partitions.len() as u64, "partition");
    writeln!(
        io.out,
        "group {}: {} ({}, {partitions}, {} of the window known, lag {})",
        escaped(&evaluated.group.id),
        verdict.status,
        evaluated.group.state,
        percent(verdict.complete),
        verdict.total_lag
    )?;
    if !evaluated.partitions.is_empty() {
        let mut table = Table::new(&["TOPIC", "PARTITION", "STATUS", "LAG", "COMPLETE", "CLIENT", "WHY"]);
        for ((topic, number, partition), (_, _, verdict)) in evaluated.partitions.iter().zip(&verdict.partitions) {
            let owner = owner(&evaluated.group, topic, *number);
            table.row(vec![
                topic.clone(),
                number.to_string(),
                verdict.status.to_string(),
                partition.current_lag.to_string(),
                percent(verdict.complete),
                or_dash(owner.map(|member| &member.client)),
                verdict.reason.to_string(),
            ]);
        }
        table.print(io.out)?;
    }
    Ok(writeln!(io.out)?)
}

fn percent(share: f32) -> String {
    format!("{:.0}%", share * 100.0)
}

fn owner<'a>(group: &'a Group, topic: &str, partition: i32) -> Option<&'a read::Member> {
    group.members.iter().find(|member| member.assigned.iter().any(|(t, p)| t == topic && *p == partition))
}

fn document(evaluated: &Evaluated) -> Value {
    let verdict = &evaluated.verdict;
    let rows = evaluated.partitions.iter().zip(&verdict.partitions);
    let partitions = rows.map(|((topic, number, partition), (_, _, verdict))| {
        let owner = owner(&evaluated.group, topic, *number);
        let commits = partition.window.commits();
        json!({
            "topic": topic,
            "partition": number,
            "status": verdict.status.to_string(),
            "reason": verdict.reason.to_string(),
            "complete": share(verdict.complete),
            "current_lag": partition.current_lag,
            "start": commits.first().map(commit),
            "end": commits.last().map(commit),
            "owner": owner.map(|member| member.host.clone()),
            "client_id": owner.map(|member| member.client.clone()),
        })
    });
    json!({
        "group": evaluated.group.id,
        "state": evaluated.group.state,
        "status": verdict.status.to_string(),
        "complete": share(verdict.complete),
        "partition_count": evaluated.partitions.len(),
        "uncommitted_count": evaluated.uncommitted(),
        "total_lag": verdict.total_lag,
        "max_lag": verdict.max_lag.as_ref().map(|(topic, partition)| json!({ "topic": topic, "partition": partition })),
        "partitions": partitions.collect::<Vec<_>>(),
    })
}

/// Rounds a fraction to four decimal places, which drops the noise of widening an `f32`.
fn share(share: f32) -> f64 {
    (f64::from(share) * 1e4).round() / 1e4
}

fn commit(commit: &Commit) -> Value {
    json!({ "offset": commit.offset, "timestamp": commit.timestamp_ms, "lag": commit.lag })
}
