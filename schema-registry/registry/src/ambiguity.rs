//! Verdicts on schemas whose references, transitively, give one name to different schemas.
//!
//! Parsing takes the first that it reaches, as Confluent does, but a client may take another. So a change must also be compatible in
//! each *reading*: the schema with one of those targets put first.

use crate::json::Json;
use crate::limits::READING_PAIRS_MAX;
use crate::record::{Content, Reference};
use crate::state::State;
use crate::subject;
use crate::view::View;
use schemas::{Incompatibility, Policy, Strictness};
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// The ambiguous names of a schema.
type Names<'a> = BTreeMap<&'a str, Uses<'a>>;

/// A schema's context and id.
type Target<'a> = (&'a str, i32);

/// The references that have one name.
#[derive(Default)]
struct Uses<'a> {
    /// Each target, with a reference to it that is valid in any context.
    targets: BTreeMap<Target<'a>, Reference>,
    /// Each target, after the name of a schema that references it. The root's name is empty.
    edges: BTreeSet<(&'a str, Target<'a>)>,
}

/// Why the reader cannot read the writer's data in some reading. The caller has compared the two as they parse.
pub(crate) fn incompatibility(
    view: &View<'_>,
    context: &str,
    reader: &Content,
    writer: &Content,
    policy: Policy,
) -> Option<Incompatibility> {
    let (read, written) = (ambiguous_names(view.state, context, reader), ambiguous_names(view.state, context, writer));
    let first = read.keys().chain(written.keys()).next()?;

    // If both use a name alike, a client gives it one meaning in both. In JSON Schema, each `$ref` can have its own.
    let is_aligned =
        reader.format != "JSON" || (reader.references == writer.references && refs(reader) == refs(writer));
    let is_kept =
        |name: &str| is_aligned && read.get(name).map(|it| &it.edges) == written.get(name).map(|it| &it.edges);
    let (kept, readers) = split_targets(&read, &is_kept);
    let (_, writers) = split_targets(&written, &is_kept);
    if kept.len() + (readers.len() + 1) * (writers.len() + 1) > READING_PAIRS_MAX {
        return Some(ambiguous(first, "there are too many combinations to compare"));
    }

    let mut pairs = Vec::from_iter(kept.iter().map(|it| (Some(it), Some(it))));
    for left in readers.iter().map(Some).chain([None]) {
        pairs.extend(writers.iter().map(Some).chain([None]).map(|right| (left, right)));
    }
    let parse = |content: &Content, preferred: Option<&Reference>| {
        let references = preferred.into_iter().chain(&content.references).cloned().collect();
        view.parser.parse(view.state, context, &Content { references, ..content.clone() }, Strictness::Stored)
    };
    pairs.into_iter().find_map(|(left, right)| {
        let Reference { name, subject, version } = left.or(right)?;
        let problem = match (parse(reader, left), parse(writer, right)) {
            (Ok(reader), Ok(writer)) => view.parser.compare(&reader, &writer, policy).into_iter().next()?.problem,
            // The change has not caused this.
            (Err(_), Err(_)) if is_kept(name) => return None,
            // A program has one file of each name, so no client has a reading that does not link.
            _ if reader.format == "PROTOBUF" => return None,
            (Err(error), _) | (_, Err(error)) => error.message,
        };
        let subject = subject::qualify(subject::DEFAULT_CONTEXT, subject);
        Some(ambiguous(name, &format!("with version {version} of subject '{subject}', {problem}")))
    })
}

fn ambiguous(name: &str, problem: &str) -> Incompatibility {
    Incompatibility {
        kind: "AMBIGUOUS_REFERENCE",
        path: "/".to_owned(),
        problem: format!("the references give the name '{name}' to different schemas, and {problem}"),
        remedy: "reference one version under each name, or set the subject's compatibility to NONE for this change"
            .to_owned(),
    }
}

/// Unlike a parse, this also follows the references whose name is taken.
fn ambiguous_names<'a>(state: &'a State, context: &'a str, content: &'a Content) -> Names<'a> {
    let (mut names, mut seen) = (Names::new(), HashSet::new());
    let mut pending = vec![("", context, &content.references)];
    while let Some((referrer, context, references)) = pending.pop() {
        for Reference { name, subject, version } in references {
            let Some(found) = state.version(&subject::qualify(context, subject), *version) else { continue };
            let target = (found.context(), found.id);
            let uses = names.entry(name.as_str()).or_default();
            uses.edges.insert((referrer, target));
            if seen.insert((name.as_str(), target)) {
                let subject = format!(":{}:{}", found.context(), subject::split(&found.subject).1);
                uses.targets.insert(target, Reference { name: name.clone(), subject, version: *version });
                pending.push((name.as_str(), found.context(), &found.content.references));
            }
        }
    }
    names.retain(|_, uses| uses.targets.len() > 1);
    names
}

/// The targets of the names that are kept, and those of the others.
fn split_targets(names: &Names<'_>, is_kept: &dyn Fn(&str) -> bool) -> (Vec<Reference>, Vec<Reference>) {
    names.values().flat_map(|it| it.targets.values()).cloned().partition(|it| is_kept(&it.name))
}

/// A JSON Schema with nothing but each `$ref` in its place.
fn refs(content: &Content) -> Option<Json> {
    only_refs(&Json::parse(&content.text).ok()?)
}

fn only_refs(json: &Json) -> Option<Json> {
    let member = |name: String, value: &Json| {
        let is_ref = matches!(name.as_str(), "$ref" | "$dynamicRef") && value.as_str().is_some();
        Some((name, if is_ref { value.clone() } else { only_refs(value)? }))
    };
    let mut members: Vec<(String, Json)> = match json {
        Json::Object(members) => members.iter().filter_map(|(name, value)| member(name.clone(), value)).collect(),
        Json::Array(items) => {
            items.iter().enumerate().filter_map(|(index, it)| member(index.to_string(), it)).collect()
        }
        _ => return None,
    };
    members.sort_by(|left, right| left.0.cmp(&right.0));
    if members.is_empty() { None } else { Some(Json::Object(members)) }
}
