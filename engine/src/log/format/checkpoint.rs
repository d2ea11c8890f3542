//! The durable-offset checkpoint of one shard: each log's recovery point and log start offset.
//!
//! An invalid batch below the recovery point is corruption, and one above it is a torn write. The checkpoint is the
//! only record of a log whose segments are all lost, so the file holds two copies.

use super::envelope::{self, EnvelopeError, Kind, first_difference};

/// The length of the fields before the entries: incarnation, clean flag and count.
const PREFIX_LEN: usize = 16;
/// Bytes of one entry, by version.
const ENTRY_LEN_V1: usize = 48;
const ENTRY_LEN: usize = 64;
/// Each of the two copies starts at a multiple of this many bytes.
const COPY_ALIGN: usize = 4096;
/// The base offset that means "no segment".
const NONE: i64 = -1;

/// A checkpoint file's contents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckpointFile {
    /// The log directory's startup counter at the time when the checkpoint was written.
    pub incarnation: u64,
    /// Whether it was written at the end of a clean shutdown.
    pub clean: bool,
    /// One entry per log.
    pub entries: Vec<CheckpointEntry>,
}

/// The checkpointed state of one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckpointEntry {
    /// Topic id.
    pub uid: [u8; 16],
    /// Partition.
    pub partition: i32,
    /// The log start offset.
    pub start: i64,
    /// The recovery point: all offsets below it are durable.
    pub durable: i64,
    /// Bytes of the active segment at a clean shutdown, else 0.
    pub active_bytes: u64,
    /// The base offset of the unsealed segment that ends at `durable`, and the chained checksum of its batch headers up
    /// to there. Until the segment has an index file, nothing else protects their leader epochs.
    pub header_proof: Option<(i64, u32)>,
}

impl CheckpointFile {
    /// The file's bytes.
    pub(crate) fn to_file(&self) -> Vec<u8> {
        let mut payload = Vec::with_capacity(PREFIX_LEN + ENTRY_LEN * self.entries.len());
        payload.extend_from_slice(&self.incarnation.to_le_bytes());
        payload.extend_from_slice(&u32::from(self.clean).to_le_bytes());
        payload.extend_from_slice(&(self.entries.len() as u32).to_le_bytes());
        for entry in &self.entries {
            payload.extend_from_slice(&entry.uid);
            payload.extend_from_slice(&entry.partition.to_le_bytes());
            payload.extend_from_slice(&[0; 4]);
            payload.extend_from_slice(&entry.start.to_le_bytes());
            payload.extend_from_slice(&entry.durable.to_le_bytes());
            payload.extend_from_slice(&entry.active_bytes.to_le_bytes());
            let (base, header_crc) = entry.header_proof.unwrap_or((NONE, 0));
            payload.extend_from_slice(&base.to_le_bytes());
            payload.extend_from_slice(&header_crc.to_le_bytes());
            payload.extend_from_slice(&[0; 4]);
        }
        let mut file = envelope::encode(Kind::Checkpoint, &payload);
        file.resize(file.len().next_multiple_of(COPY_ALIGN), 0);
        file.extend_from_within(..);
        file
    }

    /// Parses a file of which at least one copy is valid. The second value is the position and description of any
    /// damage to the other.
    pub fn from_file(file: &[u8]) -> Result<(CheckpointFile, Option<(usize, String)>), EnvelopeError> {
        let (first, second) = file.split_at(file.len() / 2);
        let has_two_copies = first.len() == second.len() && first.len().is_multiple_of(COPY_ALIGN);
        if !has_two_copies || first.is_empty() {
            return CheckpointFile::from_copy(file).map(|checkpoint| (checkpoint, None));
        }
        match (CheckpointFile::from_copy(first), CheckpointFile::from_copy(second)) {
            (Ok(checkpoint), Ok(_)) => {
                Ok((checkpoint, first_difference(first, second).map(|at| (at, "padding".to_owned()))))
            }
            (Ok(checkpoint), Err(error)) => Ok((checkpoint, Some((first.len(), error.to_string())))),
            (Err(error), Ok(checkpoint)) => Ok((checkpoint, Some((0, error.to_string())))),
            // Version 1 kept one copy only, of any length.
            (Err(error), Err(_)) => {
                CheckpointFile::from_copy(file).map(|checkpoint| (checkpoint, None)).map_err(|_| error)
            }
        }
    }

