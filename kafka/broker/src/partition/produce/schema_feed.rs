//! What one shard and the node's schema registry exchange: a snapshot of the registered schemas, the shard's requests for a
//! [catch-up](super::schemas), and the shard's metadata image.
//!
//! Neither side waits for the other: each holds the lock only to copy a few words. A shard polls for the result while it retries
//! its blocked appends.

use crate::metadata::MetadataImage;
use protocol::batch::SchemaRef;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

/// A snapshot of the registry. No method blocks.
pub trait SchemaTable: Send + Sync {
    /// Whether `accepts` holds for a subject of this schema, given with the schema's record names. A subject outside the default
    /// context starts with `:.context:`.
    fn any_subject(&self, schema: SchemaRef, accepts: &dyn Fn(&str, &[String]) -> bool) -> bool;

    /// Whether [`any_subject`](Self::any_subject) has this schema's record names. If not, the registry starts to parse the schema.
    fn resolve_record_names(&self, _schema: SchemaRef) -> bool {
        true
    }
}

/// One shard's link to the registry.
///
/// The registry calls [`set_waker`](Self::set_waker) once. For each catch-up it calls [`begin_catch_up`](Self::begin_catch_up),
/// [`publish`](Self::publish) and [`end_catch_up`](Self::end_catch_up). It may also publish at any other time.
#[derive(Default)]
pub struct SchemaFeed {
    state: Mutex<State>,
    waker: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

#[derive(Default)]
struct State {
    table: Option<Arc<dyn SchemaTable>>,
    image: Option<Arc<MetadataImage>>,
    /// The shard waits for a catch-up that has not begun yet.
    is_requested: bool,
    /// Catch-ups are numbered from 1.
    last_begun: u64,
    last_ended: u64,
    last_succeeded: u64,
    rejected_records: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CatchUp {
    Pending,
    Succeeded,
    Failed,
}

impl SchemaFeed {
    /// `wake` is called on the shard when it needs a catch-up, and at once if it already does.
    pub fn set_waker(&self, wake: Box<dyn Fn() + Send + Sync>) {
        let wake = self.waker.get_or_init(|| wake);
        let is_requested = self.lock().is_requested;
        if is_requested {
            wake();
        }
    }

    /// Call it before the end of `_schemas` is looked up. Returns whether the shard had requested a catch-up.
    pub fn begin_catch_up(&self) -> bool {
        let mut state = self.lock();
        state.last_begun += 1;
        std::mem::take(&mut state.is_requested)
    }

    /// Replaces the table.
    pub fn publish(&self, table: Arc<dyn SchemaTable>) {
        let old = self.lock().table.replace(table);
        // Freeing a large table takes too long to hold the lock.
        drop(old);
    }

    /// Ends the catch-up that began last.
    pub fn end_catch_up(&self, result: &Result<(), String>) {
        let mut state = self.lock();
        state.last_ended = state.last_begun;
        if result.is_ok() {
            state.last_succeeded = state.last_begun;
        }
    }

    /// The shard's metadata.
    pub fn image(&self) -> Option<Arc<MetadataImage>> {
        self.lock().image.clone()
    }

    /// How many records have failed validation on this shard.
    pub fn rejected_records(&self) -> u64 {
        self.lock().rejected_records
    }

    pub(crate) fn set_image(&self, image: &Arc<MetadataImage>) {
        let old = self.lock().image.replace(Arc::clone(image));
        drop(old);
    }

    pub(super) fn table(&self) -> Option<Arc<dyn SchemaTable>> {
        self.lock().table.clone()
    }

    /// Returns the number of the next catch-up. One that is under way may have missed a registration that preceded this call.
    pub(super) fn request_catch_up(&self) -> u64 {
        let (was_requested, number) = {
            let mut state = self.lock();
            (std::mem::replace(&mut state.is_requested, true), state.last_begun + 1)
        };
        if let Some(wake) = self.waker.get().filter(|_| !was_requested) {
            wake();
        }
        number
    }

    pub(super) fn catch_up(&self, number: u64) -> CatchUp {
        let state = self.lock();
        if state.last_succeeded >= number {
            CatchUp::Succeeded
        } else if state.last_ended >= number {
            CatchUp::Failed
        } else {
            CatchUp::Pending
        }
    }

    pub(super) fn count_rejected(&self, records: u64) {
        self.lock().rejected_records += records;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for SchemaFeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SchemaFeed")
    }
}
