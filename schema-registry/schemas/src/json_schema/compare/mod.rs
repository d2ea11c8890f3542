//! Whether a reader's schema accepts every document that a writer's does.
//!
//! The comparison is structural, as in other registries: it pairs keywords, and reports a change that it cannot show to be a relaxation.
//! This file handles `allOf`, `anyOf`, `oneOf` and lists of types. `if`, `contains` and `propertyNames` are not compared.

mod containers;
mod scalars;

use super::graph::{ANYTHING, Graph, NOTHING, Node, NodeId};
use super::validate::Patterns;
use crate::document::Json;
use crate::limits::{COMPARISON_STEPS_MAX, DEPTH_MAX, INCOMPATIBILITIES_MAX};
use crate::{Incompatibility, Policy};
use std::collections::HashSet;

/// A level of a document takes up to two levels of comparison.
const NESTING_MAX: usize = 2 * DEPTH_MAX;
/// How much of a property's name a path shows.
const STEP_CHARS_MAX: usize = 200;

pub(super) fn incompatibilities(reader: &Graph, writer: &Graph, policy: Policy) -> Vec<Incompatibility> {
    let mut comparison = Comparison {
        reader,
        writer,
        policy,
        path: Vec::new(),
        found: Vec::new(),
        assumed: HashSet::new(),
        trail: Vec::new(),
        is_exchanged: false,
        patterns: Patterns::default(),
        nesting: 0,
        steps: 0,
    };
    comparison.compare(Part::whole(reader.root), Part::whole(writer.root));

    if comparison.steps > COMPARISON_STEPS_MAX {
        (comparison.found, comparison.steps) = (Vec::new(), 0);
        let remedy = "simplify the schema, or set the subject's compatibility to NONE";
        comparison.report("SCHEMA_TOO_COMPLEX", "the schemas are too complex to compare".to_owned(), remedy);
    }
    comparison.found.truncate(INCOMPATIBILITIES_MAX);
    comparison.found
}

