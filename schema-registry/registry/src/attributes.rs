//! A schema's metadata and rule set, whatever their spelling. Java's client sorts them, and fills in the defaults of rules.

use crate::json::Json;
use crate::record::Content;
use crate::version_property;

const METADATA: &[&str] = &["tags", "properties", "sensitive"];
const RULE_LISTS: &[&str] = &["migrationRules", "domainRules", "encodingRules"];
/// The members of a rule, with their defaults.
const RULE: &[(&str, Option<&str>)] = &[
    ("name", None),
    ("doc", None),
    ("kind", Some("TRANSFORM")),
    ("mode", Some("WRITEREAD")),
    ("type", None),
    ("tags", None),
    ("params", None),
    ("expr", None),
    ("onSuccess", None),
    ("onFailure", None),
];

/// A part of metadata or of a rule set. Its path keeps the boundaries that a GUID's digest ignores.
#[derive(PartialEq)]
pub(crate) struct Part {
    path: (&'static str, usize),
    pub(crate) text: String,
}

/// Whether a request's metadata and rules select a stored schema. Those that it leaves out match any.
pub(crate) fn select(request: &Content, stored: &Content) -> bool {
    let is_match = |own: &Option<Json>, other: &Option<Json>, parts: fn(&Json) -> Vec<Part>| match (own, other) {
        (None, _) => true,
        (Some(own), Some(other)) => own == other || parts(own) == parts(other),
        (Some(_), None) => false,
    };
    (request.metadata.is_none()
        || is_match(&request.metadata, &version_property::metadata_for(request, stored), metadata))
        && is_match(&request.rule_set, &stored.rule_set, rule_set)
}

/// What Confluent knows of metadata, in the order in which it digests that.
pub(crate) fn metadata(metadata: &Json) -> Vec<Part> {
    let mut parts = Vec::new();
    for name in METADATA {
        flatten(metadata.get(name).unwrap_or(&Json::Null), (name, 0), &mut parts);
    }
    parts
}

/// Like [`metadata`], for a rule set.
pub(crate) fn rule_set(rule_set: &Json) -> Vec<Part> {
    let mut parts = Vec::new();
    for list in RULE_LISTS {
        for rule in rule_set.get(list).and_then(Json::as_array).unwrap_or_default() {
            parts.push(Part { path: (list, 0), text: String::new() });
            for (name, default) in RULE {
                match rule.get(name).filter(|it| **it != Json::Null) {
                    Some(value) => flatten(value, (name, 0), &mut parts),
                    None => parts.extend(default.map(|it| Part { path: (name, 0), text: it.to_owned() })),
                }
            }
            if rule.get("disabled").and_then(Json::as_bool) == Some(true) {
                parts.push(Part { path: ("disabled", 0), text: "\u{1}".to_owned() });
            }
        }
    }
    flatten(rule_set.get("enableAt").unwrap_or(&Json::Null), ("enableAt", 0), &mut parts);
    parts
}

/// An object is a sorted map, and an array a sorted set, both in Java's order of strings.
fn flatten(value: &Json, path: (&'static str, usize), parts: &mut Vec<Part>) {
    let java_order = |left: &str, right: &str| left.encode_utf16().cmp(right.encode_utf16());
    let text = |value: &Json| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    match value {
        Json::Null => {}
        Json::Object(members) => {
            let mut members = Vec::from_iter(members);
            members.sort_by(|left, right| java_order(&left.0, &right.0));
            for (name, value) in members {
                parts.push(Part { path, text: name.clone() });
                flatten(value, (path.0, path.1 + 1), parts);
            }
        }
        Json::Array(items) => {
            let mut texts = Vec::from_iter(items.iter().map(text));
            texts.sort_by(|left, right| java_order(left, right));
            texts.dedup();
            parts.extend(texts.into_iter().map(|text| Part { path, text }));
        }
        scalar => parts.push(Part { path, text: text(scalar) }),
    }
}
