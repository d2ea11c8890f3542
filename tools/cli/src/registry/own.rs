//! `ringlog schemas`.

use super::check::{self, CheckArgs};
use super::config::{self, ConfigArgs};
use super::connection::found;
use super::definition::DefinitionArgs;
use super::import::{self, ImportArgs};
use super::register_tree::{self, IfAbsent, RegisterTreeArgs, Registered};
use super::{KEYS, Registry, RegistryArgs, inventory};
use crate::client::{Settings, read_file};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{Output, print_json, progress_mode};
use crate::table::Table;
use clap::{Args, Subcommand};
use client::text::{escaped, escaped_json, escaped_message};
use registry_client::{Version, VersionSelector, escape};
use schemas::Format;
use schemas::wire::SchemaId;
use serde_json::{Value, json};
use std::path::PathBuf;

const AFTER_HELP: &str = "Examples:
  ringlog schemas register orders-value order.avsc
  ringlog schemas register orders-value proto/shop/order.proto --include proto
  ringlog schemas register-tree proto
  ringlog schemas check orders-value order.proto --reference money.proto=money
  ringlog schemas get orders-value --version 1
  ringlog schemas config orders-value --compatibility FULL
  ringlog schemas config orders-value --set compatibilityPolicy=LENIENT --unset normalize
  ringlog schemas import --from http://old-registry:8081 --dry-run

Exit codes:
  0  done; compatible                  3  the registry is unavailable
  1  refused; incompatible or invalid  4  not authorized
  2  invalid command line or file      5  no such subject, version or id";

/// `ringlog schemas`.
#[derive(Clone, Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub struct SchemasArgs {
    /// How the result is printed.
    #[arg(short, long, value_enum, default_value_t, global = true)]
    output: Output,
    #[command(flatten)]
    registry: RegistryArgs,
    /// A file of client properties (schema.registry.url, basic.auth.user.info, bearer.auth.token, ssl.*).
    #[arg(help_heading = "Schema registry", long, value_name = "FILE", global = true)]
    command_config: Option<PathBuf>,
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// List the subjects with their latest versions, or all versions of one subject.
    List {
        /// The subject whose versions are listed.
        subject: Option<String>,
        /// List the soft-deleted versions instead. They take memory until `delete --permanent` removes them.
        #[arg(long)]
        deleted: bool,
    },
    /// Print a schema.
    Get(GetArgs),
    /// Register a schema as a subject's next version, unless the subject has it already.
    Register(DefinitionArgs),
    /// Register all .proto and .avsc files of a directory, with their references. A file's subject is its import path, or its Avro full name.
    RegisterTree(RegisterTreeArgs),
    /// Check whether a subject would accept a schema. Exits with 0 if so, with 1 if not or if a dependency must be registered first, and with 5 if there is no such subject.
    Check(CheckArgs),
    /// Delete a subject or a version. Records that use it stay readable, unless the deletion is permanent.
    Delete(DeleteArgs),
    /// Show or change the compatibility level, the mode and other settings, globally or of a subject.
    Config(ConfigArgs),
    /// Copy another registry, with its ids, versions and compatibility levels. Repeat it to resume or catch up.
    Import(ImportArgs),
}

#[derive(Clone, Debug, Args)]
struct GetArgs {
    /// The subject; with --id, it selects the context.
    #[arg(required_unless_present = "id")]
    subject: Option<String>,
    /// A number, or latest [default: latest].
    #[arg(long, value_name = "VERSION", value_parser = parse_version, conflicts_with = "id")]
    version: Option<VersionSelector>,
    /// The schema id, as records carry it.
    #[arg(long, value_name = "N")]
    id: Option<i32>,
}

#[derive(Clone, Debug, Args)]
struct DeleteArgs {
    /// The subject.
    subject: String,
    /// Delete only this version.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    version: Option<i32>,
    /// Also remove the schema itself. Records that use it can no longer be decoded.
    #[arg(long)]
    permanent: bool,
    /// Do not prompt for confirmation, which only a permanent deletion does.
    #[arg(long)]
    yes: bool,
}

