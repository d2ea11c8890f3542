//! Whether a reader's schema accepts every document that a writer's does.
//!
//! The comparison is a proof: each keyword of the reader must follow from what is known of the writer's value, and what cannot be
//! shown is reported. `rules` has the rule for each keyword, and refuses a change to a keyword that has none. [`Mode`] lists the
//! deliberate exceptions. This file runs the proof within the limits.

mod arrays;
mod case;
mod combinators;
mod merged;
mod objects;
mod partition;
mod rules;
mod scalars;
mod undeclared;
mod values;

#[cfg(test)]
mod property_tests;
#[cfg(test)]
mod tests;

use super::graph::{Graph, NOTHING, NodeId};
use super::validate::Patterns;
use crate::limits::{COMPARISON_STEPS_MAX, DEPTH_MAX, INCOMPATIBILITIES_MAX};
use crate::{Incompatibility, Policy};
use case::{Case, Union};
use combinators::Pairing;
use merged::Merged;
use std::collections::{HashMap, HashSet, VecDeque};
use std::mem::{replace, take};
use std::rc::Rc;
use values::Types;

/// The comparisons that wait for each other's result. Properties and items are queued, so only combinators nest.
const NESTING_MAX: usize = 2 * DEPTH_MAX;
/// How much of a property's name a path shows.
const STEP_CHARS_MAX: usize = 200;
/// The steps that stand for the memory of one remembered pair.
const PAIR_STEPS: usize = 8;

/// Also returns the steps that it took.
pub(super) fn incompatibilities(reader: &Graph, writer: &Graph, policy: Policy) -> (Vec<Incompatibility>, usize) {
    if reader.dynamic_source != writer.dynamic_source {
        let problem = "a dynamic reference has several targets, so a change cannot be compared";
        return (vec![at_root("CHANGE_NOT_COMPARABLE", problem, "use $ref")], 0);
    }
    let (found, steps) = run(reader, writer, policy, 0);
    if !found.is_empty() || (reader.literal.is_none() && writer.literal.is_none()) {
        return (found, steps);
    }

    // The verdict must also hold for the validators that ignore the keywords of other drafts.
    let [reader, writer] = [reader, writer].map(|it| it.literal.as_deref().unwrap_or(it));
    let (mut found, steps) = run(reader, writer, policy, steps);
    found.iter_mut().for_each(|it| it.problem += ", if keywords that the draft in $schema does not define are ignored");
    (found, steps)
}

fn run(reader: &Graph, writer: &Graph, policy: Policy, steps: usize) -> (Vec<Incompatibility>, usize) {
    let graph = Merged::new(reader, writer);
    let mut comparison = Comparison {
        graph: &graph,
        mode: if policy == Policy::Lenient { Mode::Lenient } else { Mode::Strict },
        path: None,
        paths: Vec::new(),
        queue: VecDeque::new(),
        found: Vec::new(),
        assumed: HashSet::new(),
        trail: Vec::new(),
        is_visited: vec![false; graph.nodes.len()],
        pairings: HashMap::new(),
        patterns: Patterns::default(),
        nesting: 0,
        steps,
    };
    let written = comparison.case([graph.writer]);
    comparison.descend(&[], graph.reader, written);
    comparison.drain(INCOMPATIBILITIES_MAX);

    // Once a limit is reached, every step gives up without a report, so no result can be trusted.
    if !comparison.spend(0) {
        let problem = "the changed parts of the schemas are too complex to compare";
        comparison.found = vec![at_root("SCHEMA_TOO_COMPLEX", problem, "simplify the schema")];
    }
    (comparison.found, comparison.steps)
}

fn at_root(kind: &'static str, problem: &str, remedy: &str) -> Incompatibility {
    let remedy = format!("{remedy}, or set the subject's compatibility to NONE");
    Incompatibility { kind, path: "#/".to_owned(), problem: problem.to_owned(), remedy }
}

/// Which of Confluent's exceptions apply.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Mode {
    /// None. A condition or a negation needs this, because an exception would count against the writer there.
    Exact,
    /// A default stands in for a required property, a schema with `properties` is an object, and Connect's `bytes` can change its type.
    Strict,
    /// Also, a writer sends only the properties that it declares, and a closed reader ignores those that it lacks.
    Lenient,
}

/// An index into [`Comparison::paths`], or the root.
type Path = Option<usize>;

/// The claim that a subschema accepts all values of a case.
type Pair = (NodeId, Case, Mode);

struct Comparison<'a> {
    graph: &'a Merged,
    mode: Mode,
    path: Path,
    /// Each path is its parent and one more step.
    paths: Vec<(Path, &'a str)>,
    /// What the innermost attempt has yet to compare.
    queue: VecDeque<(Path, NodeId, Case)>,
    found: Vec<Incompatibility>,
    /// The pairs that have been or are being compared. Assuming them is an induction on the depth of a document, because a subschema
    /// that is not circular meets itself again only in a property or an item.
    assumed: HashSet<Rc<Pair>>,
    /// The same in order, so that a failed attempt can retract its assumptions.
    trail: Vec<Rc<Pair>>,
    /// By node.
    is_visited: Vec<bool>,
    /// By the reader's union and the writer's.
    pairings: HashMap<(Union, Option<Union>), Rc<Pairing>>,
    patterns: Patterns,
    nesting: usize,
    steps: usize,
}