    /// Parses one copy.
    fn from_copy(file: &[u8]) -> Result<CheckpointFile, EnvelopeError> {
        let (version, payload) = envelope::decode_versioned(Kind::Checkpoint, file)?;
        let entry_len = if version == 1 { ENTRY_LEN_V1 } else { ENTRY_LEN };
        let bad = || EnvelopeError::Payload(format!("{} bytes are no whole number of entries", payload.len()));
        let (prefix, rest) = payload.split_first_chunk::<PREFIX_LEN>().ok_or_else(bad)?;
        let (incarnation, flags) = prefix.split_at(8);
        let count = u32::from_le_bytes(array(flags, 4)) as usize;
        if rest.len() % entry_len != 0 || rest.len() / entry_len != count {
            return Err(bad());
        }
        let entry = |bytes: &[u8]| CheckpointEntry {
            uid: array(bytes, 0),
            partition: i32::from_le_bytes(array(bytes, 16)),
            start: i64::from_le_bytes(array(bytes, 24)),
            durable: i64::from_le_bytes(array(bytes, 32)),
            active_bytes: u64::from_le_bytes(array(bytes, 40)),
            header_proof: (version > 1)
                .then(|| (i64::from_le_bytes(array(bytes, 48)), u32::from_le_bytes(array(bytes, 56))))
                .filter(|&(base, _)| base != NONE),
        };
        Ok(CheckpointFile {
            incarnation: u64::from_le_bytes(array(incarnation, 0)),
            clean: u32::from_le_bytes(array(flags, 0)) & 1 == 1,
            entries: rest.chunks_exact(entry_len).map(entry).collect(),
        })
    }
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let mut array = [0; N];
    array.copy_from_slice(&bytes[at..at + N]);
    array
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checkpoint() -> CheckpointFile {
        let header_proof = Some((12, 0xDEAD_BEEF));
        let entry =
            CheckpointEntry { uid: [7; 16], partition: 3, start: -1, durable: 1 << 40, active_bytes: 99, header_proof };
        CheckpointFile {
            incarnation: 8,
            clean: true,
            entries: vec![entry, CheckpointEntry { header_proof: None, partition: 4, ..entry }],
        }
    }

    #[test]
    fn a_checkpoint_round_trips() {
        for checkpoint in [checkpoint(), CheckpointFile { entries: Vec::new(), clean: false, ..checkpoint() }] {
            assert_eq!(CheckpointFile::from_file(&checkpoint.to_file()), Ok((checkpoint, None)));
        }
    }

    #[test]
    fn every_flipped_bit_is_detected_and_tolerated() {
        let (checkpoint, file) = (checkpoint(), checkpoint().to_file());
        for bit in 0..file.len() * 8 {
            let mut bad = file.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            let (read, damage) = CheckpointFile::from_file(&bad).unwrap();
            assert!(read == checkpoint && damage.is_some(), "bit {bit}: {damage:?}");
        }
        for len in 0..file.len() {
            assert!(
                CheckpointFile::from_file(&file[..len]).is_ok_and(|read| read.0 == checkpoint) || len < 180,
                "{len}"
            );
        }
    }

    #[test]
    fn version_1_is_readable() {
        let checkpoint = checkpoint();
        let mut payload = [&8u64.to_le_bytes()[..], &1u32.to_le_bytes(), &1u32.to_le_bytes()].concat();
        payload.extend([7; 16]);
        payload.extend([3, 0, 0, 0, 0, 0, 0, 0]);
        for field in [-1, 1i64 << 40, 99] {
            payload.extend(field.to_le_bytes());
        }
        let mut file = envelope::encode(Kind::Checkpoint, &payload);
        envelope::set_version(&mut file, 1);
        let entries = vec![CheckpointEntry { header_proof: None, ..checkpoint.entries[0] }];
        assert_eq!(CheckpointFile::from_file(&file), Ok((CheckpointFile { entries, ..checkpoint }, None)));
    }

    #[test]
    fn a_wrong_entry_count_is_rejected() {
        let payload = [&1u64.to_le_bytes()[..], &0u32.to_le_bytes(), &u32::MAX.to_le_bytes()].concat();
        assert!(CheckpointFile::from_file(&envelope::encode(Kind::Checkpoint, &payload)).is_err());
    }
}
