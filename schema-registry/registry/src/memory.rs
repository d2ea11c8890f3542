//! What the state's entries are charged, and the limit on their sum. A stored record always loads, so only requests are refused.

use crate::error::{Code, Result};
use crate::json::Json;
use crate::limits::CACHE_BYTES_MAX;
use crate::record::{self, Content, Record, Reference, Version};
use crate::request::Write;
use crate::state::{Setting, State};
use crate::subject::GLOBAL_SCOPE;
use schemas::memory::{HeapSize, arc_bytes, block_bytes};

/// The broker setting with the limit.
pub const MEMORY_SETTING: &str = "schema.registry.bytes.max";

/// A subject's share of the B-tree of subjects, and the root of the B-tree of its versions.
const SUBJECT_BYTES: usize = 48 + 48 + 160;
/// A version's share of its subject's B-tree, and its entries by id and by GUID.
const VERSION_BYTES: usize = 32 + 72 + 88;
/// An entry of a hash map, for another GUID, a fingerprint, a reference's target or a setting.
const ENTRY_BYTES: usize = 96;
/// The size of a record's value that has room for a mode, or for a level, a policy and the flags.
const SMALL_SETTING_BYTES: usize = 256;

/// Whether the limit applies to the change that starts with this record. A small setting of a known scope is exempt, because the
/// deletions that free memory may need another mode first.
pub(crate) fn needs_room(state: &State, write: &Write, first: &Record) -> bool {
    let (Write::Set(kind, scope, _), Some(value)) = (write, &first.1) else {
        return matches!(write, Write::Register(..));
    };
    let is_known = scope.is_empty() || scope == GLOBAL_SCOPE || state.versions(scope).next().is_some();
    match state.setting(*kind, scope) {
        Some(old) => value.len() > record::bytes(&Json::Object(old.value.clone())).len().max(SMALL_SETTING_BYTES),
        None => !is_known || value.len() > SMALL_SETTING_BYTES,
    }
}

/// Refuses a change if the state has reached `bytes_max`, less the room of the parser's cache.
pub(crate) fn require_room(state: &State, bytes_max: usize) -> Result<()> {
    if state.bytes() + cache_bytes_max(bytes_max) < bytes_max {
        return Ok(());
    }
    Err(Code::NotPermitted.with(format!(
        "The registry's memory of {bytes_max} bytes is used up. Delete unused configs, or subjects permanently, or raise \
         {MEMORY_SETTING} and restart the broker. Soft-deleted versions count too; `ringlog schemas list --deleted` shows them."
    )))
}

/// The share of the parser's cache in a limit of `bytes_max`.
pub(crate) fn cache_bytes_max(bytes_max: usize) -> usize {
    CACHE_BYTES_MAX.min(bytes_max / 8)
}

/// A subject without its versions.
pub(crate) fn of_subject(name: &str) -> usize {
    SUBJECT_BYTES + name_bytes(name)
}

/// It depends only on what never changes, so a version's removal returns what its insertion was charged.
pub(crate) fn of_version(version: &Version) -> usize {
    let own = arc_bytes::<Version>() + version.keys.heap_bytes() + version.unknown.heap_bytes();
    let entries = (version.other_guids.len() + usize::from(version.fingerprint.is_some())) * ENTRY_BYTES;
    let other_guids = if version.other_guids.is_empty() { 0 } else { block_bytes(size_of_val(&*version.other_guids)) };
    let lossy_text = version.lossy_text.as_deref().map_or(0, name_bytes);
    own + VERSION_BYTES
        + entries
        + other_guids
        + lossy_text
        + name_bytes(&version.subject)
        + of_content(&version.content)
}

/// The entry of a version that others reference. Each of them is charged for its own place in it.
pub(crate) fn of_target(subject: &str) -> usize {
    ENTRY_BYTES + name_bytes(subject)
}

pub(crate) fn of_setting(scope: &str, setting: &Setting) -> usize {
    ENTRY_BYTES + arc_bytes::<Setting>() + name_bytes(scope) + setting.value.heap_bytes() + setting.keys.heap_bytes()
}

fn of_content(content: &Content) -> usize {
    let texts = arc_bytes::<Content>() + content.format.heap_bytes() + content.text.heap_bytes();
    texts + content.references.heap_bytes() + content.metadata.heap_bytes() + content.rule_set.heap_bytes()
}

fn name_bytes(name: &str) -> usize {
    block_bytes(2 * size_of::<usize>() + name.len())
}

impl HeapSize for Reference {
    /// With its place in the list of its target's referrers, which can have twice the capacity that it needs.
    fn heap_bytes(&self) -> usize {
        self.name.heap_bytes() + self.subject.heap_bytes() + 2 * size_of::<usize>()
    }
}
