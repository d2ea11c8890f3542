//! The options that Kafka's group tools share, and their valid combinations.

use crate::failure::{Failure, Outcome};
use crate::options::KafkaArgs;
use clap::Args;
use client::admin::groups::reset::Scenario;
use client::time;
use std::path::PathBuf;

pub(super) const ACTIONS: &str = "Actions (exactly one)";

/// The options of the tools for consumer, share and streams groups.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct CommonArgs {
    #[command(flatten)]
    pub(super) cluster: KafkaArgs,
    /// Print the names of all groups of this type.
    #[arg(long, help_heading = ACTIONS)]
    pub(super) list: bool,
    /// Print offsets and lag, members or state of groups.
    #[arg(long, help_heading = ACTIONS)]
    pub(super) describe: bool,
    /// Delete groups that have no members.
    #[arg(long, help_heading = ACTIONS)]
    pub(super) delete: bool,
    /// Reset the offsets of an inactive group.
    #[arg(long, help_heading = ACTIONS)]
    pub(super) reset_offsets: bool,
    /// Delete a group's offsets for topics.
    #[arg(long, help_heading = ACTIONS)]
    pub(super) delete_offsets: bool,
    /// A group; may be repeated.
    #[arg(long, value_name = "GROUP", allow_hyphen_values = true)]
    pub(super) group: Vec<String>,
    /// All groups of this type.
    #[arg(long)]
    pub(super) all_groups: bool,
    /// With --describe: the members and how many partitions they have.
    #[arg(long)]
    pub(super) members: bool,
    /// With --describe: offsets and lag of each partition (the default).
    #[arg(long)]
    pub(super) offsets: bool,
    /// With --describe: the group's state; with --list: the states, or only groups in one of these.
    #[arg(long, value_name = "STATE,…", num_args = 0..=1, default_missing_value = "")]
    pub(super) state: Option<String>,
    /// With --describe: more columns.
    #[arg(long)]
    pub(super) verbose: bool,
    /// Request timeout in milliseconds [default: 30000].
    #[arg(long, value_name = "MS", value_parser = crate::duration::positive_millis)]
    pub(super) timeout: Option<u64>,
    /// Print what a reset would do.
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Apply the offset reset.
    #[arg(long)]
    pub(super) execute: bool,
}

/// The target of an offset reset.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Offset reset options (exactly one)")]
pub(super) struct ScenarioArgs {
    /// To this offset.
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    pub(super) to_offset: Option<i64>,
    /// To the offsets of the lines topic,partition,offset of a file, or group,topic,partition,offset.
    #[arg(long, value_name = "FILE", allow_hyphen_values = true)]
    pub(super) from_file: Option<PathBuf>,
    /// To the first record at or after a timestamp: YYYY-MM-DDThh:mm:ss.sss, UTC unless a zone follows.
    #[arg(long, value_name = "TIMESTAMP", allow_hyphen_values = true)]
    pub(super) to_datetime: Option<String>,
    /// To the first record that is no older than this, as in PT1H30M or 1h30m.
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true)]
    pub(super) by_duration: Option<String>,
    /// To the earliest offset.
    #[arg(long)]
    pub(super) to_earliest: bool,
    /// To the latest offset.
    #[arg(long)]
    pub(super) to_latest: bool,
    /// To the committed offset.
    #[arg(long)]
    pub(super) to_current: bool,
    /// Shift by this many offsets; negative moves backward.
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    pub(super) shift_by: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    List,
    Describe,
    Delete,
    ResetOffsets,
    DeleteOffsets,
    ValidateRegex,
}

/// Whether an option was given, its name, and the actions that take it.
pub(super) type Rule = (bool, &'static str, &'static [Action]);

/// A usage error unless `holds`.
pub(super) fn require(holds: bool, message: &str) -> Outcome {
    if holds { Ok(()) } else { Err(Failure::usage(message)) }
}

