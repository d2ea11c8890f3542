//! One partition of `__share_group_state`: its share partitions, and the records that operations on them produce.
//!
//! Memory runs ahead of the log, and results wait for the commit. A failed append is not undone, since its outcome is unknown to
//! the caller anyway. Instead the next record of each affected share partition is a snapshot.

use super::limits::{APPEND_BYTES, BATCH_BYTES, BATCHES_MAX, ENTRY_BYTES, FEW_BATCHES_MAX, PRUNE_BYTES};
use super::records::{self, Record};
use super::{Operation, ShareKey, ShareState, StateBatch, StateResult};
use protocol::batch::{BatchBuilder, BatchView, Header, Limits};
use protocol::{ErrorCode, Uuid};
use std::collections::{BTreeMap, VecDeque};

/// The leader epoch of a state that no leader has read since its initialization.
const UNREAD: i32 = -1;

const REPLAY_LIMITS: Limits = Limits { decompressed_bytes_max: 64 << 20 };

#[derive(Debug)]
struct Entry {
    state: ShareState,
    snapshot_epoch: i32,
    /// The start offset of its last initialization; -1 if that was before the load.
    initial_offset: i64,
    /// Since the last snapshot; `None` if the log may lack one of its records.
    updates: Option<u32>,
    /// The sequence number of its last record.
    sequence: u64,
    /// Whether its leader epoch is [exact](super::has_exact_epochs).
    is_exact: bool,
}

impl Entry {
    fn header(&self) -> Option<Header<'static>> {
        self.is_exact.then_some(records::EXACT)
    }
}

/// Records on their way to the log. They are numbered from 1 since the load.
#[derive(Debug, Default)]
struct Buffer {
    /// Each with the sequence number of its last record.
    batches: VecDeque<(BatchBuilder, u64)>,
    sequence: u64,
    /// Of keys and values in the log after its last checkpoint.
    bytes: usize,
}

impl Buffer {
    fn push(&mut self, key: &ShareKey, record: &Record<&ShareState>, header: Option<Header<'_>>, wall_ms: i64) -> u64 {
        let open = self.batches.pop_back_if(|(batch, _)| batch.plain_size_bytes() < APPEND_BYTES);
        let mut batch = open.map_or_else(BatchBuilder::new, |(batch, _)| batch);
        self.bytes += records::append(&mut batch, key, record, header, wall_ms);
        self.sequence += 1;
        self.batches.push_back((batch, self.sequence));
        self.sequence
    }

    fn push_snapshot(&mut self, key: &ShareKey, entry: &mut Entry, wall_ms: i64) {
        entry.snapshot_epoch = entry.snapshot_epoch.wrapping_add(1);
        entry.updates = Some(0);
        let record = Record::Snapshot { snapshot_epoch: entry.snapshot_epoch, state: &entry.state };
        entry.sequence = self.push(key, &record, entry.header(), wall_ms);
    }
}

#[derive(Debug, Default)]
pub(super) struct StateLog {
    entries: BTreeMap<ShareKey, Entry>,
    /// Invariant: the sum of [`charge`] over `entries`.
    entries_bytes: usize,
    buffer: Buffer,
    checkpoint_bytes: usize,
    updates_per_snapshot: u32,
}

fn charge(key: &ShareKey, entry: &Entry) -> usize {
    ENTRY_BYTES + key.group.len() + entry.state.batches.len() * BATCH_BYTES
}

/// An epoch of -1 is not checked.
fn check_epoch(got: i32, current: i32, error: ErrorCode) -> Result<(), ErrorCode> {
    if got != -1 && got < current { Err(error) } else { Ok(()) }
}

impl StateLog {
    pub(super) fn new(updates_per_snapshot: u32) -> Self {
        StateLog { updates_per_snapshot, ..StateLog::default() }
    }

    pub(super) fn contains(&self, key: &ShareKey) -> bool {
        self.entries.contains_key(key)
    }

    pub(super) fn entries_bytes(&self) -> usize {
        self.entries_bytes
    }

    /// Whether a write leaves a share partition with many batches, and with more than before.
    pub(super) fn would_fragment(&self, key: &ShareKey, change: &ShareState) -> bool {
        self.entries.get(key).is_some_and(|entry| {
            let mut after = entry.state.clone();
            after.apply(change);
            after.batches.len() > entry.state.batches.len().max(FEW_BATCHES_MAX)
        })
    }

    /// The sequence number of the newest record.
    pub(super) fn sequence(&self) -> u64 {
        self.buffer.sequence
    }

    /// Whether there are records after the last checkpoint.
    pub(super) fn has_grown(&self) -> bool {
        self.buffer.bytes > 0
    }

    /// Whether they are enough to pay for another.
    pub(super) fn is_overgrown(&self) -> bool {
        self.buffer.bytes > PRUNE_BYTES.max(4 * self.checkpoint_bytes)
    }

