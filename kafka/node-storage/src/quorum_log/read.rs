//! Reads the files of a metadata log into an [`Inspected`]. Each step returns the damage that it cannot get around.

use super::acknowledged::{ACKNOWLEDGED, Acknowledged};
use super::inspect::{Inspected, StateFile};
use super::segment::{Segment, position_of};
use super::{FLUSHED, STATE, id_of};
use crate::metadata_log::{self, FILE_BYTES_MAX};
use broker::metadata::snapshot::{self, Reader, SnapshotId};
use engine::internal::Shortage;
use engine::io::DirEntry;
use engine::log;
use engine::shard::Io;
use protocol::btree::CollectBTree;
use raft::{OffsetAndEpoch, QuorumState, SnapshotReader};
use std::io;
use std::path::{Path, PathBuf};

/// Reads of a file that must fail, and the milliseconds between them, before that counts as damage.
const READ_ATTEMPTS: u32 = 5;
const READ_PAUSE_MS: u64 = 200;

impl Inspected {
    pub(crate) async fn read_marks(&mut self, io: &Io) -> io::Result<()> {
        let sealed = read_optional(io, &self.data.join(FLUSHED)).await?.unwrap_or_default();
        let flushed =
            log::open_copy(&sealed).ok().and_then(|bytes| bytes.try_into().ok()).map_or(0, i64::from_be_bytes);
        let file = read_optional(io, &self.data.join(ACKNOWLEDGED)).await?.unwrap_or_default();

        (self.acknowledged, self.flushed) = match Acknowledged::decode(&file).filter(|_| self.private_from.is_none()) {
            // Both offsets describe the log that was set aside.
            Some(acknowledged) if acknowledged.is_refetching => (Some(acknowledged), 0),
            // An earlier release advances only `flushed`, which shows that the other file is out of date.
            acknowledged => (acknowledged.filter(|it| it.end.offset >= flushed), flushed),
        };
        Ok(())
    }

    pub(super) async fn read_state(&mut self, io: &Io) -> io::Result<Option<String>> {
        let text = match self.read_file(io, &self.dir.join(STATE), FILE_BYTES_MAX).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            // An unreadable file fails to parse, like a corrupt one.
            read => Some(read?.unwrap_or_default()),
        };
        let stored = text.map(|text| String::from_utf8_lossy(&text).parse::<QuorumState>());
        let copy = self.acknowledged.unwrap_or_default();

