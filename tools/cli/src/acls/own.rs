//! `ringlog acls`: `allow alice consumer --topic orders --group billing`.

use super::rules::{self, ResourceArgs};
use crate::client::{Client, Error, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output, print_json};
use crate::progress::counted;
use crate::table::Table;
use clap::{Args, Subcommand};
use client::admin::acls::{self, ALL};
use client::admin::configs::resource;
use security::acl::{Acl, Filter, GROUP_PREFIX, Operation, Pattern, Permission, Resource, Subnet};
use serde_json::json;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// `ringlog acls`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES)]
pub struct AclsArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// List all ACLs, or those that apply to a user or to the given resources.
    List {
        #[command(flatten)]
        brokers: ClusterArgs,
        /// Only this user's ACLs, including wildcard ones.
        #[arg(value_parser = principal)]
        user: Option<String>,
        #[command(flatten)]
        resources: ResourceArgs,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Grant a user permissions.
    Allow(RuleArgs),
    /// Deny a user permissions; overrides any ACL that allows.
    Deny(RuleArgs),
    /// Remove the ACLs that `allow` or `deny` creates from the same arguments.
    Remove(RuleArgs),
}

#[derive(Clone, Debug, Args)]
struct RuleArgs {
    #[command(flatten)]
    brokers: ClusterArgs,
    /// A name, User:NAME, Group:NAME, or '*' for all users.
    #[arg(value_parser = principal)]
    user: String,
    /// producer, consumer, all, or some of read, write, create, delete, alter, describe, describe-configs, alter-configs, …
    #[arg(value_name = "OPERATION,…", value_delimiter = ',', num_args = 1, required = true)]
    operations: Vec<String>,
    #[command(flatten)]
    resources: ResourceArgs,
    /// Treat resource names as prefixes; '*' still means all.
    #[arg(long)]
    prefixed: bool,
    /// Only for clients at this address, or in this subnet (10.0.0.0/8).
    #[arg(long, value_name = "ADDRESS", value_parser = host)]
    host: Option<String>,
}

fn host(text: &str) -> Result<String, String> {
    if text.contains('/') {
        return text.parse::<Subnet>().map(|_| text.to_owned()).map_err(str::to_owned);
    }
    text.parse::<IpAddr>().map(|address| address.to_string()).map_err(|error| error.to_string())
}

fn principal(text: &str) -> Result<String, std::convert::Infallible> {
    Ok(match text.split_once(':') {
        Some((kind, name)) if kind.eq_ignore_ascii_case("group") => format!("{GROUP_PREFIX}{name}"),
        Some((kind, name)) if kind.eq_ignore_ascii_case("user") => format!("User:{name}"),
        _ => format!("User:{text}"),
    })
}

/// Does what was asked.
pub fn run(args: &AclsArgs, io: &mut Io<'_>) -> Outcome {
    match &args.action {
        Action::List { brokers, user, resources, output } => {
            let mut all = acls::list(&mut brokers.connect(io)?, ALL)?;
            let named = resources.named();
            all.retain(|acl| {
                named.is_empty() || named.iter().any(|(resource, name)| matching_filter(*resource, name).matches(acl))
            });
            all.retain(|acl| {
                user.as_deref().is_none_or(|user| [user, security::acl::EVERYBODY].contains(&&*acl.principal))
            });
            print(&all, *output, io)
        }
        Action::Allow(args) => add(args, Permission::Allow, io),
        Action::Deny(args) => add(args, Permission::Deny, io),
        Action::Remove(args) => {
            let mut unwanted = args.rules(Permission::Any)?;

            // Releases up to 0.4 stored * as a prefix.
            let wildcards = unwanted.iter().filter(|acl| args.prefixed && acl.name == "*");
            let as_prefixes = Vec::from_iter(wildcards.map(|acl| Acl { pattern: Pattern::Prefixed, ..acl.clone() }));
            unwanted.extend(as_prefixes);
            match acls::remove(&mut args.brokers.connect(io)?, unwanted.iter().map(acls::exactly))? {
                0 => Err(Failure::not_found("there is no such ACL").hint("ringlog acls list prints them")),
                count => Ok(writeln!(io.out, "Removed {}.", counted(count as u64, "rule"))?),
            }
        }
    }
}

