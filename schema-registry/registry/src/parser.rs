//! Parsing schemas with their references, within bounds on memory and concurrency.

use crate::error::{Error, Result};
use crate::limits::{CACHE_BYTES_MAX, PARSES_MAX};
use crate::record::{Content, Reference, Version};
use crate::state::State;
use crate::{lock, subject};
use schemas::limits::{DEPENDENCIES_MAX, REFERENCE_DEPTH_MAX, TOTAL_BYTES_MAX};
use schemas::{Dependency, Format, Incompatibility, Policy, Schema, Strictness};
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Condvar, Mutex, OnceLock, PoisonError};

/// What a cached schema costs apart from its text.
const ENTRY_BYTES: usize = 512;

/// A memo of parse results. It never changes an outcome, so the functions that use it remain pure.
#[derive(Default)]
pub(crate) struct Parser {
    cache: Mutex<Cache>,
    running: Mutex<usize>,
    finished: Condvar,
}

/// A schema with its printed forms.
pub(crate) struct Parsed {
    pub(crate) schema: Schema,
    pub(crate) canonical: String,
    normalized: OnceLock<String>,
}

/// Everything that a parse depends on: the format, whether the schema is new, its text, and its dependencies' names and texts.
type Key = (Format, bool, Vec<String>);

/// When the young generation is full, it replaces the old one. A hit in the old one moves the entry back.
#[derive(Default)]
struct Cache {
    young: HashMap<Key, Arc<Parsed>>,
    young_bytes: usize,
    old: HashMap<Key, Arc<Parsed>>,
}

/// The right to parse or compare, until it is dropped.
struct Permit<'a>(&'a Parser);

/// A depth-first walk over references.
struct Walk<'a> {
    state: &'a State,
    seen: HashSet<&'a str>,
    dependencies: Vec<Dependency<'a>>,
}

impl Parser {
    pub(crate) fn parse(
        &self,
        state: &State,
        context: &str,
        content: &Content,
        strictness: Strictness,
    ) -> Result<Arc<Parsed>> {
        let unknown = || Error::invalid_schema(format!("the type {} is not AVRO, PROTOBUF or JSON", content.format));
        let format = Format::from_name(&content.format).ok_or_else(unknown)?;
        let mut walk = Walk { state, seen: HashSet::new(), dependencies: Vec::new() };
        walk.visit(context, &content.references, 0).map_err(Error::invalid_schema)?;

        let texts = || walk.dependencies.iter().flat_map(|it| [it.name, it.text]).chain([content.text.as_str()]);
        if texts().map(str::len).sum::<usize>() > TOTAL_BYTES_MAX {
            return Err(Error::invalid_schema(format!("with its references, it exceeds {TOTAL_BYTES_MAX} bytes")));
        }
        let key: Key = (format, strictness == Strictness::New, texts().map(str::to_owned).collect());
        if let Some(parsed) = lock(&self.cache).find(&key) {
            return Ok(parsed);
        }

        let _permit = self.permit();
        let schema = Schema::parse(format, &content.text, &walk.dependencies, strictness);
        let schema = schema.map_err(Error::invalid_schema)?;
        let parsed = Arc::new(Parsed { canonical: schema.canonical(), schema, normalized: OnceLock::new() });
        lock(&self.cache).insert(key, parsed.clone());
        Ok(parsed)
    }

    pub(crate) fn stored(&self, state: &State, version: &Version) -> Result<Arc<Parsed>> {
        self.parse(state, version.context(), &version.content, Strictness::Stored).map_err(|mut error| {
            let Version { subject, number, .. } = version;
            error.message += &format!(" (in the stored version {number} of subject '{subject}')");
            error
        })
    }

    pub(crate) fn compare(&self, reader: &Parsed, writer: &Parsed, policy: Policy) -> Vec<Incompatibility> {
        let _permit = self.permit();
        reader.schema.incompatibilities(&writer.schema, policy)
    }

    fn permit(&self) -> Permit<'_> {
        let running = self.finished.wait_while(lock(&self.running), |running| *running >= PARSES_MAX);
        *running.unwrap_or_else(PoisonError::into_inner) += 1;
        Permit(self)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        *lock(&self.0.running) -= 1;
        self.0.finished.notify_one();
    }
}

impl Parsed {
    pub(crate) fn normalized(&self) -> &str {
        self.normalized.get_or_init(|| self.schema.normalized())
    }
}

impl Cache {
    fn find(&mut self, key: &Key) -> Option<Arc<Parsed>> {
        if let Some((key, parsed)) = self.old.remove_entry(key) {
            self.insert(key, parsed);
        }
        self.young.get(key).cloned()
    }

    fn insert(&mut self, key: Key, parsed: Arc<Parsed>) {
        if self.young_bytes >= CACHE_BYTES_MAX {
            (self.old, self.young_bytes) = (std::mem::take(&mut self.young), 0);
        }
        self.young_bytes += ENTRY_BYTES + key.2.iter().map(String::len).sum::<usize>();
        self.young.insert(key, parsed);
    }
}

impl<'a> Walk<'a> {
    /// Adds each name once, after its own references. That also ends a cycle, which only a foreign writer can create.
    fn visit(&mut self, context: &str, references: &'a [Reference], depth: usize) -> Result<(), String> {
        for Reference { name, subject, version } in references {
            if !self.seen.insert(name.as_str()) {
                continue;
            }
            if depth >= REFERENCE_DEPTH_MAX {
                return Err(format!("its references form a chain of more than {REFERENCE_DEPTH_MAX}"));
            }
            if self.seen.len() > DEPENDENCIES_MAX {
                return Err(format!("it depends on more than {DEPENDENCIES_MAX} schemas"));
            }

            let missing = || format!("the reference '{name}' needs version {version} of subject '{subject}'");
            let state = self.state;
            let target = state.version(&subject::qualify(context, subject), *version).ok_or_else(missing)?;
            self.visit(target.context(), &target.content.references, depth + 1)?;
            self.dependencies.push(Dependency { name, text: &target.content.text });
        }
        Ok(())
    }
}
