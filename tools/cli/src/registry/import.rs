//! `ringlog schemas import`: copies another registry with its ids, so that existing records stay readable.
//!
//! The plan is the difference between the two registries. So it needs no state to resume, and finds conflicts before
//! any write.

use super::Registry;
use super::connection::setting_path;
use super::inventory::{self, Key, Stored, qualify};
use crate::client::read_file;
use crate::console::interrupt::Interrupt;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{Output, print_json, progress_mode};
use crate::progress::{Progress, ProgressMode, counted};
use clap::Args;
use client::text::escaped;
use registry_client::subject::context;
use registry_client::{Definition, escape};
use schemas::Strictness;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// How many conflicts an error lists.
const CONFLICTS_SHOWN: usize = 20;

#[derive(Clone, Debug, Args)]
pub(super) struct ImportArgs {
    /// The registry to copy. It is only read.
    #[arg(long, value_name = "URL")]
    from: String,
    /// A file with its credentials (basic.auth.user.info, bearer.auth.token, ssl.*). Those of the target are not sent to it.
    #[arg(long, value_name = "FILE")]
    from_config: Option<PathBuf>,
    /// Print what would be done; change nothing.
    #[arg(long)]
    dry_run: bool,
}

/// One request to the target.
#[derive(Debug)]
pub(super) struct Step {
    summary: String,
    method: &'static str,
    path: String,
    body: Option<Value>,
}

pub(super) fn run(target: &Registry, args: &ImportArgs, output: Output, io: &mut Io<'_>) -> Outcome {
    let entries = args.from_config.as_deref().map(read_file).transpose()?.unwrap_or_default();
    let properties = entries.into_iter().map(|it| (it.key, it.value)).collect();
    let source = Registry::at(Some(args.from.clone()), properties, ProgressMode::None)?;

    let progress = Progress::begin(progress_mode(io), "comparing the registries".to_owned());
    let steps = plan(&source, target)?;
    if !args.dry_run && !steps.is_empty() {
        progress.set_message(format!("making {}", counted(steps.len() as u64, "change")));
        let interrupt = Interrupt::watch();
        apply(target, &steps, &|| interrupt.is_requested())?;
    }
    drop(progress);

    if !args.dry_run && mode(target)? == "IMPORT" {
        io.notice(
            "the registry was in IMPORT mode before, and still is; `ringlog schemas config --mode READWRITE` ends it",
        );
    }
    let changes: Vec<&str> = steps.iter().map(|it| it.summary.as_str()).collect();
    if output == Output::Json {
        return print_json(
            io,
            &json!({"schema": "ringlog.schemas.import/v1", "dry_run": args.dry_run, "changes": changes}),
        );
    }
    for change in &changes {
        writeln!(io.out, "{}", escaped(change))?;
    }
    let count = counted(changes.len() as u64, "change");
    Ok(writeln!(io.out, "{} {count}.", if args.dry_run { "Would make" } else { "Made" })?)
}

/// The requests that give the target all that the source has.
pub(super) fn plan(source: &Registry, target: &Registry) -> Result<Vec<Step>, Failure> {
    let of_source = |failure: Failure| Failure { message: format!("--from: {failure}"), ..failure };
    let wanted = source.run(inventory::read).map_err(of_source)?;
    let present = target.run(inventory::read)?;
    refuse_conflicts(source, &wanted, target, &present)?;

    let order = reference_order(&wanted)?;
    let missing = order.iter().filter(|key| !present.contains_key(*key));
    let mut steps: Vec<Step> = missing.map(|key| registration(key, &wanted[key])).collect();

    // A version cannot be deleted while a live one references it.
    for key in order.iter().rev() {
        if wanted[key].is_deleted && present.get(key).is_none_or(|it| !it.is_deleted) {
            let (subject, number) = key;
            if let Some(other) = target.run(|client| client.alias_target(subject))? {
                // If it is an alias at the source too, the version's real subject has a step of its own.
                if !registry_client::subject::has_same_name(&wanted[key].version.subject, subject) {
                    continue;
                }
                let (subject, other) = (escaped(subject), escaped(&other));
                let message = format!("nothing was imported, because {subject} is an alias of {other} here");
                let hint = format!("`ringlog schemas config {subject} --unset alias` removes the alias");
                return Err(Failure::failed(message).hint(hint));
            }
            let path = format!("/subjects/{}/versions/{number}", escape(subject));
            let summary = format!("soft-delete version {number} of {subject}");
            steps.push(Step { summary, method: "DELETE", path, body: None });
        }
    }

    // Configs come last, because deleting a subject's last version can remove its config.
    let scopes = wanted.keys().flat_map(|(subject, _)| [context(subject), subject.as_str()]);
    for scope in scopes.chain([""]).collect::<BTreeSet<&str>>() {
        let config = source.run(|client| inventory::config(client, scope)).map_err(of_source)?;
        if config.is_empty() {
            continue;
        }
        let current = target.run(|client| inventory::config(client, scope))?;
        if config.iter().any(|(name, value)| current.get(name) != Some(value)) {
            let (name, body) = (if scope.is_empty() { "the registry" } else { scope }, Value::Object(config));
            let summary = format!("configure {name} with {body}");
            steps.push(Step { summary, method: "PUT", path: setting_path("config", scope), body: Some(body) });
        }
    }
    Ok(steps)
}

