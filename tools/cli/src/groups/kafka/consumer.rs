//! `kafka-consumer-groups`. What it prints is in [`print`](crate::groups::print).

use super::common::{Stop, filter, reported};
use super::offsets::{self, Reset};
use super::options::{ACTIONS, Action, CommonArgs, Rule, ScenarioArgs, require};
use crate::client::{Client, Error};
use crate::failure::{Failure, Outcome};
use crate::groups::print;
use crate::io::Io;
use crate::java;
use crate::topic_filter::regex_cause;
use clap::Args;
use client::admin::groups::read::{self, Kind};
use client::admin::groups::{change, if_found, lag, plan, reset};

/// The states that `--list --state` accepts, in Kafka's order.
const STATES: [&str; 7] =
    ["Empty", "Assigning", "Stable", "Reconciling", "CompletingRebalance", "Dead", "PreparingRebalance"];
/// The types that `--list --type` accepts.
const TYPES: [&str; 2] = ["Consumer", "Classic"];

/// The options of `kafka-consumer-groups`.
#[derive(Clone, Debug, Default, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct GroupsArgs {
    #[command(flatten)]
    common: CommonArgs,
    /// Validate a subscription's regular expression.
    #[arg(long, value_name = "REGEX", help_heading = ACTIONS, allow_hyphen_values = true)]
    validate_regex: Option<String>,
    /// A topic, or some of its partitions as topic:0,1,2; may be repeated.
    #[arg(long, value_name = "TOPIC", allow_hyphen_values = true)]
    topic: Vec<String>,
    /// With --reset-offsets: every topic that the group has committed.
    #[arg(long)]
    all_topics: bool,
    /// With --list: the types, or only groups of these.
    #[arg(long = "type", value_name = "TYPE,…", num_args = 0..=1, default_missing_value = "")]
    kind: Option<String>,
    /// Print the reset's offsets as lines that --from-file reads.
    #[arg(long)]
    export: bool,
    #[command(flatten)]
    scenario: ScenarioArgs,
}

/// Runs the tool.
pub fn run(args: &GroupsArgs, io: &mut Io<'_>) -> Outcome {
    if args.common.cluster.version {
        return crate::applet::print_version(io);
    }
    let action = args.action(io)?;
    if let Some(pattern) = &args.validate_regex {
        return validate_regex(pattern, io);
    }

    let client = &mut args.common.connect(io)?;
    let done = match action {
        Action::List => list(args, client, io),
        Action::Describe => describe(&args.common, client, io),
        Action::Delete => delete(args, client, io),
        Action::ResetOffsets => reset_offsets(args, client, io),
        Action::DeleteOffsets => offsets::delete(&args.common.group[0], &plan::parse_topics(&args.topic)?, client, io),
        Action::ValidateRegex => unreachable!("it needs no connection"),
    };
    done.or_else(|stop| stop.report(Kind::Consumer, io))
}

impl GroupsArgs {
    fn action(&self, io: &mut Io<'_>) -> Result<Action, Failure> {
        use Action::{DeleteOffsets, List, ResetOffsets, ValidateRegex};
        let has_topic = !self.topic.is_empty();
        let rules: [Rule; 5] = [
            (has_topic, "--topic", &[ResetOffsets, DeleteOffsets]),
            (self.all_topics, "--all-topics", &[ResetOffsets]),
            (self.kind.is_some(), "--type", &[List]),
            (self.export, "--export", &[ResetOffsets]),
            (self.scenario.given() > 0, "an offset reset option", &[ResetOffsets]),
        ];
        let action = self.common.action(&[(self.validate_regex.is_some(), ValidateRegex)], &rules)?;

        if action == DeleteOffsets {
            require(self.common.group.len() == 1 && has_topic, "--delete-offsets needs one --group and --topic")?;
        }
        if action == ResetOffsets {
            self.scenario.check()?;
            let has_scope = has_topic || self.all_topics || self.scenario.from_file.is_some();
            require(has_scope, "--reset-offsets needs --topic or --all-topics")?;
            if !self.common.dry_run && !self.common.execute {
                io.notice("nothing is changed without --execute; from Kafka 5.0 on one of --dry-run and --execute is required");
            }
        }
        Ok(action)
    }
}

