//! Parsing schemas with their references, within bounds on memory and concurrency.

use crate::error::{Error, Result};
use crate::limits::PARSES_MAX;
use crate::record::{Content, Reference, Version};
use crate::state::State;
use crate::{lock, subject};
use schemas::limits::{DEPENDENCIES_MAX, REFERENCE_DEPTH_MAX, TOTAL_BYTES_MAX};
use schemas::memory::{HeapSize, arc_bytes, block_bytes};
use schemas::{Dependency, Format, Incompatibility, Policy, Schema, Strictness};
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Condvar, Mutex, OnceLock, PoisonError};

/// An entry's slot in a hash map that has just grown.
const SLOT_BYTES: usize = 3 * size_of::<(Key, Entry)>();

/// A memo of parse results. It never changes an outcome, so the functions that use it remain pure.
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

/// Each generation has half of the memory. When the young one is full, it replaces the old one. A hit in the old one moves the entry back.
#[derive(Default)]
struct Cache {
    young: Generation,
    old: Generation,
    generation_bytes_max: usize,
}

#[derive(Default)]
struct Generation {
    entries: HashMap<Key, Entry>,
    bytes: usize,
}

struct Entry {
    parsed: Arc<Parsed>,
    /// With its key.
    bytes: usize,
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
    pub(crate) fn new(cache_bytes_max: usize) -> Parser {
        let cache = Cache { generation_bytes_max: cache_bytes_max / 2, ..Cache::default() };
        Parser { cache: Mutex::new(cache), running: Mutex::new(0), finished: Condvar::new() }
    }

    pub(crate) fn cached_bytes(&self) -> usize {
        let cache = lock(&self.cache);
        cache.young.bytes + cache.old.bytes
    }

    pub(crate) fn parse(
        &self,
        state: &State,
        context: &str,
        content: &Content,
        strictness: Strictness,
    ) -> Result<Arc<Parsed>> {
        let unknown = || Error::invalid_schema(format!("the type {} is not AVRO, PROTOBUF or JSON", content.format));
        let format = Format::from_name(&content.format).ok_or_else(unknown)?;
        let dependencies = dependencies(state, context, &content.references)?;

        let texts = || dependencies.iter().flat_map(|it| [it.name, it.text]).chain([content.text.as_str()]);
        if texts().map(str::len).sum::<usize>() > TOTAL_BYTES_MAX {
            return Err(Error::invalid_schema(format!("with its references, it exceeds {TOTAL_BYTES_MAX} bytes")));
        }
        let key: Key = (format, strictness == Strictness::New, texts().map(str::to_owned).collect());
        if let Some(parsed) = lock(&self.cache).find(&key) {
            return Ok(parsed);
        }

        let _permit = self.permit();
        let schema = Schema::parse(format, &content.text, &dependencies, strictness);
        let schema = schema.map_err(Error::invalid_schema)?;
        let parsed = Arc::new(Parsed { canonical: schema.canonical(), schema, normalized: OnceLock::new() });
        let entry = Entry { bytes: SLOT_BYTES + key.2.heap_bytes() + parsed.bytes(), parsed: parsed.clone() };
        lock(&self.cache).insert(key, entry);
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

    /// Runs work that links a Protobuf schema, which takes as much memory as parsing it. The work must not call the parser.
    pub(crate) fn with_permit<T>(&self, work: impl FnOnce() -> T) -> T {
        let _permit = self.permit();
        work()
    }

    fn permit(&self) -> Permit<'_> {
        let running = self.finished.wait_while(lock(&self.running), |running| *running >= PARSES_MAX);
        *running.unwrap_or_else(PoisonError::into_inner) += 1;
        Permit(self)
    }
}

/// What the references resolve to, transitively. Of several schemas with one name, the first that is reached counts.
pub(crate) fn dependencies<'a>(
    state: &'a State,
    context: &str,
    references: &'a [Reference],
) -> Result<Vec<Dependency<'a>>> {
    let mut walk = Walk { state, seen: HashSet::new(), dependencies: Vec::new() };
    walk.visit(context, references, 0).map_err(Error::invalid_schema)?;
    Ok(walk.dependencies)
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        *lock(&self.0.running) -= 1;
        self.0.finished.notify_one();
    }
}

impl Parsed {
    /// Its memory, with room for the forms that are printed on first use.
    fn bytes(&self) -> usize {
        let printed = self.canonical.heap_bytes() + block_bytes(2 * self.canonical.len());
        arc_bytes::<Parsed>() + self.schema.heap_bytes() + printed
    }

    pub(crate) fn normalized(&self) -> &str {
        self.normalized.get_or_init(|| self.schema.normalized())
    }
}

impl Cache {
    fn find(&mut self, key: &Key) -> Option<Arc<Parsed>> {
        if let Some((key, entry)) = self.old.entries.remove_entry(key) {
            self.old.bytes -= entry.bytes;
            self.insert(key, entry);
        }
        self.young.entries.get(key).map(|it| it.parsed.clone())
    }

    /// A schema that is larger than a generation is parsed for every use.
    fn insert(&mut self, key: Key, entry: Entry) {
        if entry.bytes > self.generation_bytes_max {
            return;
        }
        if self.young.bytes + entry.bytes > self.generation_bytes_max {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.bytes += entry.bytes;
        // Two threads can parse one schema at once.
        self.young.bytes -= self.young.entries.insert(key, entry).map_or(0, |it| it.bytes);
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
