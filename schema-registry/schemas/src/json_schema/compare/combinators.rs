//! The rules for `anyOf`, `oneOf`, `not` and `if`, and the splitting of a writer's unions into cases.

use super::case::{Case, Union};
use super::values::Types;
use super::{Comparison, Mode};
use crate::Incompatibility;
use crate::json_schema::graph::{ANYTHING, NodeId};
use std::collections::HashSet;
use std::rc::Rc;

/// Requires something of all values of a case.
pub(super) type Check<'c, 'a> = &'c dyn Fn(&mut Comparison<'a>, &Case);

/// How the alternatives of a reader's union differ from those of a writer's.
pub(super) struct Pairing {
    /// Those that both have.
    kept: HashSet<NodeId>,
    /// The reader's alternatives: first the `added` ones that are new, changed or repeated, and then the kept ones.
    read: Vec<NodeId>,
    added: usize,
    /// The writer's alternatives that the reader lacks, with their indexes.
    removed: Vec<(usize, NodeId)>,
}

impl<'a> Comparison<'a> {
    /// Runs the check on the case, or else on each alternative of the writer's unions.
    pub(super) fn by_cases(&mut self, written: &Case, check: Check<'_, 'a>) {
        if written.types == Types::NONE || !self.spend(written.nodes.len() / 4) {
            return;
        }
        if self.unions(written).is_empty() {
            check(self, written);
        } else if !self.attempt(|it| check(it, written)).is_empty() {
            self.nested(|it| it.split(written, check));
        }
    }

    fn split(&mut self, written: &Case, check: Check<'_, 'a>) {
        let unions = self.unions(written);
        if let [union] = unions[..] {
            for index in 0..self.alternatives(union).len() {
                let alternative = self.choose(written, union, index);
                self.by_cases(&alternative, check);
            }
            return;
        }

        // One union usually decides the check, and all combinations would be exponentially many.
        if unions.iter().any(|union| self.holds_for_each(written, *union, check).is_ok()) {
            return;
        }
        if let Err(found) = self.holds_for_each(written, unions[0], &|it, case| it.by_cases(case, check)) {
            self.adopt(found);
        }
    }

    /// Stops at the first alternative that fails the check.
    fn holds_for_each(
        &mut self,
        written: &Case,
        union: Union,
        check: Check<'_, 'a>,
    ) -> Result<(), Vec<Incompatibility>> {
        for index in 0..self.alternatives(union).len() {
            let alternative = self.choose(written, union, index);
            if alternative.types != Types::NONE && self.spend(0) {
                let found = self.attempt(|it| check(it, &alternative));
                if !found.is_empty() {
                    return Err(found);
                }
            }
        }
        Ok(())
    }

    pub(super) fn compare_union(&mut self, reader: Union, written: &Case) {
        let check: Check<'_, 'a> = &|it, case| it.require_alternative(reader, case);
        let unions = self.unions(written);
        if unions.is_empty() {
            return check(self, written);
        }

        // Confluent refuses to turn anyOf into oneOf, unless the whole anyOf becomes one alternative.
        let is_plural = |it: &Union, keyword: &str| it.keyword == keyword && self.alternatives(*it).len() > 1;
        let is_turned =
            is_plural(&reader, "oneOf") && unions.iter().all(|it| is_plural(it, "anyOf")) && written.choices.is_empty();
        if !is_turned {
            self.nested(|it| it.split(written, check));
        } else if !self.attempt(|it| check(it, written)).is_empty() {
            let problem = "the reader has oneOf where the writer has anyOf".to_owned();
            self.report("COMBINED_TYPE_CHANGED", problem, "keep anyOf");
        }
    }

