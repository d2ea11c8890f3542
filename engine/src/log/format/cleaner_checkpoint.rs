//! What is remembered of compaction, a log: `ringlog.compacted`. It says where gaps between offsets may be, which a start has to
//! know, and which part was cleaned. Everything is there twice, so that one flipped bit takes nothing.

use super::envelope::{self, EnvelopeError, Kind, first_difference};
use super::versions::check_version;
use crate::log::disk::{file_ops, names};
use crate::log::limits::STATE_BYTES_MAX;
use crate::shard::Io;
use std::io;
use std::path::Path;

/// Bytes of the payload.
const MARK_LEN: usize = 16;
/// Where the second copy begins.
const COPY_AT: usize = 4096;

/// See the module.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CleanerCheckpoint {
    /// From this offset on there are no gaps. Everything below was sealed and flushed when this was written, so no journal
    /// holds anything of it that its segment needs.
    pub(crate) gaps_below: i64,
    /// What has never been cleaned begins here.
    pub(crate) first_dirty: i64,
}

/// A mark as it was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LoadedCheckpoint {
    pub(crate) checkpoint: CleanerCheckpoint,
    /// What is wrong with one of its copies, and at which byte.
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

    /// The mark in a file of which at least one copy can be believed.
    pub(crate) fn from_file(file: &[u8]) -> Result<LoadedCheckpoint, EnvelopeError> {
        let copies =
            [file.get(..COPY_AT), file.get(COPY_AT..)].map(|copy| CleanerCheckpoint::decode(copy.unwrap_or_default()));
        let (mark, wrong) = match copies {
            [Ok(mark), second] => (mark, second.err().map(|error| (COPY_AT, error.to_string()))),
            [Err(error), Ok(mark)] => (mark, Some((0, error.to_string()))),
            [Err(error), Err(_)] => return Err(error),
        };
        let meant = mark.to_file();
        let wrong = wrong.or_else(|| first_difference(&meant, file).map(|at| (at, "not what was written".to_owned())));
        Ok(LoadedCheckpoint { checkpoint: mark, damage: wrong })
    }

    fn decode(copy: &[u8]) -> Result<CleanerCheckpoint, EnvelopeError> {
        let payload = envelope::decode(Kind::Compaction, copy)?;
        let bad = || EnvelopeError::Payload(format!("{} bytes, expected {MARK_LEN}", payload.len()));
        let (gaps_below, rest) = payload.split_first_chunk::<8>().ok_or_else(bad)?;
        let first_dirty = <[u8; 8]>::try_from(rest).map_err(|_| bad())?;
        Ok(CleanerCheckpoint {
            gaps_below: i64::from_le_bytes(*gaps_below),
            first_dirty: i64::from_le_bytes(first_dirty),
        })
    }

    /// Makes it durable.
    pub(crate) async fn write(self, io: &Io, dir: &Path) -> io::Result<()> {
        file_ops::replace(io, &dir.join(names::COMPACTED), self.to_file()).await
    }
}

/// The mark of a log; `None` where there is no such file. The inner error says why it cannot be believed.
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
    fn one_flipped_bit_takes_nothing_and_is_noticed() {
        let mark = CleanerCheckpoint { gaps_below: 1 << 40, first_dirty: 77 };
        let file = mark.to_file();
        assert_eq!(CleanerCheckpoint::from_file(&file), Ok(LoadedCheckpoint { checkpoint: mark, damage: None }));
        for bit in (0..file.len() * 8).step_by(7) {
            let mut bad = file.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            let found = CleanerCheckpoint::from_file(&bad).unwrap();
            assert_eq!(found.checkpoint, mark, "bit {bit}");
            assert!(found.damage.is_some(), "bit {bit}");
        }
        assert!(CleanerCheckpoint::from_file(&[]).is_err());
    }
}
