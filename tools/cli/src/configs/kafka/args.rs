//! The options of `kafka-configs`: the entity to describe or alter, and the changes.

use super::super::grammar;
use crate::client::read_file;
use crate::failure::{Failure, Outcome};
use crate::options::KafkaArgs;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use client::admin::configs::resource::{Change, Kind, Resource};
use std::path::PathBuf;

/// The options of `kafka-configs`.
#[derive(Clone, Debug, Default, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct ConfigsArgs {
    #[command(flatten)]
    pub(super) cluster: KafkaArgs,
    /// A controller's address; not supported, brokers handle all config requests.
    #[arg(long, value_name = "HOST:PORT,…", num_args = 0..=1, default_missing_value = "", hide = true)]
    pub(super) bootstrap_controller: Option<String>,
    /// Print settings.
    #[arg(long, help_heading = "Actions (exactly one)")]
    pub(super) describe: bool,
    /// Change settings.
    #[arg(long, help_heading = "Actions (exactly one)")]
    pub(super) alter: bool,
    /// With --describe: include inherited and default settings.
    #[arg(long)]
    pub(super) all: bool,
    /// With --alter: settings to add; brackets around values with commas.
    #[arg(long, value_name = "NAME=VALUE,…", allow_hyphen_values = true)]
    pub(super) add_config: Option<String>,
    /// With --alter: a properties file of settings to add.
    #[arg(long, value_name = "FILE", allow_hyphen_values = true)]
    pub(super) add_config_file: Option<PathBuf>,
    /// With --alter: settings to remove.
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', allow_hyphen_values = true)]
    pub(super) delete_config: Vec<String>,
    /// topics, brokers, broker-loggers, client-metrics, groups, users, clients or ips; users and clients can be combined.
    #[arg(long, value_name = "TYPE", help_heading = "Entities", allow_hyphen_values = true)]
    pub(super) entity_type: Vec<String>,
    #[command(flatten)]
    pub(super) names: EntityNames,
    /// A topic.
    #[arg(long, value_name = "NAME", help_heading = "Entities", allow_hyphen_values = true)]
    pub(super) topic: Option<String>,
    /// A broker.
    #[arg(long, value_name = "ID", help_heading = "Entities", allow_hyphen_values = true)]
    pub(super) broker: Option<String>,
    /// The defaults of all brokers.
    #[arg(long, help_heading = "Entities")]
    pub(super) broker_defaults: bool,
    /// A broker's loggers.
    #[arg(long, value_name = "ID", help_heading = "Entities", allow_hyphen_values = true)]
    pub(super) broker_logger: Option<String>,
    /// A client metrics subscription.
    #[arg(long, value_name = "NAME", help_heading = "Entities", allow_hyphen_values = true)]
    pub(super) client_metrics: Option<String>,
    /// A group.
    #[arg(long, value_name = "NAME", help_heading = "Entities", allow_hyphen_values = true)]
    pub(super) group: Option<String>,
    /// The quotas of one client id.
    #[arg(long, value_name = "NAME", help_heading = "Entities", allow_hyphen_values = true)]
    pub(super) client: Option<String>,
    /// Default quotas for client ids.
    #[arg(long, help_heading = "Entities")]
    pub(super) client_defaults: bool,
    /// The quotas and SCRAM credentials of one user.
    #[arg(long, value_name = "NAME", help_heading = "Entities", allow_hyphen_values = true)]
    pub(super) user: Option<String>,
    /// Default quotas for users.
    #[arg(long, help_heading = "Entities")]
    pub(super) user_defaults: bool,
    /// The quotas of one IP address.
    #[arg(long, value_name = "NAME", help_heading = "Entities", allow_hyphen_values = true)]
    pub(super) ip: Option<String>,
    /// Default quotas for IP addresses.
    #[arg(long, help_heading = "Entities")]
    pub(super) ip_defaults: bool,
    /// Accepted for compatibility; there is no prompt.
    #[arg(long, hide = true)]
    pub(super) force: bool,
    #[arg(long, hide = true, allow_hyphen_values = true)]
    pub(super) zk_tls_config_file: Option<String>,
}

