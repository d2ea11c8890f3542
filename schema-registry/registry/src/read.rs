//! The responses of the routes that change nothing. Lists leave out what the caller may not read.
//!
//! A lookup by id with an unqualified `subject` prefers a context in which that subject has the id, the default one
//! first.

use crate::candidate::Candidate;
use crate::decide::settings;
use crate::error::{Code, Error, Result};
use crate::json::{Json, number, object, string};
use crate::record::{Content, Version};
use crate::request::{Read, Selector, Shape};
use crate::subject::{self, DEFAULT_CONTEXT};
use crate::view::{Action, View};
use schemas::wire::{SchemaId, format_guid};
use std::collections::BTreeSet;

/// The body of the response.
pub(crate) fn respond(view: &View<'_>, read: &Read) -> Result<String> {
    let readable = |name: &str| view.subject(Action::Read, name);
    let json = match read {
        Read::Subjects => names(view, listed(view).filter(|it| view.shows(it)).map(|it| &*it.subject)),
        Read::Contexts => names(view, listed(view).map(Version::context).chain([DEFAULT_CONTEXT])),
        Read::Schemas => {
            let is_latest = |it: &Version| view.state.latest(&it.subject).is_some_and(|last| last.number == it.number);
            let selected =
                listed(view).filter(|it| view.shows(it) && (!view.query.flag("latestOnly") || is_latest(it)));
            return crate::json::print_array(view.query.page(selected).map(|it| view.describe(it)));
        }

        Read::Schema(id, shape) => return schema(view, *id, context_of(view, *id), *shape),
        Read::SubjectsOf(id) => names(view, uses(view, *id)?.into_iter().map(|it| &*it.subject)),
        Read::VersionsOf(id) => {
            let pair = |it: &Version| object([("subject", string(&it.subject)), ("version", number(it.number))]);
            list(view, uses(view, *id)?.into_iter().map(pair))
        }
        Read::IdsOf(guid) => {
            first_readable(view, *guid, DEFAULT_CONTEXT)?;
            let readable = holders(view, *guid, DEFAULT_CONTEXT).filter(|it| view.may_read(&it.subject));
            let ids = BTreeSet::from_iter(readable.map(|it| (it.context(), it.id))).into_iter();
            list(view, ids.map(|(context, id)| object([("context", string(context)), ("id", number(id))])))
        }

        Read::Versions(name) => list(view, view.versions(&readable(name)?)?.into_iter().map(|it| number(it.number))),
        Read::Version(name, selector, Shape::Object) => view.describe(view.version(&readable(name)?, *selector)?)?,
        Read::Version(name, selector, Shape::Text) => return view.text(view.version(&readable(name)?, *selector)?),
        Read::ReferencedBy(name, selector) => {
            let referrers = view.state.referrers(view.version(&readable(name)?, *selector)?).iter();
            let ids = referrers.filter(|it| !it.is_deleted && view.may_read(&it.subject)).map(|it| it.id);
            list(view, BTreeSet::from_iter(ids).into_iter().map(number))
        }
        Read::LatestWithMetadata(name) => {
            let wanted = || view.query.all("key").zip(view.query.all("value"));
            let matches = |it: &&Version| wanted().all(|(key, value)| it.content.property(key) == Some(value));
            let found = view.versions(&readable(name)?)?.into_iter().rfind(matches);
            view.describe(found.ok_or_else(|| Code::SchemaNotFound.with("Schema not found"))?)?
        }

        Read::Lookup(name, content) => {
            let subject = readable(name)?;
            let versions = view.versions(&subject)?;
            let found = Candidate::new(view, &subject, content.clone())?.find(&versions);
            view.describe(found.ok_or_else(|| Code::SchemaNotFound.with("Schema not found"))?)?
        }
        Read::Check(name, selector, content) => check(view, &readable(name)?, *selector, content)?,
        Read::Setting(kind, scope) => settings::show(view, *kind, scope)?,
    };
    Ok(json.to_string())
}

/// The response for an id in this context. There it never changes its meaning, so a success is right even from an old state.
pub(crate) fn schema(view: &View<'_>, id: SchemaId, context: &str, shape: Shape) -> Result<String> {
    let version = first_readable(view, id, context)?;
    match shape {
        Shape::Object => Ok(Json::Object(view.schema(version)?).to_string()),
        Shape::Text => view.text(version),
    }
}

