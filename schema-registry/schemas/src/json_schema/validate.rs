//! Validation by `boon`: of a schema against its metaschema, and of a document against a schema.
//!
//! `boon` recurses without a limit, and can take exponential time. So it gets one subschema at a time for the first job, and for the
//! second only documents whose cost has been checked.

use super::graph::{Graph, NOTHING, Node, NodeId};
use super::keywords::{Draft, LISTS, MAPS, SINGLE, is_schema, walk};
use crate::document::Json;
use crate::limits::COMPARISON_STEPS_MAX;
use boon::{Compiler, SchemaIndex, Schemas, SchemeUrlLoader, ValidationError};
use serde_json::{Map, Value, json};
use std::collections::HashMap;
use std::fmt;
use std::sync::OnceLock;

/// The subschemas that apply within each other during one validation. Each takes two of `boon`'s frames.
const NESTING_MAX: usize = 64;
/// The patterns that one validator or comparison compiles, and the compiled size of each.
const PATTERNS_MAX: usize = 256;
const PATTERN_BYTES_MAX: usize = 256 << 10;
/// The length of a pattern. Parsing can take kilobytes for each character, before the compiled size is checked.
const PATTERN_LENGTH_MAX: usize = 2000;

pub(super) struct Validator {
    schemas: Schemas,
    root: SchemaIndex,
}

impl fmt::Debug for Validator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Validator")
    }
}

impl Validator {
    /// Compiles the graph as one flat document, in which every subschema is a definition.
    pub(super) fn compile(graph: &Graph) -> Result<Validator, String> {
        let mut patterns_left = PATTERNS_MAX;
        let mut definitions = Map::new();
        for (id, node) in graph.nodes.iter().enumerate() {
            let definition = if id == NOTHING { Value::Bool(false) } else { definition(node, &mut patterns_left) };
            definitions.insert(id.to_string(), definition);
        }

        let document = json!({"$schema": Draft::V2020.url(), "$defs": definitions});
        let mut compiler = compiler();
        let compiled = compiler.add_resource("urn:schema", document).map_err(|error| error.to_string());
        compiled
            .and_then(|()| Validator::at(compiler, &format!("urn:schema#/$defs/{}", graph.root)))
            .map_err(|error| format!("the schema cannot validate documents: {error}"))
    }

    fn at(mut compiler: Compiler, url: &str) -> Result<Validator, String> {
        let mut schemas = Schemas::new();
        let root = compiler.compile(url, &mut schemas).map_err(|error| format!("{error:#}"))?;
        Ok(Validator { schemas, root })
    }

    pub(super) fn validate(&self, graph: &Graph, document: &Json) -> Result<(), String> {
        let mut steps_left = COMPARISON_STEPS_MAX;
        if !is_affordable(graph, graph.root, document, 0, &mut steps_left) {
            return Err("the document is too deeply nested, or too costly to validate against this schema".to_owned());
        }
        self.check(&to_value(document), "")
    }

    /// The error names the first violation, by its path below `path`.
    fn check(&self, value: &Value, path: &str) -> Result<(), String> {
        self.schemas.validate(value, self.root).map_err(|error| {
            let mut cause: &ValidationError<'_, '_> = &error;
            while let Some(first) = cause.causes.first() {
                cause = first;
            }
            let path = format!("{path}{}", cause.instance_location);
            format!("at {}: {}", if path.is_empty() { "/" } else { &path }, cause.kind)
        })
    }
}

/// Checks every subschema of `root` against the metaschema of its draft.
pub(super) fn check_against_metaschema(root: &Json) -> Result<(), String> {
    static METASCHEMAS: [OnceLock<Result<Validator, String>>; Draft::ALL.len()] = [const { OnceLock::new() }; _];
    let draft = Draft::of(root);
    let metaschema = METASCHEMAS[draft as usize].get_or_init(|| Validator::at(compiler(), draft.url()));
    let metaschema = metaschema.as_ref().map_err(String::clone)?;

    walk(root, &mut String::new(), &mut |path, schema| match schema {
        Json::Object(members) => metaschema.check(&without_subschemas(members), path),
        _ => Ok(()),
    })
    .map_err(|error| format!("the schema is invalid {error}"))
}

/// A compiler without the default loader, which reads files.
fn compiler() -> Compiler {
    let mut compiler = Compiler::new();
    compiler.use_loader(Box::new(SchemeUrlLoader::new()));
    compiler
}

/// A schema whose subschemas are empty. Patterns and URLs are left out too: other registries accept Java's syntax for both.
fn without_subschemas(schema: &[(String, Json)]) -> Value {
    let emptied = |json: &Json| if is_schema(json) { json!({}) } else { to_value(json) };
    let member = |(keyword, value): &(String, Json)| {
        let value = match (keyword.as_str(), value) {
            ("pattern" | "$schema" | "$ref" | "$id" | "id", Json::String(_)) => return None,
            (name, Json::Array(items)) if LISTS.contains(&name) => items.iter().map(emptied).collect(),
            ("patternProperties", Json::Object(members)) => {
                members.iter().enumerate().map(|(index, it)| (index.to_string(), emptied(&it.1))).collect()
            }
            (name, Json::Object(members)) if MAPS.contains(&name) => {
                members.iter().map(|it| (it.0.clone(), emptied(&it.1))).collect()
            }
            (name, _) if SINGLE.contains(&name) => emptied(value),
            _ => to_value(value),
        };
        Some((keyword.clone(), value))
    };
    schema.iter().filter_map(member).collect()
}