/// `--entity-name` and, as an empty name, `--entity-default`, in the order of the command line: that pairs them with
/// their types.
#[derive(Clone, Debug, Default)]
pub(super) struct EntityNames(Vec<String>);

impl Args for EntityNames {
    fn augment_args(command: Command) -> Command {
        let arg = |name| Arg::new(name).long(name).action(ArgAction::Append).help_heading("Entities");
        let name =
            arg("entity-name").value_name("NAME").allow_hyphen_values(true).help("The entity name for --entity-type");
        let default = arg("entity-default")
            .num_args(0)
            .default_missing_value("")
            .help("The defaults of all brokers, users, clients or ips");
        command.args([name, default])
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for EntityNames {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given =
            |id| matches.indices_of(id).into_iter().flatten().zip(matches.get_many::<String>(id).into_iter().flatten());
        let mut names = Vec::from_iter(given("entity-name").chain(given("entity-default")));
        client::sort::by_key(&mut names, |(index, _)| *index);
        Ok(EntityNames(names.into_iter().map(|(_, name)| name.clone()).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|names| *self = names)
    }
}

/// The entity type that the options select, and one entity of it or all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entity {
    pub(super) kind: Kind,
    /// `None` selects all entities, and an empty name the defaults.
    pub(super) name: Option<String>,
}

impl ConfigsArgs {
    /// The entity types and names, if they are users, clients or ips. Those have quotas and credentials instead of
    /// configs.
    pub(super) fn clients(&self) -> Result<Option<Vec<super::clients::Part>>, Failure> {
        let mut names = self.names.0.iter().cloned();
        let long = self.entity_type.iter().map(|kind| (kind.as_str(), names.next()));
        let given: Vec<_> = long.chain(self.short_forms().into_iter().map(|(kind, name)| (kind, Some(name)))).collect();
        let kind = |plural: &str| {
            [("users", "user"), ("clients", "client-id"), ("ips", "ip")]
                .into_iter()
                .find(|it| it.0 == plural)
                .map(|it| it.1)
        };
        let mut parts: Vec<_> = given.iter().filter_map(|(plural, name)| Some((kind(plural)?, name.clone()))).collect();
        client::sort::by(&mut parts, |one, other| other.0.cmp(one.0));
        match parts[..] {
            [] => Ok(None),
            [_] | [("user", _), ("client-id", _)] if parts.len() == given.len() && names.next().is_none() => {
                Ok(Some(parts))
            }
            _ => Err(Failure::usage("only users and clients may be combined, each with one name")),
        }
    }

    /// The selected entity.
    pub(super) fn entity(&self) -> Result<Entity, Failure> {
        let short = self.short_forms();
        let is_long = !self.entity_type.is_empty() || !self.names.0.is_empty();
        if is_long && !short.is_empty() {
            return Err(Failure::usage(
                "--entity-type, --entity-name and --entity-default cannot be used with --topic, --broker and the like",
            ));
        }
        let mut named = short.into_iter();
        match (named.next(), named.next()) {
            (None, _) => self.long_form(),
            (Some((kind, name)), None) => Ok(Entity { kind: kind_named(kind)?, name: Some(name) }),
            (Some((first, _)), Some((second, _))) if first == second => {
                Err(Failure::usage(format!("{first} are named twice")))
            }
            (Some((first, _)), Some((second, _))) => Err(two_kinds(first, second)),
        }
    }

    fn short_forms(&self) -> Vec<(&'static str, String)> {
        let defaults = |given: bool| given.then(String::new);
        let given = [
            ("topics", self.topic.clone()),
            ("brokers", self.broker.clone()),
            ("brokers", defaults(self.broker_defaults)),
            ("broker-loggers", self.broker_logger.clone()),
            ("client-metrics", self.client_metrics.clone()),
            ("groups", self.group.clone()),
            ("clients", self.client.clone()),
            ("clients", defaults(self.client_defaults)),
            ("users", self.user.clone()),
            ("users", defaults(self.user_defaults)),
            ("ips", self.ip.clone()),
            ("ips", defaults(self.ip_defaults)),
        ];
        given.into_iter().filter_map(|(kind, name)| Some((kind, name?))).collect()
    }

