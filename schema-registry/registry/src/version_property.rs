//! The metadata property `confluent:version`, which holds the number of a version.
//!
//! It gives a schema a new id when the schema is registered again as a subject's newest version.

use crate::json::{self, Json, Members};
use crate::record::Content;

const NAME: &str = "confluent:version";

/// Whether the content has the property, which must then follow the number of each new version.
pub(crate) fn is_set(content: &Content) -> bool {
    content.property(NAME).is_some()
}

pub(crate) fn set(content: &mut Content, number: i32) {
    content.metadata = Some(with_properties(content, |it| json::set(it, NAME, Json::String(number.to_string()))));
}

/// The stored metadata to compare a request with. A request without the property matches any value of it.
pub(crate) fn metadata_for(request: &Content, stored: &Content) -> Option<Json> {
    if is_set(request) || !is_set(stored) {
        return stored.metadata.clone();
    }
    Some(with_properties(stored, |it| _ = json::take(it, NAME)))
}

/// The content's metadata, after a change to its properties.
fn with_properties(content: &Content, change: impl FnOnce(&mut Members)) -> Json {
    let members = |json: Option<&Json>| json.and_then(Json::as_object).unwrap_or_default().to_vec();
    let mut metadata = members(content.metadata.as_ref());
    let mut properties = members(json::find(&metadata, "properties"));
    change(&mut properties);
    if properties.is_empty() {
        json::take(&mut metadata, "properties");
    } else {
        json::set(&mut metadata, "properties", Json::Object(properties));
    }
    Json::Object(metadata)
}