    /// Requires that an alternative of the reader accepts the case, and that no other one does if it is a `oneOf`.
    fn require_alternative(&mut self, reader: Union, written: &Case) {
        let (pairing, choice) = self.pairing(reader, written);
        if choice.is_some_and(|(union, index)| pairing.kept.contains(&self.alternatives(union)[index])) {
            return self.require_no_other(reader, written, None);
        }
        if !self.spend(1 + pairing.read.len() * written.nodes.len() / 64) {
            return;
        }

        // The n-th removed alternative has most likely become the n-th added one.
        let rank = choice.map_or(0, |(_, index)| pairing.removed.partition_point(|it| it.0 < index)).min(pairing.added);
        let order = (rank..pairing.added).chain((0..rank).rev()).chain(pairing.added..pairing.read.len());
        let candidates: Vec<usize> = order.filter(|it| !self.is_apart(written, pairing.read[*it])).collect();
        if let [only] = candidates[..] {
            return self.compare(pairing.read[only], written);
        }

        let mut closest = None;
        for candidate in candidates {
            let found = self.attempt(|it| it.compare(pairing.read[candidate], written));
            if found.is_empty() {
                return self.require_no_other(reader, written, Some(candidate));
            }
            closest.get_or_insert(found);
        }
        match closest {
            Some(_) if written.types.has_several() => {
                written.types.each().for_each(|it| self.require_alternative(reader, &written.only(it)));
            }
            Some(found) => self.adopt(found),
            None => {
                let problem = format!("the reader accepts fewer types for {} than the writer", self.subject());
                self.report("SUM_TYPE_NARROWED", problem, "keep every alternative; you can only add new ones");
            }
        }
    }

    /// A `oneOf` rejects a value that matches two alternatives. The writer's own `oneOf` has ruled that out for the kept ones.
    fn require_no_other(&mut self, reader: Union, written: &Case, matched: Option<usize>) {
        if reader.keyword != "oneOf" {
            return;
        }
        let (pairing, choice) = self.pairing(reader, written);
        self.spend(pairing.added * written.nodes.len() / 64);
        for (rank, &other) in pairing.read[..pairing.added].iter().enumerate() {
            if Some(rank) == matched || !self.spend(0) || self.is_apart(written, other) {
                continue;
            }
            let (before, after) = pairing.removed.split_at(rank.min(pairing.removed.len()));
            let siblings = after.iter().chain(before.iter().rev()).filter(|it| Some(it.0) != choice.map(|it| it.1));
            // Under the lenient policy, an alternative that gained or lost an optional property matches the same values.
            let mode = if self.mode == Mode::Lenient { Mode::Lenient } else { Mode::Exact };
            if !self.excludes(written, other, siblings.map(|it| (mode, it.1))) {
                let problem =
                    format!("a value of {} can match more than one alternative of the reader's oneOf", self.subject());
                let remedy = "give each alternative its own type or a required property with a `const`, or use anyOf";
                return self.report("ONE_OF_ALTERNATIVES_OVERLAP", problem, remedy);
            }
        }
    }

    /// Pairs the reader's union with the most similar one that the case has chosen from, and also returns that choice.
    fn pairing(&mut self, reader: Union, written: &Case) -> (Rc<Pairing>, Option<(Union, usize)>) {
        let choices = written.choices.iter().filter(|it| reader.keyword == "anyOf" || it.0.keyword == "oneOf");
        let paired = choices.rev().map(|it| (self.pair(reader, Some(it.0)), Some(*it)));
        let best = paired.min_by_key(|it| it.0.added);
        best.unwrap_or_else(|| (self.pair(reader, None), None))
    }

    fn pair(&mut self, reader: Union, writer: Option<Union>) -> Rc<Pairing> {
        if let Some(pairing) = self.pairings.get(&(reader, writer)) {
            return pairing.clone();
        }
        let (new, old) = (self.alternatives(reader), writer.map_or(&[][..], |it| self.alternatives(it)));
        self.spend(8 + (new.len() + old.len()) / 2);

        let (known, mut kept) = (old.iter().collect::<HashSet<_>>(), HashSet::new());
        let (same, mut read): (Vec<NodeId>, Vec<NodeId>) =
            new.iter().partition(|it| known.contains(it) && kept.insert(**it));
        let added = read.len();
        read.extend(same);
        let removed = old.iter().copied().enumerate().filter(|it| !kept.contains(&it.1)).collect();
        self.pairings.entry((reader, writer)).or_insert(Rc::new(Pairing { kept, read, added, removed })).clone()
    }

