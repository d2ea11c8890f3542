//! `kafka-acls`: Kafka 4.3.1's options and standard output.
//!
//! Unlike Kafka's tool, which prints in hash order, this one sorts resources and ACLs. Errors go to standard error,
//! without a stack trace.

use super::rules::{self, ResourceArgs};
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::ControllerArgs;
use clap::{ArgGroup, Args};
use client::admin::acls::{self, ALL};
use client::text::escaped;
use protocol::btree::CollectBTree;
use security::acl::{Acl, CLUSTER, Filter, Operation, Pattern, Permission, Resource, WILDCARD};
use std::collections::BTreeSet;

/// The options of `kafka-acls`.
#[derive(Clone, Debug, Args)]
#[command(after_help = crate::exit::EXIT_CODES, group = ArgGroup::new("action").args(["add", "remove", "list"]))]
pub struct AclsArgs {
    #[command(flatten)]
    brokers: ControllerArgs,
    /// Add ACLs.
    #[arg(long, help_heading = "Actions (exactly one)")]
    add: bool,
    /// Remove ACLs; without a principal, all ACLs of the resources.
    #[arg(long, help_heading = "Actions (exactly one)")]
    remove: bool,
    /// List the ACLs of the given resources, or all ACLs.
    #[arg(long, help_heading = "Actions (exactly one)")]
    list: bool,
    #[command(flatten)]
    resources: ResourceArgs,
    /// Pattern type: literal or prefixed. --list and --remove also accept any, or match for every ACL that applies.
    #[arg(long, value_name = "TYPE", default_value = "literal", value_parser = pattern)]
    resource_pattern_type: Pattern,
    /// Principal to allow; User:* for all users.
    #[arg(long, value_name = "User:NAME", value_parser = principal, conflicts_with = "list")]
    allow_principal: Vec<String>,
    /// Principal to deny; overrides any ACL that allows.
    #[arg(long, value_name = "User:NAME", value_parser = principal, conflicts_with_all = ["list", "producer", "consumer"])]
    deny_principal: Vec<String>,
    /// Host to allow [default: *].
    #[arg(long, value_name = "ADDRESS", conflicts_with = "list")]
    allow_host: Vec<String>,
    /// Host to deny [default: *].
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["list", "producer", "consumer"])]
    deny_host: Vec<String>,
    /// Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs, ClusterAction, … [default: All].
    #[arg(long, value_name = "NAME", value_parser = rules::operation, conflicts_with_all = ["producer", "consumer"])]
    operation: Vec<Operation>,
    /// With --list: only the ACLs of this principal.
    #[arg(long, value_name = "User:NAME", value_parser = principal, requires = "list")]
    principal: Vec<String>,
    /// The permissions that a producer needs on the topics and transactional ids.
    #[arg(long, requires = "topic", conflicts_with = "list")]
    producer: bool,
    /// The permissions that a consumer needs on the topics and groups.
    #[arg(long, requires_all = ["topic", "group"], conflicts_with = "list")]
    consumer: bool,
    /// With --producer: also IDEMPOTENT_WRITE on the cluster.
    #[arg(long, requires = "producer")]
    idempotent: bool,
    /// Do not ask before removing.
    #[arg(long)]
    force: bool,
}

fn pattern(name: &str) -> Result<Pattern, &'static str> {
    Pattern::named(name).ok_or("expected literal, prefixed, any or match")
}

fn principal(text: &str) -> Result<String, &'static str> {
    Some(text.trim().to_owned()).filter(|text| text.contains(':')).ok_or("expected User:NAME")
}

/// Runs the tool.
pub fn run(args: &AclsArgs, io: &mut Io<'_>) -> Outcome {
    if args.brokers.common.version {
        return crate::applet::print_version(io);
    } else if !(args.add || args.remove || args.list) {
        return Err(Failure::usage("exactly one of --list, --add and --remove is needed"));
    }
    let pattern = args.resource_pattern_type;
    let mut named: BTreeSet<(Resource, &str)> = args.resources.named().into_iter().collect_set();
    named.extend(args.idempotent.then_some((Resource::Cluster, CLUSTER)));
    let filters = named.into_iter().map(|(resource, name)| {
        let pattern = if resource == Resource::Cluster { Pattern::Literal } else { pattern };
        Filter { resource, name: Some(name), pattern, ..ALL }
    });
    let filters: Vec<Filter<'_>> = filters.collect();
    if args.list {
        return list(
            &mut args.brokers.connect(io)?,
            if filters.is_empty() { &[ALL] } else { &filters },
            &args.principal,
            io,
        );
    } else if filters.is_empty() {
        return Err(Failure::usage("a resource is missing").hint("add --topic NAME, --group NAME, --cluster, …"));
    } else if args.add && args.allow_principal.is_empty() && args.deny_principal.is_empty() {
        return Err(Failure::usage("--add needs --allow-principal or --deny-principal"));
    } else if args.add && ![Pattern::Literal, Pattern::Prefixed].contains(&pattern) {
        return Err(Failure::usage(format!("--resource-pattern-type {pattern} cannot be used with --add")));
    }
    let wanted = filters.iter().map(|filter| args.rules(filter)).collect::<Result<Vec<_>, _>>()?;
    let mut client = args.brokers.connect(io)?;
    for (filter, rules) in filters.into_iter().zip(wanted) {
        if args.add {
            add(&mut client, filter, rules, io)?
        } else {
            remove(&mut client, filter, &rules, args.force, io)?
        }
    }
    Ok(())
}

