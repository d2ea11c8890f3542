//! The rules for types, enumerations, and the bounds on strings, numbers and sizes.

use super::Comparison;
use super::case::Case;
use super::values::Types;
use crate::json_schema::graph::NodeId;
use std::collections::BTreeSet;

/// Which way a keyword bounds a value or a size, with the names of the changes that add and tighten it.
#[derive(Clone, Copy)]
pub(super) enum Bound {
    Upper(&'static str, &'static str),
    Lower(&'static str, &'static str),
}

impl Comparison<'_> {
    pub(super) fn compare_types(&mut self, reader: NodeId, written: &Case) {
        let Some(declared) = self.node(reader).constraints.get("type") else { return };
        let (read, written) = (Types::parse(declared).unwrap_or(Types::NONE), written.types);
        let kind = match written.without(read) {
            Types::NONE => return,
            _ if declared.as_array().is_some_and(|it| it.len() > 1) => "SUM_TYPE_NARROWED",
            _ if read == Types::INTEGER && written.without(Types::NUMBER) == Types::NONE => "TYPE_NARROWED",
            _ => "TYPE_CHANGED",
        };
        let problem = format!("{} has the type {read} in the reader, and {written} in the writer", self.subject());
        self.report(kind, problem, "keep the old type, or allow both");
    }

    pub(super) fn compare_values(&mut self, reader: NodeId, written: &Case) {
        let graph = self.graph;
        let Some(accepted) = &graph.facts[reader].values else { return };
        let Some(written) = self.listed_values(written) else {
            let problem = format!("the reader restricts {} to listed values, and the writer does not", self.subject());
            return self.report("ENUM_ARRAY_NARROWED", problem, "remove `enum` or `const`");
        };
        if let Some(missing) = written.into_iter().find(|it| !accepted.contains_key(it)) {
            let problem =
                format!("the reader does not allow the value {} for {}", graph.values[missing], self.subject());
            self.report("ENUM_ARRAY_NARROWED", problem, "keep every value; you can only add new ones");
        }
    }

    pub(super) fn compare_pattern(&mut self, reader: NodeId, written: &Case) {
        let patterns: Vec<_> = self.nodes(written).filter_map(|it| it.constraints.get("pattern")).collect();
        if self.node(reader).constraints.get("pattern").is_some_and(|it| !patterns.contains(&it)) {
            let kind = if patterns.is_empty() { "PATTERN_ADDED" } else { "PATTERN_CHANGED" };
            let problem = format!("the reader has a pattern for {} that the writer does not", self.subject());
            self.report(kind, problem, "keep the old pattern, or remove it");
        }
    }

    pub(super) fn compare_multiple(&mut self, reader: NodeId, written: &Case) {
        let step = |id: &NodeId| self.graph.facts[*id].numbers.get("multipleOf");
        let Some(new) = step(&reader) else { return };
        let old: Vec<_> = written.nodes.iter().filter_map(step).collect();
        let kind = match old.first() {
            _ if old.iter().any(|it| new.divides(it)) => return,
            None => "MULTIPLE_OF_ADDED",
            Some(old) if old.divides(new) => "MULTIPLE_OF_EXPANDED",
            Some(_) => "MULTIPLE_OF_CHANGED",
        };
        let problem = format!("the reader's multipleOf rejects values of {} that the writer allows", self.subject());
        self.report(kind, problem, "use a divisor of the old value, or remove it");
    }

    /// Requires that one of the writer's nodes has the reader's bound, or a tighter one.
    pub(super) fn compare_bound(&mut self, reader: NodeId, keyword: &str, bound: Bound, writers: &BTreeSet<NodeId>) {
        let number = |id: &NodeId| Some((self.graph.facts[*id].numbers.get(keyword)?, *id));
        let Some((new, _)) = number(&reader) else { return };
        let old = writers.iter().filter_map(number);
        let (tightest, added, tightened) = match bound {
            Bound::Upper(added, tightened) => (old.min().map(|it| (it.0 <= new, it.1)), added, tightened),
            Bound::Lower(added, tightened) => (old.max().map(|it| (it.0 >= new, it.1)), added, tightened),
        };

        let text = |id: NodeId| self.node(id).constraints[keyword].to_string();
        let (kind, old) = match tightest {
            Some((true, _)) => return,
            Some((false, id)) => (tightened, text(id)),
            None => (added, "none".to_owned()),
        };
        let problem =
            format!("{} has {keyword} {} in the reader, and {old} in the writer", self.subject(), text(reader));
        self.report(kind, problem, "a bound can only be relaxed or removed");
    }
}