fn parse_version(text: &str) -> Result<VersionSelector, &'static str> {
    match text.parse::<i32>() {
        Ok(number @ 1..) => Ok(VersionSelector::Number(number)),
        _ if text == "latest" => Ok(VersionSelector::Latest),
        _ => Err("expected a number from 1, or latest"),
    }
}

pub(super) fn run(args: &SchemasArgs, io: &mut Io<'_>) -> Outcome {
    let (mut settings, mut entries) = (Settings::default(), Vec::new());
    if let Some(path) = &args.command_config {
        let (rest, notices) = settings.apply(read_file(path)?, KEYS)?;
        notices.iter().for_each(|notice| io.notice(format!("{}: {notice}", path.display())));
        entries = rest;
    }
    // An import reports its own progress.
    if !matches!(args.action, Action::Import(_)) {
        settings.signs = progress_mode(io);
    }
    let registry = args.registry.open(&settings, entries.into_iter().map(|it| (it.key, it.value)))?;
    run_on(&registry, args, io)
}

pub(super) fn run_on(registry: &Registry, args: &SchemasArgs, io: &mut Io<'_>) -> Outcome {
    let output = args.output;
    let outcome = match &args.action {
        Action::List { subject, deleted: false } => list(registry, subject.as_deref(), output, io),
        Action::List { subject, deleted: true } => {
            print_versions(registry.run(|client| inventory::deleted_versions(client, subject.as_deref()))?, output, io)
        }
        Action::Get(args) => get(registry, args, output, io),
        Action::Register(args) => register(registry, args, output, io),
        Action::RegisterTree(args) => register_tree::run(registry, args, output, io),
        Action::Check(args) => check::run(registry, args, output, io),
        Action::Delete(args) => delete(registry, args, output, io),
        Action::Config(args) => config::run(registry, args, output, io),
        Action::Import(args) => import::run(registry, args, output, io),
    };
    outcome?;

    let subject = match &args.action {
        Action::List { subject, .. } | Action::Get(GetArgs { subject, .. }) => subject.as_ref(),
        Action::Register(definition) | Action::Check(CheckArgs { definition, .. }) => Some(&definition.subject),
        _ => None,
    };
    // The command has succeeded, so a failure of this lookup is ignored.
    if let Some(subject) = subject
        && let Ok(Some(target)) = registry.client.alias_target(subject)
    {
        io.notice(format!("{} is an alias, so this applies to {}", escaped(subject), escaped(&target)));
    }
    Ok(())
}

fn list(registry: &Registry, subject: Option<&str>, output: Output, io: &mut Io<'_>) -> Outcome {
    let versions: Vec<Version> = registry.run(|client| match subject {
        Some(subject) => {
            let numbers = client.versions(subject)?;
            numbers.into_iter().map(|number| client.version(subject, VersionSelector::Number(number))).collect()
        }
        None => inventory::latest_versions(client),
    })?;
    print_versions(versions, output, io)
}

fn print_versions(versions: Vec<Version>, output: Output, io: &mut Io<'_>) -> Outcome {
    if output == Output::Json {
        let row = |it: &Version| json!({"subject": it.subject, "version": it.version, "id": it.id, "type": it.definition.format.name()});
        let rows: Vec<Value> = versions.iter().map(row).collect();
        return print_json(io, &json!({"schema": "ringlog.schemas/v1", "versions": rows}));
    }
    let mut table = Table::new(&["SUBJECT", "VERSION", "ID", "TYPE"]);
    for Version { subject, version, id, definition } in versions {
        table.row(vec![subject, version.to_string(), id.to_string(), definition.format.name().to_owned()]);
    }
    Ok(table.print(io.out)?)
}

