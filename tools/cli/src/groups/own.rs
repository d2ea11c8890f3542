//! `ringlog groups`: list, describe, reset, delete, delete-offsets, status.

use super::status::{self, StatusArgs};
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output, print_json};
use crate::progress::counted;
use crate::table::{Table, or_dash};
use crate::watch::WatchArgs;
use clap::{Args, Subcommand};
use client::admin::groups::read::{Group, Kind, Member};
use client::admin::groups::reset::{self, Preview, Scenario};
use client::admin::groups::{any, change, explain, lag, plan, share};
use client::admin::json;
use client::text::escaped;
use serde_json::json;

/// `ringlog groups`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES, args_conflicts_with_subcommands = true, arg_required_else_help = true)]
pub struct GroupsArgs {
    #[command(subcommand)]
    action: Option<Action>,
    /// Evaluate consumer lag for each partition, with the reason: OK, WARN, STOP, STALL or REWIND.
    #[arg(long)]
    status: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    look: StatusArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// Names, types and states of groups.
    List {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Members, offsets and lag of groups.
    #[command(after_help = "OFFSET is the committed offset (CURRENT-OFFSET in Kafka), and END is LOG-END-OFFSET.")]
    Describe {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// The groups.
        #[arg(value_name = "GROUP", required = true)]
        groups: Vec<String>,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
        #[command(flatten)]
        watch: WatchArgs,
    },
    /// Evaluate the consumer lag of groups. The same as `ringlog groups --status`.
    #[command(after_help = "COMPLETE is how full the evaluation window is. WHY is the reason for the status.")]
    Status {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// The groups; all if none is named.
        #[arg(value_name = "GROUP")]
        groups: Vec<String>,
        #[command(flatten)]
        look: StatusArgs,
    },
    /// Reset the offsets of an inactive group. A dry run unless --execute is given.
    #[command(after_help = "BEFORE is the committed offset, and OFFSET the new one (NEW-OFFSET in Kafka).")]
    Reset {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// The group.
        group: String,
        /// earliest, latest, current, an offset, +N or -N from the committed offset, @TIMESTAMP, or @-DURATION (@-1h).
        #[arg(long, value_name = "WHERE", allow_hyphen_values = true)]
        to: String,
        /// A topic, or some of its partitions as topic:0,1; all that the group has committed if none is named.
        #[arg(short, long, value_name = "TOPIC")]
        topic: Vec<String>,
        /// Apply the offset reset.
        #[arg(long)]
        execute: bool,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Delete groups that have no members.
    Delete {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// The groups.
        #[arg(value_name = "GROUP", required = true)]
        groups: Vec<String>,
    },
    /// Delete a group's committed offsets for topics.
    DeleteOffsets {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// The group.
        group: String,
        /// A topic, or some of its partitions as topic:0,1.
        #[arg(short, long, value_name = "TOPIC", required = true)]
        topic: Vec<String>,
    },
}

/// Runs the command.
pub fn run(args: &GroupsArgs, io: &mut Io<'_>) -> Outcome {
    match &args.action {
        None if args.status => status::run(&args.look, &args.cluster, io),
        None => {
            Err(Failure::usage("a subcommand is required").hint("ringlog groups list, describe, status, reset, delete"))
        }
        Some(Action::Status { cluster, groups, look }) => status::run(&look.and(groups), cluster, io),
        Some(Action::List { cluster, output }) => list(&mut cluster.connect(io)?, *output, io),
        Some(Action::Describe { cluster, groups, output, watch }) => {
            let mut client = cluster.connect(io)?;
            watch.run(*output == Output::Json, io, |io| describe(&mut client, groups, *output, io))
        }
        Some(Action::Reset { cluster, group, to, topic, execute, output }) => {
            let client = &mut cluster.connect(io)?;
            let preview = reset::preview(client, group, topic, &Scenario::parse(to)?)?;
            preview.notices.iter().for_each(|notice| io.notice(notice));
            if *execute {
                any::set_offsets(client, preview.kind, group, &preview.offsets)?;
            } else {
                io.notice("nothing was changed; --execute applies the reset");
            }
            match output {
                Output::Json => print_json(io, &json::reset(group, &preview, *execute)),
                Output::Table => print_reset(&preview, io),
            }
        }
        Some(Action::Delete { cluster, groups }) => delete(&mut cluster.connect(io)?, groups, io),
        Some(Action::DeleteOffsets { cluster, group, topic }) => {
            delete_offsets(&mut cluster.connect(io)?, group, topic, io)
        }
    }
}

fn list(client: &mut Client, output: Output, io: &mut Io<'_>) -> Outcome {
    let mut groups = any::list(client)?;
    client::sort::by(&mut groups, |a, b| a.id.cmp(&b.id));
    if output == Output::Json {
        return print_json(io, &json::groups(&groups));
    }
    let mut table = Table::new(&["GROUP", "TYPE", "STATE"]);
    groups.into_iter().for_each(|group| table.row(vec![group.id, group.kind, group.state]));
    Ok(table.print(io.out)?)
}

fn describe(client: &mut Client, names: &[String], output: Output, io: &mut Io<'_>) -> Outcome {
    let mut documents = Vec::new();
    for name in names {
        let group = any::describe(client, name).map_err(|error| explain(client, name, error))?;
        let rows = lag::of_group(client, &group)?;
        if output == Output::Json {
            documents.push(json::group(&group, &rows));
        } else {
            print_group(&group, &rows, io)?;
        }
    }
    if output == Output::Json {
        return print_json(io, &json!({ "schema": "ringlog.groups.describe/v1", "groups": documents }));
    }
    Ok(())
}

fn print_group(group: &Group, rows: &[lag::Row], io: &mut Io<'_>) -> Outcome {
    let assignor = match group.assignor.as_str() {
        "" if group.kind == Kind::Streams => "server-side assignor",
        "" => "no assignor",
        name => name,
    };
    let (members, at) = (counted(group.members.len() as u64, "member"), &group.coordinator);
    writeln!(
        io.out,
        "group {}: {}, {:?}, {}, {members}, coordinator {} ({}:{})",
        escaped(&group.id),
        group.state,
        group.kind,
        escaped(assignor),
        at.id,
        at.address.shown().host,
        at.address.shown().port
    )?;
    if !rows.is_empty() {
        let mut table = Table::new(&["TOPIC", "PARTITION", "OFFSET", "END", "LAG", "MEMBER", "CLIENT", "HOST"]);
        rows.iter().for_each(|row| table.row(cells(group, row)));
        table.print(io.out)?;
    }
    for Member { id, client, host, assigned, .. } in &group.members {
        let member = escaped(format_args!("{id} ({client}, {host})"));
        if assigned.is_empty() {
            writeln!(io.out, "{member} has no partitions")?;
        } else if group.kind == Kind::Share {
            writeln!(io.out, "{member} reads {}", super::print::assignment(assigned))?;
        }
    }
    Ok(writeln!(io.out)?)
}

fn cells(group: &Group, row: &lag::Row) -> Vec<String> {
    let member = row.member.map(|at| &group.members[at]);
    let text = |of: fn(&Member) -> &String| or_dash(member.map(of));
    vec![
        row.place.0.clone(),
        row.place.1.to_string(),
        or_dash(row.committed.as_ref().map(|committed| committed.offset)),
        or_dash(row.end),
        or_dash(row.lag()),
        text(|member| &member.id),
        text(|member| &member.client),
        text(|member| &member.host),
    ]
}

fn print_reset(preview: &Preview, io: &mut Io<'_>) -> Outcome {
    let mut table = Table::new(&["TOPIC", "PARTITION", "BEFORE", "OFFSET"]);
    for (place, offset) in &preview.offsets {
        let before = or_dash(preview.before.get(place));
        table.row(vec![place.0.clone(), place.1.to_string(), before, offset.to_string()]);
    }
    Ok(table.print(io.out)?)
}

fn delete(client: &mut Client, names: &[String], io: &mut Io<'_>) -> Outcome {
    let mut failure = None;
    for name in names {
        match change::delete(client, name) {
            Ok(()) => writeln!(io.out, "deleted {}", escaped(name))?,
            Err(error) => {
                let failed = explain(client, name, error);
                failed.report(io.err)?;
                failure = Some(failed.without_message());
            }
        }
    }
    failure.map_or(Ok(()), |failure| Err(Failure { hints: Vec::new(), ..failure }))
}

fn delete_offsets(client: &mut Client, group: &str, topics: &[String], io: &mut Io<'_>) -> Outcome {
    // If the group cannot be described, OffsetDelete reports the reason.
    if matches!(any::kind(client, group), Ok(Kind::Share)) {
        return delete_share_offsets(client, group, topics, io);
    }
    let topic_partitions = reset::existing(client, &plan::parse_topics(topics)?)?;
    let outcome =
        change::delete_offsets(client, group, &topic_partitions).map_err(|error| explain(client, group, error))?;
    let mut failure = None;
    for ((topic, partition), row) in outcome {
        match row {
            Ok(()) => writeln!(io.out, "forgot {topic}-{partition}")?,
            Err(error) => failure = Some(Failure::from(error)),
        }
    }
    failure.map_or(Ok(()), Err)
}

fn delete_share_offsets(client: &mut Client, group: &str, topics: &[String], io: &mut Io<'_>) -> Outcome {
    if let Some(topic) = topics.iter().find(|topic| topic.contains(':')) {
        return Err(Failure::usage(format!("--topic {topic}: a share group deletes offsets of whole topics only")));
    }
    let mut failures = Vec::new();
    for (topic, result) in share::delete_offsets(client, group, topics)? {
        match result {
            Ok(()) => writeln!(io.out, "forgot {topic}")?,
            Err(error) => failures.push(error.into()),
        }
    }
    crate::failure::all(failures)
}
