//! What is known of a value that the writer can send, and the proof that no such value exists.

use super::Comparison;
use super::merged::ValueId;
use super::values::{Types, names};
use crate::json_schema::graph::{ANYTHING, Node, NodeId};
use std::collections::BTreeSet;

/// How many properties and unions deep a contradiction is searched for.
const SEARCH_DEPTH_MAX: usize = 4;

/// The values that have one of `types`, and match all of `nodes`.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Case {
    /// With every member of their `allOf`.
    pub(super) nodes: BTreeSet<NodeId>,
    pub(super) types: Types,
    /// The unions for which this case stands for one alternative, with its index. That alternative is among `nodes`.
    pub(super) choices: Vec<(Union, usize)>,
}

/// The `anyOf` or the `oneOf` of a node.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Union {
    pub(super) node: NodeId,
    pub(super) keyword: &'static str,
}

impl Case {
    pub(super) const ANY: Case = Case { nodes: BTreeSet::new(), types: Types::ALL, choices: Vec::new() };

    pub(super) fn only(&self, types: Types) -> Case {
        Case { types: self.types & types, ..self.clone() }
    }

    /// Whether it is evident that the subschema accepts all of its values.
    pub(super) fn is_within(&self, id: NodeId) -> bool {
        id == ANYTHING || self.types == Types::NONE || self.nodes.contains(&id)
    }
}

