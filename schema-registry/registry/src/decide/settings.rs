//! Configs and modes. A scope is a subject, a context, or empty for the global setting.
//!
//! A context exists while it has subjects. Deleting an empty context removes its config and mode, and returns 200.

use super::{Decision, require_writable};
use crate::error::{Code, Error, Result};
use crate::json::{self, Json, Members, find, object, string};
use crate::record::{self, Kind, Record};
use crate::shape::Shape;
use crate::subject::{self, GLOBAL_SCOPE};
use crate::view::{Action, View};
use std::collections::BTreeSet;

const LEVEL: &str = "compatibilityLevel";
const LEVELS: &[&str] =
    &["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"];
const MODES: &[&str] = &["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];
const FLAGS: &[&str] = &["normalize", "validateFields", "validateNewSchemas", "validateRules"];
const TEXTS: &[&str] = &["alias", "aliasForDeks", "compatibilityGroup"];
const OBJECTS: &[&str] = &["defaultMetadata", "overrideMetadata", "defaultRuleSet", "overrideRuleSet"];

/// Which fields a response has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fields {
    /// Those that the scope sets itself. The level and the mode are always there, because clients require them.
    Own,
    Inherited,
}

/// The response to GET.
pub(crate) fn show(view: &View<'_>, kind: Kind, scope: &str) -> Result<Json> {
    if is_subject(scope) {
        view.authorize(Action::Read, scope)?;
    }
    if view.query.flag("defaultToGlobal") {
        return Ok(describe(view, kind, scope, Fields::Inherited));
    }
    if view.state.setting(kind, scope).is_none() && !has_default(scope) {
        return Err(not_set(kind, scope));
    }
    Ok(describe(view, kind, scope, Fields::Own))
}

/// Changes the fields that the body names. Null clears one.
pub(super) fn set(view: &View<'_>, kind: Kind, scope: &str, fields: &Members) -> Result<Decision> {
    authorize(view, scope)?;
    let changes = match kind {
        Kind::Config => config_changes(view, scope, fields)?,
        Kind::Mode if fields.iter().any(|(name, value)| name == "mode" && *value == Json::Null) => {
            let (records, summary) = (tombstones(view, kind, scope), format!("deleted {}", name(kind, scope)));
            return Ok(Decision { records, response: Json::Object(Vec::new()), summary });
        }
        Kind::Mode => mode_changes(view, scope, fields)?,
    };
    let summary = format!("set {} to {}", name(kind, scope), Json::Object(changes.clone()));

    let old = view.state.setting(kind, scope);
    let mut value = old.map(|it| it.value.clone()).unwrap_or_default();
    for (name, change) in changes {
        json::set(&mut value, &name, change);
    }
    value.retain(|(_, value)| *value != Json::Null);
    let shown = value.iter().filter(|(name, _)| name != "subject");
    let response = object(shown.map(|(name, it)| (if name == LEVEL { "compatibility" } else { name }, it.clone())));

    if kind == Kind::Config && find(&value, LEVEL).is_none() {
        // Karapace requires the field. It takes null as "inherit" in a subject's config, but not in the global one.
        let fallback = describe(view, kind, GLOBAL_SCOPE, Fields::Own).get(LEVEL).cloned();
        value.insert(0, (LEVEL.to_owned(), fallback.filter(|_| scope.is_empty()).unwrap_or(Json::Null)));
    }
    let key = old.and_then(|it| it.keys.last().cloned()).unwrap_or_else(|| record::setting_key(kind, scope));
    Ok(Decision { records: vec![(key, Some(record::bytes(&Json::Object(value))))], response, summary })
}

pub(super) fn unset(view: &View<'_>, kind: Kind, scope: &str) -> Result<Decision> {
    authorize(view, scope)?;
    if kind == Kind::Config {
        require_writable(view, scope)?;
    }
    let mut records = tombstones(view, kind, scope);
    let mut summary = format!("deleted {}", name(kind, scope));
    if kind == Kind::Mode && view.query.flag("recursive") && !is_subject(scope) {
        // The order is fixed, so that a repeated decision has the same records.
        let subjects = view.state.scopes(kind).filter(|it| is_subject(it) && subject::has_prefix(it, scope));
        for subject in BTreeSet::from_iter(subjects) {
            authorize(view, subject)?;
            records.extend(tombstones(view, kind, subject));
        }
        summary += " and the modes of its subjects";
    } else if records.is_empty() && !has_default(scope) {
        return Err(Error::subject_not_found(scope));
    }
    Ok(Decision { records, response: describe(view, kind, scope, Fields::Own), summary })
}

pub(super) fn tombstones(view: &View<'_>, kind: Kind, scope: &str) -> Vec<Record> {
    view.state.setting(kind, scope).into_iter().flat_map(|it| &it.keys).map(|key| (key.clone(), None)).collect()
}