    pub(super) fn replay(&mut self, batch: &BatchView<'_>) -> Result<(), String> {
        if batch.is_control() {
            return Ok(());
        }
        for record in batch.records(&REPLAY_LIMITS).map_err(|error| error.to_string())?.iter() {
            let record = record.map_err(|error| error.to_string())?;
            let key = record.key.unwrap_or_default();
            self.buffer.bytes += key.len() + record.value.map_or(0, <[u8]>::len);

            let is_exact = record.headers().any(|header| header.key == records::EXACT.key);
            match records::decode(key, record.value).map_err(|error| error.to_string())? {
                Some((key, Record::Snapshot { snapshot_epoch, state })) => {
                    self.insert(
                        key,
                        Entry { state, snapshot_epoch, initial_offset: -1, updates: Some(0), sequence: 0, is_exact },
                    );
                }
                // If its snapshot was pruned, a newer one follows.
                Some((key, Record::Update { change, .. })) => {
                    if let Some(entry) = self.entries.get_mut(&key) {
                        self.entries_bytes -= charge(&key, entry);
                        entry.state.apply(&change);
                        self.entries_bytes += charge(&key, entry);
                        entry.is_exact = is_exact;
                        entry.updates = entry.updates.map(|count| count.saturating_add(1));
                    }
                }
                Some((key, Record::Tombstone)) => self.remove(&key),
                None => {}
            }
        }
        Ok(())
    }

    /// The result is valid once all records so far are committed. `is_exact` is [`super::has_exact_epochs`].
    pub(super) fn execute(
        &mut self,
        key: &ShareKey,
        operation: &Operation,
        is_exact: bool,
        wall_ms: i64,
    ) -> StateResult {
        match *operation {
            Operation::Initialize { state_epoch, start_offset } => {
                self.initialize(key, state_epoch, start_offset, wall_ms)?
            }
            Operation::Read { leader_epoch } => return self.read(key, leader_epoch, is_exact, wall_ms),
            Operation::Write(ref change) => self.write(key, change, is_exact, wall_ms)?,
            Operation::Delete => self.delete(key, wall_ms),
            Operation::Summarize => return Ok(self.summarize(key, is_exact, wall_ms)),
        }
        Ok(ShareState::NONE)
    }

    fn initialize(
        &mut self,
        key: &ShareKey,
        state_epoch: i32,
        start_offset: i64,
        wall_ms: i64,
    ) -> Result<(), ErrorCode> {
        if start_offset < -1 {
            return Err(ErrorCode::InvalidRequest);
        }
        let delivery_complete_count = if start_offset == -1 { -1 } else { 0 };
        let state =
            ShareState { state_epoch, leader_epoch: UNREAD, start_offset, delivery_complete_count, ..ShareState::NONE };

        let Some(entry) = self.entries.get_mut(key) else {
            let mut entry = Entry {
                state,
                snapshot_epoch: -1,
                initial_offset: start_offset,
                updates: None,
                sequence: 0,
                is_exact: false,
            };
            self.buffer.push_snapshot(key, &mut entry, wall_ms);
            self.insert(key.clone(), entry);
            return Ok(());
        };
        check_epoch(state_epoch, entry.state.state_epoch, ErrorCode::FencedStateEpoch)?;

        // Unlike in Kafka, a late duplicate of an initialization keeps what was acknowledged meanwhile. One with another offset
        // must take effect, because Kafka 4.3 resets offsets without raising the epoch.
        if (start_offset != -1 && start_offset != entry.initial_offset) || state_epoch != entry.state.state_epoch {
            entry.initial_offset = start_offset;
            let state_epoch = state_epoch.max(entry.state.state_epoch);
            self.entries_bytes -= entry.state.batches.len() * BATCH_BYTES;
            entry.state = ShareState { state_epoch, ..state };
        }
        self.buffer.push_snapshot(key, entry, wall_ms);
        Ok(())
    }

    /// Writes even if the leader epoch is unchanged: the commit proves that this coordinator has not been replaced.
    fn read(&mut self, key: &ShareKey, leader_epoch: i32, is_exact: bool, wall_ms: i64) -> StateResult {
        let Some(entry) = self.entries.get_mut(key) else { return Err(self.reject_uninitialized(key, wall_ms)) };
        check_epoch(leader_epoch, entry.state.leader_epoch, ErrorCode::FencedLeaderEpoch)?;

        if leader_epoch >= 0 {
            (entry.state.leader_epoch, entry.is_exact) = (leader_epoch, is_exact);
        }
        self.buffer.push_snapshot(key, entry, wall_ms);
        Ok(entry.state.clone())
    }