fn validate_regex(pattern: &str, io: &mut Io<'_>) -> Outcome {
    match regex::Regex::new(&protocol::re2::translate(pattern, protocol::re2::Alphabet::Ascii)) {
        Ok(_) => Ok(writeln!(io.out, "The regular expression `{pattern}` is valid.")?),
        Err(error) => {
            writeln!(io.out, "The regular expression `{pattern}` is invalid: {}.", regex_cause(&error))?;
            Err(Failure::failed("").without_message())
        }
    }
}

fn list(args: &GroupsArgs, client: &mut Client, io: &mut Io<'_>) -> Result<(), Stop> {
    let states = filter(args.common.state.as_deref(), "states", &STATES)?;
    let types = filter(args.kind.as_deref(), "types", &TYPES)?;
    let types: Vec<_> = types.iter().map(|kind| kind.to_lowercase()).collect();
    let mut groups = read::list(client, &states, &types)?;
    java::hash_order(&mut groups, 16, |group| java::string_hash(&group.id));
    Ok(print::list(&groups, args.kind.is_some(), args.common.state.is_some(), io.out)?)
}

fn describe(args: &CommonArgs, client: &mut Client, io: &mut Io<'_>) -> Result<(), Stop> {
    let mut names = args.groups(client, Kind::Consumer)?;
    client::sort::ascending(&mut names);
    names.dedup();
    let describe = |name: &String| read::describe(client, name).map_err(|error| Stop::describing(client, name, error));

    for group in &names.iter().map(describe).collect::<Result<Vec<_>, _>>()? {
        if args.members {
            print::members(group, args.verbose, io)?;
        } else if args.state.is_some() {
            print::state(group, args.verbose, io)?;
        } else {
            print::offsets(group, &lag::of_group(client, group)?, args.verbose, io)?;
        }
    }
    Ok(())
}

fn delete(args: &GroupsArgs, client: &mut Client, io: &mut Io<'_>) -> Result<(), Stop> {
    let mut names = args.common.groups(client, Kind::Consumer)?;
    java::hash_order(&mut names, 16, |name| java::string_hash(name));
    let mut failed = Vec::new();
    let mut deleted = Vec::new();
    for name in names {
        match change::delete(client, &name) {
            Ok(()) => deleted.push(name),
            Err(error @ Error::Refused { .. }) => failed.push((name, error)),
            Err(error) => return Err(error.into()),
        }
    }
    print::deleted(&deleted, &failed, io.out)?;
    reported(failed.into_iter().next().map(|(_, error)| error.into()))
}

fn reset_offsets(args: &GroupsArgs, client: &mut Client, io: &mut Io<'_>) -> Result<(), Stop> {
    let names = args.common.groups(client, Kind::Consumer)?;
    let mut reset = Reset::new(Kind::Consumer, &args.common, &args.scenario, &names, io)?;
    if args.scenario.from_file.is_some() && !args.topic.is_empty() {
        io.notice("as in Kafka, --topic has no effect with --from-file: the file's rows of all topics are used");
    }
    for name in names {
        let group = if_found(read::describe(client, &name))?;
        let Some(scenario) = reset.admit(&name, group.as_ref(), io)? else { continue };
        let topic_partitions = if args.all_topics {
            read::committed(client, &name)?.into_keys().collect()
        } else {
            reset::existing(client, &plan::parse_topics(&args.topic)?)?
        };
        reset.apply(&name, &topic_partitions, &scenario, client, io)?;
    }

    let (results, failure) = reset.finish();
    if args.export {
        print::export(&results, args.common.group.len() == 1, io.out)?;
    } else {
        print::reset(&results, io.out)?;
    }
    reported(failure)
}