/// The requested context, if it has the id, and under the requested subject if one is named. Only then does a lookup need no catch-up:
/// otherwise a newer state may have a better match in another context.
pub(crate) fn known_context<'a>(view: &View<'a>, id: SchemaId) -> Option<&'a str> {
    let requested = requested_context(view);
    let name = subject::split(view.query.text("subject").unwrap_or_default()).1;
    let is_match = |version: &Version| {
        name.is_empty() || matches!(id, SchemaId::Guid(_)) || subject::split(&version.subject).1 == name
    };
    (holders(view, id, requested).any(is_match) && context_of(view, id) == requested).then_some(requested)
}

/// The context that the parameter `subject` names.
fn requested_context<'a>(view: &View<'a>) -> &'a str {
    subject::context(view.query.text("subject").unwrap_or_default())
}

/// The requested context, unless only another one has the id under a subject of the requested name.
///
/// Every context counts from 1, so the requested one often has the same id for an unrelated subject.
fn context_of<'a>(view: &View<'a>, id: SchemaId) -> &'a str {
    let (requested, name) = (requested_context(view), view.query.text("subject"));
    let (SchemaId::Id(number), Some(name)) = (id, name) else { return requested };
    let all = view.state.with_id(number);
    if all.iter().any(|it| &*it.subject == name) {
        return requested;
    }
    all.iter().find(|it| subject::split(&it.subject).1 == name).map_or(requested, |it| it.context())
}

/// The versions that have this id. A GUID is the same in every context.
fn holders<'a>(view: &View<'a>, id: SchemaId, context: &str) -> impl Iterator<Item = &'a Version> {
    let (all, context) = match id {
        SchemaId::Id(id) => (view.state.with_id(id), Some(context)),
        SchemaId::Guid(guid) => (view.state.with_guid(guid), None),
    };
    all.iter().map(|it| &**it).filter(move |it| context.is_none_or(|context| it.context() == context))
}

fn first_readable<'a>(view: &View<'a>, id: SchemaId, context: &str) -> Result<&'a Version> {
    holders(view, id, context).find(|it| view.may_read(&it.subject)).ok_or_else(|| {
        let name = match id {
            SchemaId::Id(id) => id.to_string(),
            SchemaId::Guid(guid) => format_guid(guid),
        };
        match holders(view, id, context).next() {
            Some(_) => {
                Code::Forbidden.with(format!("Schema {name} needs DESCRIBE on the topic of one of its subjects."))
            }
            None => Code::SchemaNotFound.with(format!("Schema {name} not found")),
        }
    })
}

fn uses<'a>(view: &View<'a>, id: SchemaId) -> Result<Vec<&'a Version>> {
    let context = context_of(view, id);
    first_readable(view, id, context)?;
    Ok(holders(view, id, context).filter(|it| view.shows(it) && view.may_read(&it.subject)).collect())
}

/// The versions of the readable subjects that `subjectPrefix` selects.
fn listed<'a>(view: &View<'a>) -> impl Iterator<Item = &'a Version> {
    let prefix = view.query.text("subjectPrefix").unwrap_or(":*:");
    let subjects = view.state.subjects.iter();
    let selected = subjects.filter(move |(name, _)| subject::has_prefix(name, prefix) && view.may_read(name));
    selected.flat_map(|(_, versions)| versions.values()).map(|it| &**it)
}

fn check(view: &View<'_>, subject: &str, selector: Option<Selector>, content: &Content) -> Result<Json> {
    let candidate = Candidate::new(view, subject, content.clone())?;
    let versions = match selector {
        None => candidate.predecessors(),
        // Any schema can be a subject's first.
        Some(Selector::Latest) => Vec::from_iter(view.state.latest(subject).map(|it| &**it)),
        Some(Selector::Number(number)) => {
            let version = view.state.version(subject, number).filter(|it| !it.is_deleted);
            vec![&**version.ok_or_else(|| Error::version_not_found(number))?]
        }
    };
    if candidate.find(&versions).is_none() {
        candidate.validate()?;
    }

    let problems = candidate.problems(&versions)?;
    let verdict = ("is_compatible", Json::Bool(problems.is_empty()));
    let messages = ("messages", Json::Array(problems.into_iter().map(Json::String).collect()));
    Ok(object([verdict].into_iter().chain(view.query.flag("verbose").then_some(messages))))
}

fn list(view: &View<'_>, items: impl Iterator<Item = Json>) -> Json {
    Json::Array(view.query.page(items).collect())
}

/// A sorted list without duplicates.
fn names<'a>(view: &View<'_>, names: impl Iterator<Item = &'a str>) -> Json {
    list(view, BTreeSet::from_iter(names).into_iter().map(string))
}
