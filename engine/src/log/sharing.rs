//! Building blocks of the state that all shards of a process share.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// A shard as one device knows it: they are numbered in the order in which they joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Member(pub(crate) usize);

/// A panic under a lock ends the broker. In a library it ends one shard, and the others must still be able to shut down.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