    pub(super) fn compare_negation(&mut self, reader: NodeId, written: &Case) {
        if self.node(reader).child("not").is_some_and(|it| !self.excludes(written, it, std::iter::empty())) {
            let problem = format!("the reader's `not` excludes more values of {}", self.subject());
            self.report("NOT_TYPE_EXTENDED", problem, "exclude no more than before");
        }
    }

    /// Whether no value of the case matches the subschema. No value matches one of `rejecting`, which each come with a mode.
    fn excludes(
        &mut self,
        written: &Case,
        id: NodeId,
        rejecting: impl Iterator<Item = (Mode, NodeId)> + Clone,
    ) -> bool {
        let (other, both) = (self.case([id]), self.narrow(written, [id]));
        let negated: Vec<_> = self.nodes(written).filter_map(|it| Some((Mode::Exact, it.child("not")?))).collect();
        both.types.each().all(|types| {
            let other = other.only(types);
            self.is_empty(&both.only(types))
                || (types == Types::OBJECT && self.lacks_required(written, &other))
                || rejecting.clone().chain(negated.iter().copied()).any(|(mode, it)| self.includes(mode, it, &other))
        })
    }

    /// Whether `other` requires a property that the lenient policy takes to be absent from `written`.
    fn lacks_required(&mut self, written: &Case, other: &Case) -> bool {
        let cost = self.nodes(written).chain(self.nodes(other)).map(|it| it.cost).sum();
        if self.mode != Mode::Lenient || !self.spend(cost) {
            return false;
        }
        // A set has no stable order, and the steps must not vary.
        let mut missing: Vec<&str> = self.required(other).difference(&self.required(written)).copied().collect();
        missing.sort_unstable();
        missing.into_iter().any(|name| {
            let property = self.property(written, name);
            self.is_open(&property) && self.is_assumed_absent(written, name)
        })
    }

    /// A value that matches the reader's `if` must match its `then`, and any other value its `else`.
    pub(super) fn compare_conditional(&mut self, reader: NodeId, written: &Case) {
        let graph = self.graph;
        let conditional = |id: &NodeId| {
            let branch = |keyword| graph.nodes[*id].child(keyword).unwrap_or(ANYTHING);
            Some((graph.nodes[*id].child("if")?, branch("then"), branch("else")))
        };
        let Some((condition, then, otherwise)) = conditional(&reader) else { return };
        let mut old: Vec<_> = written.nodes.iter().filter_map(conditional).collect();
        if old.iter().any(|it| it.0 == condition) {
            old.retain(|it| it.0 == condition);
        }

        // A branch of the writer is known to hold if its condition follows from the reader's.
        if then != ANYTHING && !old.iter().any(|it| (it.0, it.1) == (condition, then)) {
            let matching = self.case([condition]).only(written.types);
            let known: Vec<_> =
                old.iter().filter(|it| self.includes(Mode::Exact, it.0, &matching)).map(|it| it.1).collect();
            let case = self.narrow(written, known.into_iter().chain([condition]));
            if !self.excludes(written, condition, std::iter::empty()) {
                self.compare_branch("then", then, &case);
            }
        }
        if otherwise != ANYTHING && !old.iter().any(|it| (it.0, it.2) == (condition, otherwise)) {
            let mut known = Vec::new();
            for &(old_condition, _, old_otherwise) in &old {
                let matching = self.case([old_condition]).only(written.types);
                known.extend(self.includes(Mode::Exact, condition, &matching).then_some(old_otherwise));
            }
            let case = self.narrow(written, known);
            if !self.includes(Mode::Exact, condition, written) {
                self.compare_branch("else", otherwise, &case);
            }
        }
    }

    fn compare_branch(&mut self, keyword: &str, read: NodeId, written: &Case) {
        if let Some(cause) = self.attempt(|it| it.compare(read, written)).first() {
            let (subject, cause) = (self.subject(), &cause.problem);
            let problem =
                format!("the reader's `{keyword}` can reject a value of {subject} that the writer allows: {cause}");
            self.report("CONDITION_NARROWED", problem, "keep `if` as it was, and only relax `then` and `else`");
        }
    }
}