/// Some of a node's keywords. A node is the conjunction of its parts.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Part<'a> {
    node: NodeId,
    facet: Facet<'a>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Facet<'a> {
    Whole,
    /// All keywords but `allOf`, `anyOf` and `oneOf`.
    Own,
    /// The same, for one type of a list of types.
    Typed(&'a str),
    /// `anyOf` or `oneOf`.
    Alternatives(&'static str),
}

/// What a [`Part`] accepts.
enum View<'a> {
    Anything,
    Nothing,
    All(Vec<Part<'a>>),
    /// With the keyword that lists the alternatives.
    Union(&'static str, Vec<Part<'a>>),
    Plain(Plain<'a>),
}

/// A node's own keywords, for at most one type.
#[derive(Clone, Copy)]
struct Plain<'a> {
    node: &'a Node,
    kind: Option<&'a str>,
}

impl<'a> Part<'a> {
    fn whole(node: NodeId) -> Self {
        Part { node, facet: Facet::Whole }
    }

    fn view(self, graph: &'a Graph) -> View<'a> {
        let node = &graph.nodes[self.node];
        let with = |facet: Facet<'a>| Part { node: self.node, facet };
        let wholes = |keyword: &str| node.list(keyword).iter().map(|id| Part::whole(*id));
        match (self.facet, node.constraints.get("type")) {
            _ if self.node == NOTHING => View::Nothing,
            (Facet::Whole, _) => {
                let has_own = !(node.constraints.is_empty() && node.single.is_empty() && node.maps.is_empty())
                    || node.lists.contains_key("prefixItems");
                let unions = ["anyOf", "oneOf"].into_iter().filter(|it| node.lists.contains_key(it));
                let parts = has_own.then(|| with(Facet::Own)).into_iter().chain(wholes("allOf"));
                let parts: Vec<_> = parts.chain(unions.map(|it| with(Facet::Alternatives(it)))).collect();
                if parts.is_empty() { View::Anything } else { View::All(parts) }
            }
            (Facet::Own, Some(Json::Array(kinds))) => {
                View::Union("type", kinds.iter().filter_map(Json::as_str).map(|it| with(Facet::Typed(it))).collect())
            }
            (Facet::Own, kind) => View::Plain(Plain { node, kind: kind.and_then(Json::as_str) }),
            (Facet::Typed(kind), _) => View::Plain(Plain { node, kind: Some(kind) }),
            (Facet::Alternatives(keyword), _) => View::Union(keyword, wholes(keyword).collect()),
        }
    }
}

/// A reader's part, a writer's part, and whether the graphs are exchanged, which changes what their ids mean.
type Pair<'a> = (Part<'a>, Part<'a>, bool);

struct Comparison<'a> {
    reader: &'a Graph,
    writer: &'a Graph,
    policy: Policy,
    path: Vec<&'a str>,
    found: Vec<Incompatibility>,
    /// The pairs that have been or are being compared. Assuming that they are compatible ends the recursion of recursive schemas.
    assumed: HashSet<Pair<'a>>,
    /// The same in order, so that a failed attempt can retract its assumptions.
    trail: Vec<Pair<'a>>,
    is_exchanged: bool,
    patterns: Patterns,
    nesting: usize,
    steps: usize,
}

impl<'a> Comparison<'a> {
    fn compare(&mut self, reader: Part<'a>, writer: Part<'a>) {
        if self.nesting == NESTING_MAX {
            self.steps = COMPARISON_STEPS_MAX;
        }
        if !self.spend(1) {
            return;
        }
        let (reader, writer) = (self.resolve(reader, self.reader), self.resolve(writer, self.writer));
        let pair = (reader.0, writer.0, self.is_exchanged);
        if self.spend(0) && self.assumed.insert(pair) {
            self.trail.push(pair);
            self.nesting += 1;
            self.compare_views(reader, writer);
            self.nesting -= 1;
        }
    }

    /// Skips references and other wrappers of one part. The loop is bounded, because they can form a cycle.
    fn resolve(&mut self, mut part: Part<'a>, graph: &'a Graph) -> (Part<'a>, View<'a>) {
        for _ in 0..NESTING_MAX {
            if !self.spend(graph.nodes[part.node].cost) {
                return (part, View::Anything);
            }
            match part.view(graph) {
                View::All(parts) | View::Union(_, parts) if parts.len() == 1 => part = parts[0],
                view => return (part, view),
            }
        }
        (part, part.view(graph))
    }

    /// Whether the subschema accepts any value.
    fn is_open(&mut self, graph: &'a Graph, node: NodeId) -> bool {
        matches!(self.resolve(Part::whole(node), graph).1, View::Anything)
    }

    fn compare_views(&mut self, (reader, reads): (Part<'a>, View<'a>), (writer, writes): (Part<'a>, View<'a>)) {
        match (reads, writes) {
            (View::Anything, _) | (_, View::Nothing) => {}
            (View::Nothing, View::Anything | View::Plain(_)) => {
                self.report("TYPE_CHANGED", "the reader accepts no value here".to_owned(), "keep the old subschema");
            }
            (View::All(parts), _) => parts.into_iter().for_each(|it| self.compare(it, writer)),
            (View::Union("oneOf", parts), View::Union("anyOf", _)) => {
                // The writer's anyOf can be nested in a oneOf, and then has a counterpart among the reader's alternatives.
                if parts.into_iter().any(|part| self.attempt(|it| it.compare(part, writer)).is_empty()) {
                    return;
                }
                let problem = "the reader has oneOf where the writer has anyOf".to_owned();
                self.report("COMBINED_TYPE_CHANGED", problem, "keep anyOf");
            }
            (_, View::Union(_, parts)) => parts.into_iter().for_each(|it| self.compare(reader, it)),
            (reads, View::All(parts)) => {
                let alternatives = if let View::Union(_, it) = reads { it } else { Vec::new() };
                let pairs = parts.into_iter().map(|it| (reader, it));
                self.require_one(pairs.chain(alternatives.into_iter().map(|it| (it, writer))).collect());
            }
            (View::Union(_, parts), _) => self.require_one(parts.into_iter().map(|it| (it, writer)).collect()),
            (View::Plain(reads), View::Plain(writes)) => self.compare_plain(reads, writes),
            (View::Plain(reads), View::Anything) => {
                self.compare_plain(reads, Plain { node: &self.writer.nodes[ANYTHING], kind: None });
            }
        }
    }

    /// Requires that one of the pairs is compatible. Otherwise it reports the first pair whose types agree, as the likely counterpart.
    fn require_one(&mut self, pairs: Vec<(Part<'a>, Part<'a>)>) {
        let mut closest = None;
        for (reader, writer) in pairs {
            let found = self.attempt(|it| it.compare(reader, writer));
            let Some(first) = found.first() else { return };
            if closest.is_none() && (first.kind != "TYPE_CHANGED" || first.path != self.path_text()) {
                closest = Some(found);
            }
        }

        match closest {
            Some(found) => self.found.extend(found.into_iter().take(self.room())),
            None => {
                let problem = format!("the reader accepts fewer types for {} than the writer", self.subject());
                self.report("SUM_TYPE_NARROWED", problem, "keep every alternative; you can only add new ones");
            }
        }
    }

    /// Runs a comparison that is allowed to fail, and returns what it found instead of reporting it.
    fn attempt(&mut self, compare: impl FnOnce(&mut Self)) -> Vec<Incompatibility> {
        let (earlier, trail_length) = (std::mem::take(&mut self.found), self.trail.len());
        compare(self);
        let found = std::mem::replace(&mut self.found, earlier);
        if !found.is_empty() {
            for pair in self.trail.drain(trail_length..) {
                self.assumed.remove(&pair);
            }
        }
        found
    }

    fn compare_plain(&mut self, reader: Plain<'a>, writer: Plain<'a>) {
        if reader.kind != writer.kind && reader.node.is_connect_bytes && writer.node.is_connect_bytes {
            return;
        }
        // Other registries take a schema that has properties for an object, so the reader can spell that out.
        let implied = reader.kind.filter(|it| *it == "object" && writer.node.maps.contains_key("properties"));
        let writer = Plain { kind: writer.kind.or(implied), ..writer };
        if !self.compare_types(reader.kind, writer.kind) {
            return;
        }
        self.compare_enums(reader.node, writer.node);
        self.compare_negations(reader.node, writer.node);

        // A keyword applies only to values of its own type.
        let applies = |kinds: &[&str]| writer.kind.is_none_or(|it| kinds.contains(&it));
        if applies(&["string"]) {
            self.compare_strings(reader.node, writer.node);
        }
        if applies(&["number", "integer"]) {
            self.compare_numbers(reader.node, writer.node);
        }
        if applies(&["array"]) {
            self.compare_arrays(reader.node, writer.node);
        }
        if applies(&["object"]) {
            self.compare_objects(reader.node, writer.node);
        }
    }

    /// The reader may exclude only what the writer excludes, so the subschemas of `not` are compared with their roles exchanged.
    fn compare_negations(&mut self, reader: &Node, writer: &Node) {
        let Some(&excluded) = reader.single.get("not") else { return };
        let also_excluded = writer.single.get("not").copied().unwrap_or(NOTHING);

        self.exchange();
        let found = self.attempt(|it| it.compare(Part::whole(also_excluded), Part::whole(excluded)));
        self.exchange();

        if !found.is_empty() {
            let problem = format!("the reader's `not` excludes more values of {}", self.subject());
            self.report("NOT_TYPE_EXTENDED", problem, "exclude no more than before");
        }
    }

    fn exchange(&mut self) {
        std::mem::swap(&mut self.reader, &mut self.writer);
        self.is_exchanged = !self.is_exchanged;
    }

    /// Compares two subschemas at `steps` below the current path.
    fn descend(&mut self, steps: &[&'a str], reader: NodeId, writer: NodeId) {
        self.path.extend(steps);
        self.compare(Part::whole(reader), Part::whole(writer));
        self.path.truncate(self.path.len() - steps.len());
    }

    /// Counts work, and returns whether the comparison can continue.
    fn spend(&mut self, steps: usize) -> bool {
        self.steps += steps;
        self.steps <= COMPARISON_STEPS_MAX
    }

    fn report(&mut self, kind: &'static str, problem: String, remedy: &str) {
        if !self.spend(0) {
            return;
        }
        let path = self.path_text();
        self.spend(1 + (path.len() + problem.len()) / 64);
        if self.room() > 0 {
            self.found.push(Incompatibility { kind, path, problem, remedy: remedy.to_owned() });
        }
    }

    fn room(&self) -> usize {
        INCOMPATIBILITIES_MAX.saturating_sub(self.found.len())
    }

    fn path_text(&self) -> String {
        // A recursive schema can repeat a very long name at every level.
        let steps: Vec<&str> = self
            .path
            .iter()
            .map(|it| it.char_indices().nth(STEP_CHARS_MAX).map_or(*it, |(end, _)| &it[..end]))
            .collect();
        format!("#/{}", steps.join("/"))
    }

    /// What the current path describes, for a message.
    fn subject(&self) -> String {
        match self.path[..] {
            [] => "the document".to_owned(),
            [.., "properties", name] => format!("the property {name:?}"),
            [.., last] => format!("`{last}`"),
        }
    }
}