    fn long_form(&self) -> Result<Entity, Failure> {
        let kind = match self.entity_type.as_slice() {
            [] => {
                return Err(
                    Failure::usage("an entity is missing").hint("add --topic NAME, --broker ID, --group NAME, …")
                );
            }
            [kind] => kind_named(kind)?,
            [first, second, ..] => return Err(two_kinds(first, second)),
        };
        let name = match self.names.0.as_slice() {
            [] => None,
            [name] => Some(name.clone()),
            _ => return Err(Failure::usage("each --entity-type takes either --entity-name or --entity-default")),
        };
        Ok(Entity { kind, name })
    }

    pub(super) fn check_describe(&self, entity: &Entity) -> Outcome {
        if self.add_config.is_some() || self.add_config_file.is_some() || !self.delete_config.is_empty() {
            return Err(Failure::usage("--add-config, --add-config-file and --delete-config require --alter"));
        }
        check_name(entity)?;
        let is_named = entity.name.as_ref().is_some_and(|name| !name.is_empty());
        if entity.kind == Kind::BrokerLoggers && !is_named {
            return Err(Failure::usage("--describe of broker-loggers needs a broker's id"));
        }
        if entity.name.as_deref() == Some("") && entity.kind != Kind::Brokers {
            return Err(Failure::usage(format!(
                "--entity-default cannot be used with --describe of {}",
                entity.kind.plural()
            )));
        }
        Ok(())
    }

    pub(super) fn changes(&self, entity: Entity) -> Result<(Resource, Vec<Change>), Failure> {
        if self.all {
            return Err(Failure::usage("--all requires --describe"));
        }
        check_name(&entity)?;
        let name = entity.name.filter(|name| !name.is_empty() || entity.kind == Kind::Brokers);
        let missing = || Failure::usage(format!("--alter of {} needs a name", entity.kind.plural()));
        let resource = Resource::new(entity.kind, name.ok_or_else(missing)?);
        Ok((resource, self.requested_changes()?))
    }

    /// The requested changes.
    pub(super) fn requested_changes(&self) -> Result<Vec<Change>, Failure> {
        let add = match (&self.add_config, &self.add_config_file) {
            (Some(_), Some(_)) => {
                return Err(Failure::usage("--add-config and --add-config-file are mutually exclusive"));
            }
            (Some(list), None) => {
                grammar::parse(list).map_err(|error| Failure::usage(format!("--add-config: {error}")))?
            }
            (None, Some(path)) => from_file(path)?,
            (None, None) => Vec::new(),
        };
        let set = add.into_iter().map(|(name, value)| Change::Set(name, value));
        let delete = self.delete_config.iter().map(|name| Change::Delete(name.trim().to_owned()));
        let changes: Vec<Change> = set.chain(delete).collect();
        if changes.is_empty() {
            return Err(Failure::usage("--alter needs --add-config, --add-config-file or --delete-config"));
        }
        Ok(changes)
    }
}

fn kind_named(name: &str) -> Result<Kind, Failure> {
    let kinds = [Kind::Topics, Kind::Brokers, Kind::BrokerLoggers, Kind::ClientMetrics, Kind::Groups];
    if let Some(kind) = kinds.into_iter().find(|kind| kind.plural() == name) {
        return Ok(kind);
    }
    let known = [&kinds.map(Kind::plural)[..], &["users", "clients", "ips"]].concat();
    Err(Failure::usage(format!("--entity-type {name}: expected one of {}", known.join(", "))).did_you_mean(name, known))
}

fn two_kinds(first: &str, second: &str) -> Failure {
    match kind_named(first).and_then(|_| kind_named(second)) {
        Err(failure) => failure,
        Ok(_) => Failure::usage(format!("{first} and {second}: one kind of entity at a time")),
    }
}

fn check_name(entity: &Entity) -> Outcome {
    let is_broker = matches!(entity.kind, Kind::Brokers | Kind::BrokerLoggers);
    match entity.name.as_deref() {
        Some(name) if is_broker && !name.is_empty() && name.parse::<i32>().is_err() => {
            Err(Failure::usage(format!("{name} is not a valid broker id; expected an integer")))
        }
        _ => Ok(()),
    }
}

fn from_file(path: &std::path::Path) -> Result<Vec<(String, String)>, Failure> {
    let named = |entry: crate::properties::Entry| Ok((grammar::checked_name(&entry.key)?, entry.value));
    let pairs: Result<Vec<_>, grammar::GrammarError> = read_file(path)?.into_iter().map(named).collect();
    let pairs = pairs.map_err(|error| Failure::usage(format!("{}: {error}", path.display())))?;
    Ok(grammar::last_of_each(pairs))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        args: ConfigsArgs,
    }