fn definition(node: &Node, patterns_left: &mut usize) -> Value {
    let link = |id: &NodeId| json!({"$ref": format!("#/$defs/{id}")});
    let mut members: Map<String, Value> = Map::new();
    members.extend(node.constraints.iter().map(|(keyword, value)| (keyword.to_string(), to_value(value))));
    members.extend(node.single.iter().map(|(keyword, id)| (keyword.to_string(), link(id))));
    for (keyword, ids) in node.lists.iter().filter(|it| !it.1.is_empty()) {
        members.insert(keyword.to_string(), ids.iter().map(link).collect());
    }
    for (keyword, ids) in &node.maps {
        members.insert(keyword.to_string(), ids.iter().map(|(name, id)| (name.clone(), link(id))).collect());
    }

    // A pattern that cannot be compiled, such as one with look-ahead, is not enforced.
    let mut is_unsupported = |pattern: &str| {
        let Some(left) = patterns_left.checked_sub(1) else { return true };
        *patterns_left = left;
        compile_pattern(pattern).is_none()
    };
    if node.constraints.get("pattern").and_then(Json::as_str).is_some_and(&mut is_unsupported) {
        members.remove("pattern");
    }
    if node.map("patternProperties").keys().any(|it| is_unsupported(it)) {
        members.retain(|name, _| !matches!(name.as_str(), "patternProperties" | "additionalProperties"));
    }
    Value::Object(members)
}

/// Whether validating `json` stays within the limits, if every subschema that could apply does.
fn is_affordable(graph: &Graph, id: NodeId, json: &Json, nesting: usize, steps_left: &mut usize) -> bool {
    let node = &graph.nodes[id];
    // These keywords read the whole value.
    let is_scanned =
        ["pattern", "minLength", "maxLength", "uniqueItems"].iter().any(|it| node.constraints.contains_key(it));
    let scanned = if is_scanned { json.size() / 32 } else { 0 };
    let matches = 1 + node.map("patternProperties").len();
    let names = json.as_object().unwrap_or_default().iter().map(|it| 1 + it.0.len() * matches / 32);
    let size = json.as_array().map_or_else(|| names.sum(), <[Json]>::len);
    let Some(left) = steps_left.checked_sub(node.cost.max(1) + size + scanned).filter(|_| nesting < NESTING_MAX) else {
        return false;
    };
    *steps_left = left;

    let singles = |keywords: &'static [&'static str]| keywords.iter().filter_map(|it| node.single.get(it).copied());
    let mut applies = |id: NodeId, json: &Json| is_affordable(graph, id, json, nesting + 1, steps_left);
    if !node.in_place().all(|id| applies(id, json)) {
        return false;
    }

    match json {
        Json::Array(items) => items.iter().enumerate().all(|(index, item)| {
            let positional = node.list("prefixItems").get(index).copied();
            singles(&["items", "contains", "unevaluatedItems"]).chain(positional).all(|id| applies(id, item))
        }),
        Json::Object(members) => members.iter().all(|(name, value)| {
            let named = node.map("properties").get(name).into_iter().chain(node.map("patternProperties").values());
            let others = singles(&["additionalProperties", "unevaluatedProperties"]);
            named.copied().chain(others).all(|id| applies(id, value))
                && singles(&["propertyNames"]).all(|id| applies(id, &Json::String(name.clone())))
        }),
        _ => true,
    }
}

fn to_value(json: &Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(value) => Value::Bool(*value),
        // Only a number beyond the range of a double fails to parse.
        Json::Number(digits) => {
            digits.parse().unwrap_or_else(|_| json!(f64::MAX.copysign(json.as_f64().unwrap_or(1.0))))
        }
        Json::String(text) => Value::String(text.clone()),
        Json::Array(items) => items.iter().map(to_value).collect(),
        Json::Object(members) => members.iter().map(|(name, value)| (name.clone(), to_value(value))).collect(),
    }
}

/// Compiles a bounded number of patterns, each once.
#[derive(Default)]
pub(super) struct Patterns(HashMap<String, Option<regex::Regex>>);

impl Patterns {
    pub(super) fn compile(&mut self, pattern: &str) -> Option<&regex::Regex> {
        if !self.0.contains_key(pattern) && self.0.len() < PATTERNS_MAX {
            self.0.insert(pattern.to_owned(), compile_pattern(pattern));
        }
        self.0.get(pattern)?.as_ref()
    }
}

fn compile_pattern(pattern: &str) -> Option<regex::Regex> {
    if pattern.len() > PATTERN_LENGTH_MAX {
        return None;
    }
    // These classes are ASCII in JSON Schema. Their Unicode forms would exceed the size limit after a few repetitions.
    let narrowed = pattern.split(r"\\").map(|it| it.replace(r"\w", "[0-9A-Za-z_]").replace(r"\d", "[0-9]"));
    regex::RegexBuilder::new(&narrowed.collect::<Vec<_>>().join(r"\\")).size_limit(PATTERN_BYTES_MAX).build().ok()
}
