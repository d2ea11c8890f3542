//! Reading an internal log from start to end, batch by batch, so that its owner can rebuild what it knows. While that runs, the
//! owner is loading and says so to its clients.

use super::disk::DiskWait;
use super::state::{Health, Role, Waiter, wait};
use super::{PartitionKey, PartitionOutput, Partitions};
use crate::io::ReadFault;
use crate::limits::REPLAY_STEP_BYTES;
use crate::metadata::Coordinated;
use crate::store::{Chunk, LogId, ReadRange, Store, StoreRead};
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
}

impl<S: Store> Partitions<S> {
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
        self.replays.insert(log, Replay { of, next: offsets.start.max(from), end: offsets.end });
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
    pub(super) fn replay_read(&mut self, log: LogId, result: Result<Vec<S::Chunk>, ReadFault>) {
        match result {
            Ok(pieces) if pieces.is_empty() => self.replay_ends(log, Ok(())),
            Ok(pieces) => {
                self.replay_pieces(log, &pieces);
                self.replay(log);
            }
            Err(fault) => self.replay_ends(log, Err(fault)),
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
        if let (Err(_), Some(key)) = (&result, self.key_of(log)) {
            self.replay_failed(key);
        }
        self.outputs.push_back(PartitionOutput::ReplayDone(replay.of, result));
    }

    /// Another replica may be able to read its copy: this one gives up the lead as soon as there is one in sync.
    fn replay_failed(&mut self, key: PartitionKey) {
        if let Some(Role::Leader(leader)) = self.by_key.get_mut(&key).map(|partition| &mut partition.role) {
            leader.wants_successor = !marks::planted!("leader: keep a log that its coordinator cannot read");
        }
        self.note_damage(key);
    }
}

/// The bytes of all pieces, copied only where there are several.
pub(super) fn joined<C: Chunk>(pieces: &[C]) -> C {
    match pieces {
        [one] => one.clone(),
        several => C::from_vec(several.iter().map(|piece| &piece[..]).collect::<Vec<_>>().concat()),
    }
}
