//! `kafka-features`: Kafka 4.4.0's options and standard output.

pub(crate) mod initial;
mod levels;

use crate::client::{Client, Error};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::ControllerArgs;
use clap::{Args, Subcommand};
use client::admin::cluster::{Direction, update_features};
use levels::METADATA;

/// The options of `kafka-features`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct FeaturesArgs {
    #[command(flatten)]
    cluster: ControllerArgs,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// Print a node's supported feature levels, and the cluster's finalized levels.
    Describe {
        /// The node to query.
        #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
        node_id: Option<i32>,
    },
    /// Upgrade feature levels.
    Upgrade(TargetLevels),
    /// Downgrade feature levels.
    Downgrade {
        #[command(flatten)]
        wanted: TargetLevels,
        /// Downgrade even if metadata is lost.
        #[arg(long = "unsafe")]
        is_unsafe: bool,
    },
    /// Disable features (level 0).
    Disable {
        /// A feature; may be repeated.
        #[arg(long, value_name = "NAME")]
        feature: Vec<String>,
        /// Downgrade even if metadata is lost.
        #[arg(long = "unsafe")]
        is_unsafe: bool,
        /// Validate only; change nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Print the feature levels of a Kafka release; needs no cluster.
    VersionMapping {
        /// The release.
        #[arg(long, value_name = "RELEASE", default_value = levels::DEFAULT)]
        release_version: String,
    },
    /// Print the dependencies of a feature level; needs no cluster.
    FeatureDependencies {
        /// A feature and its level; may be repeated.
        #[arg(long, value_name = "NAME=LEVEL", required = true, value_parser = level)]
        feature: Vec<Level>,
    },
}

#[derive(Clone, Debug, Args)]
struct TargetLevels {
    /// Set all features to the levels of this Kafka release: 4.3, or 3.9-IV0.
    #[arg(long, value_name = "RELEASE", value_parser = levels::of_release, conflicts_with_all = ["metadata", "feature"])]
    release_version: Option<i16>,
    /// Set only metadata.version to the level of this release (deprecated).
    #[arg(long, value_name = "RELEASE", value_parser = levels::of_release)]
    metadata: Option<i16>,
    /// A feature and its level; may be repeated.
    #[arg(long, value_name = "NAME=LEVEL", value_parser = level)]
    feature: Vec<Level>,
    /// Validate only; change nothing.
    #[arg(long)]
    dry_run: bool,
}

type Level = (String, i16);

struct Update {
    verb: &'static str,
    direction: Direction,
    levels: Vec<Level>,
    dry_run: bool,
}

/// Runs the tool.
pub fn run(args: &FeaturesArgs, io: &mut Io<'_>) -> Outcome {
    if args.cluster.common.version {
        return crate::applet::print_version(io);
    }
    let down = |allows_loss: &bool| if *allows_loss { Direction::DownWithLoss } else { Direction::Down };
    let mut update = match &args.action {
        None => return Err(Failure::usage("one of describe, upgrade, downgrade and disable is needed")),
        Some(Action::Describe { node_id }) => return describe(&mut args.cluster.connect(io)?, *node_id, io),
        Some(Action::VersionMapping { release_version }) => return mapping(release_version, io),
        Some(Action::FeatureDependencies { feature }) => {
            return feature.iter().try_for_each(|one| dependencies(one, io));
        }
        Some(Action::Upgrade(wanted)) => wanted.update("upgrade", Direction::Up),
        Some(Action::Downgrade { wanted, is_unsafe }) => wanted.update("downgrade", down(is_unsafe)),
        Some(Action::Disable { feature, is_unsafe, dry_run }) => {
            let levels = feature.iter().map(|name| (name.clone(), 0)).collect();
            Update { verb: "disable", direction: down(is_unsafe), levels, dry_run: *dry_run }
        }
    };
    client::sort::ascending(&mut update.levels);
    if update.levels.is_empty() {
        return Err(Failure::usage(format!("there is nothing to {}", update.verb)).hint("add --feature"));
    }
    if let Some(pair) = update.levels.windows(2).find(|pair| pair[0].0 == pair[1].0) {
        return Err(Failure::usage(format!("feature `{}` is named twice", pair[0].0)));
    }
    apply(&mut args.cluster.connect(io)?, &update, io)
}

