//! A log's cleaner checkpoint, `ringlog.compacted`. It records up to where the log is compacted, and where recovery
//! must expect offset gaps. The file holds two copies, so that it survives a flipped bit.

use super::envelope::{self, EnvelopeError, Kind, first_difference};
use super::versions::check_version;
use crate::log::disk::{file_ops, names};
use crate::log::limits::STATE_BYTES_MAX;
use crate::shard::Io;
use std::io;
use std::path::Path;

/// Bytes of the payload.
const PAYLOAD_LEN: usize = 16;
/// Where the second copy begins.
const COPY_AT: usize = 4096;

/// The contents of `ringlog.compacted`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CleanerCheckpoint {
    /// Compaction has left no gaps from this offset on. All segments below it were sealed and flushed when it was
    /// written, so journal replay skips them.
    pub(crate) gaps_below: i64,
    /// The first offset that has never been compacted.
    pub(crate) first_dirty: i64,
}

/// A cleaner checkpoint as read from disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LoadedCheckpoint {
    pub(crate) checkpoint: CleanerCheckpoint,
    /// The position and description of any damage to one of the copies.
    pub(crate) damage: Option<(usize, String)>,
}

impl CleanerCheckpoint {
    pub(crate) fn to_file(self) -> Vec<u8> {
        let payload = [self.gaps_below.to_le_bytes(), self.first_dirty.to_le_bytes()].concat();
        let mut file = envelope::encode(Kind::Compaction, &payload);
        let copy = file.clone();
        file.resize(COPY_AT, 0);
        file.extend_from_slice(&copy);
        file
    }

    /// Parses a file of which at least one copy is valid.
    pub(crate) fn from_file(file: &[u8]) -> Result<LoadedCheckpoint, EnvelopeError> {
        let copies =
            [file.get(..COPY_AT), file.get(COPY_AT..)].map(|copy| CleanerCheckpoint::decode(copy.unwrap_or_default()));
        let (checkpoint, damage) = match copies {
            [Ok(checkpoint), second] => (checkpoint, second.err().map(|error| (COPY_AT, error.to_string()))),
            [Err(error), Ok(checkpoint)] => (checkpoint, Some((0, error.to_string()))),
            [Err(error), Err(_)] => return Err(error),
        };
        let expected = checkpoint.to_file();
        let damage =
            damage.or_else(|| first_difference(&expected, file).map(|at| (at, "not what was written".to_owned())));
        Ok(LoadedCheckpoint { checkpoint, damage })
    }

    fn decode(copy: &[u8]) -> Result<CleanerCheckpoint, EnvelopeError> {
        let payload = envelope::decode(Kind::Compaction, copy)?;
        let bad = || EnvelopeError::Payload(format!("{} bytes, expected {PAYLOAD_LEN}", payload.len()));
        let (gaps_below, rest) = payload.split_first_chunk::<8>().ok_or_else(bad)?;
        let first_dirty = <[u8; 8]>::try_from(rest).map_err(|_| bad())?;
        Ok(CleanerCheckpoint {
            gaps_below: i64::from_le_bytes(*gaps_below),
            first_dirty: i64::from_le_bytes(first_dirty),
        })
    }

    /// Atomically and durably writes the checkpoint to the partition directory `dir`.
    pub(crate) async fn write(self, io: &Io, dir: &Path) -> io::Result<()> {
        file_ops::replace(io, &dir.join(names::COMPACTED), self.to_file()).await
    }
}

/// Reads a log's cleaner checkpoint. `None` if it has none; the inner error says why the file is invalid.
pub(crate) async fn load(io: &Io, dir: &Path) -> io::Result<Option<Result<LoadedCheckpoint, EnvelopeError>>> {
    let path = dir.join(names::COMPACTED);
    let Some(file) = file_ops::if_exists(file_ops::read_whole(io, &path, STATE_BYTES_MAX).await)? else {
        return Ok(None);
    };
    check_version(&path, &file)?;
    Ok(Some(CleanerCheckpoint::from_file(&file)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flipped_bit_is_detected_and_tolerated() {
        let checkpoint = CleanerCheckpoint { gaps_below: 1 << 40, first_dirty: 77 };
        let file = checkpoint.to_file();
        assert_eq!(CleanerCheckpoint::from_file(&file), Ok(LoadedCheckpoint { checkpoint, damage: None }));
        for bit in (0..file.len() * 8).step_by(7) {
            let mut bad = file.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            let found = CleanerCheckpoint::from_file(&bad).unwrap();
            assert_eq!(found.checkpoint, checkpoint, "bit {bit}");
            assert!(found.damage.is_some(), "bit {bit}");
        }
        assert!(CleanerCheckpoint::from_file(&[]).is_err());
    }
}