fn get(registry: &Registry, args: &GetArgs, output: Output, io: &mut Io<'_>) -> Outcome {
    let subject = args.subject.as_deref();
    let (id, version, definition) = registry.run(|client| match args.id {
        Some(id) => Ok((id, None, client.definition(SchemaId::Id(id), subject)?)),
        None => {
            let found = client.version(subject.unwrap_or_default(), args.version.unwrap_or(VersionSelector::Latest))?;
            Ok((found.id, Some(found.version), found.definition))
        }
    })?;

    if output == Output::Json {
        let document = json!({
            "schema": "ringlog.schemas.get/v1", "subject": subject, "version": version, "id": id,
            "type": definition.format.name(), "text": definition.text, "references": definition.to_json()["references"],
        });
        return print_json(io, &document);
    }
    // Standard output has only the text, so that it can be saved and registered again.
    for it in &definition.references {
        io.notice(format!("it needs --reference {}={}:{}", escaped(&it.name), escaped(&it.subject), it.version));
    }
    let text = client::input::with_unix_line_endings(definition.text.trim_end());
    let text = if definition.format == Format::Protobuf { text } else { escaped_json(&text) };
    Ok(writeln!(io.out, "{}", escaped_message(text))?)
}

fn register(registry: &Registry, args: &DefinitionArgs, output: Output, io: &mut Io<'_>) -> Outcome {
    let (subject, (definition, dependencies)) = (&args.subject, args.load(registry, IfAbsent::Register)?);
    let dependencies = dependencies.registered;
    let id = registry.run(|client| client.register(subject, &definition))?;
    // Older registries return only the id. The schema is registered even if this user may not read it.
    let version = registry.client.look_up(subject, &definition).ok().map(|it| it.version);

    if output == Output::Json {
        let mut document =
            json!({"schema": "ringlog.schemas.register/v1", "subject": subject, "version": version, "id": id});
        if !dependencies.is_empty() {
            document["dependencies"] = dependencies.iter().map(Registered::to_json).collect();
        }
        return print_json(io, &document);
    }
    for Registered { subject, version, id, .. } in dependencies.iter().filter(|it| it.is_new) {
        writeln!(io.out, "Registered version {version} of {}, with id {id}.", escaped(subject))?;
    }
    let place = version.map_or_else(|| "in".to_owned(), |version| format!("version {version} of"));
    Ok(writeln!(io.out, "The schema is {place} {}, with id {id}.", escaped(subject))?)
}

fn delete(registry: &Registry, args: &DeleteArgs, output: Output, io: &mut Io<'_>) -> Outcome {
    let (name, segment) = (escaped(&args.subject), escape(&args.subject));
    let (what, path) = match args.version {
        Some(number) => (format!("version {number} of {name}"), format!("/subjects/{segment}/versions/{number}")),
        None => (format!("all versions of {name}"), format!("/subjects/{segment}")),
    };
    if let Some(target) = registry.run(|client| client.alias_target(&args.subject))? {
        let target = escaped(&target);
        return Err(Failure::failed(format!("{name} is an alias of {target}, so nothing was deleted"))
            .hint(format!(
                "`ringlog schemas config {name} --unset alias` removes the alias, and uncovers any versions of {name}"
            ))
            .hint(format!("to delete from {target}, name that subject")));
    }
    if args.permanent && !args.yes {
        confirm(&what, io)?;
    }

    let deleted = registry.run(|client| {
        let soft = client.call("DELETE", &path, None);
        if !args.permanent {
            return soft;
        }
        // A permanent deletion must follow a soft one, which may have happened earlier.
        found(soft)?;
        client.call("DELETE", &format!("{path}?permanent=true"), None)
    })?;

    if output == Output::Json {
        let versions = if deleted.is_array() { deleted } else { json!([deleted]) };
        let document = json!({
            "schema": "ringlog.schemas.delete/v1", "subject": args.subject, "versions": versions, "permanent": args.permanent,
        });
        return print_json(io, &document);
    }
    Ok(writeln!(io.out, "Deleted {what}{}.", if args.permanent { " permanently" } else { "" })?)
}

fn confirm(what: &str, io: &mut Io<'_>) -> Outcome {
    let warning = format!("after a permanent deletion, records that use {what} may no longer be decodable");
    match io.confirm(&warning)? {
        Some(true) => Ok(()),
        Some(false) => Err(Failure::failed("not confirmed; nothing was deleted")),
        None => Err(Failure::usage(warning).hint("add --yes to confirm")),
    }
}