    fn args(line: &str) -> ConfigsArgs {
        Line::try_parse_from(["kafka-configs"].into_iter().chain(line.split_whitespace())).expect(line).args
    }

    #[test]
    fn entities_in_either_form() {
        for (line, kind, name) in [
            ("--topic a", Kind::Topics, Some("a")),
            ("--entity-type topics --entity-name a", Kind::Topics, Some("a")),
            ("--entity-type topics", Kind::Topics, None),
            ("--broker 1", Kind::Brokers, Some("1")),
            ("--broker-defaults", Kind::Brokers, Some("")),
            ("--entity-type brokers --entity-default", Kind::Brokers, Some("")),
            ("--broker-logger 1", Kind::BrokerLoggers, Some("1")),
            ("--client-metrics m", Kind::ClientMetrics, Some("m")),
            ("--group g", Kind::Groups, Some("g")),
        ] {
            let expect = Entity { kind, name: name.map(str::to_owned) };
            assert_eq!(args(line).entity().expect(line), expect, "{line}");
        }
    }

    #[test]
    fn invalid_entities_are_usage_errors() {
        for line in [
            "",
            "--entity-type topic",
            "--topic a --entity-type topics",
            "--topic a --broker 1",
            "--entity-type topics --entity-type brokers",
            "--entity-type topics --entity-name a --entity-name b",
        ] {
            assert_eq!(args(line).entity().expect_err(line).exit, crate::exit::Exit::Usage, "{line}");
        }
    }

    #[test]
    fn names_of_users_and_clients_go_with_their_types_in_order() {
        let (user, client) =
            (|name: &str| ("user", Some(name.to_owned())), |name: &str| ("client-id", Some(name.to_owned())));
        for (line, expect) in [
            ("--entity-type users --entity-default --entity-type clients --entity-name c", vec![user(""), client("c")]),
            ("--entity-type clients --entity-name c --entity-type users --entity-default", vec![user(""), client("c")]),
            ("--entity-type users --entity-default --entity-type clients --entity-default", vec![user(""), client("")]),
            ("--client-defaults --user u", vec![user("u"), client("")]),
            ("--entity-type ips", vec![("ip", None)]),
        ] {
            assert_eq!(args(line).clients().expect(line), Some(expect), "{line}");
        }
        assert!(args("--user u --ip 10.0.0.1").clients().is_err() && args("--user u --topic t").clients().is_err());
    }

    #[test]
    fn invalid_alterations_are_usage_errors() {
        for line in [
            "--topic a",
            "--topic a --add-config x=1 --add-config-file f",
            "--entity-type topics --add-config x=1",
            "--broker x --add-config x=1",
            "--topic a --all --add-config x=1",
            "--topic a --add-config x",
        ] {
            let args = args(line);
            let failure = args.changes(args.entity().expect(line)).expect_err(line);
            assert_eq!(failure.exit, crate::exit::Exit::Usage, "{line}");
        }
    }

    #[test]
    fn additions_and_deletions_become_changes() {
        let args = args("--topic a --add-config x=[1,2],y=3 --delete-config p,q");
        let (resource, changes) = args.changes(args.entity().unwrap()).unwrap();
        assert_eq!(resource, Resource::new(Kind::Topics, "a"));
        let set = |name: &str, value: &str| Change::Set(name.to_owned(), value.to_owned());
        let delete = |name: &str| Change::Delete(name.to_owned());
        assert_eq!(changes, [set("x", "1,2"), set("y", "3"), delete("p"), delete("q")]);
    }
}
