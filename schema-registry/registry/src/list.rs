//! The lists of subjects, versions and schemas, with their filters. A list has only subjects that the caller may read in full.

use crate::error::{Error, Result};
use crate::json::{Json, number, print_array, string};
use crate::record::{Kind, Version};
use crate::subject;
use crate::view::View;
use std::collections::{BTreeMap, BTreeSet};

/// A subject counts as deleted if all its versions are.
pub(crate) fn subjects(view: &View<'_>) -> Json {
    let prefix = view.query.text("subjectPrefix").unwrap_or(":*:");
    let names = selected(view, prefix).filter(|name| view.shows_state(view.state.latest(name).is_none()));
    Json::Array(view.query.page(names).map(string).collect())
}

pub(crate) fn versions(view: &View<'_>, subject: &str) -> Result<Json> {
    let flag = |name| view.query.flag(name);
    if !view.state.versions(subject).any(|it| !it.is_deleted || flag("deleted") || flag("deletedOnly")) {
        return Err(Error::subject_not_found(subject));
    }
    let is_signed = flag("deletedAsNegative");
    let versions = view.state.versions(subject).filter(|it| is_signed || view.shows(it));
    let numbers = versions.map(|it| i64::from(it.number) * if is_signed && it.is_deleted { -1 } else { 1 });
    Ok(Json::Array(view.query.page(numbers).map(number).collect()))
}

/// Unlike the list of subjects, it covers only the default context unless `subjectPrefix` names another.
pub(crate) fn schemas(view: &View<'_>) -> Result<String> {
    let prefix = view.query.text("subjectPrefix").unwrap_or_default();
    let aliases = if view.query.flag("aliases") { aliases(view, prefix) } else { BTreeMap::new() };
    let names = BTreeSet::from_iter(selected(view, prefix).chain(aliases.keys().map(String::as_str)));

    let (is_latest_only, rule_type) = (view.query.flag("latestOnly"), view.query.text("ruleType").unwrap_or_default());
    let versions = names.into_iter().flat_map(|name| {
        let shown = Vec::from_iter(view.state.versions(name).map(|it| &**it).filter(|it| view.shows(it)));
        let older = if is_latest_only { shown.len().saturating_sub(1) } else { 0 };
        shown.into_iter().skip(older)
    });
    let describe = |version: &Version| {
        let mut json = view.describe(version)?;
        if let (Json::Object(members), Some(names)) = (&mut json, aliases.get(&*version.subject)) {
            members.push(("aliases".to_owned(), Json::Array(names.iter().copied().map(string).collect())));
        }
        Ok(json)
    };
    let versions = versions.filter(|it| rule_type.is_empty() || has_rule(it, rule_type));
    print_array(view.query.page(versions).map(describe))
}

fn selected<'a>(view: &View<'a>, prefix: &str) -> impl Iterator<Item = &'a str> {
    let names = view.state.subjects.keys().map(|it| &**it);
    names.filter(move |name| subject::has_prefix(name, prefix) && view.may_read(name))
}

/// The aliases with this prefix, by their target.
fn aliases<'a>(view: &View<'a>, prefix: &str) -> BTreeMap<String, BTreeSet<&'a str>> {
    let mut aliases = BTreeMap::<_, BTreeSet<_>>::new();
    for name in view.state.scopes(Kind::Config).filter(|it| subject::has_prefix(it, prefix) && view.may_read(it)) {
        let target = view.state.resolve(name);
        if target != name && view.may_read(&target) {
            aliases.entry(target).or_default().insert(name);
        }
    }
    aliases
}

fn has_rule(version: &Version, rule_type: &str) -> bool {
    let phases = version.content.rule_set.iter().filter_map(Json::as_object).flatten();
    let mut rules = phases.filter_map(|(_, rules)| rules.as_array()).flatten();
    rules.any(|rule| rule.get("type").and_then(Json::as_str) == Some(rule_type))
}
