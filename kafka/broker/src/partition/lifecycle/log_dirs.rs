//! Where the logs of partitions lie, and moving them to other directories.

use crate::log_dirs::{DirId, Replica, Wanted};
use crate::partition::request::{PartitionResponse, ReplyTo};
use crate::partition::{PartitionKey, Partitions};
use crate::store::{LogLocation, Storage};
use protocol::ErrorCode;
use std::sync::Arc;

impl<S: Storage> Partitions<S> {
    /// What lies where, of the partitions that are wanted.
    pub(crate) fn describe_log_dirs(&self, wanted: &Wanted) -> Vec<Replica> {
        let mut found = Vec::new();
        for (key, partition) in self.by_key.iter() {
            let is_wanted = wanted.as_ref().is_none_or(|topics| {
                topics.get(&*partition.name).is_some_and(|partitions| partitions.contains(&key.index))
            });
            if !is_wanted {
                continue;
            }
            let LogLocation { dir, future } = self.store.location(partition.log);
            let replica = |dir, size_bytes, offset_lag, is_future| Replica {
                topic: Arc::clone(&partition.name),
                partition: key.index,
                dir,
                size_bytes,
                offset_lag,
                is_future,
                observed: self.observed(partition).filter(|_| !is_future),
            };
            found.extend(dir.map(|dir| replica(dir, self.store.size_bytes(partition.log), 0, false)));
            found.extend(future.map(|future| {
                let lag = (partition.offsets.end - future.end).max(0);
                replica(future.dir, future.size_bytes, lag, true)
            }));
        }
        found
    }

    /// Begins to move a partition's log; the ticket is told that it has begun.
    pub(in crate::partition) fn move_replica(&mut self, ticket: ReplyTo, key: PartitionKey, to: DirId) {
        self.note_moving(&key);
        let told = match self.by_key.get(&key) {
            None => Err(self.absent()),
            // A copy made by an earlier start may lie in the directory that cannot be read: there must not be two.
            Some(_) if self.settings.log_dirs.iter().any(|dir| dir.is_offline) => Err(ErrorCode::KafkaStorageError),
            Some(partition) => partition.check_online().map(|()| partition.log),
        };
        let told = told.and_then(|log| self.store.move_log(log, to).map_err(|_| ErrorCode::KafkaStorageError));
        self.tell(ticket, PartitionResponse::AlterReplicaLogDir(told));
    }
}
