//! `ringlog schemas check`. It changes nothing, and CI relies on its exit code.

use super::Registry;
use super::connection::found;
use super::definition::DefinitionArgs;
use super::register_tree::{Absent, IfAbsent};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{Output, print_json};
use clap::Args;
use client::text::escaped;
use registry_client::{Client, Definition, Error, Verdict};
use schemas::Strictness;
use serde_json::{Value, json};

#[derive(Clone, Debug, Args)]
pub(super) struct CheckArgs {
    #[command(flatten)]
    pub(super) definition: DefinitionArgs,
    /// Accept any valid schema if the subject has no versions yet.
    #[arg(long)]
    allow_new: bool,
}

pub(super) fn run(registry: &Registry, args: &CheckArgs, output: Output, io: &mut Io<'_>) -> Outcome {
    let (subject, (definition, dependencies)) =
        (&args.definition.subject, args.definition.load(registry, IfAbsent::Report)?);
    if !dependencies.absent.is_empty() {
        return check_dependencies(registry, subject, &dependencies.absent, output, io);
    }
    let Verdict { is_compatible, messages } = registry.run(|client| verdict(client, subject, &definition))?;

    // A misspelled subject would otherwise pass in CI unnoticed.
    let is_new = is_compatible && registry.run(|client| found(client.versions(subject)))?.is_none();
    if is_new && !args.allow_new {
        let message = format!("the subject {} has no versions, so nothing was compared", escaped(subject));
        let hint = "`ringlog schemas list` shows the subjects; for a subject's first version, add --allow-new";
        return Err(Failure::not_found(message).hint(hint));
    }

    if output == Output::Json {
        let document = json!({
            "schema": "ringlog.schemas.check/v1", "subject": subject, "compatible": is_compatible, "problems": messages,
            "new_subject": is_new,
        });
        print_json(io, &document)?;
    } else if is_new {
        writeln!(io.out, "The subject {} is new, so nothing was compared.", escaped(subject))?;
    } else {
        let verdict = if is_compatible { "compatible" } else { "not compatible" };
        writeln!(io.out, "The schema is {verdict} with {}.", escaped(subject))?;
        for message in &messages {
            writeln!(io.out, "  {}", escaped(message))?;
        }
    }
    if is_compatible { Ok(()) } else { Err(Failure::failed("")) }
}

/// Checks the new and changed dependencies instead of the schema, since a registry resolves references only to its own
/// versions. It always fails: a schema that was not compared must not pass.
fn check_dependencies(
    registry: &Registry,
    subject: &str,
    absent: &[Absent],
    output: Output,
    io: &mut Io<'_>,
) -> Outcome {
    let (mut problems, mut rows) = (Vec::<String>::new(), Vec::<Value>::new());
    for Absent { subject, path, definition } in absent {
        let checked = definition.as_ref().map(|it| registry.run(|client| verdict(client, subject, it)));
        let checked = checked.transpose().map_err(|failure| failure.within(path))?;
        let is_new = registry.run(|client| found(client.versions(subject)))?.is_none();
        let status = match &checked {
            None => "needs an earlier one, and was not checked".to_owned(),
            Some(it) if !it.is_compatible => format!("has changed, and is not compatible: {}", it.messages.join("; ")),
            Some(_) if is_new => "is new, and valid".to_owned(),
            Some(_) => "has changed, and is compatible".to_owned(),
        };
        problems.push(format!("{subject} ({}) {status}", path.display()));
        let is_compatible = checked.map(|it| it.is_compatible);
        rows.push(json!({"subject": subject, "file": path.display().to_string(), "compatible": is_compatible}));
    }

    let has_incompatible = rows.iter().any(|row| row["compatible"] == false);
    if output == Output::Json {
        let is_new = registry.run(|client| found(client.versions(subject)))?.is_none();
        let document = json!({
            "schema": "ringlog.schemas.check/v1", "subject": subject, "compatible": false, "problems": problems,
            "new_subject": is_new, "unregistered_dependencies": rows,
        });
        print_json(io, &document)?;
    } else {
        writeln!(io.out, "The schema cannot be compared with {} until these are registered:", escaped(subject))?;
        for problem in &problems {
            writeln!(io.out, "  {}", escaped(problem))?;
        }
    }
    if has_incompatible {
        return Err(Failure::failed("").hint("make the changed files compatible with their subjects; then check again"));
    }
    Err(Failure::failed("").hint(
        "register them in this order, with `ringlog schemas register SUBJECT FILE` and the same --include and \
         --reference options; then check again",
    ))
}

fn verdict(client: &Client, subject: &str, definition: &Definition) -> Result<Verdict, Error> {
    match found(client.check(subject, definition))? {
        Some(verdict) => Ok(verdict),
        // A new subject accepts any schema that is valid.
        None => client
            .parse(&definition.clone().under(subject), Strictness::New)
            .map(|_| Verdict { is_compatible: true, messages: Vec::new() }),
    }
}