        (self.found.state, self.state_file) = match stored {
            Some(Ok(stored)) if copy.is_kept_by(&stored) => (stored, StateFile::Current),
            Some(Ok(_)) => (copy.state, StateFile::Behind),
            Some(Err(error)) if self.acknowledged.is_none() => return Ok(Some(error.to_string())),
            Some(Err(_)) => (copy.state, StateFile::Corrupt),
            None if copy.state == QuorumState::default() => (copy.state, StateFile::Current),
            None => (copy.state, StateFile::Missing),
        };
        Ok(None)
    }

    /// Checks the snapshots, and reads the newest. The only voter falls back to an older one, or to the whole log.
    pub(crate) async fn read_snapshots(&mut self, io: &Io, entries: &[DirEntry]) -> io::Result<Option<String>> {
        let ids = entries.iter().filter_map(|entry| SnapshotId::of_file(&entry.name)).collect_set();
        let log_start = metadata_log::segments(&self.dir, entries).first().map_or(i64::MAX, |(base, _)| *base);
        for id in ids.into_iter().rev() {
            // A hand-back reads what Kafka wrote before a private log, so that is never listed for deletion.
            let is_kafkas = self.private_from.is_some_and(|from| id.end_offset <= from);
            let is_superseded = self.found.snapshot.is_some();
            if is_kafkas && (is_superseded || id.end_offset == 0) {
                break;
            }

            let path = self.dir.join(id.file_name());
            // The bootstrap snapshot at offset 0 cannot be rebuilt from the log.
            let is_dispensable = is_superseded || (self.is_only_voter() && id.end_offset > 0);
            let bytes = match self.read_file(io, &path, FILE_BYTES_MAX).await {
                Err(error) if is_dispensable && Shortage::of(&error).is_none() => Err(error.to_string()),
                read => read?.ok_or_else(|| unreadable(&path)),
            };
            match bytes.and_then(|bytes| Ok((check_snapshot(id_of(&id), &bytes)?, bytes))) {
                // An interrupted hand-back wrote it, without our own records. It counts if Kafka has since dropped the log for it.
                Ok((Reader::Kafka, _)) if self.private_from.is_some() && !is_kafkas && id.end_offset > log_start => {
                    self.unusable_snapshots.push((path, None));
                }
                Ok((_, bytes)) => {
                    self.found.snapshot.get_or_insert((id_of(&id), bytes));
                    self.snapshots.extend((!is_kafkas).then_some(id));
                }
                Err(_) if is_kafkas && log_start < id.end_offset => {}
                Err(error) if is_dispensable && !is_kafkas => {
                    if !is_superseded {
                        // A snapshot has only durable records.
                        self.flushed = self.flushed.max(id.end_offset);
                    }
                    self.unusable_snapshots.push((path, Some(error)));
                }
                Err(error) => return Ok(Some(format!("the metadata snapshot {} is corrupt: {error}", id.file_name()))),
            }
        }
        Ok(None)
    }

    /// Reads and checks the log from offset `start` on, which is that of the first file or of the snapshot.
    pub(super) async fn read_segments(
        &mut self,
        io: &Io,
        files: &[(i64, PathBuf)],
        start: i64,
    ) -> io::Result<Option<String>> {
        (self.segments, self.found.log, self.found.log_start) = (Vec::new(), Vec::new(), start);
        for (base, path) in &files[files.partition_point(|(base, _)| *base <= start).saturating_sub(1)..] {
            let bytes = self.read_file(io, path, 2 * FILE_BYTES_MAX).await?;
            let mut segment = Segment::new(*base);
            // Only the acknowledged end can prove that an unreadable file has nothing newer than the snapshot.
            if *base < start && (bytes.is_some() || self.acknowledged.is_some()) {
                // If the segment is damaged and has nothing newer than the snapshot, the log continues in a new one.
                let Some(position) = bytes.as_ref().and_then(|bytes| position_of(bytes, start)) else {
                    self.covered_damage.get_or_insert_with(|| format!("{} is corrupt", path.display()));
                    self.segments.push(Segment::new(start));
                    continue;
                };
                segment.size_bytes = position as u64;
                segment.batches.push((self.snapshot_id(), segment.size_bytes));
            } else if *base >= start && *base != self.end_of_segments() {
                return Ok(Some(self.lacks(self.end_of_segments(), *base)));
            }

            let Some(mut bytes) = bytes else { return Ok(Some(unreadable(path))) };
            bytes.drain(..segment.size_bytes as usize);
            bytes.truncate(segment.note(&bytes));
            if self.found.log.is_empty() {
                self.found.log = bytes;
            } else {
                self.found.log.extend(bytes);
            }
            self.segments.push(segment);
        }
        Ok(self.check_offsets().err())
    }

    /// `None` for a file with a bad sector. A disk that fails other reads too may recover, and its log is not given up.
    async fn read_file(&self, io: &Io, path: &Path, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
        for _ in 0..READ_ATTEMPTS {
            match log::read_whole(io, path, bytes_max).await {
                Err(error) if error.raw_os_error() == Some(libc::EIO) => {}
                read => return read.map(Some),
            }
            io.sleep_until(io.now().plus_millis(READ_PAUSE_MS)).await;
            read_optional(io, &self.data.join(ACKNOWLEDGED)).await?;
        }
        Ok(None)
    }
}

/// Makes the checks of both the image and the quorum, either of which would stop the node.
pub(super) fn check_snapshot(id: OffsetAndEpoch, bytes: &[u8]) -> Result<Reader, String> {
    let reader = snapshot::check(bytes).map_err(|error| error.to_string())?;
    SnapshotReader::new(id).read(bytes).and_then(SnapshotReader::finish).map_err(|error| error.to_string())?;
    Ok(reader)
}

async fn read_optional(io: &Io, path: &Path) -> io::Result<Option<Vec<u8>>> {
    match log::read_whole(io, path, FILE_BYTES_MAX).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

fn unreadable(path: &Path) -> String {
    format!("every read of {} fails with an I/O error: {}", path.display(), io::Error::from_raw_os_error(libc::EIO))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata_log::FOLDER;
    use engine::io::sim::{OpKind, SimWorld};

    /// Inspects a log with one segment while these reads fail. The first three are of the marks and the election state.
    fn inspect(failing: &[u64]) -> io::Result<Option<String>> {
        let world = SimWorld::new(1);
        world.write_file(Path::new("/data").join(FOLDER).join(metadata_log::segment_name(0)), b"torn").unwrap();
        world.faults(|faults| failing.iter().for_each(|nth| faults.fail_nth(OpKind::Read, *nth, libc::EIO)));
        let io = Io::new(Box::new(world.driver()));
        let task_io = io.clone();
        io.block_on(async move { Ok(Inspected::read(&task_io, Path::new("/data")).await?.damage) }, |_| {})
    }

    #[test]
    fn a_snapshot_is_corrupt_also_where_no_checksum_covers_it() {
        let (id, intact) = (OffsetAndEpoch::default(), snapshot::encode(&Default::default()));
        assert!(check_snapshot(id, &intact).is_ok());
        for position in [7, 15] {
            let mut corrupt = intact.clone();
            corrupt[position] ^= 1;
            assert!(check_snapshot(id, &corrupt).is_err(), "byte {position}");
        }
    }

    #[test]
    fn a_read_error_is_damage_only_if_it_persists_while_other_files_can_be_read() {
        assert!(inspect(&[4, 6, 8, 10, 12]).unwrap().unwrap().contains("fails with an I/O error"));
        assert_eq!(inspect(&[4, 6]).unwrap(), None);
        assert!(inspect(&[4, 5]).is_err());
    }
}
