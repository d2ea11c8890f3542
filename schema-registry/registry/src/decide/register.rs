//! Registering a schema: its metadata, its version and its id.

use super::{Decision, require_writable};
use crate::candidate::Candidate;
use crate::error::{Code, Error, Result};
use crate::json::Json;
use crate::record::{Content, Kind, Version};
use crate::request::{Selector, Submission};
use crate::shape::Shape;
use crate::view::View;
use crate::{subject, version_property};
use std::collections::{BTreeMap, HashMap};

pub(super) fn decide(view: &View<'_>, subject: &str, submission: &Submission) -> Result<Decision> {
    let (state, (context, name)) = (view.state, subject::split(subject));
    if name.is_empty() {
        return Err(Code::InvalidSubject.with("The subject is empty."));
    }
    let is_reserved = ["__GLOBAL", "__EMPTY"].contains(&name) || subject.starts_with(subject::GLOBAL_SCOPE);
    if is_reserved && state.versions(subject).next().is_none() {
        return Err(Code::InvalidSubject.with(format!("The name '{subject}' is reserved. Choose another one.")));
    }
    let is_import = state.mode(subject) == "IMPORT";
    let mut candidate = Candidate::new(view, subject, completed(view, subject, &submission.content, is_import))?;

    // Serializers register at every start, so this succeeds in every mode.
    let is_requested = |it: &Version| {
        submission.id.is_none_or(|id| id == it.id)
            && submission.version.is_none_or(|selector| match selector {
                Selector::Number(number) => number == it.number,
                Selector::Latest => state.latest(subject).is_some_and(|latest| latest.number == it.number),
            })
    };
    let live = Vec::from_iter(state.versions(subject).map(|it| &**it).filter(|it| !it.is_deleted && is_requested(it)));
    if let Some(existing) = candidate.find(&live) {
        return Ok(Decision { records: Vec::new(), response: view.describe(existing)?, summary: String::new() });
    }

    require_writable(view, subject)?;
    state.mark.require_room(context)?;
    let next = state.versions(subject).next_back().map_or(Some(1), |it| it.number.checked_add(1));
    let number = match submission.version {
        Some(Selector::Number(number)) => number,
        Some(Selector::Latest) | None => next.ok_or_else(|| Code::NotPermitted.with("No version number is left."))?,
    };
    let version = match (is_import, submission.id) {
        (true, Some(id)) => imported(view, &candidate, candidate.new_version(number, id))?,
        (true, None) => {
            let message =
                format!("Subject '{subject}' is in IMPORT mode. Send an `id`, or set READWRITE with PUT /mode.");
            return Err(Code::NotPermitted.with(message));
        }
        (false, Some(_)) => {
            let message =
                format!("Subject '{subject}' is not in import mode. Omit `id`, or set IMPORT with PUT /mode.");
            return Err(Code::NotPermitted.with(message));
        }
        (false, None) if Some(number) != next => {
            return Err(Error::invalid_schema(format!("version {number} is not the subject's next version")));
        }
        (false, None) => {
            inherit(view, subject, &mut candidate.content);
            if submission.version.is_some() || version_property::is_set(&candidate.content) {
                version_property::set(&mut candidate.content, number);
            }
            candidate.validate()?;
            require_compatible(view, subject, &candidate)?;

            candidate.to_version(number)?
        }
    };

    let summary = format!("registered version {number} of subject {subject:?} with id {}", version.id);
    Ok(Decision { records: vec![version.record()], response: view.describe(&version)?, summary })
}

/// The submitted content. Metadata or rules without a schema apply to the latest one.
fn completed(view: &View<'_>, subject: &str, submitted: &Content, is_import: bool) -> Content {
    let mut content = submitted.clone();
    let has_attributes = content.metadata.is_some() || content.rule_set.is_some();
    if let Some(latest) = view.state.latest(subject).filter(|_| content.text.is_empty() && has_attributes) {
        content = Content { metadata: content.metadata, rule_set: content.rule_set, ..Content::clone(&latest.content) };
    }
    if !is_import {
        content.metadata = content.metadata.and_then(|own| configured(view, subject, "Metadata", Some(own)));
        content.rule_set = content.rule_set.and_then(|own| configured(view, subject, "RuleSet", Some(own)));
    }
    content
}

