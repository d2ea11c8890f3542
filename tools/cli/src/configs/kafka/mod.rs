//! `kafka-configs`: Kafka 4.3.1's options and standard output.
//!
//! Only standard error and the exit codes differ: `--help` exits with 0, a usage error with 2 and a missing entity with
//! 5, and there are no stack traces.

mod args;
mod clients;

pub use args::ConfigsArgs;

use crate::client::{Client, Error};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::java;
use args::Entity;
use client::admin::configs::resource::{self, Change, Entry, Kind, Resource, UnknownConfig};
use client::text::escaped;

/// Runs the tool.
pub fn run(args: &ConfigsArgs, io: &mut Io<'_>) -> Outcome {
    if args.cluster.version {
        return crate::applet::print_version(io);
    }
    if args.bootstrap_controller.is_some() {
        return Err(Failure::usage("--bootstrap-controller is not supported")
            .hint("use --bootstrap-server: brokers handle all config requests"));
    }
    if args.describe == args.alter {
        return Err(Failure::usage("exactly one of --describe and --alter is needed"));
    }
    if let Some(parts) = args.clients()? {
        return clients::run(args, &parts, io);
    }
    let entity = args.entity()?;
    if args.describe {
        args.check_describe(&entity)?;
        let mut client = args.cluster.connect(io)?;
        return describe(&mut client, &entity, args.all, io);
    }
    let (resource, changes) = args.changes(entity)?;
    let mut client = args.cluster.connect(io)?;
    alter(&mut client, &resource, &changes, io)
}

fn describe(client: &mut Client, entity: &Entity, all: bool, io: &mut Io<'_>) -> Outcome {
    let names = match &entity.name {
        Some(name) => {
            let resource = Resource::new(entity.kind, name.clone());
            if !all && !resource.exists(client)? {
                return report_missing(client, &resource, io);
            }
            vec![name.clone()]
        }
        None => list_resources(client, entity.kind)?,
    };
    for name in names {
        let resource = Resource::new(entity.kind, name);
        writeln!(io.out, "{}", escaped(title(&resource, all)))?;
        for entry in resource.read(client, all)? {
            writeln!(io.out, "{}", escaped(line(&entry)))?;
        }
    }
    Ok(())
}

/// Lists all resources of a type in the order of Kafka's tool, with the broker defaults last.
fn list_resources(client: &mut Client, kind: Kind) -> Result<Vec<String>, Error> {
    let mut names = resource::list(client, kind)?;
    match kind {
        Kind::Topics => java::hash_order(&mut names, 16, |name| java::string_hash(name)),
        Kind::Groups => java::set_order(&mut names, |name| java::string_hash(name)),
        Kind::Brokers => names.push(String::new()),
        Kind::BrokerLoggers | Kind::ClientMetrics => {}
    }
    Ok(names)
}

/// Reports a missing resource on standard output in the words of Kafka's tool. That exits with 0, whereas this fails.
fn report_missing(client: &mut Client, resource: &Resource, io: &mut Io<'_>) -> Outcome {
    writeln!(
        io.out,
        "The {} '{}' doesn't exist and doesn't have dynamic config.",
        resource.kind.singular(),
        resource.name
    )?;
    let known = resource::list(client, resource.kind)?;
    let failure = Failure::not_found("").did_you_mean(&resource.name, known.iter().map(String::as_str));
    Err(failure)
}

fn title(resource: &Resource, all: bool) -> String {
    match resource.name.as_str() {
        "" => format!("Default configs for {} in the cluster are:", resource.kind.plural()),
        name => format!("{} configs for {} {name} are:", if all { "All" } else { "Dynamic" }, resource.kind.singular()),
    }
}

fn line(entry: &Entry) -> String {
    let synonyms = entry
        .synonyms
        .iter()
        .map(|(source, name, value)| format!("{}:{name}={}", source.name(), value.as_deref().unwrap_or("null")));
    format!(
        "  {}={} sensitive={} synonyms={{{}}}",
        entry.name,
        entry.value.as_deref().unwrap_or("null"),
        entry.is_sensitive,
        synonyms.collect::<Vec<_>>().join(", ")
    )
}

fn alter(client: &mut Client, resource: &Resource, changes: &[Change], io: &mut Io<'_>) -> Outcome {
    if resource.kind == Kind::BrokerLoggers {
        check_loggers(client, resource, changes)?;
    }
    let strange = resource.unknown_configs(client, changes)?;
    client::admin::configs::alter(client, resource, changes, false)?;
    for UnknownConfig { name, nearest } in strange {
        let nearest = nearest.map_or_else(String::new, |nearest| format!("; did you mean `{nearest}`?"));
        io.notice(format_args!("brokers have no setting `{name}`: it is stored but has no effect{nearest}"));
    }
    match resource.name.as_str() {
        "" => writeln!(io.out, "Completed updating default config for {} in the cluster.", resource.kind.plural())?,
        name => writeln!(io.out, "Completed updating config for {} {}.", resource.kind.singular(), escaped(name))?,
    }
    Ok(())
}

/// Rejects an unknown logger before anything is changed.
fn check_loggers(client: &mut Client, resource: &Resource, changes: &[Change]) -> Outcome {
    let known: Vec<String> = resource.read(client, true)?.into_iter().map(|entry| entry.name).collect();
    let unknown = changes.iter().map(Change::name).find(|name| !known.iter().any(|logger| logger == name));
    match unknown {
        None => Ok(()),
        Some(name) => {
            let message = format!("broker {} has no logger `{name}`", resource.name);
            Err(Failure::not_found(message).did_you_mean(name, known.iter().map(String::as_str)))
        }
    }
}
