//! The comparison of arrays and objects.
//!
//! An object is *open* if it allows any additional property, and *closed* if it allows none. The writer of an open object may already have
//! used any name with any type, so a reader cannot add a property to it.

use super::Comparison;
use super::scalars::Bound;
use crate::Policy;
use crate::document::Json;
use crate::json_schema::graph::{NOTHING, Node, NodeId};
use std::collections::{BTreeSet, HashMap};

impl<'a> Comparison<'a> {
    pub(super) fn compare_arrays(&mut self, reader: &'a Node, writer: &'a Node) {
        self.compare_bound(reader, writer, Bound::Upper("maxItems", ["MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"]));
        self.compare_bound(reader, writer, Bound::Lower("minItems", ["MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"]));
        self.compare_bound(
            reader,
            writer,
            Bound::Upper("maxContains", ["MAX_CONTAINS_ADDED", "MAX_CONTAINS_DECREASED"]),
        );
        self.compare_bound(
            reader,
            writer,
            Bound::Lower("minContains", ["MIN_CONTAINS_ADDED", "MIN_CONTAINS_INCREASED"]),
        );
        let is_unique = |node: &Node| node.constraints.get("uniqueItems") == Some(&Json::Bool(true));
        if is_unique(reader) && !is_unique(writer) {
            let problem = format!("only the reader requires the items of {} to be unique", self.subject());
            self.report("UNIQUE_ITEMS_ADDED", problem, "remove uniqueItems");
        }

        let (read_tuple, written_tuple) = (reader.list("prefixItems"), writer.list("prefixItems"));
        let (read_rest, written_rest) = (reader.other_items(), writer.other_items());
        for index in 0..read_tuple.len().max(written_tuple.len()) {
            let read = read_tuple.get(index).copied().unwrap_or(read_rest);
            let written = written_tuple.get(index).copied().unwrap_or(written_rest);
            if index >= written_tuple.len() && self.is_open(self.writer, written) && !self.is_open(self.reader, read) {
                let problem = format!("the reader constrains item {index}, which can be anything in the writer");
                self.report("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", problem, "only a closed tuple can gain items");
            } else if read == NOTHING && written != NOTHING {
                let problem = format!("the reader does not allow item {index}, which the writer has");
                self.report("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", problem, "keep the item");
            } else {
                self.descend(&["items"], read, written);
            }
        }

        if read_rest == NOTHING && written_rest != NOTHING {
            let problem = format!("only the writer allows additional items in {}", self.subject());
            self.report("ADDITIONAL_ITEMS_REMOVED", problem, "keep allowing additional items");
        } else {
            self.descend(&["items"], read_rest, written_rest);
        }
    }

    pub(super) fn compare_objects(&mut self, reader: &'a Node, writer: &'a Node) {
        let (read, written) = (reader.map("properties"), writer.map("properties"));
        if !self.spend(read.len() + written.len()) {
            return;
        }
        for bound in [
            Bound::Upper("maxProperties", ["MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"]),
            Bound::Lower("minProperties", ["MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"]),
        ] {
            self.compare_bound(reader, writer, bound);
        }

        let required = names(reader.constraints.get("required"));
        for (name, &property) in read {
            match written.get(name) {
                Some(&old) => self.descend(&["properties", name], property, old),
                None => self.compare_added_property(name, property, writer, required.contains(name.as_str())),
            }
        }
        for (name, &property) in written.iter().filter(|it| !read.contains_key(it.0)) {
            self.compare_removed_property(name, property, reader);
        }
        self.compare_additional_properties(reader, writer);
        self.compare_required(reader, writer);
        self.compare_dependencies(reader, writer);
    }

    fn compare_added_property(&mut self, name: &'a str, property: NodeId, writer: &'a Node, is_required: bool) {
        let written = self.undeclared_property(writer, name);
        if !self.is_open(self.writer, written) {
            self.descend(&["properties", name], property, written);
        } else if self.policy == Policy::Strict && !self.is_open(self.reader, property) {
            let kind = match (is_required, self.reader.nodes[property].has_default) {
                (false, _) => "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                (true, false) => "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                (true, true) => "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
            };
            self.report(
                kind,
                format!("the reader adds the property {name:?}, which the writer's open object allows with any type"),
                "set the subject's compatibilityPolicy to LENIENT, or start a subject whose objects have \
                 \"additionalProperties\": false",
            );
        }
    }

