//! The snapshot that shards validate records against. It shares the state's indexes, so publishing one copies and parses nothing.
//!
//! Only the record name strategies need a parsed schema. A thread of its own parses one when a record first names its id.

use crate::Registry;
use crate::limits::SUBJECT_BYTES_MAX;
use crate::record::Version;
use crate::state::{Ids, State};
use crate::store::Store;
use schemas::wire::SchemaId;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};

/// The ids that can wait to be parsed. A shard repeats a request that was dropped.
const REQUESTS_MAX: usize = 1024;

/// What each schema id is registered under, in any context. Soft-deleted versions count, because their ids can still be read.
#[derive(Debug)]
pub struct Index {
    ids: Ids,
    requests: SyncSender<SchemaId>,
}

/// Receives every new [`Index`].
pub(crate) struct Subscriber {
    publish: Box<dyn Fn(Index) + Send>,
    requests: SyncSender<SchemaId>,
}

impl Index {
    /// Whether `accepts` holds for a subject of this schema. Once [`Index::resolve_record_names`] has returned true, it is
    /// also given the schema's first record name, and the one that the subject is derived from. It does not block.
    pub fn any_subject(&self, schema: SchemaId, accepts: &dyn Fn(&str, &[String]) -> bool) -> bool {
        versions(&self.ids, schema).any(|it| accepts(&it.subject, it.record_names.get().map_or(&[], |names| names)))
    }

    /// Whether this schema's record names are known. If not, it is parsed in the background. It does not block.
    pub fn resolve_record_names(&self, schema: SchemaId) -> bool {
        let is_known = versions(&self.ids, schema).all(|it| it.record_names.get().is_some());
        if !is_known {
            _ = self.requests.try_send(schema);
        }
        is_known
    }
}

impl Registry {
    /// From now on, a catch-up that changes the state passes an [`Index`] to `publish` before it returns, and so does the next one
    /// in any case. Calls do not overlap, and the newest comes last. It replaces [`Host::publish`](crate::Host::publish).
    pub fn subscribe(self: &Arc<Self>, publish: impl Fn(Index) + Send + 'static) {
        let (requests, requested) = sync_channel(REQUESTS_MAX);
        let registry = Arc::downgrade(self);
        let parse = move || {
            for schema in requested {
                let Some(registry) = registry.upgrade() else { return };
                parse_record_names(&registry.store, schema);
            }
        };
        if let Err(error) = std::thread::Builder::new().name("registry-names".to_owned()).spawn(parse) {
            tracing::error!(%error, "cannot parse schemas; topics with a record name strategy will refuse records");
        }
        self.store.session().subscribe(Subscriber { publish: Box::new(publish), requests });
    }
}

impl Subscriber {
    pub(crate) fn publish(&self, state: &State) {
        (self.publish)(Index { ids: state.ids.clone(), requests: self.requests.clone() });
    }
}

/// A schema can declare thousands of names. This keeps the one that a version's subject is or ends with, and the first, which an
/// error suggests as the subject.
fn parse_record_names(store: &Store, schema: SchemaId) {
    let replica = store.snapshot();
    for version in versions(&replica.state.ids, schema) {
        version.record_names.get_or_init(|| {
            let names = store.parser.stored(&replica.state, version).map(|it| it.schema.record_names());
            let is_used = |name: &String| {
                version.subject.strip_suffix(name.as_str()).is_some_and(|it| it.is_empty() || it.ends_with('-'))
            };
            let names = names.unwrap_or_default().into_iter().enumerate();
            let kept = names.filter(|(index, name)| (*index == 0 && name.len() <= SUBJECT_BYTES_MAX) || is_used(name));
            kept.map(|(_, name)| name).collect()
        });
    }
}

fn versions(ids: &Ids, schema: SchemaId) -> impl Iterator<Item = &Arc<Version>> {
    let all = match schema {
        SchemaId::Id(id) => ids.numbers.get(&id),
        SchemaId::Guid(guid) => ids.guids.get(&guid),
    };
    all.into_iter().flatten()
}