impl CommonArgs {
    /// The requested action, if the options go with it. A tool adds its own `actions` and `rules`.
    pub(super) fn action(&self, actions: &[(bool, Action)], rules: &[Rule]) -> Result<Action, Failure> {
        let common = [
            (self.list, Action::List),
            (self.describe, Action::Describe),
            (self.delete, Action::Delete),
            (self.reset_offsets, Action::ResetOffsets),
            (self.delete_offsets, Action::DeleteOffsets),
        ];
        let actions = [&common, actions].concat();
        let [&(_, action)] = Vec::from_iter(actions.iter().filter(|(is_given, _)| *is_given))[..] else {
            let mut names = Vec::from_iter(actions.iter().map(|(_, action)| option_of(*action)));
            let last = names.pop().unwrap_or_default();
            return Err(Failure::usage(format!("exactly one of {} and {last} is needed", names.join(", "))));
        };
        self.check(action, rules).map(|()| action)
    }

    fn check(&self, action: Action, rules: &[Rule]) -> Outcome {
        use Action::{Delete, DeleteOffsets, Describe, List, ResetOffsets};
        let common: [Rule; 8] = [
            (!self.group.is_empty(), "--group", &[Describe, Delete, ResetOffsets, DeleteOffsets]),
            (self.all_groups, "--all-groups", &[Describe, Delete, ResetOffsets]),
            (self.members, "--members", &[Describe]),
            (self.offsets, "--offsets", &[Describe]),
            (self.verbose, "--verbose", &[Describe]),
            (self.state.is_some(), "--state", &[List, Describe]),
            (self.dry_run, "--dry-run", &[ResetOffsets]),
            (self.execute, "--execute", &[ResetOffsets]),
        ];
        if let Some((_, option, with)) =
            common.iter().chain(rules).find(|(given, _, with)| *given && !with.contains(&action))
        {
            let with: Vec<_> = with.iter().map(|action| option_of(*action)).collect();
            return Err(Failure::usage(format!("{option} is only valid with {}", with.join(", "))));
        }

        if matches!(action, Describe | Delete | ResetOffsets) && self.group.is_empty() != self.all_groups {
            return Err(Failure::usage(format!("{} needs --group or --all-groups, not both", option_of(action))));
        }
        if action == Describe {
            let views = [self.members, self.offsets, self.state.is_some()].iter().filter(|is| **is).count();
            require(views <= 1, "--describe takes one of --members, --offsets and --state")?;
            require(self.state.as_ref().is_none_or(String::is_empty), "--describe takes --state without a value")?;
        }
        require(!(self.dry_run && self.execute), "--dry-run and --execute are mutually exclusive")
    }
}

impl ScenarioArgs {
    pub(super) fn check(&self) -> Outcome {
        require(
            self.given() == 1,
            "--reset-offsets needs one of --to-earliest, --to-latest, --to-current, --to-offset, --to-datetime, \
             --by-duration, --shift-by and --from-file",
        )
    }

    pub(super) fn given(&self) -> usize {
        let given = [
            self.to_offset.is_some(),
            self.from_file.is_some(),
            self.to_datetime.is_some(),
            self.by_duration.is_some(),
            self.to_earliest,
            self.to_latest,
            self.to_current,
            self.shift_by.is_some(),
        ];
        given.iter().filter(|is| **is).count()
    }

    /// The scenario, unless it comes from a file, which names groups.
    pub(super) fn scenario(&self) -> Result<Option<Scenario>, Failure> {
        let invalid = |error: time::TimeError| Failure::usage(error.to_string());
        Ok(Some(match self {
            ScenarioArgs { to_offset: Some(offset), .. } => Scenario::Offset(*offset),
            ScenarioArgs { shift_by: Some(by), .. } => Scenario::ShiftBy(*by),
            ScenarioArgs { to_datetime: Some(text), .. } => {
                Scenario::Moment(time::parse_timestamp(text).map_err(invalid)?)
            }
            ScenarioArgs { by_duration: Some(text), .. } => Scenario::ago(text).map_err(invalid)?,
            ScenarioArgs { to_earliest: true, .. } => Scenario::Earliest,
            ScenarioArgs { to_latest: true, .. } => Scenario::Latest,
            ScenarioArgs { to_current: true, .. } => Scenario::Current,
            _ => return Ok(None),
        }))
    }
}

fn option_of(action: Action) -> &'static str {
    match action {
        Action::List => "--list",
        Action::Describe => "--describe",
        Action::Delete => "--delete",
        Action::ResetOffsets => "--reset-offsets",
        Action::DeleteOffsets => "--delete-offsets",
        Action::ValidateRegex => "--validate-regex",
    }
}
