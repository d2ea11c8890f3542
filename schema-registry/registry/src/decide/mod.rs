//! From a state and a request to the records that carry it out. Nothing here does I/O, so a decision can be repeated after a conflict.

mod contexts;
mod delete;
mod register;
pub(crate) mod settings;

use crate::error::{Code, Result};
use crate::json::Json;
use crate::limits::BATCH_BYTES_MAX;
use crate::record::{self, Kind, Record};
use crate::request::Write;
use crate::view::{Action, View};

/// An upper bound on what a batch adds to each record.
const RECORD_OVERHEAD_BYTES: usize = 24;

/// What to append as one batch, and what to respond once it is committed.
#[derive(Debug)]
pub(crate) struct Decision {
    /// Empty if the state is already as requested.
    pub(crate) records: Vec<Record>,
    pub(crate) response: Json,
    /// The change, for the log.
    pub(crate) summary: String,
}

pub(crate) fn decide(view: &View<'_>, write: &Write) -> Result<Decision> {
    let mut decision = match write {
        Write::Register(name, submission) => register::decide(view, &view.subject(Action::Register, name)?, submission),
        Write::DeleteSubject(name) => delete::subject(view, &view.subject(Action::Delete, name)?),
        Write::DeleteVersion(name, selector) => delete::version(view, &view.subject(Action::Delete, name)?, *selector),
        Write::DeleteContext(scope) => delete::context(view, scope),
        Write::Set(kind, scope, fields) => settings::set(view, *kind, scope, fields),
        Write::Unset(kind, scope) => settings::unset(view, *kind, scope),
    }?;
    if !decision.records.is_empty() {
        decision.records.extend(contexts::records(view.state, write));
        decision.records.push(record::mark(&view.state.mark));
    }

    let size = |(key, value): &Record| RECORD_OVERHEAD_BYTES + key.len() + value.as_ref().map_or(0, Vec::len);
    let bytes: usize = decision.records.iter().map(size).sum();
    if bytes > BATCH_BYTES_MAX {
        return Err(Code::TooLarge.with(format!(
            "The change takes {bytes} bytes in `_schemas`, and the limit is {BATCH_BYTES_MAX}. Split a large schema with \
             references, and delete a large subject version by version."
        )));
    }
    Ok(decision)
}

fn require_writable(view: &View<'_>, scope: &str) -> Result<()> {
    let mode = view.state.mode(scope);
    if mode.starts_with("READONLY") {
        // Advice to set the subject's own mode would defeat a freeze of the whole registry.
        let is_inherited = view.state.mode("") == mode && view.state.setting(Kind::Mode, scope).is_none();
        let problem = match scope {
            "" => format!("The registry is in read-only mode ({mode})"),
            _ if is_inherited => format!("Subject '{scope}' is in read-only mode ({mode}), like the whole registry"),
            _ => format!("Subject '{scope}' is in read-only mode ({mode})"),
        };
        let message = format!("{problem}. Set READWRITE with PUT /mode.");
        return Err(Code::NotPermitted.with(message));
    }
    Ok(())
}
