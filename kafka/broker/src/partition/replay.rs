//! Reading an internal log from start to end, batch by batch, so that its owner can rebuild what it knows. While that runs, the
//! owner is loading and says so to its clients.

use crate::io::{Now, ReadFault};
use crate::limits::{REPLAY_RETRIES_MAX, REPLAY_RETRY_MS, REPLAY_STEP_BYTES};
use crate::metadata::Coordinated;
use crate::partition::fetch::disk::DiskWait;
use crate::partition::replica::{Health, Role, Waiter, wait};
use crate::partition::{PartitionKey, PartitionOutput, Partitions};
use crate::store::{Chunk, LogId, ReadRange, Storage, StoreRead};
use protocol::batch::iter_batches;

/// Whose state a replay rebuilds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplayOf {
    /// Unused: the quorum replays the metadata log.
    Controller,
    /// A coordinator's, from this partition of its topic.
    Coordinator(Coordinated, i32),
}

/// One replay under way.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Replay {
    of: ReplayOf,
    /// The next offset to read.
    next: i64,
    /// Where the log ended when the replay began.
    end: i64,
    /// When a read that the system failed is repeated, in monotonic milliseconds.
    pub(in crate::partition) retry_at_ms: Option<u64>,
    retry_count: u32,
}

impl<S: Storage> Partitions<S> {
    /// Begins to replay a log from offset `from` on, or from its start if that is later. Its owner gets the batches by
    /// [`PartitionOutput::Replay`], and [`PartitionOutput::ReplayDone`] at the end.
    pub(crate) fn start_replay(&mut self, key: PartitionKey, of: ReplayOf, from: i64) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        let awaits_salvage =
            partition.is_replicated && partition.health == Health::Fenced && partition.repair.is_some();
        if partition.is_truncating
            || partition.awaits_start()
            || awaits_salvage
            || partition.high_watermark < partition.offsets.end
        {
            // Another leader may do without what is not committed. This is looked at again whenever more is.
            return wait(&mut partition.pending, partition.high_watermark + 1, Waiter::Replay(of));
        }
        if partition.is_offline {
            let fault = ReadFault::Io("its log could not be read at the start".to_owned());
            return self.outputs.push_back(PartitionOutput::ReplayDone(of, Err(fault)));
        }
        let log = partition.log;
        let offsets = partition.offsets;
        self.replays.insert(
            log,
            Replay { of, next: offsets.start.max(from), end: offsets.end, retry_at_ms: None, retry_count: 0 },
        );
        self.replay(log);
    }

    /// Reads on until the end or the disk.
    fn replay(&mut self, log: LogId) {
        while let Some(replay) = self.replays.get(&log).copied() {
            if replay.next >= replay.end {
                return self.replay_ends(log, Ok(()));
            }
            let range =
                ReadRange { from: replay.next, upto: replay.end, max_bytes: REPLAY_STEP_BYTES, at_least_one: true };
            match self.store.read(log, range) {
                StoreRead::Bytes(pieces) => self.replay_pieces(log, &pieces),
                StoreRead::Disk => return self.read_disk(log, range, DiskWait::Replay(log)),
                StoreRead::End => return self.replay_ends(log, Ok(())),
                StoreRead::OutOfRange => return self.replay_ends(log, Err(ReadFault::Gone)),
            }
        }
    }

    /// The disk answered a replay.
    pub(in crate::partition) fn replay_read(&mut self, log: LogId, result: Result<Vec<S::Chunk>, ReadFault>) {
        let Some(replay) = self.replays.get_mut(&log) else { return };
        match result {
            Ok(pieces) if pieces.is_empty() => self.replay_ends(log, Ok(())),
            Ok(pieces) => {
                self.replay_pieces(log, &pieces);
                self.replay(log);
            }
            // The system may only be short of memory or descriptors, and there may be no other replica.
            Err(ReadFault::Io(_)) if replay.retry_count < REPLAY_RETRIES_MAX => {
                replay.retry_at_ms = Some(self.now_ms + REPLAY_RETRY_MS);
                replay.retry_count += 1;
                self.review_replay(log, false);
            }
            Err(fault) => self.replay_ends(log, Err(fault)),
        }
    }

    /// Repeats the failed reads that are due.
    pub(crate) fn retry_replays(&mut self, now: Now) {
        let due = |(log, it): (&LogId, &mut Replay)| it.retry_at_ms.take_if(|ms| *ms <= now.mono_ms).map(|_| *log);
        for log in Vec::from_iter(self.replays.iter_mut().filter_map(due)) {
            self.replay(log);
        }
    }

    /// Hands the whole batches in `pieces` to their owner.
    fn replay_pieces(&mut self, log: LogId, pieces: &[S::Chunk]) {
        let Some(replay) = self.replays.get_mut(&log) else { return };
        let bytes = joined(pieces);
        let mut batches = iter_batches(&bytes);
        let mut damage = None;
        let from = replay.next;
        for batch in batches.by_ref() {
            match batch {
                Ok(batch) => replay.next = batch.next_offset(),
                Err(error) => damage = Some(error.to_string()),
            }
        }
        let whole = batches.position();
        if whole > 0 {
            self.outputs.push_back(PartitionOutput::Replay(replay.of, bytes.slice(0..whole)));
        }
        if damage.is_none() && replay.next <= from {
            damage = Some(format!("no batch at offset {from}"));
        }
        if let Some(damage) = damage {
            self.replay_ends(log, Err(ReadFault::Corrupt(damage)));
        }
    }

    fn replay_ends(&mut self, log: LogId, result: Result<(), ReadFault>) {
        let Some(replay) = self.replays.remove(&log) else { return };
        self.review_replay(log, result.is_ok());
        self.outputs.push_back(PartitionOutput::ReplayDone(replay.of, result));
    }

    /// If this replica cannot be read, it gives up the lead as soon as another one is in sync.
    fn review_replay(&mut self, log: LogId, is_readable: bool) {
        let Some(key) = self.key_of(log) else { return };
        if let Some(Role::Leader(leader)) = self.by_key.get_mut(&key).map(|partition| &mut partition.role) {
            leader.wants_successor =
                !is_readable && !marks::planted!("leader: keep a log that its coordinator cannot read");
        }
        if !is_readable {
            self.note_damage(key);
        }
    }
}

/// The bytes of all pieces, copied only where there are several.
pub(in crate::partition) fn joined<C: Chunk>(pieces: &[C]) -> C {
    match pieces {
        [one] => one.clone(),
        several => C::from_vec(several.iter().map(|piece| &piece[..]).collect::<Vec<_>>().concat()),
    }
}
