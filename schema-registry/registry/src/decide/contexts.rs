//! The `CONTEXT` records. They have no effect here, but Confluent lists and searches only the contexts that have one.

use crate::limits::CONTEXT_RECORDS_MAX;
use crate::record::{self, Record};
use crate::request::Write;
use crate::state::State;
use crate::subject::{self, DEFAULT_CONTEXT};
use std::ops::Bound;

/// The records to add to a change: for the context that it registers in, and for those that 0.4 left without one.
pub(super) fn records(state: &State, write: &Write) -> Vec<Record> {
    let target = match write {
        Write::Register(name, _) => state.resolve(name),
        _ => String::new(),
    };
    let own = subject::context(&target);
    let is_missing = |context: &&str| *context != DEFAULT_CONTEXT && !state.recorded_contexts.contains(*context);
    let others = state.mark.highest.keys().map(String::as_str).filter(is_missing);
    let others = others.filter(|it| *it != own && has_subjects(state, it));
    Some(own).filter(is_missing).into_iter().chain(others).take(CONTEXT_RECORDS_MAX).map(record::context).collect()
}

pub(super) fn tombstone(state: &State, context: &str) -> Option<Record> {
    state.recorded_contexts.contains(context).then(|| (record::context(context).0, None))
}

fn has_subjects(state: &State, context: &str) -> bool {
    let prefix = subject::qualify(context, "");
    let mut following = state.subjects.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
    following.next().is_some_and(|(name, _)| name.starts_with(&prefix))
}