impl<'a> Comparison<'a> {
    /// Queues the comparison of a property or an item, at `steps` below the current path.
    fn descend(&mut self, steps: &[&'a str], reader: NodeId, mut written: Case) {
        if written.is_within(reader) || !self.spend(PAIR_STEPS) {
            return;
        }
        // Other registries take a schema that has properties for an object, so the reader can spell that out.
        if self.mode != Mode::Exact
            && self.graph.facts[reader].types == Types::OBJECT
            && self.nodes(&written).any(|it| it.maps.contains_key("properties"))
            && self.nodes(&written).all(|it| !it.constraints.contains_key("type"))
            && written.types == Types::ALL
        {
            written.types = Types::OBJECT;
        }

        let mut path = self.path;
        for step in steps {
            self.paths.push((path, step));
            path = Some(self.paths.len() - 1);
        }
        self.queue.push_back((path, reader, written));
    }

    /// Works through the queue, until it has found this many incompatibilities.
    fn drain(&mut self, enough: usize) {
        while self.found.len() < enough
            && let Some((path, reader, written)) = self.queue.pop_front()
        {
            self.path = path;
            self.compare(reader, &written);
        }
    }

    /// Requires that the subschema accepts all values of the case.
    fn compare(&mut self, reader: NodeId, written: &Case) {
        if written.is_within(reader) || !self.spend(PAIR_STEPS + written.nodes.len()) {
            return;
        }
        let pair = Rc::new((reader, written.clone(), self.mode));
        if !self.assumed.insert(pair.clone()) {
            return;
        }
        self.trail.push(pair);

        let read = self.case([reader]);
        if self.is_circular(&read) || self.is_circular(written) {
            let problem =
                format!("the schema of {} refers to itself without entering a property or an item", self.subject());
            return self.report("CHANGE_NOT_COMPARABLE", problem, "remove the circular $ref");
        }
        if read.nodes.contains(&NOTHING) {
            return self.report(
                "TYPE_CHANGED",
                "the reader accepts no value here".to_owned(),
                "keep the old subschema",
            );
        }
        self.nested(|it| read.nodes.difference(&written.nodes).for_each(|part| it.compare_keywords(*part, written)));
    }

    /// Whether the subschema accepts all values of the case, under `mode`.
    fn includes(&mut self, mode: Mode, reader: NodeId, written: &Case) -> bool {
        let outer = replace(&mut self.mode, mode);
        let found = self.attempt(|it| it.compare(reader, written));
        self.mode = outer;
        found.is_empty()
    }

    /// Runs a comparison that is allowed to fail, and returns what it found instead of reporting it.
    fn attempt(&mut self, compare: impl FnOnce(&mut Self)) -> Vec<Incompatibility> {
        let (earlier, queue, path, trail_length) =
            (take(&mut self.found), take(&mut self.queue), self.path, self.trail.len());
        compare(self);
        self.drain(1);
        (self.queue, self.path) = (queue, path);

        let found = replace(&mut self.found, earlier);
        if !found.is_empty() {
            for pair in self.trail.drain(trail_length..) {
                self.assumed.remove(&pair);
            }
        }
        found
    }

    fn nested(&mut self, compare: impl FnOnce(&mut Self)) {
        if self.nesting == NESTING_MAX {
            self.steps = COMPARISON_STEPS_MAX + 1;
            return;
        }
        self.nesting += 1;
        compare(self);
        self.nesting -= 1;
    }

    /// Charges for reading the nodes. The first visit of each is free, because that work is linear in the size of the schemas.
    fn visit(&mut self, reader: NodeId, written: &Case) -> bool {
        // A name of the reader is looked up in each of the writer's nodes.
        let mut steps = self.node(reader).cost * written.nodes.len().saturating_sub(1) / 4;
        for &id in written.nodes.iter().chain([&reader]) {
            steps += if replace(&mut self.is_visited[id], true) { self.node(id).cost } else { 0 };
        }
        self.spend(1 + steps)
    }

    /// Counts work, and returns whether the comparison can continue.
    fn spend(&mut self, steps: usize) -> bool {
        self.steps = self.steps.saturating_add(steps);
        self.steps <= COMPARISON_STEPS_MAX
    }

    fn report(&mut self, kind: &'static str, problem: String, remedy: &str) {
        if self.spend(1 + problem.len() / 64) && self.found.len() < INCOMPATIBILITIES_MAX {
            let path = self.path_text();
            self.spend(path.len() / 16);
            self.adopt([Incompatibility { kind, path, problem, remedy: remedy.to_owned() }]);
        }
    }

    /// Reports what an attempt has found.
    fn adopt(&mut self, found: impl IntoIterator<Item = Incompatibility>) {
        for incompatibility in found {
            if self.found.len() < INCOMPATIBILITIES_MAX && !self.found.contains(&incompatibility) {
                self.found.push(incompatibility);
            }
        }
    }

    /// The steps of the current path, last one first.
    fn steps_back(&self) -> impl Iterator<Item = &'a str> {
        std::iter::successors(self.path, |it| self.paths[*it].0).map(|it| self.paths[it].1)
    }

    fn path_text(&self) -> String {
        // A recursive schema can repeat a very long name at every level.
        let shortened = |it: &'a str| it.char_indices().nth(STEP_CHARS_MAX).map_or(it, |(end, _)| &it[..end]);
        let mut steps: Vec<&str> = self.steps_back().map(shortened).collect();
        steps.reverse();
        format!("#/{}", steps.join("/"))
    }

    /// What the current path describes, for a message.
    fn subject(&self) -> String {
        let mut steps = self.steps_back();
        match (steps.next(), steps.next()) {
            (None, _) => "the document".to_owned(),
            (Some(name), Some("properties")) => format!("the property {name:?}"),
            (Some(last), _) => format!("`{last}`"),
        }
    }
}
