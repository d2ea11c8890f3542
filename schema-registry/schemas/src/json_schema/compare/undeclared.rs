//! The rules for the properties that a reader does not name: `patternProperties`, `additionalProperties` and `unevaluatedProperties`.

use super::case::Case;
use super::objects::{describes_other_properties, evaluates_all_properties};
use super::values::Types;
use super::{Comparison, Mode};
use crate::json_schema::graph::{NOTHING, Node, NodeId};
use std::collections::BTreeSet;

/// The names to which a subschema of the reader applies.
enum Scope<'a> {
    Matching(&'a str),
    /// Those that are in neither `properties` nor `patternProperties` of these nodes.
    Except(Vec<&'a Node>),
}

/// A way to evaluate properties that depends on the value: the name that must be present, and the `if`, `then` and `else`.
/// An alternative of a union counts as an `if`.
type Condition<'a> = (&'a str, [Option<NodeId>; 3]);

impl<'a> Comparison<'a> {
    pub(super) fn compare_pattern_properties(&mut self, reader: NodeId, written: &Case) {
        for (pattern, &read) in self.node(reader).map("patternProperties") {
            let old: Vec<_> =
                self.nodes(written).filter_map(|it| it.map("patternProperties").get(pattern).copied()).collect();
            if old.is_empty() && self.visit(reader, written) {
                self.compare_undeclared(read, &Scope::Matching(pattern), written);
            } else if !old.contains(&read) && self.spend(0) {
                let property = self.case(old);
                self.descend(&["patternProperties", pattern], read, property);
            }
        }
    }

    pub(super) fn compare_additional_properties(&mut self, reader: NodeId, written: &Case) {
        let node = self.node(reader);
        let Some(read) = node.child("additionalProperties") else { return };
        self.compare_undeclared(read, &Scope::Except(vec![node]), written);
    }

    pub(super) fn compare_unevaluated_properties(&mut self, reader: NodeId, written: &Case) {
        let Some(read) = self.node(reader).child("unevaluatedProperties") else { return };
        let Some(parts) = self.evaluating_parts(reader) else { return };
        let (conditions, scope) = (conditions(&parts), Scope::Except(parts));

        // If the reader has each of the writer's conditions, it evaluates whatever those did.
        for &id in &written.nodes {
            let Some(old) = self.node(id).child("unevaluatedProperties") else { continue };
            let Some(parts) = self.evaluating_parts(id) else { continue };
            let mut patterns = parts.iter().flat_map(|it| it.map("patternProperties").keys());
            if self::conditions(&parts).is_subset(&conditions) && !patterns.any(|it| self.may_overlap(&scope, it)) {
                self.compare_named(read, &scope, &parts, written);
                let rest = self.case([old]);
                return self.compare_unnamed(read, &scope, rest);
            }
        }

        // Otherwise the reader counts only on what it evaluates in every value.
        if conditions.is_empty() {
            self.compare_undeclared(read, &scope, written);
        } else if !self.attempt(|it| it.compare_undeclared(read, &scope, written)).is_empty() {
            self.report_incomparable("unevaluatedProperties");
        }
    }