impl<'a> Comparison<'a> {
    pub(super) fn node(&self, id: NodeId) -> &'a Node {
        &self.graph.nodes[id]
    }

    pub(super) fn nodes<'c>(&self, case: &'c Case) -> impl Iterator<Item = &'a Node> + use<'a, 'c> {
        let graph = self.graph;
        case.nodes.iter().map(move |id| &graph.nodes[*id])
    }

    pub(super) fn alternatives(&self, union: Union) -> &'a [NodeId] {
        self.node(union.node).list(union.keyword)
    }

    /// The values that match all of these subschemas.
    pub(super) fn case(&mut self, ids: impl IntoIterator<Item = NodeId>) -> Case {
        self.narrow(&Case::ANY, ids)
    }

    /// The values of `case` that also match all of these subschemas.
    pub(super) fn narrow(&mut self, case: &Case, ids: impl IntoIterator<Item = NodeId>) -> Case {
        let (mut case, mut pending) = (case.clone(), Vec::from_iter(ids));
        while let Some(id) = pending.pop() {
            if id != ANYTHING && case.nodes.insert(id) {
                case.types = case.types & self.graph.facts[id].types;
                pending.extend(self.node(id).list("allOf"));
                self.spend(self.node(id).list("allOf").len() / 8);
            }
        }
        self.spend(1 + case.nodes.len() / 4);
        case
    }

    /// The values of `case` that match this alternative of the union, and no other one if it is a `oneOf`.
    pub(super) fn choose(&mut self, case: &Case, union: Union, index: usize) -> Case {
        let mut case = self.narrow(case, [self.alternatives(union)[index]]);
        case.choices.push((union, index));
        case
    }

    /// The unions by which the case can still be split.
    pub(super) fn unions(&self, case: &Case) -> Vec<Union> {
        let all = case.nodes.iter().flat_map(|&node| ["anyOf", "oneOf"].map(|keyword| Union { node, keyword }));
        all.filter(|it| !self.alternatives(*it).is_empty() && case.choices.iter().all(|choice| choice.0 != *it))
            .collect()
    }

    /// These subschemas, and all that they apply in place.
    pub(super) fn reach(&mut self, ids: impl IntoIterator<Item = NodeId>) -> BTreeSet<NodeId> {
        let (mut found, mut pending) = (BTreeSet::new(), Vec::from_iter(ids));
        while let Some(id) = pending.pop().filter(|_| self.spend(1)) {
            if found.insert(id) {
                pending.extend(self.node(id).in_place());
            }
        }
        found
    }

    /// Whether the case has every value.
    pub(super) fn is_open(&self, case: &Case) -> bool {
        case.types == Types::ALL && self.nodes(case).flat_map(Node::keywords).all(|it| it == "allOf")
    }

    pub(super) fn accepts_anything(&mut self, id: NodeId) -> bool {
        let case = self.case([id]);
        self.is_open(&case)
    }

    pub(super) fn is_circular(&self, case: &Case) -> bool {
        case.nodes.iter().any(|id| self.graph.facts[*id].is_circular)
    }

    /// The case's values, if `const` or `enum` lists them.
    pub(super) fn listed_values(&mut self, case: &Case) -> Option<Vec<ValueId>> {
        let graph = self.graph;
        let lists: Vec<_> = case.nodes.iter().filter_map(|id| graph.facts[*id].values.as_ref()).collect();
        let shortest = lists.iter().min_by_key(|it| it.len())?;
        self.spend(shortest.len() * lists.len() / 32);
        let possible = shortest.iter().filter(|it| case.types.overlaps(*it.1)).map(|it| *it.0);
        Some(possible.filter(|id| lists.iter().all(|it| it.contains_key(id))).collect())
    }

    /// Whether the types or a discriminator show that the subschema rejects all of the case's values.
    pub(super) fn is_apart(&self, case: &Case, id: NodeId) -> bool {
        let facts = &self.graph.facts;
        let common = case.types & facts[id].types;
        let mut known = case.nodes.iter().filter_map(|it| facts[*it].discriminator);
        let differs = |(name, value)| known.any(|it| it.0 == name && it.1 != value);
        common == Types::NONE || (common == Types::OBJECT && facts[id].discriminator.is_some_and(differs))
    }

    /// Whether the case is certain to have no value.
    pub(super) fn is_empty(&mut self, case: &Case) -> bool {
        self.is_contradictory(case, SEARCH_DEPTH_MAX)
    }

    fn is_contradictory(&mut self, case: &Case, depth: usize) -> bool {
        if depth == 0 || !self.spend(case.nodes.len()) || self.is_circular(case) {
            return case.types == Types::NONE;
        }
        let types = case.types.without(self.types_out_of_bounds(case));
        if types == Types::NONE
            || self.nodes(case).filter_map(|it| it.child("not")).any(|it| case.is_within(it))
            || self.listed_values(case).is_some_and(|it| it.is_empty())
        {
            return true;
        }

        let mut required = self.nodes(case).flat_map(|it| names(it.constraints.get("required")));
        let is_impossible = |name| {
            self.spend(0) && {
                let property = self.property(case, name);
                self.is_contradictory(&property, depth - 1)
            }
        };
        if types == Types::OBJECT && required.any(is_impossible) {
            return true;
        }
        self.unions(case).into_iter().any(|union| {
            (0..self.alternatives(union).len()).all(|index| {
                let alternative = self.choose(case, union, index);
                self.spend(0) && self.is_contradictory(&alternative, depth - 1)
            })
        })
    }

    /// The types whose lower bound is above their upper bound.
    fn types_out_of_bounds(&self, case: &Case) -> Types {
        let bounds = |keyword| case.nodes.iter().filter_map(move |id| self.graph.facts[*id].numbers.get(keyword));
        let pairs = [
            (Types::STRING, "minLength", "maxLength"),
            (Types::ARRAY, "minItems", "maxItems"),
            (Types::NUMBER, "minimum", "maximum"),
            (Types::NUMBER, "minimum", "exclusiveMaximum"),
            (Types::NUMBER, "exclusiveMinimum", "maximum"),
            (Types::NUMBER, "exclusiveMinimum", "exclusiveMaximum"),
        ];
        let crossed = pairs.into_iter().filter(|&(_, lower, upper)| {
            let is_exclusive = lower.starts_with("exclusive") || upper.starts_with("exclusive");
            bounds(lower).max().zip(bounds(upper).min()).is_some_and(|(a, b)| a > b || (is_exclusive && a == b))
        });
        crossed.fold(Types::NONE, |all, it| all.with(it.0))
    }
}