fn describe(view: &View<'_>, kind: Kind, scope: &str, fields: Fields) -> Json {
    if kind == Kind::Mode {
        let own = view.state.setting(kind, scope).and_then(|it| find(&it.value, "mode")?.as_str());
        let mode = match own {
            _ if scope == GLOBAL_SCOPE => own.unwrap_or("READWRITE"),
            Some(own) if fields == Fields::Own => own,
            _ => view.state.mode(scope),
        };
        return object([("mode", string(mode))]);
    }

    let context = subject::qualify(subject::context(scope), "");
    let layers = [GLOBAL_SCOPE, "", context.as_str(), scope];
    let mut config = json::members([(LEVEL, string("BACKWARD"))]);
    for layer in layers.into_iter().filter(|it| scope != GLOBAL_SCOPE || *it == scope) {
        let is_shown = |name: &str| layer == scope || name == LEVEL || (fields == Fields::Inherited && name != "alias");
        for (name, value) in view.state.setting(kind, layer).into_iter().flat_map(|it| &it.value) {
            if name != "subject" && *value != Json::Null && is_shown(name) {
                json::set(&mut config, name, value.clone());
            }
        }
    }
    // Terraform sends an empty string for a field that is not set.
    config.retain(|(_, value)| value.as_str() != Some(""));
    Json::Object(config)
}

/// The fields under their stored names.
fn config_changes(view: &View<'_>, scope: &str, fields: &Members) -> Result<Members> {
    require_writable(view, scope)?;
    let mut changes = Vec::new();
    for (name, value) in fields {
        let name = name.as_str();
        let invalid = |expected: &str| Code::BadRequest.with(format!("`{name}` must be {expected}, or null."));
        let value = match (name, value) {
            ("compatibility" | "compatibilityPolicy", Json::Null) => Json::Null,
            ("compatibility" | LEVEL, _) if *value != Json::Null => {
                choice(value, LEVELS, Code::InvalidCompatibility, "compatibility level")?
            }
            ("compatibilityPolicy", _) => choice(value, &["STRICT", "LENIENT"], Code::InvalidCompatibility, "policy")?,
            ("alias", Json::String(alias)) if !alias.is_empty() => {
                view.authorize(Action::Read, &subject::checked(subject::context(scope), alias)?)?;
                value.clone()
            }
            (_, Json::Null | Json::Bool(_)) if FLAGS.contains(&name) => value.clone(),
            (_, Json::Null | Json::String(_)) if TEXTS.contains(&name) => value.clone(),
            (_, Json::Null) if OBJECTS.contains(&name) => Json::Null,
            (_, Json::Object(_)) if OBJECTS.contains(&name) => {
                Shape::of_setting(name).check(name, value).map_err(|why| Code::BadRequest.with(format!("{why}.")))?;
                value.clone()
            }
            _ if FLAGS.contains(&name) => {
                let flag = value.as_str().and_then(|it| it.to_ascii_lowercase().parse().ok());
                Json::Bool(flag.ok_or_else(|| invalid("true or false"))?)
            }
            _ if TEXTS.contains(&name) => return Err(invalid("a string")),
            _ if OBJECTS.contains(&name) => return Err(invalid("an object")),
            _ => continue,
        };
        json::set(&mut changes, if name == "compatibility" { LEVEL } else { name }, value);
    }
    if changes.is_empty() {
        let message = "Invalid compatibility level: the body has no `compatibility`, and no other valid setting.";
        return Err(Code::InvalidCompatibility.with(message));
    }
    Ok(changes)
}

fn mode_changes(view: &View<'_>, scope: &str, fields: &Members) -> Result<Members> {
    let mode = choice(find(fields, "mode").unwrap_or(&Json::Null), MODES, Code::InvalidMode, "mode")?;
    if mode.as_str() == Some("IMPORT") {
        // An import chooses ids, which all subjects of a context share.
        view.authorize_cluster()?;

        let covers = |it: &str| if is_subject(scope) { it == scope } else { subject::has_prefix(it, scope) };
        let is_used = view.state.all().any(|it| !it.is_deleted && covers(&it.subject));
        if is_used && view.state.mode(scope) != "IMPORT" && !view.query.flag("force") {
            return Err(
                Code::NotPermitted.with("Cannot import since found existing subjects. Add force=true to allow it.")
            );
        }
    }
    Ok(json::members([("mode", mode)]))
}

fn choice(value: &Json, choices: &[&str], code: Code, what: &str) -> Result<Json> {
    let chosen = choices.iter().find(|it| value.as_str().is_some_and(|text| text.eq_ignore_ascii_case(it)));
    chosen.map(|it| string(it)).ok_or_else(|| code.with(format!("Invalid {what}. Use one of {}.", choices.join(", "))))
}

fn authorize(view: &View<'_>, scope: &str) -> Result<()> {
    if is_subject(scope) { view.authorize(Action::Configure, scope) } else { view.authorize_cluster() }
}

/// Whether the scope has a setting even if none is stored.
fn has_default(scope: &str) -> bool {
    scope.is_empty() || scope == GLOBAL_SCOPE
}

fn is_subject(scope: &str) -> bool {
    !subject::split(scope).1.is_empty()
}

fn not_set(kind: Kind, scope: &str) -> Error {
    let (code, what) = match kind {
        Kind::Config => (Code::NoSubjectConfig, "compatibility"),
        Kind::Mode => (Code::NoSubjectMode, "mode"),
    };
    code.with(format!("Subject '{scope}' does not have subject-level {what} configured"))
}

fn name(kind: Kind, scope: &str) -> String {
    let kind = if kind == Kind::Config { "config" } else { "mode" };
    if scope.is_empty() { format!("the global {kind}") } else { format!("the {kind} of {scope:?}") }
}
