//! Reads an internal topic's partition from start to end, so that its coordinator can rebuild its state. Meanwhile the coordinator
//! returns COORDINATOR_LOAD_IN_PROGRESS.

use super::fetch::disk::DiskRead;
use super::replica::purgatory::Waiter;
use super::replica::status::Health;
use super::replicas::Change;
use super::{PartitionKey, PartitionOutput, Partitions};
use crate::io::{Now, Offset};
use crate::limits::{REPLAY_RETRIES_MAX, REPLAY_RETRY_MS, REPLAY_STEP_BYTES};
use crate::metadata::CoordinatorType;
use crate::store::{Chunk, LogId, ReadFault, ReadRange, Storage, StoreRead};
use protocol::batch::iter_batches;
use std::collections::BTreeMap;

/// The owner of the state that a replay rebuilds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplayOf {
    /// Unused: the quorum replays the metadata log.
    Controller,
    /// A coordinator, and the partition of its topic.
    Coordinator(CoordinatorType, i32),
}

/// The running replays of one shard.
#[derive(Debug, Default)]
pub(super) struct Replays(BTreeMap<LogId, Replay>);

#[derive(Clone, Copy, Debug)]
struct Replay {
    owner: ReplayOf,
    next_offset: Offset,
    /// The log end offset when the replay began.
    end_offset: Offset,
    /// When a read that failed with an I/O error is retried, in monotonic milliseconds.
    retry_at_ms: Option<u64>,
    retry_count: u32,
}

impl Replays {
    pub(super) fn is_running(&self, log: LogId) -> bool {
        self.0.contains_key(&log)
    }

    /// Returns whether the log had a replay.
    pub(super) fn cancel(&mut self, log: LogId) -> bool {
        self.0.remove(&log).is_some()
    }

    pub(super) fn retry_times(&self) -> impl Iterator<Item = u64> {
        self.0.values().filter_map(|replay| replay.retry_at_ms)
    }
}

impl<S: Storage> Partitions<S> {
    /// Replays a log from offset `from`, or from its start if that is higher. The owner gets the batches through
    /// [`PartitionOutput::Replay`], and then [`PartitionOutput::ReplayDone`].
    pub(crate) fn start_replay(&mut self, key: PartitionKey, owner: ReplayOf, from: i64) {
        let Some(partition) = self.table.get_mut(&key) else { return };
        let (log, offsets, health) = (partition.log, partition.offsets, partition.status.health());

        // The coordinator must load exactly what any later leader will have. So the replay waits until the log is complete and
        // fully committed, and is attempted again whenever the high watermark advances.
        let awaits_salvage =
            partition.metadata.is_replicated() && health == Health::Unwritable && partition.repair.is_scheduled();
        if partition.status.is_truncating()
            || partition.status.is_catching_up()
            || (health == Health::Unwritable && partition.is_repairing())
            || partition.may_restore_start()
            || awaits_salvage
            || offsets.high_watermark() < offsets.log_end()
        {
            return partition.purgatory.await_commit(Offset(offsets.high_watermark().0 + 1), Waiter::Replay(owner));
        }
        if health == Health::LoadFailed {
            let fault = ReadFault::Io("its log could not be read at the start".to_owned());
            return self.outputs.push_back(PartitionOutput::ReplayDone(owner, Err(fault)));
        }

        let (next_offset, end_offset) = (offsets.local_start().max(Offset(from)), offsets.log_end());
        self.replays.0.insert(log, Replay { owner, next_offset, end_offset, retry_at_ms: None, retry_count: 0 });
        self.continue_replay(log);
    }

    /// Retries the failed reads that are due.
    pub(crate) fn retry_replays(&mut self, now: Now) {
        let due = |(log, it): (&LogId, &mut Replay)| it.retry_at_ms.take_if(|ms| *ms <= now.mono_ms).map(|_| *log);
        for log in Vec::from_iter(self.replays.0.iter_mut().filter_map(due)) {
            self.continue_replay(log);
        }
    }

    /// Whether this broker leads an internal partition that its coordinator could not load, and that is readable by now.
    pub(crate) fn needs_reload(&self, key: PartitionKey) -> bool {
        self.table.get(&key).is_some_and(|partition| {
            partition.status.wants_handover()
                && !self.replays.is_running(partition.log)
                && !self.store.needs_repair(partition.log)
        })
    }

