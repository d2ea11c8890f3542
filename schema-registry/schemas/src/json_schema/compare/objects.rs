//! The rules for the properties that a reader names. `undeclared` has those for all other properties.
//!
//! An object is *open* if it allows any additional property, and *closed* if it allows none. The writer of an open object may already have
//! used any name with any type, so a reader cannot add a property to it.

use super::case::Case;
use super::values::{Types, names};
use super::{Comparison, Mode};
use crate::document::Json;
use crate::json_schema::graph::{NOTHING, Node, NodeId};
use std::collections::{BTreeSet, HashMap, HashSet};

impl<'a> Comparison<'a> {
    pub(super) fn compare_properties(&mut self, reader: NodeId, written: &Case) {
        let node = self.node(reader);
        let required: HashSet<&str> = names(node.constraints.get("required")).collect();
        for (name, &read) in node.map("properties") {
            if self.nodes(written).any(|it| it.map("properties").get(name) == Some(&read)) || !self.spend(0) {
                continue;
            }
            let property = self.property(written, name);
            if self.declares(written, name) || !self.is_open(&property) {
                self.descend(&["properties", name], read, property);
            } else if !self.accepts_anything(read) && !self.is_assumed_absent(written, name) {
                let kind = match (required.contains(name.as_str()), self.node(read).has_default) {
                    (false, _) => "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                    (true, false) => "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                    (true, true) => "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
                };
                self.report(
                    kind,
                    format!(
                        "the reader adds the property {name:?}, which the writer's open object allows with any type"
                    ),
                    "set the subject's compatibilityPolicy to LENIENT, or start a subject whose objects have \
                     \"additionalProperties\": false",
                );
            }
        }
    }

    /// A reader can require what the writer may omit, if it has a default for it.
    pub(super) fn compare_required(&mut self, reader: NodeId, written: &Case) {
        let (node, guaranteed) = (self.node(reader), self.required(written));
        for name in names(node.constraints.get("required")).filter(|it| !guaranteed.contains(it)) {
            let property = node.map("properties").get(name);
            if self.mode != Mode::Exact && property.is_some_and(|id| self.node(*id).has_default) {
                continue;
            }
            let is_new = property.is_some() && !self.declares(written, name);
            let kind =
                if is_new { "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL" } else { "REQUIRED_ATTRIBUTE_ADDED" };
            let problem = format!("the reader requires the property {name:?}, which the writer can omit");
            self.report(kind, problem, "make it optional, or give it a default");
        }
    }

    pub(super) fn compare_dependent_names(&mut self, reader: NodeId, written: &Case) {
        let dependencies =
            |node: &'a Node| node.constraints.get("dependentRequired").and_then(Json::as_object).unwrap_or_default();
        let always = self.required(written);
        let mut guaranteed: HashMap<&str, HashSet<&str>> = HashMap::new();
        for (name, required) in self.nodes(written).flat_map(dependencies) {
            guaranteed.entry(name).or_default().extend(names(Some(required)));
        }

        for (name, required) in dependencies(self.node(reader)) {
            let old = guaranteed.get(name.as_str());
            let is_guaranteed = |it: &&str| always.contains(it) || old.is_some_and(|old| old.contains(it));
            if let Some(missing) = names(Some(required)).find(|it| !is_guaranteed(it)) {
                let kind = if old.is_some() { "DEPENDENCY_ARRAY_EXTENDED" } else { "DEPENDENCY_ARRAY_ADDED" };
                let problem = format!("only the reader requires the property {missing:?} whenever {name:?} is present");
                self.report(kind, problem, "remove the dependency");
            }
        }
    }

    pub(super) fn compare_dependent_schemas(&mut self, reader: NodeId, written: &Case) {
        for (name, &read) in self.node(reader).map("dependentSchemas") {
            let old: Vec<_> =
                self.nodes(written).filter_map(|it| it.map("dependentSchemas").get(name).copied()).collect();
            if old.is_empty() {
                let problem = format!("only the reader has a schema that depends on the property {name:?}");
                self.report("DEPENDENCY_SCHEMA_ADDED", problem, "remove the dependency");
            } else if !old.contains(&read) && self.spend(0) {
                let present = self.narrow(written, old).only(Types::OBJECT);
                self.descend(&["dependencies", name], read, present);
            }
        }
    }

