//! The schema registry: its state in `_schemas`, and Confluent's REST API. README.md has the design.
//!
//! The pure core is `record`, `state`, `request`, `read` and `decide`. `store` and `write` connect it to the topic through `log`, and
//! [`Registry`] to its callers. The crate is internal to Ringlog, and its interface can change in any release.

mod access;
mod ambiguity;
mod attributes;
mod candidate;
mod cow_map;
mod decide;
mod error;
mod guid;
mod host;
mod http;
mod ids;
mod index;
mod json;
mod kafka;
mod limits;
mod list;
mod log;
mod memory;
mod parser;
mod read;
mod record;
mod registry;
mod request;
mod shape;
mod state;
mod status;
mod store;
mod subject;
mod table;
mod version_property;
mod view;
mod write;

#[cfg(test)]
mod tests;

pub use self::host::{ANONYMOUS, Caller, Credentials, Host, Permission, ReadOnly, Requester};
pub use self::http::CONNECTIONS_MAX;
pub use self::index::Index;
pub use self::memory::MEMORY_SETTING;
pub use self::registry::Registry;
pub use self::status::{Counters, Status};
pub use self::table::{Registration, Table};

use std::sync::{Mutex, MutexGuard, PoisonError};

/// The topic that holds the schemas.
pub const TOPIC: &str = "_schemas";

/// For the fuzzer.
pub mod internal {
    use crate::state::State;

    /// Applies records to an empty state, and returns the records that the registry would write for the resulting versions.
    pub fn rewrite(records: &[(Vec<u8>, Option<Vec<u8>>)]) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
        let mut state = State::default();
        for (key, value) in records {
            _ = state.apply(key, value.as_deref());
        }
        state.all().map(|version| version.record()).collect()
    }
}

/// Ignores poisoning: a panic ends the node, so no thread continues with a broken invariant.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