/// A new version without metadata or rules takes those of the latest one.
fn inherit(view: &View<'_>, subject: &str, content: &mut Content) {
    let latest = view.state.latest(subject).map(|it| &it.content);
    let inherited = |field: &str, stored: Option<&Json>| configured(view, subject, field, well_formed(field, stored));
    if content.metadata.is_none() {
        content.metadata = inherited("Metadata", latest.and_then(|it| it.metadata.as_ref()));
    }
    if content.rule_set.is_none() {
        content.rule_set = inherited("RuleSet", latest.and_then(|it| it.rule_set.as_ref()));
    }
}

/// Puts a schema's own metadata or rules between the configured default and override.
fn configured(view: &View<'_>, subject: &str, field: &str, own: Option<Json>) -> Option<Json> {
    let layer =
        |prefix: &str| well_formed(field, view.state.inherited(Kind::Config, subject, &format!("{prefix}{field}")));
    [layer("default"), own, layer("override")].into_iter().flatten().reduce(merge)
}

/// Release 0.4 stored metadata and rules of any shape. A malformed value is not passed on, since clients cannot read it.
fn well_formed(field: &str, stored: Option<&Json>) -> Option<Json> {
    stored.filter(|it| Shape::of_setting(field).check(field, it).is_ok()).cloned()
}

/// Merges objects by member, and lists by the `name` of a rule or by value. `upper` wins.
fn merge(lower: Json, upper: Json) -> Json {
    match (lower, upper) {
        (Json::Object(lower), Json::Object(upper)) => {
            let mut merged = BTreeMap::from_iter(lower);
            for (name, value) in upper {
                let below = merged.remove(&name).unwrap_or(Json::Null);
                merged.insert(name, merge(below, value));
            }
            Json::Object(merged.into_iter().collect())
        }
        (Json::Array(lower), Json::Array(upper)) => {
            let (mut merged, mut positions) = (Vec::new(), HashMap::new());
            for item in lower.into_iter().chain(upper) {
                let position = *positions.entry(item.get("name").unwrap_or(&item).clone()).or_insert(merged.len());
                if position == merged.len() {
                    merged.push(item);
                } else {
                    merged[position] = item;
                }
            }
            Json::Array(merged)
        }
        (lower, Json::Null) => lower,
        (_, upper) => upper,
    }
}

fn require_compatible(view: &View<'_>, subject: &str, candidate: &Candidate<'_>) -> Result<()> {
    let problems = candidate.problems(&candidate.predecessors())?;
    if problems.is_empty() {
        return Ok(());
    }
    Err(Code::Incompatible.with(format!(
        "Schema being registered is incompatible with an earlier schema for subject \"{subject}\" at level {}: {}",
        view.state.level(subject),
        problems.join(". ")
    )))
}

/// An import chooses the id and the version, but cannot change what either stands for.
fn imported(view: &View<'_>, candidate: &Candidate<'_>, new: Version) -> Result<Version> {
    let (id, number) = (new.id, new.number);
    let same_id = view.state.with_id(id).iter().find(|it| it.context() == new.context());
    if same_id.is_some_and(|it| !candidate.is_same(it)) {
        let message = format!("Id {id} already belongs to another schema. Import into an empty context instead.");
        return Err(Code::NotPermitted.with(message));
    }
    if view.state.version(&new.subject, number).is_some_and(|it| it.id != id) {
        let message = format!("Version {number} already has another id. Delete it permanently first.");
        return Err(Code::NotPermitted.with(message));
    }
    Ok(match same_id {
        Some(known) => known.copy_to(&new.subject, number),
        None => new,
    })
}
