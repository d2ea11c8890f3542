//! The rules for the items of an array.

use super::case::Case;
use super::scalars::Bound;
use super::values::{Number, Types};
use super::{Comparison, Mode};
use crate::document::Json;
use crate::json_schema::graph::{NOTHING, Node, NodeId};
use std::collections::BTreeSet;

impl Comparison<'_> {
    pub(super) fn compare_uniqueness(&mut self, reader: NodeId, written: &Case) {
        let is_unique = |node: &Node| node.constraints.get("uniqueItems") == Some(&Json::Bool(true));
        if is_unique(self.node(reader)) && !self.nodes(written).any(is_unique) {
            let problem = format!("only the reader requires the items of {} to be unique", self.subject());
            self.report("UNIQUE_ITEMS_ADDED", problem, "remove uniqueItems");
        }
    }

    pub(super) fn compare_tuple(&mut self, reader: NodeId, written: &Case) {
        for (index, &read) in self.node(reader).list("prefixItems").iter().enumerate() {
            if !self.nodes(written).any(|it| it.list("prefixItems").get(index) == Some(&read)) {
                self.compare_item(index, read, written);
            }
        }
    }

    /// The rule for `items`. It also serves `unevaluatedItems`, which applies to some of the same items.
    pub(super) fn compare_other_items(&mut self, reader: NodeId, keyword: &'static str, written: &Case) {
        let node = self.node(reader);
        let Some(read) = node.child(keyword) else { return };
        let evaluates_the_same = |it: &&Node| {
            it.list("prefixItems").len() == node.list("prefixItems").len()
                && ["allOf", "anyOf", "oneOf"].into_iter().all(|keyword| it.list(keyword) == node.list(keyword))
                && ["contains", "if", "then", "else"]
                    .into_iter()
                    .all(|keyword| it.child(keyword) == node.child(keyword))
        };
        let counterpart = self.nodes(written).filter(evaluates_the_same).find_map(|it| it.child("unevaluatedItems"));

        let rest = if let ("unevaluatedItems", Some(old)) = (keyword, counterpart) {
            self.case([old])
        } else {
            for index in node.list("prefixItems").len()..self.tuple_length(written) {
                self.compare_item(index, read, written);
            }
            self.item(written, usize::MAX)
        };
        if read == NOTHING && rest.types != Types::NONE {
            let problem = format!("only the writer allows additional items in {}", self.subject());
            self.report("ADDITIONAL_ITEMS_REMOVED", problem, "keep allowing additional items");
        } else {
            self.descend(&["items"], read, rest);
        }
    }

    /// The reader must count at least the writer's items towards its minimum, and at most the writer's towards its maximum.
    pub(super) fn compare_contains(&mut self, reader: NodeId, written: &Case) {
        let (graph, node) = (self.graph, self.node(reader));
        let Some(read) = node.child("contains") else { return };
        let counters: Vec<(NodeId, NodeId)> =
            written.nodes.iter().filter_map(|id| Some((*id, self.node(*id).child("contains")?))).collect();
        let number = |id: NodeId, keyword: &str| graph.facts[id].numbers.get(keyword);
        for keyword in ["minContains", "maxContains"] {
            let value = node.constraints.get(keyword);
            let is_same = |it: &(NodeId, NodeId)| graph.nodes[it.0].constraints.get(keyword) == value && it.1 == read;
            if value.is_some() && number(reader, keyword).is_none() && !counters.iter().any(is_same) {
                self.report_incomparable(keyword);
            }
        }

        let is_optional = |id: NodeId| number(id, "minContains").is_some_and(Number::is_zero);
        if !is_optional(reader) {
            let mut narrower = BTreeSet::new();
            for &(id, counted) in counters.iter().filter(|it| !is_optional(it.0)) {
                let counted = self.case([counted]);
                narrower.extend(self.includes(self.mode, read, &counted).then_some(id));
            }
            if narrower.is_empty() {
                let kind = if counters.is_empty() { "CONTAINS_ADDED" } else { "CONTAINS_NARROWED" };
                let problem = format!("the reader requires an item in {} that the writer can omit", self.subject());
                self.report(kind, problem, "`contains` can only be relaxed or removed");
            } else if number(reader, "minContains").is_some_and(Number::exceeds_one) {
                let bound = Bound::Lower("MIN_CONTAINS_ADDED", "MIN_CONTAINS_INCREASED");
                self.compare_bound(reader, "minContains", bound, &narrower);
            }
        }

        if number(reader, "maxContains").is_some() {
            let read = self.case([read]);
            let wider = counters.iter().filter(|it| self.includes(Mode::Exact, it.1, &read)).map(|it| it.0).collect();
            let bound = Bound::Upper("MAX_CONTAINS_ADDED", "MAX_CONTAINS_DECREASED");
            self.compare_bound(reader, "maxContains", bound, &wider);
        }
    }

    fn compare_item(&mut self, index: usize, read: NodeId, written: &Case) {
        if !self.spend(written.nodes.len()) {
            return;
        }
        let item = self.item(written, index);
        if index >= self.tuple_length(written) && self.is_open(&item) && !self.accepts_anything(read) {
            let problem = format!("the reader constrains item {index}, which can be anything in the writer");
            self.report("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", problem, "only a closed tuple can gain items");
        } else if read == NOTHING && item.types != Types::NONE {
            let problem = format!("the reader does not allow item {index}, which the writer has");
            self.report("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", problem, "keep the item");
        } else {
            self.descend(&["items"], read, item);
        }
    }

    /// What is known of the item at this index.
    fn item(&mut self, array: &Case, index: usize) -> Case {
        let schemas =
            self.nodes(array).filter_map(|it| it.list("prefixItems").get(index).copied().or(it.child("items")));
        self.case(schemas)
    }

    fn tuple_length(&self, array: &Case) -> usize {
        self.nodes(array).map(|it| it.list("prefixItems").len()).max().unwrap_or(0)
    }
}