    /// The node with the members of its `allOf`. `None` if one of these leaves no property unevaluated.
    fn evaluating_parts(&mut self, id: NodeId) -> Option<Vec<&'a Node>> {
        let members = self.case(self.node(id).list("allOf").iter().copied());
        let mut parts: Vec<_> = self.nodes(&members).collect();
        if parts.iter().copied().any(evaluates_all_properties) {
            return None;
        }
        parts.push(self.node(id));
        self.spend(parts.iter().map(|it| it.cost).sum()).then_some(parts)
    }

    /// Requires that `read` accepts each property of the writer that can be in the scope.
    fn compare_undeclared(&mut self, read: NodeId, scope: &Scope<'a>, written: &Case) {
        if self.accepts_anything(read) {
            return;
        }
        let optional = if self.mode == Mode::Lenient { self.optional_parts(written) } else { BTreeSet::new() };
        let is_described = optional.iter().any(|id| describes_other_properties(self.node(*id)));

        // Collect the nodes that name properties, and the subschemas that apply to every other name.
        let (mut naming, mut others) = (optional, Vec::new());
        for &id in &written.nodes {
            let node = self.node(id);
            if !node.map("patternProperties").is_empty() {
                continue;
            }
            others.extend(node.child("additionalProperties"));
            if let Some(unevaluated) = node.child("unevaluatedProperties") {
                let parts = self.reach(node.in_place());
                let only_names = |it: &Node| !evaluates_all_properties(it) && it.map("patternProperties").is_empty();
                others.extend(parts.iter().all(|it| only_names(self.node(*it))).then_some(unevaluated));
                naming.extend(parts);
            }
        }
        self.spend(naming.iter().map(|id| self.node(*id).cost).sum());
        let naming: Vec<_> = naming.union(&written.nodes).map(|id| self.node(*id)).collect();
        self.compare_named(read, scope, &naming, written);

        // Any other name matches a pattern of this node, or is additional to it.
        let mut rest = self.case(others);
        if let Some(node) = self.nodes(written).find(|it| !it.map("patternProperties").is_empty()) {
            for (pattern, &schema) in node.map("patternProperties") {
                if self.may_overlap(scope, pattern) {
                    let property = self.narrow(&rest, [schema]);
                    self.compare_unnamed(read, scope, property);
                }
            }
            rest = self.narrow(&rest, node.child("additionalProperties"));
        }
        if self.mode != Mode::Lenient || is_described || !self.is_open(&rest) {
            self.compare_unnamed(read, scope, rest);
        }
    }

    fn compare_named(&mut self, read: NodeId, scope: &Scope<'a>, naming: &[&'a Node], written: &Case) {
        for name in naming.iter().flat_map(|it| it.map("properties").keys()) {
            if !self.spend(0) || !self.may_contain(scope, name) {
                continue;
            }
            let property = self.property(written, name);
            if read != NOTHING {
                self.descend(&["properties", name], read, property);
            } else if self.mode != Mode::Lenient && property.types != Types::NONE {
                self.report(
                    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                    format!("the reader's closed object lacks the property {name:?}, which the writer has"),
                    "keep the property, or set the subject's compatibilityPolicy to LENIENT",
                );
            }
        }
    }

    fn compare_unnamed(&mut self, read: NodeId, scope: &Scope<'a>, property: Case) {
        if property.is_within(read) || (self.mode == Mode::Lenient && read == NOTHING) {
            return;
        }
        if self.attempt(|it| it.descend(&["additionalProperties"], read, property)).is_empty() {
            return;
        }
        let (subject, remedy) = (self.subject(), "keep additionalProperties and patternProperties as they were");
        let (kind, problem) = match scope {
            Scope::Matching(pattern) => (
                "PATTERN_PROPERTY_ADDED",
                format!("only the reader constrains the properties of {subject} that match {pattern:?}"),
            ),
            Scope::Except(_) if read == NOTHING => {
                ("ADDITIONAL_PROPERTIES_REMOVED", format!("only the writer allows additional properties in {subject}"))
            }
            Scope::Except(_) => (
                "ADDITIONAL_PROPERTIES_NARROWED",
                format!("the reader allows fewer additional properties in {subject}"),
            ),
        };
        self.report(kind, problem, remedy);
    }

    fn may_contain(&mut self, scope: &Scope<'a>, name: &str) -> bool {
        match scope {
            Scope::Matching(pattern) => self.matches(pattern, name) != Some(false),
            Scope::Except(nodes) => {
                self.spend(nodes.len() / 8);
                let mut patterns = nodes.iter().flat_map(|it| it.map("patternProperties").keys());
                !nodes.iter().any(|it| it.map("properties").contains_key(name))
                    && !patterns.any(|it| self.matches(it, name) == Some(true))
            }
        }
    }

    /// Whether a name in the scope can match the pattern.
    fn may_overlap(&mut self, scope: &Scope<'a>, pattern: &str) -> bool {
        match scope {
            Scope::Matching(own) => {
                self.spend(1 + own.len() / 64) && prefix(own).bytes().zip(prefix(pattern).bytes()).all(|(a, b)| a == b)
            }
            Scope::Except(nodes) => {
                self.spend(nodes.len() / 8) && !nodes.iter().any(|it| it.map("patternProperties").contains_key(pattern))
            }
        }
    }
}

fn conditions<'a>(parts: &[&'a Node]) -> BTreeSet<Condition<'a>> {
    let mut found = BTreeSet::new();
    for node in parts {
        found.extend(node.list("anyOf").iter().chain(node.list("oneOf")).map(|id| ("", [Some(*id), None, None])));
        found.extend(node.child("if").map(|id| ("", [Some(id), node.child("then"), node.child("else")])));
        found.extend(node.map("dependentSchemas").iter().map(|(name, id)| (name.as_str(), [None, Some(*id), None])));
    }
    found
}

/// Text that every match of the pattern starts with.
fn prefix(pattern: &str) -> &str {
    let Some(rest) = pattern.strip_prefix('^').filter(|it| !it.contains('|')) else { return "" };
    let end = rest.find(|it: char| !it.is_ascii_alphanumeric() && !"_-".contains(it)).unwrap_or(rest.len());
    // A quantifier can make the last character optional.
    &rest[..end.saturating_sub(usize::from(rest[end..].starts_with(['?', '*', '{'])))]
}
