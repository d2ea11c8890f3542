//! The framing of a snapshot (KIP-630), and its validation. The host writes and interprets the data batches.
//!
//! ```text
//! control batch: SnapshotHeader, KRaftVersion, Voters │ data batches … │ control batch: SnapshotFooter
//! ```

use protocol::batch::iter_batches;
use std::borrow::Cow;

use crate::control::{ControlBatch, Controls};
use crate::limits::{BATCH_BYTES_MAX, SNAPSHOT_OFFSET_MAX};
use crate::log::{LogError, Membership, OffsetAndEpoch};
use crate::voters::VoterSet;

/// A snapshot that [`SnapshotReader`] has validated. The default means no snapshot: an empty log without voters.
#[derive(Debug, Default)]
pub struct Snapshot {
    pub(crate) id: OffsetAndEpoch,
    pub(crate) size_bytes: u64,
    pub(crate) membership: Membership,
}

/// Validates a snapshot in chunks of any size. It buffers at most one batch between chunks.
#[derive(Debug)]
pub struct SnapshotReader {
    snapshot: Snapshot,
    /// The start of a batch whose remaining bytes have not arrived yet.
    partial: Vec<u8>,
    has_header: bool,
    has_footer: bool,
}

impl SnapshotReader {
    /// Starts at the first byte of the snapshot `id`.
    pub fn new(id: OffsetAndEpoch) -> Self {
        SnapshotReader {
            snapshot: Snapshot { id, ..Snapshot::default() },
            partial: Vec::new(),
            has_header: false,
            has_footer: false,
        }
    }

    /// Validates the next chunk.
    pub fn read(mut self, chunk: &[u8]) -> Result<Self, LogError> {
        self.snapshot.size_bytes += chunk.len() as u64;
        let mut bytes = Cow::Borrowed(chunk);
        if !self.partial.is_empty() {
            self.partial.extend_from_slice(chunk);
            bytes = Cow::Owned(std::mem::take(&mut self.partial));
        }
        let mut batches = iter_batches(&bytes);
        for batch in batches.by_ref() {
            let batch = match batch {
                Err(error) if error.is_partial() => break,
                batch => batch?,
            };
            batch.check_crc()?;
            let controls = Controls::read(&batch)?;
            if self.has_footer || self.has_header == controls.has_header {
                return Err(LogError::Snapshot("whose header is not first or whose footer is not last"));
            }
            (self.has_header, self.has_footer) = (true, controls.has_footer);
            if let Some(membership) = self.snapshot.membership.after(controls, self.snapshot.id.offset) {
                self.snapshot.membership = membership;
            }
        }
        let used = batches.position();
        self.partial = if used == 0 { bytes.into_owned() } else { bytes[used..].to_vec() };
        if self.partial.len() > BATCH_BYTES_MAX { Err(LogError::TooLarge(self.partial.len())) } else { Ok(self) }
    }

    /// Checks that the snapshot is complete. Call it after the last chunk.
    pub fn finish(self) -> Result<Snapshot, LogError> {
        if self.id().epoch < 0 || !(0..=SNAPSHOT_OFFSET_MAX).contains(&self.id().offset) {
            return Err(LogError::Snapshot("whose id is out of range"));
        }
        if !self.has_footer || !self.partial.is_empty() {
            return Err(LogError::Snapshot("that does not end with its footer"));
        }
        Ok(self.snapshot)
    }

    pub(crate) fn id(&self) -> OffsetAndEpoch {
        self.snapshot.id
    }

    pub(crate) fn position(&self) -> u64 {
        self.snapshot.size_bytes
    }
}

/// The snapshot at offset 0 and epoch 0 that formatting writes. It holds the initial voters for `kraft.version` 1.
pub fn bootstrap_snapshot(voters: &VoterSet, wall_ms: i64) -> Vec<u8> {
    let header = ControlBatch::new(0, 0, wall_ms).snapshot_header(0).kraft_version(1).voters(voters).build();
    [header, snapshot_footer(3, 0, wall_ms)].concat()
}

/// A snapshot's last batch. Offsets within a snapshot start at 0, so `base_offset` is the number of earlier records.
pub fn snapshot_footer(base_offset: i64, epoch: i32, wall_ms: i64) -> Vec<u8> {
    ControlBatch::new(base_offset, epoch, wall_ms).snapshot_footer().build()
}