    fn compare_removed_property(&mut self, name: &'a str, property: NodeId, reader: &'a Node) {
        let read = self.undeclared_property(reader, name);
        if read != NOTHING {
            self.descend(&["properties", name], read, property);
        } else if self.policy == Policy::Strict && property != NOTHING {
            self.report(
                "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                format!("the reader's closed object lacks the property {name:?}, which the writer has"),
                "keep the property, or set the subject's compatibilityPolicy to LENIENT",
            );
        }
    }

    /// The subschema for a name that is not in `properties`.
    fn undeclared_property(&mut self, object: &Node, name: &str) -> NodeId {
        for (pattern, &schema) in object.map("patternProperties") {
            if !self.spend(1 + (name.len() + pattern.len()) / 16) {
                break;
            }
            if self.patterns.compile(pattern).is_some_and(|it| it.is_match(name)) {
                return schema;
            }
        }
        object.other_properties()
    }

    fn compare_additional_properties(&mut self, reader: &'a Node, writer: &'a Node) {
        let [read, written] = [reader, writer].map(Node::other_properties);
        if self.policy == Policy::Lenient && (read == NOTHING || self.is_open(self.writer, written)) {
            // The lenient policy assumes that a writer sends only the properties that it declares.
        } else if read == NOTHING && written != NOTHING {
            let problem = format!("only the writer allows additional properties in {}", self.subject());
            self.report("ADDITIONAL_PROPERTIES_REMOVED", problem, "keep additionalProperties as it was");
        } else if !self.attempt(|it| it.descend(&["additionalProperties"], read, written)).is_empty() {
            let problem = format!("the reader allows fewer additional properties in {}", self.subject());
            self.report("ADDITIONAL_PROPERTIES_NARROWED", problem, "keep additionalProperties as it was");
        }

        for (pattern, &read) in reader.map("patternProperties") {
            if let Some(&written) = writer.map("patternProperties").get(pattern) {
                self.descend(&["patternProperties", pattern], read, written);
            }
        }
    }

    /// A reader can require what the writer may omit, if it has a default for it.
    fn compare_required(&mut self, reader: &Node, writer: &Node) {
        let [required, guaranteed] = [reader, writer].map(|it| names(it.constraints.get("required")));
        self.spend(required.len() + guaranteed.len());
        for name in required.difference(&guaranteed) {
            if reader.map("properties").get(*name).is_some_and(|id| self.reader.nodes[*id].has_default) {
                continue;
            }
            let is_new = reader.map("properties").contains_key(*name) && !writer.map("properties").contains_key(*name);
            let kind =
                if is_new { "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL" } else { "REQUIRED_ATTRIBUTE_ADDED" };
            let problem = format!("the reader requires the property {name:?}, which the writer can omit");
            self.report(kind, problem, "make it optional, or give it a default");
        }
    }

    fn compare_dependencies(&mut self, reader: &'a Node, writer: &'a Node) {
        let dependencies = |node: &'a Node| node.constraints.get("dependentRequired").and_then(Json::as_object);
        let written: HashMap<_, _> = dependencies(writer).unwrap_or_default().iter().map(|it| (&it.0, &it.1)).collect();
        self.spend(written.len());
        for (name, required) in dependencies(reader).unwrap_or_default() {
            let (required, guaranteed) = (names(Some(required)), names(written.get(name).copied()));
            self.spend(1 + required.len() + guaranteed.len());
            if let Some(missing) = required.difference(&guaranteed).next() {
                let kind =
                    if written.contains_key(name) { "DEPENDENCY_ARRAY_EXTENDED" } else { "DEPENDENCY_ARRAY_ADDED" };
                let problem = format!("only the reader requires the property {missing:?} whenever {name:?} is present");
                self.report(kind, problem, "remove the dependency");
            }
        }

        for (name, &read) in reader.map("dependentSchemas") {
            match writer.map("dependentSchemas").get(name) {
                Some(&written) => self.descend(&["dependencies", name], read, written),
                None => {
                    let problem = format!("only the reader has a schema that depends on the property {name:?}");
                    self.report("DEPENDENCY_SCHEMA_ADDED", problem, "remove the dependency");
                }
            }
        }
    }
}

fn names(list: Option<&Json>) -> BTreeSet<&str> {
    list.and_then(Json::as_array).unwrap_or_default().iter().filter_map(Json::as_str).collect()
}
