//! Building blocks of the state that all shards of a process share.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// The index of a shard among those that share a device, in the order in which they joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ShardIndex(pub(crate) usize);

/// Locks a mutex even if it is poisoned. A panic ends the broker, but in the library it ends one shard, and the others
/// must still be able to shut down.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