fn matching_filter(resource: Resource, name: &str) -> Filter<'_> {
    Filter { resource, name: Some(name), pattern: Pattern::Match, ..ALL }
}

impl RuleArgs {
    fn rules(&self, permission: Permission) -> Result<Vec<Acl>, Failure> {
        let mut all = BTreeSet::new();
        for (resource, name) in self.resources.named() {
            let mut operations: Vec<Operation> = Vec::new();
            for word in &self.operations {
                match word.as_str() {
                    "producer" => operations.extend(rules::producer_operations(resource)),
                    "consumer" => operations.extend(rules::consumer_operations(resource)),
                    word => operations.push(
                        rules::operation(word)
                            .map_err(|why| Failure::usage(format!("{word}: {why}, producer or consumer")))?,
                    ),
                }
            }
            operations.first().ok_or_else(|| {
                Failure::usage(format!("{} does not apply to a {resource}", self.operations.join(",")))
            })?;
            // As a prefix, * would match nothing.
            let is_prefix = self.prefixed && resource != Resource::Cluster && name != "*";
            let pattern = if is_prefix { Pattern::Prefixed } else { Pattern::Literal };
            for operation in operations {
                rules::check_operation(resource, operation)?;
                let host = self.host.clone().unwrap_or_else(|| "*".to_owned());
                all.insert(Acl {
                    resource,
                    name: name.to_owned(),
                    pattern,
                    principal: self.user.clone(),
                    host,
                    operation,
                    permission,
                });
            }
        }
        all.first().ok_or_else(|| {
            Failure::usage("a resource is missing").hint("add --topic NAME, --group NAME, --cluster, …")
        })?;
        Ok(all.into_iter().collect())
    }
}

fn add(args: &RuleArgs, permission: Permission, io: &mut Io<'_>) -> Outcome {
    // An unset shell variable gives such a principal, and its DENY would match no client.
    if args.user.split_once(':').is_some_and(|(_, name)| name.is_empty()) {
        return Err(Failure::usage(format!("the principal `{}` has no name", args.user)));
    }
    let (wanted, mut client) = (args.rules(permission)?, args.brokers.connect(io)?);
    let known = acls::list(&mut client, ALL)?;
    let is_open = allows_everyone_without_acls(&mut client).unwrap_or(false);
    acls::add(&mut client, &wanted)?;
    for (resource, name) in args.resources.named() {
        if is_open && !known.iter().any(|acl| matching_filter(resource, name).matches(acl)) {
            io.notice(format!("this is the first ACL on {resource} {name}: users who relied on allow.everyone.if.no.acl.found lose access"));
        } else if name.len() > 1 && name.contains('*') {
            io.notice(format!("the * in {name} is literal; use --prefixed to match a prefix"));
        }
    }
    print(&wanted, Output::Table, io)
}

fn allows_everyone_without_acls(client: &mut Client) -> Result<bool, Error> {
    let (id, timeout) = (client.metadata(Topics::None)?.controller, client.settings().request_timeout);
    let broker = resource::Resource::new(resource::Kind::Brokers, id.to_string());
    let value = broker.value_on(client, id, "allow.everyone.if.no.acl.found", timeout);
    Ok(value.is_some_and(|it| it.eq_ignore_ascii_case("true")))
}

fn print(rules: &[Acl], output: Output, io: &mut Io<'_>) -> Outcome {
    const HEADERS: [&str; 7] = ["PERMISSION", "PRINCIPAL", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST"];
    let rows = rules.iter().map(|it| {
        [
            it.permission.name(),
            &it.principal,
            it.operation.name(),
            it.resource.name(),
            &it.name,
            it.pattern.name(),
            &it.host,
        ]
        .map(str::to_owned)
    });
    if output == Output::Json {
        let object =
            |row: [String; 7]| HEADERS.map(str::to_ascii_lowercase).into_iter().zip(row).collect::<serde_json::Value>();
        return print_json(
            io,
            &json!({ "schema": "ringlog.acls.list/1", "acls": rows.map(object).collect::<Vec<_>>() }),
        );
    }
    let mut table = Table::new(&HEADERS);
    rows.for_each(|row| table.row(row.into()));
    Ok(table.print(io.out)?)
}
