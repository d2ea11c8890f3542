//! The state of DescribeLogDirs and AlterReplicaLogDirs requests. Each shard knows only its own logs, so
//! DescribeLogDirs queries all of them. Storage does the copying between directories.

use crate::io::Origin;
use crate::limits::DIR_WISHES_MAX;
use crate::log_dirs::{DirId, PreferredLogDir, Replica, Volume};
use crate::request::Header;
use rustc_hash::FxHashMap;
use std::collections::HashMap;
use std::sync::Arc;

/// A DescribeLogDirs request that waits for the shards' replicas and the volumes' sizes.
#[derive(Debug)]
pub(crate) struct PendingDescribe {
    pub(crate) origin: Origin,
    pub(crate) header: Header,
    /// The number of results that have not arrived.
    missing: usize,
    pub(crate) replicas: Vec<Replica>,
    /// The volume of each log directory; `None` for a directory that does not respond.
    pub(crate) volumes: Vec<Option<Volume>>,
}

/// Pending DescribeLogDirs requests, and the preferred directories of partitions that do not exist yet.
#[derive(Debug, Default)]
pub(crate) struct LogDirs {
    pending: FxHashMap<u64, PendingDescribe>,
    next_id: u64,
    preferred_dirs: HashMap<(Arc<str>, i32), DirId>,
}

impl LogDirs {
    /// Removes and returns the preferred directory of a partition that is being created.
    pub(crate) fn take_preferred_dir(&mut self, topic: &Arc<str>, partition: i32) -> Option<DirId> {
        if self.preferred_dirs.is_empty() { None } else { self.preferred_dirs.remove(&(Arc::clone(topic), partition)) }
    }

    pub(super) fn set_preferred_dir(&mut self, preference: PreferredLogDir) {
        let key = (preference.topic, preference.partition);
        // A preference is only a hint, so those beyond the limit are dropped.
        if self.preferred_dirs.len() < DIR_WISHES_MAX || self.preferred_dirs.contains_key(&key) {
            self.preferred_dirs.insert(key, preference.dir);
        }
    }

    /// Starts to wait for the volumes' sizes, this shard's replicas and those of `other_shards`. Returns the request's
    /// id.
    pub(super) fn open(&mut self, origin: Origin, header: Header, other_shards: usize) -> u64 {
        let request =
            PendingDescribe { origin, header, missing: other_shards + 2, replicas: Vec::new(), volumes: Vec::new() };
        self.pending.insert(self.next_id, request);
        self.next_id += 1;
        self.next_id - 1
    }

    /// Stores the replicas that a shard has listed. Returns the request if it is complete.
    pub(super) fn handle_replicas(&mut self, request_id: u64, replicas: Vec<Replica>) -> Option<PendingDescribe> {
        self.pending.get_mut(&request_id)?.replicas.extend(replicas);
        self.count_result(request_id)
    }

    /// Stores the sizes of the volumes. Returns the request if it is complete.
    pub(super) fn handle_volumes(&mut self, request_id: u64, volumes: Vec<Option<Volume>>) -> Option<PendingDescribe> {
        self.pending.get_mut(&request_id)?.volumes = volumes;
        self.count_result(request_id)
    }

    fn count_result(&mut self, request_id: u64) -> Option<PendingDescribe> {
        let request = self.pending.get_mut(&request_id)?;
        request.missing -= 1;
        if request.missing == 0 { self.pending.remove(&request_id) } else { None }
    }
}
