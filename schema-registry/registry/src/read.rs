//! The responses of the routes that change nothing. Lists leave out what the caller may not read.
//!
//! A lookup by id with an unqualified `subject` prefers a context in which that subject has the id, the default one
//! first.

use crate::candidate::Candidate;
use crate::decide::settings;
use crate::error::{Code, Error, Result};
use crate::json::{self, Json, number, object, string};
use crate::list;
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
        Read::Subjects => list::subjects(view),
        Read::Contexts => names(view, listed(view).map(Version::context).chain([DEFAULT_CONTEXT])),
        Read::Schemas => return list::schemas(view),

        Read::Schema(id, shape) => return schema(view, *id, &context_of(view, *id), *shape),
        Read::SubjectsOf(id) => names(view, uses(view, *id)?.into_iter().map(|it| &*it.subject)),
        Read::VersionsOf(id) => {
            let pair = |it: &Version| object([("subject", string(&it.subject)), ("version", number(it.number))]);
            list(view, uses(view, *id)?.into_iter().map(pair))
        }
        Read::IdsOf(guid) => {
            first_readable(view, *guid, DEFAULT_CONTEXT)?;
            let readable = holders(view, *guid, DEFAULT_CONTEXT).filter(|it| view.may_read_version(it));
            let ids = BTreeSet::from_iter(readable.map(|it| (it.context(), it.id))).into_iter();
            list(view, ids.map(|(context, id)| object([("context", string(context)), ("id", number(id))])))
        }

        Read::Versions(name) => list::versions(view, &readable(name)?)?,
        Read::Version(name, selector, shape) => {
            let version = view.version(&view.subject_of_version(name, *selector)?, *selector)?;
            match shape {
                Shape::Object => view.describe(version)?,
                Shape::Text => return view.text(version),
            }
        }
        Read::ReferencedBy(name, selector) => {
            // A soft-deleted version can still have referrers, which prevent its hard delete.
            let subject = view.subject_of_version(name, *selector)?;
            let stored = match selector {
                Selector::Number(number) => view.state.version(&subject, *number),
                Selector::Latest => None,
            };
            let version = stored.map_or_else(|| view.version(&subject, *selector), |it| Ok(&**it))?;
            let referrers = view.state.referrers(version).iter();
            let ids = referrers.filter(|it| view.shows(it) && view.may_read(&it.subject)).map(|it| it.id);
            list(view, BTreeSet::from_iter(ids).into_iter().map(number))
        }
        Read::LatestWithMetadata(name) => {
            let wanted = || view.query.all("key").zip(view.query.all("value"));
            let matches = |it: &&Version| wanted().all(|(key, value)| it.content.property(key) == Some(value));
            let found = view.versions(&readable(name)?)?.into_iter().rfind(matches);
            view.describe(found.ok_or_else(|| Code::SchemaNotFound.with("Schema not found"))?)?
        }

        Read::Lookup(name, content) => {
            let subject = view.state.resolve(name);
            let versions = view.readable_versions(&subject)?;
            let found = Candidate::new(view, &subject, content.clone())?.look_up(&versions);
            if found.is_none() {
                // The schema may be in a version that the caller may not read.
                view.authorize(Action::Read, &subject)?;
            }
            view.describe(found.ok_or_else(|| Code::SchemaNotFound.with("Schema not found"))?)?
        }
        Read::Check(name, selector, content) => match check(view, &readable(name)?, *selector, content) {
            Err(Error { code: Code::InvalidSchema, message }) if view.query.flag("verbose") => {
                object([("is_compatible", Json::Bool(false)), ("messages", Json::Array(vec![Json::String(message)]))])
            }
            verdict => verdict?,
        },
        Read::Setting(kind, scope) => settings::show(view, *kind, scope)?,
    };
    Ok(json.to_string())
}

