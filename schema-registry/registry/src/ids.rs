//! The rule that keeps an id from being assigned twice, although compaction or a lost tail has removed its record.
//!
//! | Threat | Rule |
//! |---|---|
//! | Two writers, or a crash | The conditional append |
//! | Compaction after a hard delete | Every batch ends with a mark that has each context's highest id |
//! | Failover, restore, unclean election | The mark names the cluster's history. If that has changed, the next write first raises the mark by 100,000 |
//! | `accept-loss`, `skip-corrupt` | A later batch has the mark. If instead the log's last offset has no record, the next write raises it too |
//! | The loss of that mark too | Its floor is first stored in the topic setting `ringlog.schema.id.floor` |
//! | An import | It cannot change the schema of an existing id |
//! | Another registry has used an id twice | The first schema counts, for as long as compaction keeps the records' order |
//!
//! The rule does not cover a loss of more than 100,000 ids or of an imported id beyond them, the loss of both the mark
//! and the setting, an import of a hard-deleted id, or the deletion of the topic.

use crate::error::{Code, Result};
use crate::json::{Json, as_i32, find, number, object, string};
use crate::limits::{CONTEXTS_BYTES_MAX, ID_BLOCK};
use crate::subject::DEFAULT_CONTEXT;
use std::collections::BTreeMap;

/// What a context adds to the mark besides its name.
const CONTEXT_OVERHEAD_BYTES: usize = 16;

/// The ids that must not be assigned. Every batch ends with it, so it survives compaction, and any loss but that of the last batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mark {
    /// The `Host::history` that the floor accounts for.
    pub(crate) history: Option<String>,
    /// No context gets a new id up to this one.
    pub(crate) floor: i32,
    /// The highest id that each context has had.
    pub(crate) highest: BTreeMap<String, i32>,
    /// The highest id, in any context, when 0.4 last wrote. A mark of 0.4 lacks it.
    legacy_id_max: Option<i32>,
}

impl Mark {
    pub(crate) fn parse(members: &[(String, Json)]) -> Mark {
        let highest = find(members, "highest").and_then(Json::as_object).unwrap_or_default();
        Mark {
            history: find(members, "history").and_then(Json::as_str).map(str::to_owned),
            floor: find(members, "floor").and_then(as_i32).unwrap_or(0),
            highest: highest.iter().filter_map(|(context, id)| Some((context.clone(), as_i32(id)?))).collect(),
            legacy_id_max: find(members, "legacyIdMax").and_then(as_i32),
        }
    }

    pub(crate) fn json(&self) -> Json {
        let highest = object(self.highest.iter().map(|(context, id)| (context.as_str(), number(*id))));
        let history = self.history.as_deref().map_or(Json::Null, string);
        let legacy_id_max = number(self.legacy_id_max.unwrap_or(0));
        object([
            ("history", history),
            ("floor", number(self.floor)),
            ("highest", highest),
            ("legacyIdMax", legacy_id_max),
        ])
    }

    /// Whether 0.4 may have assigned the id, or taken it over. A record alone does not tell 0.4 from Confluent.
    pub(crate) fn is_legacy(&self, id: i32) -> bool {
        self.legacy_id_max.is_some_and(|max| id <= max)
    }

    pub(crate) fn raise(&mut self, context: &str, id: i32) {
        match self.highest.get_mut(context) {
            Some(highest) => *highest = id.max(*highest),
            None => _ = self.highest.insert(context.to_owned(), id),
        }
    }

    pub(crate) fn merge(&mut self, newer: Mark) {
        for (context, id) in &newer.highest {
            self.raise(context, *id);
        }
        // A mark lacks the id of its own batch, which has already raised this one.
        self.legacy_id_max = newer.legacy_id_max.or_else(|| self.highest.values().copied().max());
        (self.history, self.floor) = (newer.history, self.floor.max(newer.floor));
    }

    /// Refuses a new context that would make the mark too large for a batch. A context never leaves it.
    pub(crate) fn require_room(&self, context: &str) -> Result<()> {
        let names = self.highest.keys().map(String::as_str).chain([context]);
        let is_new = context != DEFAULT_CONTEXT && !self.highest.contains_key(context);
        if is_new && names.map(|name| name.len() + CONTEXT_OVERHEAD_BYTES).sum::<usize>() > CONTEXTS_BYTES_MAX {
            return Err(Code::NotPermitted.with("The registry has too many contexts. Use an existing one."));
        }
        Ok(())
    }

    pub(crate) fn next(&self, context: &str) -> Result<i32> {
        let highest = self.highest.get(context).map_or(self.floor, |id| self.floor.max(*id));
        let exhausted =
            || Code::NotPermitted.with(format!("Context '{context}' has no ids left. Use another context."));
        highest.checked_add(1).ok_or_else(exhausted)
    }

    /// The mark to write before anything else, if records may have been lost since this one was written, and its topic setting.
    ///
    /// A second loss can take the new mark too, so the setting holds the floor outside the log: `FLOOR DIGEST`, with a digest of the
    /// loss. Nodes that skip for the same loss thus agree on the floor, whichever of them stores the setting last.
    pub(crate) fn skipped(
        &self,
        history: Option<&str>,
        lost_tail: Option<i64>,
        setting: Option<&str>,
    ) -> Option<(Mark, String)> {
        if self.history.as_deref() == history && lost_tail.is_none() {
            return None;
        }
        let loss = format!("{} {}", history.unwrap_or_default(), lost_tail.unwrap_or(-1));
        let digest = schemas::wire::format_guid(<md5::Md5 as md5::Digest>::digest(loss.as_bytes()).into());

        let setting = setting.unwrap_or_default();
        let (stored, stored_digest) = setting.split_once(' ').unwrap_or((setting, ""));
        let stored: i32 = stored.parse().unwrap_or(0);
        let known = self.highest.values().fold(self.floor, |highest, id| highest.max(*id));
        let is_stored = stored_digest == digest && stored > known;
        let floor = if is_stored { stored } else { known.max(stored).saturating_add(ID_BLOCK) };

        let mark = Mark { history: history.map(str::to_owned), floor, ..self.clone() };
        Some((mark, format!("{floor} {digest}")))
    }
}