    /// Handles the completion of a replay's disk read.
    pub(super) fn handle_replay_read(&mut self, log: LogId, read: Result<Vec<S::Chunk>, ReadFault>) {
        let Some(replay) = self.replays.0.get_mut(&log) else { return };
        match read {
            Ok(chunks) if chunks.is_empty() => self.finish_replay(log, Ok(())),
            Ok(chunks) => {
                self.deliver_replayed(log, &chunks);
                self.continue_replay(log);
            }
            // The system may only be out of memory or file descriptors, and there may be no other replica.
            Err(ReadFault::Io(_)) if replay.retry_count < REPLAY_RETRIES_MAX => {
                replay.retry_at_ms = Some(self.now_ms + REPLAY_RETRY_MS);
                replay.retry_count += 1;
                self.record_replay_result(log, false);
            }
            Err(fault) => self.finish_replay(log, Err(fault)),
        }
    }

    /// Reads until the end, or until it needs a disk read.
    fn continue_replay(&mut self, log: LogId) {
        while let Some(Replay { next_offset: Offset(from), end_offset: Offset(upto), .. }) =
            self.replays.0.get(&log).copied()
        {
            if from >= upto {
                return self.finish_replay(log, Ok(()));
            }
            let range = ReadRange { from, upto, max_bytes: REPLAY_STEP_BYTES, at_least_one: true };
            match self.store.read(log, range) {
                StoreRead::Bytes(chunks) => self.deliver_replayed(log, &chunks),
                StoreRead::Disk => return self.start_disk_read(log, range, DiskRead::Replay(log)),
                StoreRead::End => return self.finish_replay(log, Ok(())),
                StoreRead::OutOfRange => return self.finish_replay(log, Err(ReadFault::OffsetOutOfRange)),
            }
        }
    }

    /// Passes the whole batches in `chunks` to the owner. The replay fails if they are corrupt, or make no progress.
    fn deliver_replayed(&mut self, log: LogId, chunks: &[S::Chunk]) {
        let Some(replay) = self.replays.0.get_mut(&log) else { return };
        let (bytes, from) = (concat_chunks(chunks), replay.next_offset);
        let mut batches = iter_batches(&bytes);
        let mut corruption = None;
        for batch in batches.by_ref() {
            match batch {
                Ok(batch) => replay.next_offset = Offset(batch.next_offset()),
                Err(error) => corruption = Some(error.to_string()),
            }
        }

        let valid_bytes = batches.position();
        if valid_bytes > 0 {
            self.outputs.push_back(PartitionOutput::Replay(replay.owner, bytes.slice(0..valid_bytes)));
        }
        if corruption.is_none() && replay.next_offset <= from {
            corruption = Some(format!("no batch at offset {from}"));
        }
        if let Some(corruption) = corruption {
            self.finish_replay(log, Err(ReadFault::Corrupt(corruption)));
        }
    }

    fn finish_replay(&mut self, log: LogId, result: Result<(), ReadFault>) {
        let Some(replay) = self.replays.0.remove(&log) else { return };
        self.record_replay_result(log, result.is_ok());
        self.outputs.push_back(PartitionOutput::ReplayDone(replay.owner, result));
    }

    /// A leader whose log cannot be loaded gives up leadership as soon as another replica is in sync.
    fn record_replay_result(&mut self, log: LogId, is_readable: bool) {
        let Some(key) = self.key_of(log) else { return };
        if let Some(leader) = self.table.get_mut(&key).and_then(|partition| partition.status.as_leader_mut()) {
            leader.wants_handover =
                !is_readable && !marks::injected_bug!("leader: keep a log that its coordinator cannot read");
        }
        if !is_readable {
            self.report(key, Change::MayBeDamaged);
        }
    }
}

/// The chunks as one. It copies only if there are several.
pub(super) fn concat_chunks<C: Chunk>(chunks: &[C]) -> C {
    match chunks {
        [one] => one.clone(),
        several => C::from_vec(several.iter().map(|chunk| &chunk[..]).collect::<Vec<_>>().concat()),
    }
}