/// The response to a lookup that has missed in the default context, if a subject of that name has the schema in another one.
///
/// The state must be caught up: a version that was just registered in the default context takes precedence.
pub(crate) fn look_up_in_other_contexts(view: &View<'_>, name: &str, content: &Content) -> Option<Result<String>> {
    let name = view.state.resolve(name);
    if subject::context(&name) != DEFAULT_CONTEXT {
        return None;
    }
    view.state.mark.highest.keys().filter(|it| it.as_str() != DEFAULT_CONTEXT).find_map(|context| {
        let subject = subject::qualify(context, &name);
        let versions = view.readable_versions(&subject).ok()?;
        // Its references may not resolve in this context.
        let found = Candidate::new(view, &subject, content.clone()).ok()?.look_up(&versions)?;
        Some(view.describe(found).map(|it| it.to_string()))
    })
}

/// The response that names the cluster. The registry's own id is the default of Confluent's.
pub(crate) fn cluster_id(id: Option<String>) -> Result<String> {
    let id = id.ok_or_else(|| Code::Store.with("The broker has not loaded the cluster's metadata yet. Try again."))?;
    let clusters = object([("kafka-cluster", string(&id)), ("schema-registry-cluster", string("schema-registry"))]);
    let scope = object([("path", Json::Array(Vec::new())), ("clusters", clusters)]);
    Ok(object([("scope", scope), ("id", string(""))]).to_string())
}

/// The response for an id in this context. There it never changes its meaning, so a success is right even from an old state.
pub(crate) fn schema(view: &View<'_>, id: SchemaId, context: &str, shape: Shape) -> Result<String> {
    let version = first_readable(view, id, context)?;
    if let Shape::Text = shape {
        return view.text(version);
    }
    let mut members = view.schema(version)?;
    if let SchemaId::Id(_) = id {
        // Java's client resolves the references in the context of this subject.
        let requested = requested_subject(view);
        let named =
            holders(view, id, context).filter(|it| subject::split(&it.subject).1 == subject::split(&requested).1);
        let named = named.filter(|it| view.may_read_version(it)).max_by_key(|it| (!it.is_deleted, it.number));
        let named = named.unwrap_or(version);
        members.extend(json::members([("subject", string(&named.subject)), ("version", number(named.number))]));
        let highest = view.state.mark.highest.get(context).filter(|_| view.query.flag("fetchMaxId"));
        members.extend(highest.map(|it| ("maxId".to_owned(), number(*it))));
    }
    Ok(Json::Object(members).to_string())
}

/// The requested context, if it has the id, and under the requested subject if one is named. Only then does a lookup need no catch-up:
/// otherwise a newer state may have a better match in another context.
pub(crate) fn known_context(view: &View<'_>, id: SchemaId) -> Option<String> {
    let requested = requested_subject(view);
    let (context, name) = subject::split(&requested);
    let is_match = |version: &Version| {
        name.is_empty() || matches!(id, SchemaId::Guid(_)) || subject::split(&version.subject).1 == name
    };
    let is_known = holders(view, id, context).any(is_match) && !view.query.flag("fetchMaxId");
    is_known.then(|| context_of(view, id)).filter(|it| it == context)
}

/// The parameter `subject` as it is spelled, or else its target if it is an alias.
fn requested_subject(view: &View<'_>) -> String {
    let name = view.query.text("subject").unwrap_or_default();
    let stored = subject::qualify(DEFAULT_CONTEXT, name);
    let target = view.state.resolve(&stored);
    if target == stored || subject::split(&stored).1.is_empty() { name.to_owned() } else { target }
}

/// The requested context, unless only another one has the id under a subject of the requested name.
///
/// Every context counts from 1, so the requested one often has the same id for an unrelated subject.
fn context_of(view: &View<'_>, id: SchemaId) -> String {
    let name = requested_subject(view);
    let all = match id {
        SchemaId::Id(number) if !name.is_empty() => view.state.with_id(number),
        _ => &[],
    };
    let exact = all.iter().find(|it| *it.subject == *name);
    let holder = exact.or_else(|| all.iter().find(|it| subject::split(&it.subject).1 == name));
    holder.map_or(subject::context(&name), |it| it.context()).to_owned()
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
    let direct = holders(view, id, context).find(|it| view.may_read(&it.subject));
    direct.or_else(|| holders(view, id, context).find(|it| view.may_read_version(it))).ok_or_else(|| {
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
    let context = &context_of(view, id);
    first_readable(view, id, context)?;
    Ok(holders(view, id, context).filter(|it| view.shows(it) && view.may_read_version(it)).collect())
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
