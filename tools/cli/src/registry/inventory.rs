//! Everything that a registry holds, as an import or a list reads it.

use super::connection::{found, setting_path};
use registry_client::subject::{context, has_same_name};
use registry_client::{Client, Error, Version, VersionSelector, escape};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Confluent's registry silently cuts a list of schemas off at `schema.search.max.limit`, which has this default.
const SEARCH_LIMIT: usize = 1000;

/// A subject, with its context, and a version number.
pub(super) type Key = (String, i32);

/// A version, live or soft-deleted.
#[derive(Debug)]
pub(super) struct Stored {
    pub(super) version: Version,
    /// `metadata` and `ruleSet`, if it has them.
    pub(super) attributes: Map<String, Value>,
    pub(super) is_deleted: bool,
}

/// All versions of all subjects in all contexts.
pub(super) fn read(client: &Client) -> Result<BTreeMap<Key, Stored>, Error> {
    let mut all = BTreeMap::new();
    for subject in subjects(client)? {
        let base = format!("/subjects/{}/versions", escape(&subject));
        let live = found(client.versions(&subject))?.unwrap_or_default();
        let numbers = found(client.call("GET", &format!("{base}?deleted=true"), None))?.unwrap_or_default();

        for number in numbers.as_array().into_iter().flatten() {
            let path = format!("{base}/{number}?deleted=true");
            let json = client.call("GET", &path, None)?;
            let version = Version::from_json(&json).ok_or(Error::Malformed(path))?;
            let present = ["metadata", "ruleSet"].into_iter().filter(|name| !json[*name].is_null());
            let attributes = present.map(|name| (name.to_owned(), json[name].clone())).collect();
            // A version that was registered between the two listings is the newest one, and not deleted.
            let is_deleted = !live.contains(&version.version)
                && !found(client.versions(&subject))?.unwrap_or_default().contains(&version.version);
            all.insert((subject.clone(), version.version), Stored { version, attributes, is_deleted });
        }
    }
    Ok(all)
}

/// The latest version of each subject. That takes one request, unless the registry cannot list its schemas at once.
pub(super) fn latest_versions(client: &Client) -> Result<Vec<Version>, Error> {
    let (found_versions, is_complete) = search(client, "latestOnly=true")?;
    // The last version of a subject replaces any others.
    let mut latest: BTreeMap<String, Version> = BTreeMap::new();
    latest.extend(found_versions.into_iter().map(|it| (it.subject.clone(), it)));
    if is_complete {
        return Ok(latest.into_values().collect());
    }

    let version = |subject: &String| match latest.remove(subject) {
        Some(version) => Some(Ok(version)),
        // A subject can be deleted after it was listed.
        None => found(client.version(subject, VersionSelector::Latest)).transpose(),
    };
    client.subjects()?.iter().filter_map(version).collect()
}

/// The soft-deleted versions of one subject, or of all.
///
/// Not every registry has `deletedOnly`, so two lists are compared. The live versions are read last; otherwise one that
/// is registered in between would seem deleted.
pub(super) fn deleted_versions(client: &Client, subject: Option<&str>) -> Result<Vec<Version>, Error> {
    if let Some(subject) = subject {
        return deleted_versions_of(client, subject);
    }
    if let (mut all, true) = search(client, "deleted=true")?
        && let (live, true) = search(client, "deleted=false")?
    {
        let live: BTreeSet<Key> = live.into_iter().map(|it| (it.subject, it.version)).collect();
        all.retain(|it| !live.contains(&(it.subject.clone(), it.version)));
        return Ok(all);
    }

    let mut all = Vec::new();
    for subject in subjects(client)? {
        // An alias leads to the versions of another subject, which is listed itself.
        let versions = found(deleted_versions_of(client, &subject))?.unwrap_or_default();
        all.extend(versions.into_iter().filter(|it| has_same_name(&it.subject, &subject)));
    }
    Ok(all)
}

fn deleted_versions_of(client: &Client, subject: &str) -> Result<Vec<Version>, Error> {
    let path = format!("/subjects/{}/versions?deleted=true", escape(subject));
    let all =
        serde_json::from_value::<Vec<i32>>(client.call("GET", &path, None)?).map_err(|_| Error::Malformed(path))?;
    let live = found(client.versions(subject))?.unwrap_or_default();
    let deleted = all.into_iter().filter(|number| !live.contains(number));
    deleted.map(|number| client.version(subject, VersionSelector::Number(number))).collect()
}

/// The versions that `query` selects, sorted by subject and number, and whether they are certainly all of them.
fn search(client: &Client, query: &str) -> Result<(Vec<Version>, bool), Error> {
    // The wildcard matches nothing in a registry without contexts, or under a URL that selects one.
    for path in [format!("/schemas?{query}&subjectPrefix=%3A%2A%3A"), format!("/schemas?{query}")] {
        let response = match client.call("GET", &path, None) {
            Ok(response) => response,
            Err(error @ Error::Rejected { status: 401 | 500.., .. }) => return Err(error),
            // The route is missing, or its response is too large.
            Err(_) => break,
        };
        let all = response.as_array().and_then(|all| all.iter().map(Version::from_json).collect::<Option<Vec<_>>>());
        let Some(mut all) = all else { break };
        if !all.is_empty() {
            all.sort_by(|left, right| left.subject.cmp(&right.subject).then(left.version.cmp(&right.version)));
            let is_complete = all.len() != SEARCH_LIMIT;
            return Ok((all, is_complete));
        }
    }
    Ok((Vec::new(), false))
}

/// A registry without contexts takes the wildcard literally or rejects it, so the plain list is read too.
fn subjects(client: &Client) -> Result<BTreeSet<String>, Error> {
    const PATH: &str = "/subjects?deleted=true";
    let plain = client.call("GET", PATH, None)?;
    let plain = plain.as_array().ok_or_else(|| Error::Malformed(PATH.to_owned()))?;
    let qualified = match client.call("GET", &format!("{PATH}&subjectPrefix={}", escape(":*:")), None) {
        Err(Error::Rejected { status: 400 | 404 | 422, .. }) => Value::Null,
        other => other?,
    };
    let names = plain.iter().chain(qualified.as_array().into_iter().flatten());
    Ok(names.filter_map(Value::as_str).map(|name| qualify("", name)).collect())
}

/// The config of a scope, in the form that PUT takes. Empty if it has none of its own.
///
/// It includes the inherited fields, because in Confluent's registry a config inherits none.
pub(super) fn config(client: &Client, scope: &str) -> Result<Map<String, Value>, Error> {
    let path = setting_path("config", scope);
    if found(client.call("GET", &path, None))?.is_none() {
        return Ok(Map::new());
    }
    let Value::Object(mut fields) = client.call("GET", &format!("{path}?defaultToGlobal=true"), None)? else {
        return Ok(Map::new());
    };
    fields.retain(|_, value| !value.is_null());
    if let Some(level) = fields.remove("compatibilityLevel") {
        fields.insert("compatibility".to_owned(), level);
    }
    Ok(fields)
}

/// The full name of a subject that is mentioned within a context.
pub(super) fn qualify(within: &str, subject: &str) -> String {
    match context(subject) {
        "" => format!("{within}{subject}"),
        default @ ":.:" => subject[default.len()..].to_owned(),
        _ => subject.to_owned(),
    }
}