fn level(text: &str) -> Result<Level, &'static str> {
    let parsed =
        text.split_once('=').and_then(|(name, level)| Some((name.trim().to_owned(), level.trim().parse().ok()?)));
    parsed.filter(|(_, level)| *level >= 0).ok_or("expected a name and a number, such as group.version=1")
}

impl TargetLevels {
    fn update(&self, verb: &'static str, direction: Direction) -> Update {
        let metadata = self.release_version.or(self.metadata).map(|level| (METADATA, level));
        // An upgrade skips the features that the release does not have.
        let others = self.release_version.into_iter().flat_map(levels::defaults);
        let others = others.filter(|(_, level)| direction != Direction::Up || *level > 0);
        let implied = others.chain(metadata).map(|(name, level)| (name.to_owned(), level));
        Update { verb, direction, levels: implied.chain(self.feature.clone()).collect(), dry_run: self.dry_run }
    }
}

fn describe(client: &mut Client, node: Option<i32>, io: &mut Io<'_>) -> Outcome {
    let request = client::api_versions_request("ringlog");
    let reply = match node {
        Some(id) => client.broker(id, &request)?,
        None => client.any(&request)?,
    };
    let mut response = reply.read();
    Error::check(response.error_code, None, || "features".to_owned())?;
    client::sort::by(&mut response.supported_features, |a, b| a.name.cmp(&b.name));
    let epoch = response.finalized_features_epoch;
    let epoch = if epoch < 0 { "-".to_owned() } else { epoch.to_string() };
    for feature in &response.supported_features {
        let name: &str = &feature.name;
        let now =
            response.finalized_features.iter().find(|row| row.name == name).map_or(0, |row| row.max_version_level);
        let [min, max, now] = [feature.min_version, feature.max_version, now].map(|level| levels::shown(name, level));
        let supported = format!("SupportedMinVersion: {min:15}  SupportedMaxVersion: {max:15}");
        writeln!(io.out, "Feature: {name:40}  {supported}  FinalizedVersionLevel: {now:15}  Epoch: {epoch}")?;
    }
    Ok(())
}

fn apply(client: &mut Client, update: &Update, io: &mut Io<'_>) -> Outcome {
    let Update { verb, direction, levels, dry_run } = update;
    let results = update_features(client, levels, *direction, *dry_run)?;
    let (done, not_done) = if *dry_run { ("can be", "Can not") } else { ("was", "Could not") };
    let mut refusal = None;
    for ((name, level), result) in levels.iter().zip(results) {
        let to = if *verb == "disable" { String::new() } else { format!(" to {level}") };
        match result {
            Ok(()) => writeln!(io.out, "{name} {done} {verb}d{to}.")?,
            Err(error) => writeln!(io.out, "{not_done} {verb} {name}{to}. {}", refusal.insert(error).broker_message())?,
        }
    }
    refusal.map_or(Ok(()), |error| Err(Failure::from(error).without_message()))
}

fn mapping(release: &str, io: &mut Io<'_>) -> Outcome {
    let metadata = levels::of_release(release).map_err(Failure::usage)?;
    writeln!(io.out, "{METADATA}={metadata} ({release})")?;
    Ok(levels::defaults(metadata).try_for_each(|(name, level)| writeln!(io.out, "{name}={level}"))?)
}

fn dependencies((name, level): &Level, io: &mut Io<'_>) -> Outcome {
    let metadata = |level: i16| format!("{METADATA}={level} ({})", levels::shown(METADATA, level));
    if name == METADATA && levels::name(*level).is_some() {
        return Ok(writeln!(io.out, "{} has no dependencies.", metadata(*level))?);
    }
    let feature = levels::FEATURES.iter().find(|feature| feature.name == name && *level <= feature.level_at(i16::MAX));
    let feature =
        feature.ok_or_else(|| Failure::failed(format!("there is no feature `{name}` with a level {level}")))?;
    match feature.needs.filter(|_| *level > 0) {
        Some(needed) => writeln!(io.out, "{name}={level} requires:\n    {}", metadata(needed))?,
        None => writeln!(io.out, "{name}={level} has no dependencies.")?,
    }
    Ok(())
}
