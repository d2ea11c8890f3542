//! `kafka-share-groups`.

use super::common::{self, Stop, reported};
use super::offsets::Reset;
use super::options::{Action, CommonArgs, Rule, ScenarioArgs, require};
use crate::client::{Client, Error};
use crate::failure::{self, Failure, Outcome};
use crate::groups::print::{self, message_of};
use crate::groups::table;
use crate::groups::table::Width::{AtLeast, Fixed, Unpadded};
use crate::io::Io;
use crate::table::or_dash;
use clap::Args;
use client::admin::groups::read::{Group, Kind};
use client::admin::groups::{if_found, plan, reset, share};
use client::text::escaped;
use std::io;

const STATES: [&str; 3] = ["Empty", "Stable", "Dead"];

/// The options of `kafka-share-groups`.
#[derive(Clone, Debug, Default, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct ShareGroupsArgs {
    #[command(flatten)]
    common: CommonArgs,
    /// A topic; with --reset-offsets also some of its partitions, as topic:0,1,2. May be repeated.
    #[arg(long, value_name = "TOPIC", allow_hyphen_values = true)]
    topic: Vec<String>,
    /// With --reset-offsets: every topic of the group.
    #[arg(long)]
    all_topics: bool,
    /// Reset to the first record at or after a timestamp: YYYY-MM-DDThh:mm:ss.sss, UTC unless a zone follows.
    #[arg(long, value_name = "TIMESTAMP", allow_hyphen_values = true)]
    to_datetime: Option<String>,
    /// Reset to the earliest offset.
    #[arg(long)]
    to_earliest: bool,
    /// Reset to the latest offset.
    #[arg(long)]
    to_latest: bool,
}

/// Runs the tool.
pub fn run(args: &ShareGroupsArgs, io: &mut Io<'_>) -> Outcome {
    if args.common.cluster.version {
        return crate::applet::print_version(io);
    }
    let action = args.action()?;

    let client = &mut args.common.connect(io)?;
    let done = match action {
        Action::List => common::list(&args.common, Kind::Share, &STATES, client, io),
        Action::Describe => describe(&args.common, client, io),
        Action::Delete => delete(&args.common, client, io),
        Action::ResetOffsets => reset_offsets(args, client, io),
        Action::DeleteOffsets => delete_offsets(args, client, io),
        Action::ValidateRegex => unreachable!("this tool has no such option"),
    };
    done.or_else(|stop| stop.report(Kind::Share, io))
}

impl ShareGroupsArgs {
    fn action(&self) -> Result<Action, Failure> {
        use Action::{DeleteOffsets, ResetOffsets};
        let (has_topic, scenarios) = (!self.topic.is_empty(), self.scenario().given());
        let rules: [Rule; 3] = [
            (has_topic, "--topic", &[ResetOffsets, DeleteOffsets]),
            (self.all_topics, "--all-topics", &[ResetOffsets]),
            (scenarios > 0, "an offset reset option", &[ResetOffsets]),
        ];
        let action = self.common.action(&[], &rules)?;

        if action == DeleteOffsets {
            require(self.common.group.len() == 1 && has_topic, "--delete-offsets needs one --group and --topic")?;
        }
        if action == ResetOffsets {
            require(self.common.group.len() == 1, "--reset-offsets needs one --group")?;
            require(self.common.dry_run || self.common.execute, "--reset-offsets needs --dry-run or --execute")?;
            require(has_topic || self.all_topics, "--reset-offsets needs --topic or --all-topics")?;
            require(scenarios == 1, "--reset-offsets needs one of --to-earliest, --to-latest and --to-datetime")?;
        }
        Ok(action)
    }

    fn scenario(&self) -> ScenarioArgs {
        let ShareGroupsArgs { to_earliest, to_latest, .. } = *self;
        ScenarioArgs { to_earliest, to_latest, to_datetime: self.to_datetime.clone(), ..Default::default() }
    }
}

fn describe(args: &CommonArgs, client: &mut Client, io: &mut Io<'_>) -> Result<(), Stop> {
    let mut names = args.groups(client, Kind::Share)?;
    client::sort::ascending(&mut names);
    names.dedup();
    let describe = |name: &String| share::describe(client, name).map_err(|error| Stop::describing(client, name, error));

    let mut unavailable = Vec::new();
    for group in &names.iter().map(describe).collect::<Result<Vec<_>, _>>()? {
        if (args.members || args.state.is_some()) && group.state == "Empty" {
            io.out.flush()?;
            writeln!(io.err, "\nShare group '{}' has no active members.", escaped(&group.id))?;
        }
        if args.members {
            print_members(group, args, io)?;
        } else if args.state.is_some() {
            print_state(group, args, io)?;
        } else {
            let offsets = share::offsets(client, &group.id)?;
            print_offsets(&group.id, &offsets, args, io)?;
            unavailable.extend(offsets.into_values().filter_map(Result::err).map(Failure::from));
        }
    }
    Ok(failure::all(unavailable)?)
}

