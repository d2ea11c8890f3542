//! `ringlog configs`: describe, set, unset.

use crate::client::{Client, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output, print_json};
use crate::table::Table;
use clap::{Args, Subcommand, ValueEnum};
use client::admin::configs::resource::{self, Change, Entry, Kind, Resource};
use client::admin::{configs, json};
use client::text::{counted, escaped};
use serde_json::{Value, json};

/// `ringlog configs`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct ConfigsArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// Print an entity's overrides, or all of its settings.
    Describe {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// Entity type.
        #[arg(value_enum)]
        kind: KindArg,
        /// Entity name or id; `default` for cluster-wide broker defaults. If omitted, all entities that have settings.
        name: Option<String>,
        /// Include inherited and default settings.
        #[arg(long)]
        all: bool,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Set overrides.
    Set {
        #[command(flatten)]
        cluster: ClusterArgs,
        #[command(flatten)]
        entity: EntityArgs,
        /// What to set, as in retention.ms=7d.
        #[arg(value_name = "NAME=VALUE", required = true)]
        settings: Vec<String>,
        /// Validate only; change nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Remove overrides, so that the defaults apply.
    Unset {
        #[command(flatten)]
        cluster: ClusterArgs,
        #[command(flatten)]
        entity: EntityArgs,
        /// The settings to remove.
        #[arg(value_name = "NAME", required = true)]
        settings: Vec<String>,
        /// Validate only; change nothing.
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Clone, Debug, Args)]
struct EntityArgs {
    /// Entity type.
    #[arg(value_enum)]
    kind: KindArg,
    /// Entity name or id; `default` for cluster-wide broker defaults.
    name: String,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum KindArg {
    #[value(alias = "topics")]
    Topic,
    #[value(alias = "brokers")]
    Broker,
    #[value(alias = "broker-loggers")]
    BrokerLogger,
    ClientMetrics,
    #[value(alias = "groups")]
    Group,
}

impl From<KindArg> for Kind {
    fn from(kind: KindArg) -> Kind {
        match kind {
            KindArg::Topic => Kind::Topics,
            KindArg::Broker => Kind::Brokers,
            KindArg::BrokerLogger => Kind::BrokerLoggers,
            KindArg::ClientMetrics => Kind::ClientMetrics,
            KindArg::Group => Kind::Groups,
        }
    }
}

/// An entity as it is typed for `ringlog configs`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Named {
    pub(crate) kind: String,
    pub(crate) name: String,
}

/// The names of all configs of an entity, or only of its overrides. Returns `None` if the request fails.
pub(crate) fn settings_of(client: &mut Client, of: &Named, all: bool) -> Option<Vec<String>> {
    let kind = KindArg::from_str(&of.kind, true).ok()?;
    let entries = Resource::parse(kind.into(), &of.name).ok()?.read(client, all).ok()?;
    Some(entries.into_iter().map(|entry| entry.name).collect())
}

/// Runs the command.
pub fn run(args: &ConfigsArgs, io: &mut Io<'_>) -> Outcome {
    match &args.action {
        Action::Describe { cluster, kind, name: Some(name), all, output } => {
            let resource = Resource::parse((*kind).into(), name)?;
            describe(&mut cluster.connect(io)?, &resource, *all, *output, io)
        }
        Action::Describe { cluster, kind, name: None, all, output } => {
            describe_each(&mut cluster.connect(io)?, *kind, *all, *output, io)
        }
        Action::Set { cluster, entity, settings, dry_run } => {
            let changes = settings.iter().map(|text| set(text, io)).collect::<Result<Vec<_>, _>>()?;
            apply(cluster, &Resource::parse(entity.kind.into(), &entity.name)?, &changes, *dry_run, io)
        }
        Action::Unset { cluster, entity, settings, dry_run } => {
            let changes: Vec<Change> = settings.iter().map(|name| Change::Delete(name.clone())).collect();
            apply(cluster, &Resource::parse(entity.kind.into(), &entity.name)?, &changes, *dry_run, io)
        }
    }
}

fn set(text: &str, io: &mut Io<'_>) -> Result<Change, Failure> {
    let (name, value) = text.split_once('=').ok_or_else(|| Failure::usage(format!("{text}: expected NAME=VALUE")))?;
    client::units::minutes_notice(name.trim(), value.trim()).into_iter().for_each(|notice| io.notice(notice));
    Ok(Change::parse(name, value))
}

fn describe(client: &mut Client, resource: &Resource, all: bool, output: Output, io: &mut Io<'_>) -> Outcome {
    configs::require(client, resource)?;
    let entries = read(client, resource, all)?;
    if all && resource.kind == Kind::Topics {
        durability_notice(client, resource, &entries).into_iter().for_each(|notice| io.notice(notice));
    }
    if output == Output::Json {
        return print_json(io, &json::configs(resource, &entries));
    }
    if entries.is_empty() && !all {
        io.notice(format!(
            "nothing is set on {} itself; --all shows the effective settings",
            escaped(resource.shown())
        ));
    }
    let mut table = Table::new(&["NAME", "VALUE", "SOURCE"]);
    for entry in &entries {
        table.row(vec![entry.name.clone(), shown(entry), entry.source.name().to_owned()]);
    }
    Ok(table.print(io.out)?)
}

/// With `all`, includes `durability`. A broker lists it only if it is not the default, so that its list matches
/// Kafka's.
fn read(client: &mut Client, resource: &Resource, all: bool) -> Result<Vec<Entry>, Failure> {
    let mut entries = resource.read(client, all)?;
    let has_durability = matches!(resource.kind, Kind::Topics | Kind::Brokers) && !resource.name.is_empty();
    if all
        && has_durability
        && let Err(at) = entries.binary_search_by(|entry| entry.name.as_str().cmp("durability"))
    {
        entries.splice(at..at, resource.entry(client, "durability")?);
    }
    Ok(entries)
}

/// Lists each replica's durability if one differs from what is `shown`. A broker knows only its own configuration file.
fn durability_notice(client: &mut Client, topic: &Resource, shown: &[Entry]) -> Option<String> {
    let cluster = client.metadata(Topics::Named(&[&topic.name])).ok().filter(|it| it.brokers.len() > 1)?;
    let partitions = &cluster.topic(&topic.name)?.partitions;
    let mut levels = Vec::new();
    for id in cluster.brokers.iter().map(|broker| broker.id) {
        if partitions.iter().any(|partition| partition.replicas.contains(&id)) {
            levels.push((id, topic.value_on(client, id, "durability", client.settings().connect_timeout)));
        }
    }

    // The responding broker may hold no replica. Kafka reports no durability at all.
    let shown = shown.iter().find(|entry| entry.name == "durability").map_or(Some("fsync"), |it| it.value.as_deref());
    let differs = levels.iter().any(|(_, it)| it.is_some()) && levels.iter().any(|(_, it)| it.as_deref() != shown);
    let levels = levels.iter().map(|(id, it)| format!("{} on broker {id}", it.as_deref().unwrap_or("unknown")));
    differs
        .then(|| format!("durability differs between brokers; the replicas use {}", Vec::from_iter(levels).join(", ")))
}

/// Describes every entity of a type that has configs.
fn describe_each(client: &mut Client, kind: KindArg, all: bool, output: Output, io: &mut Io<'_>) -> Outcome {
    let kind = Kind::from(kind);
    let mut documents = Vec::new();
    let mut table = Table::new(&["ENTITY", "NAME", "VALUE", "SOURCE"]);
    for name in resource::list(client, kind)? {
        let entries = read(client, &Resource::new(kind, name.clone()), all)?;
        let configs: Vec<Value> = entries.iter().map(json::config).collect();
        if !entries.is_empty() {
            documents.push(json!({ "type": kind.singular(), "name": name, "configs": configs }));
        }
        for entry in &entries {
            table.row(vec![name.clone(), entry.name.clone(), shown(entry), entry.source.name().to_owned()]);
        }
    }
    match output {
        Output::Json => print_json(io, &json!({ "schema": "ringlog.configs.each/v1", "entities": documents })),
        Output::Table => Ok(table.print(io.out)?),
    }
}

fn shown(entry: &Entry) -> String {
    match &entry.value {
        Some(value) => value.clone(),
        None if entry.is_sensitive => "(secret)".to_owned(),
        None => "-".to_owned(),
    }
}

fn apply(cluster: &ClusterArgs, resource: &Resource, changes: &[Change], dry_run: bool, io: &mut Io<'_>) -> Outcome {
    configs::alter_known(&mut cluster.connect(io)?, resource, changes, dry_run)?;
    let verb = if dry_run { "could change" } else { "changed" };
    Ok(writeln!(io.out, "{} of {} {verb}.", counted(changes.len() as u64, "setting"), escaped(resource.shown()))?)
}
