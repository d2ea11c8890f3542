//! Configs and modes. A scope is a subject, a context, or empty for the global setting.
//!
//! A context exists while it has subjects. Deleting an empty context removes its config and mode, and returns 200.

use super::{Decision, require_writable};
use crate::error::{Code, Error, Result};
use crate::json::{self, Json, Members, find, object, string};
use crate::record::{self, Kind, Record};
use crate::subject;
use crate::view::{Action, View};

const LEVEL: &str = "compatibilityLevel";
const LEVELS: &[&str] =
    &["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"];
const MODES: &[&str] = &["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];

/// The response to GET.
pub(crate) fn show(view: &View<'_>, kind: Kind, scope: &str) -> Result<Json> {
    if is_subject(scope) {
        view.authorize(Action::Read, scope)?;
    }
    if view.state.setting(kind, scope).is_none() && !scope.is_empty() && !view.query.flag("defaultToGlobal") {
        return Err(not_set(kind, scope));
    }
    Ok(effective(view, kind, scope))
}

pub(super) fn set(view: &View<'_>, kind: Kind, scope: &str, fields: &Members) -> Result<Decision> {
    authorize(view, scope)?;
    let changes = match kind {
        Kind::Config => config_changes(view, scope, fields)?,
        Kind::Mode => mode_changes(view, scope, fields)?,
    };

    let old = view.state.setting(kind, scope);
    let mut value = old.map(|it| it.value.clone()).unwrap_or_default();
    if kind == Kind::Config && !value.iter().any(|(name, _)| name == LEVEL) {
        // Karapace requires the field. It takes null as "inherit" in a subject's config, but not in the global one.
        json::set(&mut value, LEVEL, if scope.is_empty() { string(view.state.level("")) } else { Json::Null });
    }
    for (name, change) in &changes {
        json::set(&mut value, if name == "compatibility" { LEVEL } else { name.as_str() }, change.clone());
    }

    let key = old.and_then(|it| it.keys.last().cloned()).unwrap_or_else(|| record::setting_key(kind, scope));
    let response = Json::Object(changes);
    let summary = format!("set {} to {response}", name(kind, scope));
    Ok(Decision { records: vec![(key, Some(record::bytes(&Json::Object(value))))], response, summary })
}

pub(super) fn unset(view: &View<'_>, kind: Kind, scope: &str) -> Result<Decision> {
    authorize(view, scope)?;
    if kind == Kind::Config {
        require_writable(view, scope)?;
    }
    let records = tombstones(view, kind, scope);
    if records.is_empty() && !scope.is_empty() {
        return Err(Error::subject_not_found(scope));
    }
    Ok(Decision { records, response: effective(view, kind, scope), summary: format!("deleted {}", name(kind, scope)) })
}

pub(super) fn tombstones(view: &View<'_>, kind: Kind, scope: &str) -> Vec<Record> {
    view.state.setting(kind, scope).into_iter().flat_map(|it| &it.keys).map(|key| (key.clone(), None)).collect()
}

fn effective(view: &View<'_>, kind: Kind, scope: &str) -> Json {
    if kind == Kind::Mode {
        return object([("mode", string(view.state.mode(scope)))]);
    }
    let context = subject::qualify(subject::context(scope), "");
    let mut config = json::members([(LEVEL, string(view.state.level(scope)))]);
    for setting in
        [subject::GLOBAL_SCOPE, "", context.as_str(), scope].into_iter().filter_map(|it| view.state.setting(kind, it))
    {
        for (name, value) in setting.value.iter().filter(|(name, value)| name != "subject" && *value != Json::Null) {
            json::set(&mut config, name, value.clone());
        }
    }
    Json::Object(config)
}

fn config_changes(view: &View<'_>, scope: &str, fields: &Members) -> Result<Members> {
    require_writable(view, scope)?;
    let mut changes = Vec::new();
    for (name, value) in fields.iter().filter(|(_, value)| *value != Json::Null) {
        let (name, value) = match (name.as_str(), value) {
            ("compatibility" | LEVEL, _) => {
                ("compatibility", choice(value, LEVELS, Code::InvalidCompatibility, "compatibility level")?)
            }
            ("compatibilityPolicy", _) => {
                (name.as_str(), choice(value, &["STRICT", "LENIENT"], Code::InvalidCompatibility, "policy")?)
            }
            ("alias", Json::String(alias)) => {
                if !alias.is_empty() {
                    view.authorize(Action::Read, &subject::checked(subject::context(scope), alias)?)?;
                }
                ("alias", value.clone())
            }
            ("normalize" | "validateFields" | "validateNewSchemas" | "validateRules", Json::Bool(_))
            | ("compatibilityGroup", Json::String(_))
            | ("defaultMetadata" | "overrideMetadata" | "defaultRuleSet" | "overrideRuleSet", Json::Object(_)) => {
                (name.as_str(), value.clone())
            }
            _ => continue,
        };
        json::set(&mut changes, name, value);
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