    pub(super) fn compare_property_names(&mut self, reader: NodeId, written: &Case) {
        let Some(read) = self.node(reader).child("propertyNames") else { return };
        let old = self.nodes(written).filter_map(|it| it.child("propertyNames"));
        let name = self.case(old).only(Types::STRING);
        self.descend(&["propertyNames"], read, name);
    }

    /// What is known of the property with this name. A pattern that cannot be compiled guarantees nothing.
    pub(super) fn property(&mut self, object: &Case, name: &str) -> Case {
        self.spend(object.nodes.len() * (1 + name.len() / 16) / 4);
        let mut schemas = Vec::new();
        for &id in &object.nodes {
            let node = self.node(id);
            let declared = node.map("properties").get(name);
            let mut is_additional = declared.is_none();
            schemas.extend(declared);
            for (pattern, &schema) in node.map("patternProperties") {
                if !self.spend(0) {
                    break;
                }
                let matches = self.matches(pattern, name);
                is_additional &= matches == Some(false);
                schemas.extend((matches == Some(true)).then_some(schema));
            }
            if is_additional {
                schemas.extend(node.child("additionalProperties"));
                schemas.extend(node.child("unevaluatedProperties").filter(|_| !self.may_evaluate(id, name)));
            }
        }
        self.case(schemas)
    }

    /// `None` if the pattern cannot be compiled.
    pub(super) fn matches(&mut self, pattern: &str, name: &str) -> Option<bool> {
        self.spend(1 + (name.len() + pattern.len()) / 16).then_some(())?;
        self.patterns.compile(pattern).map(|it| it.is_match(name))
    }

    /// Whether the lenient policy takes it that the writer never sends this property.
    pub(super) fn is_assumed_absent(&mut self, object: &Case, name: &str) -> bool {
        if self.mode != Mode::Lenient || self.declares(object, name) {
            return false;
        }
        let mut optional = self.optional_parts(object).into_iter().map(|id| self.node(id));
        !optional.any(|it| it.map("properties").contains_key(name) || describes_other_properties(it))
    }

    /// The subschemas that apply to some values of the case, but not to all.
    pub(super) fn optional_parts(&mut self, object: &Case) -> BTreeSet<NodeId> {
        let mut parts: Vec<NodeId> =
            self.unions(object).into_iter().flat_map(|it| self.alternatives(it)).copied().collect();
        for node in self.nodes(object) {
            parts.extend(["then", "else"].into_iter().filter_map(|it| node.child(it)));
            parts.extend(node.map("dependentSchemas").values());
        }
        self.reach(parts)
    }

    pub(super) fn required(&self, object: &Case) -> HashSet<&'a str> {
        self.nodes(object).flat_map(|it| names(it.constraints.get("required"))).collect()
    }

    fn declares(&self, object: &Case, name: &str) -> bool {
        self.nodes(object).any(|it| it.map("properties").contains_key(name))
    }

    /// Whether a subschema that the node applies in place can exempt the property from the node's `unevaluatedProperties`.
    fn may_evaluate(&mut self, id: NodeId, name: &str) -> bool {
        self.reach(self.node(id).in_place()).into_iter().any(|part| {
            let node = self.node(part);
            node.map("properties").contains_key(name)
                || evaluates_all_properties(node)
                || node.map("patternProperties").keys().any(|it| self.matches(it, name) != Some(false))
        })
    }
}

pub(super) fn evaluates_all_properties(node: &Node) -> bool {
    node.child("additionalProperties").or(node.child("unevaluatedProperties")).is_some()
}

/// Whether the node gives a schema to properties that it does not name.
pub(super) fn describes_other_properties(node: &Node) -> bool {
    let other = node.child("additionalProperties").or(node.child("unevaluatedProperties"));
    other.is_some_and(|id| id > NOTHING) || !node.map("patternProperties").is_empty()
}
