//! The drafts of JSON Schema, and which of their keywords hold subschemas.

use crate::document::Json;

/// A version of the specification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Draft {
    V4,
    V6,
    V7,
    V2019,
    V2020,
}

impl Draft {
    pub(super) const ALL: [Draft; 5] = [Draft::V4, Draft::V6, Draft::V7, Draft::V2019, Draft::V2020];

    /// The draft that the document names. Other registries assume draft 7 if it names none, or an unknown one.
    pub(super) fn of(document: &Json) -> Draft {
        let bare = |url: &str| url.split_once("://").map_or(url, |it| it.1).trim_end_matches('#').to_owned();
        let named = document.get("$schema").and_then(Json::as_str).map(bare);
        Draft::ALL.into_iter().find(|it| named == Some(bare(it.url()))).unwrap_or(Draft::V7)
    }

    /// Whether the keyword applies. An older draft ignores these, and they would reject documents that it accepts.
    pub(super) fn knows(self, keyword: &str) -> bool {
        self >= Draft::V2019
            || !matches!(keyword, "unevaluatedItems" | "unevaluatedProperties" | "maxContains" | "minContains")
    }

    /// Whether the draft defines a keyword that some draft defines. Validators disagree on whether the others apply.
    pub(super) fn defines(self, keyword: &str) -> bool {
        match keyword {
            "const" | "contains" | "propertyNames" => self >= Draft::V6,
            "if" | "then" | "else" => self >= Draft::V7,
            "dependencies" => self <= Draft::V7,
            "dependentRequired" | "dependentSchemas" => self >= Draft::V2019,
            "$recursiveRef" => self == Draft::V2019,
            "additionalItems" => self <= Draft::V2019,
            "$dynamicRef" | "prefixItems" => self == Draft::V2020,
            _ => self.knows(keyword),
        }
    }

    /// The URL of its metaschema.
    pub(super) fn url(self) -> &'static str {
        match self {
            Draft::V4 => "http://json-schema.org/draft-04/schema",
            Draft::V6 => "http://json-schema.org/draft-06/schema",
            Draft::V7 => "http://json-schema.org/draft-07/schema",
            Draft::V2019 => "https://json-schema.org/draft/2019-09/schema",
            Draft::V2020 => "https://json-schema.org/draft/2020-12/schema",
        }
    }
}

/// The keywords whose value is one subschema.
pub(super) const SINGLE: [&str; 11] = [
    "additionalItems",
    "additionalProperties",
    "contains",
    "else",
    "if",
    "items",
    "not",
    "propertyNames",
    "then",
    "unevaluatedItems",
    "unevaluatedProperties",
];

/// The keywords whose value is an array of subschemas. Before 2020-12, `items` can have either form.
pub(super) const LISTS: [&str; 5] = ["allOf", "anyOf", "items", "oneOf", "prefixItems"];

/// The keywords whose value maps names to subschemas. A member of `dependencies` can also be an array of names.
pub(super) const MAPS: [&str; 6] =
    ["$defs", "definitions", "dependencies", "dependentSchemas", "patternProperties", "properties"];

/// The keywords whose value is the URL of a subschema.
pub(super) const REFERENCES: [&str; 3] = ["$ref", "$recursiveRef", "$dynamicRef"];

/// The keywords that constrain a value without a subschema. A keyword that is in none of these lists is an annotation, as are
/// `format` and `contentEncoding`.
pub(super) const CONSTRAINTS: [&str; 20] = [
    "const",
    "dependentRequired",
    "enum",
    "exclusiveMaximum",
    "exclusiveMinimum",
    "maxContains",
    "maxItems",
    "maxLength",
    "maxProperties",
    "maximum",
    "minContains",
    "minItems",
    "minLength",
    "minProperties",
    "minimum",
    "multipleOf",
    "pattern",
    "required",
    "type",
    "uniqueItems",
];

pub(super) fn is_schema(json: &Json) -> bool {
    matches!(json, Json::Object(_) | Json::Bool(_))
}

/// The direct subschemas, each with its path from `schema`.
pub(super) fn subschemas(schema: &Json) -> Vec<(String, &Json)> {
    let mut found = Vec::new();
    for (keyword, value) in schema.as_object().unwrap_or_default() {
        match value {
            Json::Array(items) if LISTS.contains(&keyword.as_str()) => {
                found.extend(items.iter().enumerate().map(|(index, item)| (format!("{keyword}/{index}"), item)));
            }
            Json::Object(members) if MAPS.contains(&keyword.as_str()) => {
                found.extend(members.iter().map(|(name, member)| (format!("{keyword}/{name}"), member)));
            }
            _ if SINGLE.contains(&keyword.as_str()) => found.push((keyword.clone(), value)),
            _ => {}
        }
    }
    found.retain(|(_, json)| is_schema(json));
    found
}

/// Visits `root` and every subschema, each with its path from `root`.
pub(super) fn walk<'a>(
    root: &'a Json,
    path: &mut String,
    visit: &mut dyn FnMut(&str, &'a Json) -> Result<(), String>,
) -> Result<(), String> {
    visit(path, root)?;
    let length = path.len();
    for (step, child) in subschemas(root) {
        path.extend(["/", &step]);
        walk(child, path, visit)?;
        path.truncate(length);
    }
    Ok(())
}