impl AclsArgs {
    /// The ACLs that the options specify for one resource.
    fn rules(&self, resource_filter: &Filter<'_>) -> Result<Vec<Acl>, Failure> {
        let (resource, mut operations) = (resource_filter.resource, self.operation.clone());
        operations.extend(rules::producer_operations(resource).iter().filter(|_| self.producer));
        operations.extend(rules::consumer_operations(resource).iter().filter(|_| self.consumer));
        operations.extend((self.idempotent && resource == Resource::Cluster).then_some(Operation::IdempotentWrite));
        if operations.is_empty() && (self.producer || self.consumer) {
            return Err(Failure::usage(format!("--producer and --consumer do not apply to this {resource}")));
        } else if operations.is_empty() {
            operations.push(Operation::All);
        }
        operations.iter().try_for_each(|it| rules::check_operation(resource, *it))?;
        let (mut all, any_host) = (BTreeSet::new(), vec![WILDCARD.to_owned()]);
        for (permission, principals, hosts) in [
            (Permission::Allow, &self.allow_principal, &self.allow_host),
            (Permission::Deny, &self.deny_principal, &self.deny_host),
        ] {
            for (principal, host) in principals
                .iter()
                .flat_map(|it| if hosts.is_empty() { &any_host } else { hosts }.iter().map(move |host| (it, host)))
            {
                all.extend(operations.iter().map(|&operation| {
                    let (name, principal, host) = (
                        resource_filter.name.unwrap_or_default().to_owned(),
                        principal.clone(),
                        host.trim().to_owned(),
                    );
                    Acl { resource, name, pattern: resource_filter.pattern, principal, host, operation, permission }
                }));
            }
        }
        Ok(all.into_iter().collect())
    }
}

fn entries(rules: &[Acl]) -> String {
    Vec::from_iter(rules.iter().map(|acl| format!("\t{}", escaped(acl.entry_text())))).join("\n")
}

fn list(client: &mut Client, filters: &[Filter<'_>], principals: &[String], io: &mut Io<'_>) -> Outcome {
    let mut all = BTreeSet::new();
    for filter in filters {
        all.extend(acls::list(client, *filter)?);
    }
    for principal in principals.iter().map(Some).chain(principals.is_empty().then_some(None)) {
        if let Some(principal) = principal {
            writeln!(io.out, "ACLs for principal `{}`", escaped(principal))?;
        }
        let own: Vec<Acl> = all.iter().filter(|acl| principal.is_none_or(|it| *it == acl.principal)).cloned().collect();
        for rules in own.chunk_by(|one, other| one.pattern_text() == other.pattern_text()) {
            writeln!(
                io.out,
                "Current ACLs for resource `{}`:\n{}\n",
                escaped(rules[0].pattern_text()),
                entries(rules)
            )?;
        }
    }
    Ok(())
}

fn add(client: &mut Client, resource_filter: Filter<'_>, wanted: Vec<Acl>, io: &mut Io<'_>) -> Outcome {
    let known = acls::list(client, resource_filter)?;
    let (old, new): (Vec<Acl>, Vec<Acl>) = wanted.into_iter().partition(|acl| known.contains(acl));
    old.iter().try_for_each(|acl| {
        writeln!(
            io.out,
            "Acl (pattern={}, entry={}) already exists.",
            escaped(acl.pattern_text()),
            escaped(acl.entry_text())
        )
    })?;
    if let Some(first) = new.first() {
        writeln!(io.out, "Adding ACLs for resource `{}`: \n {}\n", escaped(first.pattern_text()), entries(&new))?;
        acls::add(client, &new)?;
    }
    Ok(())
}

fn remove(client: &mut Client, resource_filter: Filter<'_>, unwanted: &[Acl], force: bool, io: &mut Io<'_>) -> Outcome {
    if !force {
        let filter = format!(
            "ResourcePattern(resourceType={}, name={}, patternType={})",
            resource_filter.resource,
            resource_filter.name.unwrap_or_default(),
            resource_filter.pattern
        );
        match unwanted {
            [] => writeln!(io.out, "Are you sure you want to delete all ACLs for resource filter `{filter}`? (y/n)")?,
            _ => writeln!(
                io.out,
                "Are you sure you want to remove ACLs: \n {} \n from resource filter `{filter}`? (y/n)",
                entries(unwanted)
            )?,
        }
        io.out.flush()?;
        match std::io::stdin().lines().next() {
            Some(Ok(line)) if line.trim().eq_ignore_ascii_case("y") => {}
            Some(Ok(_)) => return Ok(()),
            _ => return Err(Failure::failed("no confirmation was received; nothing was removed").hint("add --force")),
        }
    }
    acls::remove(client, unwanted.iter().map(acls::exactly).chain(unwanted.is_empty().then_some(resource_filter)))?;
    Ok(())
}