fn print_offsets(group: &str, offsets: &share::Offsets, args: &CommonArgs, io: &mut Io<'_>) -> io::Result<()> {
    let columns = [
        ("GROUP", AtLeast(15)),
        ("TOPIC", AtLeast(15)),
        ("PARTITION", Fixed(10)),
        ("LEADER-EPOCH", Fixed(13).shown_if(args.verbose)),
        ("START-OFFSET", Fixed(13)),
        ("LAG", Unpadded),
    ];
    let rows = Vec::from_iter(offsets.iter().filter_map(|((topic, partition), start)| {
        let start = start.as_ref().ok()?;
        Some(vec![
            group.to_owned(),
            topic.clone(),
            partition.to_string(),
            or_dash(start.and_then(|it| it.leader_epoch)),
            or_dash(start.map(|it| it.offset)),
            or_dash(start.and_then(|it| it.lag)),
        ])
    }));

    writeln!(io.out)?;
    if rows.is_empty() {
        return writeln!(io.out, "Share group '{}' has no offset information.", escaped(group));
    }
    table::print(&columns, rows, io.out)
}

fn print_members(group: &Group, args: &CommonArgs, io: &mut Io<'_>) -> io::Result<()> {
    if group.members.is_empty() {
        return Ok(());
    }
    let columns = [
        ("GROUP", AtLeast(15)),
        ("CONSUMER-ID", AtLeast(15)),
        ("HOST", AtLeast(15)),
        ("CLIENT-ID", AtLeast(15)),
        ("#PARTITIONS", Fixed(12)),
        ("MEMBER-EPOCH", Fixed(13).shown_if(args.verbose)),
        ("ASSIGNMENT", Unpadded),
    ];
    let mut rows = Vec::from_iter(group.members.iter().map(|member| {
        vec![
            group.id.clone(),
            member.id.clone(),
            member.host.clone(),
            member.client.clone(),
            member.assigned.len().to_string(),
            or_dash(member.epoch),
            if member.assigned.is_empty() { String::new() } else { print::assignment(&member.assigned) },
        ]
    }));
    client::sort::ascending(&mut rows);

    writeln!(io.out)?;
    table::print(&columns, rows, io.out)
}

fn print_state(group: &Group, args: &CommonArgs, io: &mut Io<'_>) -> io::Result<()> {
    let columns = [
        ("GROUP", AtLeast(15)),
        ("COORDINATOR (ID)", AtLeast(25)),
        ("STATE", Fixed(15)),
        ("GROUP-EPOCH", Fixed(12).shown_if(args.verbose)),
        ("ASSIGNMENT-EPOCH", Fixed(17).shown_if(args.verbose)),
        ("#MEMBERS", Unpadded),
    ];
    writeln!(io.out)?;
    table::print(&columns, vec![print::state_row(group)], io.out)
}

fn delete(args: &CommonArgs, client: &mut Client, io: &mut Io<'_>) -> Result<(), Stop> {
    let (_, failure) = common::delete(&args.groups(client, Kind::Share)?, Kind::Share, client, io)?;
    reported(failure)
}

fn reset_offsets(args: &ShareGroupsArgs, client: &mut Client, io: &mut Io<'_>) -> Result<(), Stop> {
    let name = &args.common.group[0];
    let mut reset = Reset::new(Kind::Share, &args.common, &args.scenario(), &args.common.group, io)?;

    // Unlike the other group tools, Kafka's reports these failures on standard error.
    if if_found(share::describe(client, name)).map_err(Failure::from)?.is_some_and(|group| group.is_active()) {
        return Err(Failure::failed(format!("Share group '{name}' is not empty."))
            .hint("stop its consumers first")
            .into());
    }
    if let Some(scenario) = reset.admit(name, None, io)? {
        let topic_partitions = if args.topic.is_empty() {
            share::offsets(client, name)?.into_keys().collect()
        } else {
            reset::existing(client, &plan::parse_topics(&args.topic)?)?
        };
        reset.apply(name, &topic_partitions, &scenario, client, io)?;
    }

    let (results, failure) = reset.finish();
    print::reset(&results, io.out)?;
    reported(failure)
}

fn delete_offsets(args: &ShareGroupsArgs, client: &mut Client, io: &mut Io<'_>) -> Result<(), Stop> {
    let mut topics = args.topic.clone();
    client::sort::ascending(&mut topics);
    topics.dedup();
    let row = |topic: &String, error: Option<&Error>| {
        vec![topic.clone(), error.map_or("Successful".to_owned(), |error| format!("Error: {}", message_of(error)))]
    };

    let (rows, error) = match share::delete_offsets(client, &args.common.group[0], &topics) {
        Ok(results) => {
            let rows = results.iter().map(|(topic, result)| row(topic, result.as_ref().err())).collect();
            (rows, results.into_iter().find_map(|(_, result)| result.err()))
        }
        Err(error @ Error::Refused { .. }) => {
            writeln!(io.out, "\nError: {}", message_of(&error))?;
            (topics.iter().map(|topic| row(topic, Some(&error))).collect(), Some(error))
        }
        Err(error) => return Err(error.into()),
    };
    writeln!(io.out)?;
    table::print(&[("TOPIC", AtLeast(15)), ("STATUS", Unpadded)], rows, io.out)?;
    reported(error.map(Failure::from))
}
