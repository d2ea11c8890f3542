//! Comparing metadata and rules, and the property `confluent:version`.
//!
//! The property holds the number of the version. It gives a schema a new id when the schema is registered again as a subject's newest.

use crate::json::{self, Json};
use crate::record::Content;

const VERSION_PROPERTY: &str = "confluent:version";

/// Whether the content has the property, which must then follow the number of each new version.
pub(crate) fn has_version(content: &Content) -> bool {
    content.property(VERSION_PROPERTY).is_some()
}

/// Metadata that has only the property.
pub(crate) fn of_version(number: i32) -> Json {
    json::object([("properties", json::object([(VERSION_PROPERTY, Json::String(number.to_string()))]))])
}

/// Whether stored content has the requested metadata and rules. What the request leaves out matches any, and so does the property.
pub(crate) fn matches(requested: &Content, stored: &Content) -> bool {
    let is_match = |requested: &Option<Json>, stored: &Option<Json>| {
        requested.as_ref().is_none_or(|it| stored.as_ref().map(comparable) == Some(comparable(it)))
    };
    is_match(&requested.metadata, &stored.metadata)
        && is_match(&requested.rule_set, &stored.rule_set)
        && requested.property(VERSION_PROPERTY).is_none_or(|it| stored.property(VERSION_PROPERTY) == Some(it))
}

/// Clients differ in the order of members and of sets, and in whether they send empty collections. The order of rules matters.
fn comparable(json: &Json) -> Json {
    match json {
        Json::Object(members) => {
            let members = members.iter().filter(|(name, _)| name != VERSION_PROPERTY);
            let mut members = Vec::from_iter(members.map(|(name, value)| (name.clone(), comparable(value))));
            members.retain(|(_, value)| *value != Json::Null);
            members.sort_by(|left, right| left.0.cmp(&right.0));
            if members.is_empty() { Json::Null } else { Json::Object(members) }
        }
        Json::Array(items) => {
            let mut items = Vec::from_iter(items.iter().map(comparable));
            items.sort_by(|left, right| left.as_str().cmp(&right.as_str()));
            if items.is_empty() { Json::Null } else { Json::Array(items) }
        }
        other => other.clone(),
    }
}
