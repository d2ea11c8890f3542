//! A metadata log directory in memory, which tracks what would survive a power failure.

use std::collections::BTreeMap;

use protocol::batch::iter_batches;

use super::*;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Batch {
    pub(crate) base_offset: i64,
    pub(crate) end: OffsetAndEpoch,
    pub(crate) bytes: Vec<u8>,
}

#[derive(Clone, Default)]
pub(crate) struct Files {
    pub(crate) state: QuorumState,
    pub(crate) start_offset: i64,
    pub(crate) log: Vec<Batch>,
    pub(crate) durable_offset: i64,
    /// The end of a log that was lost, until this log is durable up to it.
    pub(crate) log_end_before_loss: OffsetAndEpoch,
    pub(crate) snapshots: BTreeMap<OffsetAndEpoch, Vec<u8>>,
    unfinished: Vec<u8>,
    pub(crate) chunk_count: usize,
}

impl Files {
    pub(crate) fn formatted(voters: &VoterSet) -> Self {
        Files { snapshots: [(OffsetAndEpoch::default(), bootstrap_snapshot(voters, 0))].into(), ..Files::default() }
    }

    pub(crate) fn end_offset(&self) -> i64 {
        self.log.last().map_or(self.start_offset, |batch| batch.end.offset)
    }

    /// Panics unless both offsets are batch boundaries.
    pub(crate) fn between(&self, from: i64, to: i64) -> &[Batch] {
        let index = |offset| match offset == self.start_offset {
            true => 0,
            false => self.log.binary_search_by_key(&offset, |batch| batch.end.offset).expect("a batch's end") + 1,
        };
        &self.log[index(from)..index(to)]
    }

    /// Keeps the durable batches, and `surviving_count` unflushed ones.
    pub(crate) fn cut_power(&mut self, surviving_count: usize) {
        self.log.truncate(self.between(self.start_offset, self.durable_offset).len() + surviving_count);
    }

    pub(crate) fn durable_end(&self) -> OffsetAndEpoch {
        let of_log = self.log.iter().map(|batch| batch.end).rfind(|end| end.offset <= self.durable_offset);
        of_log.max(self.snapshots.keys().last().copied()).unwrap_or_default()
    }

    /// Only the election state and the acknowledged end are left.
    pub(crate) fn lose_log(&mut self) {
        *self = Files {
            state: self.state,
            log_end_before_loss: self.log_end_before_loss.max(self.durable_end()),
            ..Files::default()
        };
    }

    pub(crate) fn recover(&self) -> Result<Recovery, StartError> {
        let newest = self.snapshots.last_key_value().map(|(id, bytes)| SnapshotReader::new(*id).read(bytes)?.finish());
        let mut recovery = Recovery::new(self.state, newest.transpose()?.unwrap_or_default(), self.start_offset)?;
        self.log.iter().try_for_each(|batch| recovery.replay(&batch.bytes))?;
        Ok(recovery.with_log_end_before_loss(self.log_end_before_loss))
    }

    pub(crate) fn run(&mut self, op: DiskOp) -> Vec<u8> {
        if self.durable_end() >= self.log_end_before_loss {
            self.log_end_before_loss = OffsetAndEpoch::default();
        }
        match op {
            DiskOp::SaveState(text) => self.state = text.parse().unwrap(),
            DiskOp::Append(bytes) => {
                for batch in iter_batches(&bytes).map(Result::unwrap) {
                    assert_eq!(batch.base_offset(), self.end_offset());
                    let end = OffsetAndEpoch { epoch: batch.leader_epoch(), offset: batch.next_offset() };
                    self.log.push(Batch { base_offset: batch.base_offset(), end, bytes: batch.bytes().to_vec() });
                }
            }
            DiskOp::Flush => self.durable_offset = self.end_offset(),
            DiskOp::Truncate(offset) => {
                self.log.truncate(self.between(self.start_offset, offset).len());
                self.durable_offset = self.durable_offset.min(offset);
            }
            DiskOp::Reset(offset) => {
                (self.log, self.start_offset, self.durable_offset) = (Vec::new(), offset, offset);
                self.snapshots.retain(|id, _| id.offset >= offset);
            }
            DiskOp::DeleteBefore(offset) => {
                (self.log, self.start_offset) = (self.between(offset, self.end_offset()).to_vec(), offset);
                self.snapshots.retain(|id, _| id.offset >= offset);
            }
            DiskOp::Read { offset, bytes_max } => {
                let mut read = Vec::new();
                for batch in self.between(offset, self.end_offset()) {
                    if !read.is_empty() && read.len() + batch.bytes.len() > bytes_max {
                        break;
                    }
                    read.extend_from_slice(&batch.bytes);
                }
                return read;
            }
            DiskOp::ReadSnapshot { id, position, size_bytes } => {
                self.chunk_count += 1;
                return self.snapshots[&id][position as usize..][..size_bytes].to_vec();
            }
            DiskOp::WriteSnapshot { position, bytes } => {
                assert!(position == 0 || position == self.unfinished.len() as u64);
                self.unfinished.truncate(position as usize);
                self.unfinished.extend(bytes);
                self.chunk_count += 1;
            }
            DiskOp::FinishSnapshot(id) => drop(self.snapshots.insert(id, std::mem::take(&mut self.unfinished))),
        }
        Vec::new()
    }
}
