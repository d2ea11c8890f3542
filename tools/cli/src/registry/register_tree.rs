//! `ringlog schemas register-tree`, and `--include`: registers the files of a [`Tree`], each with references to the
//! versions that the earlier ones have.
//!
//! A file that its subject already has is only looked up, so a second run changes nothing, and resumes a failed one.

use super::Registry;
use super::definition::{ReferenceArg, parse_reference};
use super::tree::Tree;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{Output, print_json};
use crate::table::Table;
use clap::Args;
use registry_client::subject::referenced;
use registry_client::{Client, Definition, Error, Reference, escape};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::PathBuf;

#[derive(Clone, Debug, Args)]
pub(super) struct RegisterTreeArgs {
    /// The directories whose .proto and .avsc files are registered. They are include paths too.
    #[arg(required = true, value_name = "DIR")]
    directories: Vec<PathBuf>,
    /// A directory with further imports or Avro types, of which only the needed ones are registered; may be repeated.
    #[arg(short = 'I', long = "include", value_name = "DIR")]
    includes: Vec<PathBuf>,
    /// A type name or import path that has no file, and the subject that defines it; may be repeated.
    #[arg(long = "reference", value_name = "NAME=SUBJECT[:VERSION]", value_parser = parse_reference)]
    references: Vec<ReferenceArg>,
}

/// What happens to a file that its subject does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IfAbsent {
    Register,
    Report,
}

/// The result of [`apply`].
#[derive(Debug, Default)]
pub(super) struct Applied {
    pub(super) registered: Vec<Registered>,
    /// In the order in which they can be registered. Empty with [`IfAbsent::Register`].
    pub(super) absent: Vec<Absent>,
    /// The reference for each name, except those of `absent`.
    pub(super) by_name: BTreeMap<String, Reference>,
}

/// A file that is not a version of its subject.
#[derive(Debug)]
pub(super) struct Absent {
    pub(super) subject: String,
    pub(super) path: PathBuf,
    /// `None` if it references another absent file.
    pub(super) definition: Option<Definition>,
}

/// The version that a file is.
#[derive(Clone, Debug)]
pub(super) struct Registered {
    pub(super) subject: String,
    pub(super) version: i32,
    pub(super) id: i32,
    pub(super) is_new: bool,
}

impl Registered {
    pub(super) fn to_json(&self) -> Value {
        json!({"subject": self.subject, "version": self.version, "id": self.id, "new": self.is_new})
    }
}

pub(super) fn run(registry: &Registry, args: &RegisterTreeArgs, output: Output, io: &mut Io<'_>) -> Outcome {
    let includes = [args.includes.as_slice(), args.directories.as_slice()].concat();
    let mut tree = Tree::new(&includes, args.references.iter().map(|it| it.name.clone()).collect())?;
    for directory in &args.directories {
        tree.add_directory(directory)?;
    }
    let bound = args.references.iter().map(|it| it.resolve(registry, "")).collect::<Result<Vec<_>, _>>()?;
    let all = apply(registry, &tree, "", &bound, IfAbsent::Register)?.registered;

    if output == Output::Json {
        let versions: Vec<Value> = all.iter().map(Registered::to_json).collect();
        return print_json(io, &json!({"schema": "ringlog.schemas.register-tree/v1", "versions": versions}));
    }
    let mut table = Table::new(&["SUBJECT", "VERSION", "ID", "STATUS"]);
    for Registered { subject, version, id, is_new } in all {
        let status = if is_new { "registered" } else { "unchanged" };
        table.row(vec![subject, version.to_string(), id.to_string(), status.to_owned()]);
    }
    Ok(table.print(io.out)?)
}

/// Finds or registers the version of each file. The subjects are in the context of `referrer`.
pub(super) fn apply(
    registry: &Registry,
    tree: &Tree,
    referrer: &str,
    bound: &[Reference],
    if_absent: IfAbsent,
) -> Result<Applied, Failure> {
    let mut by_name: BTreeMap<String, Reference> = bound.iter().map(|it| (it.name.clone(), it.clone())).collect();
    let mut all: Vec<Registered> = Vec::new();
    let mut absent = Vec::new();
    for (source, names) in &tree.files {
        let subject = referenced(referrer, &source.name);
        let Some(references) = names.iter().map(|name| by_name.get(name).cloned()).collect::<Option<Vec<_>>>() else {
            absent.push(Absent { subject, path: source.path.clone(), definition: None });
            continue;
        };
        let definition = Definition { format: source.format, text: source.text.clone(), references };

        let explain = |failure: Failure| {
            let failure = failure.within(&source.path);
            if all.iter().any(|it| it.is_new) {
                return failure.hint("some files before it were registered; the same command resumes");
            }
            failure
        };
        let known = registry.run(|client| client.look_up_own(&subject, &definition)).map_err(explain)?;
        let (version, id) = match (&known, if_absent) {
            (Some(known), _) => (known.version, known.id),
            (None, IfAbsent::Register) => {
                registry.run(|client| register(client, &subject, &definition)).map_err(explain)?
            }
            (None, IfAbsent::Report) => {
                absent.push(Absent { subject, path: source.path.clone(), definition: Some(definition) });
                continue;
            }
        };

        let reference = Reference { name: source.name.clone(), subject: source.name.clone(), version };
        by_name.entry(source.name.clone()).or_insert(reference);
        all.push(Registered { subject, version, id, is_new: known.is_none() });
    }
    Ok(Applied { registered: all, absent, by_name })
}

/// Returns the version and the id.
fn register(client: &Client, subject: &str, definition: &Definition) -> Result<(i32, i32), Error> {
    let response =
        client.call("POST", &format!("/subjects/{}/versions", escape(subject)), Some(&definition.to_json()))?;
    let number = |key: &str| response[key].as_i64().and_then(|it| i32::try_from(it).ok()).filter(|it| *it > 0);
    match number("version").zip(number("id")) {
        Some(numbers) => Ok(numbers),
        // Older registries return only the id.
        None => client.look_up(subject, definition).map(|it| (it.version, it.id)),
    }
}