fn registration((subject, number): &Key, stored: &Stored) -> Step {
    let id = stored.version.id;
    let mut body = stored.version.definition.to_json();
    body["id"] = json!(id);
    body["version"] = json!(number);
    for (name, value) in &stored.attributes {
        body[name.as_str()] = value.clone();
    }
    let summary = format!("register version {number} of {subject} with id {id}");
    Step { summary, method: "POST", path: format!("/subjects/{}/versions", escape(subject)), body: Some(body) }
}

fn refuse_conflicts(
    source: &Registry,
    wanted: &BTreeMap<Key, Stored>,
    target: &Registry,
    present: &BTreeMap<Key, Stored>,
) -> Outcome {
    let by_id: BTreeMap<(&str, i32), &Stored> =
        present.iter().map(|((subject, _), it)| ((context(subject), it.version.id), it)).collect();
    let mut conflicts = Vec::new();
    for (key, stored) in wanted {
        let ((subject, number), id) = (key, stored.version.id);
        let within = context(subject);
        if let Some(other) = present.get(key).map(|it| it.version.id).filter(|other| *other != id) {
            conflicts.push(format!("version {number} of {} has id {id} there, and id {other} here", escaped(subject)));
        } else if let Some(other) = by_id.get(&(within, id))
            && !is_same(within, (source, stored), (target, *other))?
        {
            let (subject, other) = (escaped(subject), escaped(&other.version.subject));
            conflicts.push(format!("id {id} is a schema of {subject} there, and a different one of {other} here"));
        }
    }
    if conflicts.is_empty() {
        return Ok(());
    }

    let count = counted(conflicts.len() as u64, "conflict");
    conflicts.truncate(CONFLICTS_SHOWN);
    let message = format!("nothing was imported, because of {count}:\n  {}", conflicts.join("\n  "));
    Err(Failure::failed(message)
        .hint("records name their schema by id, so import into a registry that has not used these ids"))
}

/// Registries print the same schema differently, so texts that differ are compared in their normalized form.
fn is_same(within: &str, one: (&Registry, &Stored), other: (&Registry, &Stored)) -> Result<bool, Failure> {
    let qualified = |stored: &Stored| {
        let mut definition = stored.version.definition.clone();
        definition.references.iter_mut().for_each(|it| it.subject = qualify(within, &it.subject));
        definition
    };
    let (left, right) = (qualified(one.1), qualified(other.1));
    if left.format != right.format || left.references != right.references || one.1.attributes != other.1.attributes {
        return Ok(false);
    }
    let normalized = |registry: &Registry, definition: &Definition| {
        registry.run(|client| client.parse(definition, Strictness::Stored)).map(|(schema, _)| schema.normalized())
    };
    Ok(left.text == right.text || normalized(one.0, &left)? == normalized(other.0, &right)?)
}

/// Every version, after those that it references and after the earlier ones of its subject.
fn reference_order(versions: &BTreeMap<Key, Stored>) -> Result<Vec<Key>, Failure> {
    let mut pending: BTreeSet<Key> = versions.keys().cloned().collect();
    let mut order = Vec::new();
    while let Some((subject, number)) = pending.first().cloned() {
        let before = order.len();
        let mut blocked_subject = None;
        for key in pending.clone() {
            let references = &versions[&key].version.definition.references;
            let waits =
                references.iter().any(|it| pending.contains(&(qualify(context(&key.0), &it.subject), it.version)));
            if waits || blocked_subject.as_ref() == Some(&key.0) {
                blocked_subject = Some(key.0);
            } else {
                pending.remove(&key);
                order.push(key);
            }
        }
        if order.len() == before {
            let message = format!("the references of version {number} of {} lead to a cycle", escaped(subject));
            return Err(Failure::failed(message).hint("nothing was imported"));
        }
    }
    Ok(order)
}

/// Sends the requests in `IMPORT` mode, which also keeps clients from taking the ids. Then it restores the mode,
/// whatever happened.
pub(super) fn apply(target: &Registry, steps: &[Step], is_interrupted: &dyn Fn() -> bool) -> Outcome {
    let previous = mode(target)?;
    let set_mode = |mode: &str| {
        target.run(|client| client.call("PUT", "/mode?force=true", Some(&json!({"mode": mode})))).map(drop)
    };
    let send = |step: &Step| -> Outcome {
        if is_interrupted() {
            return Err(Failure::failed("interrupted"));
        }
        let sent = target.run(|client| client.call(step.method, &step.path, step.body.as_ref())).map(drop);
        sent.map_err(|failure| Failure { message: format!("cannot {}: {failure}", escaped(&step.summary)), ..failure })
    };

    let outcome = set_mode("IMPORT").and_then(|()| {
        steps.iter().try_for_each(send).map_err(|failure| failure.hint("the same command resumes the import"))
    });
    // Even a failed request for IMPORT mode may have taken effect.
    if mode(target).is_ok_and(|current| current == previous) {
        return outcome;
    }
    match set_mode(&previous) {
        Ok(()) => outcome,
        Err(failure) => Err(outcome.err().unwrap_or(failure).hint(format!(
            "the registry may still be in IMPORT mode; `ringlog schemas config --mode {previous}` restores it"
        ))),
    }
}

fn mode(registry: &Registry) -> Result<String, Failure> {
    let response = registry.run(|client| client.call("GET", "/mode", None))?;
    Ok(response["mode"].as_str().unwrap_or("READWRITE").to_owned())
}