    fn write(&mut self, key: &ShareKey, change: &ShareState, is_exact: bool, wall_ms: i64) -> Result<(), ErrorCode> {
        let Some(entry) = self.entries.get_mut(key) else { return Err(self.reject_uninitialized(key, wall_ms)) };
        check_epoch(change.leader_epoch, entry.state.leader_epoch, ErrorCode::FencedLeaderEpoch)?;
        check_epoch(change.state_epoch, entry.state.state_epoch, ErrorCode::FencedStateEpoch)?;

        // A leader reads before it writes, so this one has an earlier state. The epochs need not show that: a new group repeats those of
        // a deleted group of the same name.
        if entry.state.leader_epoch == UNREAD {
            return Err(ErrorCode::FencedStateEpoch);
        }
        if change.batches.len() > BATCHES_MAX || !change.batches.iter().all(StateBatch::is_valid) {
            return Err(ErrorCode::InvalidRequest);
        }

        // Each new batch can split an old one in two. Only a write that may exceed the limit pays for a copy.
        let backup = (entry.state.batches.len() + 2 * change.batches.len() > BATCHES_MAX).then(|| entry.state.clone());
        let bytes_before = charge(key, entry);
        entry.state.apply(change);
        if let Some(backup) = backup.filter(|_| entry.state.batches.len() > BATCHES_MAX) {
            entry.state = backup;
            return Err(ErrorCode::InvalidRequest);
        }

        self.entries_bytes = self.entries_bytes - bytes_before + charge(key, entry);
        entry.is_exact = is_exact && change.leader_epoch >= 0;

        // Replaying a late write as an update would move the start offset back in Kafka.
        let is_late = change.start_offset != -1 && change.start_offset < entry.state.start_offset;
        match &mut entry.updates {
            Some(updates) if *updates < self.updates_per_snapshot && !is_late => {
                *updates += 1;
                let record = Record::Update { snapshot_epoch: entry.snapshot_epoch, change };
                entry.sequence = self.buffer.push(key, &record, entry.header(), wall_ms);
            }
            _ => self.buffer.push_snapshot(key, entry, wall_ms),
        }
        Ok(())
    }

    /// The error is not retriable, and a successor may have initialized the share partition. A tombstone changes no state, and its
    /// commit proves that this coordinator has not been replaced.
    fn reject_uninitialized(&mut self, key: &ShareKey, wall_ms: i64) -> ErrorCode {
        self.buffer.push(key, &Record::Tombstone, None, wall_ms);
        ErrorCode::InvalidRequest
    }

    /// Writes a tombstone for an unknown key too, because an earlier one may have failed.
    fn delete(&mut self, key: &ShareKey, wall_ms: i64) {
        self.remove(key);
        self.buffer.push(key, &Record::Tombstone, None, wall_ms);
    }

    fn summarize(&mut self, key: &ShareKey, is_exact: bool, wall_ms: i64) -> ShareState {
        let Some(entry) = self.entries.get_mut(key) else { return ShareState::NONE };
        if entry.updates.is_none() {
            self.buffer.push_snapshot(key, entry, wall_ms);
        }

        // Where epochs are exact, leaders compare this one with their logs.
        let leader_epoch = if is_exact && !entry.is_exact { -1 } else { entry.state.leader_epoch };
        ShareState { leader_epoch, batches: Vec::new(), ..entry.state }
    }

    pub(super) fn delete_topics(&mut self, is_deleted: &dyn Fn(Uuid) -> bool, wall_ms: i64) {
        let keys = Vec::from_iter(self.entries.keys().filter(|key| is_deleted(key.partition.topic)).cloned());
        keys.iter().for_each(|key| self.delete(key, wall_ms));
    }

    /// Snapshots every share partition. Once that is committed, all earlier records are redundant.
    pub(super) fn checkpoint(&mut self, wall_ms: i64) {
        self.buffer.bytes = 0;
        for (key, entry) in &mut self.entries {
            self.buffer.push_snapshot(key, entry, wall_ms);
        }
        self.checkpoint_bytes = std::mem::take(&mut self.buffer.bytes);
    }

    /// The next batch to append, and the sequence number of its last record.
    pub(super) fn poll_batch(&mut self) -> Option<(Vec<u8>, u64)> {
        self.buffer.batches.pop_front().map(|(batch, sequence)| (batch.build(), sequence))
    }

    /// Records after `sequence` may be missing from the log.
    pub(super) fn abandon_after(&mut self, sequence: u64) {
        self.buffer.batches.clear();
        self.entries.values_mut().filter(|entry| entry.sequence > sequence).for_each(|entry| entry.updates = None);
    }

    fn insert(&mut self, key: ShareKey, entry: Entry) {
        self.remove(&key);
        self.entries_bytes += charge(&key, &entry);
        self.entries.insert(key, entry);
    }

    fn remove(&mut self, key: &ShareKey) {
        if let Some(entry) = self.entries.remove(key) {
            self.entries_bytes -= charge(key, &entry);
        }
    }
}
