//! What is asked about log directories is asked of every shard, because each knows its own logs only. Copying files is
//! storage's business.

use crate::io::Origin;
use crate::limits::DIR_WISHES_MAX;
use crate::log_dirs::{DirId, DirWish, Replica, Volume};
use crate::request::Header;
use rustc_hash::FxHashMap;
use std::collections::HashMap;
use std::sync::Arc;

/// One request that waits for what the shards have in the directories, and for the sizes of these.
#[derive(Debug)]
pub(crate) struct PendingDescribe {
    pub(crate) origin: Origin,
    pub(crate) header: Header,
    /// Answers that are missing.
    open: usize,
    pub(crate) replicas: Vec<Replica>,
    /// By directory; none for one that does not answer.
    pub(crate) volumes: Vec<Option<Volume>>,
}

/// What this shard waits for, and what it was told to do later.
#[derive(Debug, Default)]
pub(crate) struct LogDirs {
    gathers: FxHashMap<u64, PendingDescribe>,
    next: u64,
    wishes: HashMap<(Arc<str>, i32), DirId>,
}

impl LogDirs {
    /// Takes the wish for a partition that is made now.
    pub(crate) fn take_preferred_dir(&mut self, topic: &Arc<str>, partition: i32) -> Option<DirId> {
        if self.wishes.is_empty() { None } else { self.wishes.remove(&(Arc::clone(topic), partition)) }
    }

    pub(super) fn wish(&mut self, wish: DirWish) {
        let key = (wish.topic, wish.partition);
        // Whoever wishes for more than can be made is not listened to: a wish is a hint, and memory is not.
        if self.wishes.len() < DIR_WISHES_MAX || self.wishes.contains_key(&key) {
            self.wishes.insert(key, wish.dir);
        }
    }

    /// Waits for the system, this shard and so many others. Returns the ticket for their results.
    pub(super) fn open(&mut self, origin: Origin, header: Header, other_shards: usize) -> u64 {
        let waiting =
            PendingDescribe { origin, header, open: other_shards + 2, replicas: Vec::new(), volumes: Vec::new() };
        self.pending_requests.insert(self.next, waiting);
        self.next += 1;
        self.next - 1
    }

    /// Takes a shard's replicas. Returns the request if it is complete.
    pub(super) fn handle_replicas(&mut self, ticket: u64, replicas: Vec<Replica>) -> Option<PendingDescribe> {
        self.pending_requests.get_mut(&ticket)?.replicas.extend(replicas);
        self.count_result(ticket)
    }

    /// Takes the sizes of the directories. Returns the request if it is complete.
    pub(super) fn handle_volumes(&mut self, ticket: u64, volumes: Vec<Option<Volume>>) -> Option<PendingDescribe> {
        self.pending_requests.get_mut(&ticket)?.volumes = volumes;
        self.count_result(ticket)
    }

    fn count_result(&mut self, ticket: u64) -> Option<PendingDescribe> {
        let waiting = self.pending_requests.get_mut(&ticket)?;
        waiting.open -= 1;
        if waiting.open == 0 { self.pending_requests.remove(&ticket) } else { None }
    }
}
