//! Recompresses the batches that release 0.1 accepted and Kafka's consumers cannot read: lz4 with linked blocks, or
//! with several frames. Ringlog converts them on every fetch, but a log that is handed back must store them correctly.

use crate::log::disk::names;
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::format::cleaner_checkpoint::CleanerCheckpoint;
use crate::log::format::index::SegmentIndex;
use crate::log::format::scan::{ScanLimits, scan_segment};
use crate::log::maintenance::legacy_messages;
use crate::log::recovery::RecoveredLog;
use crate::shard::Io;
use records::batch::{Limits, for_consumers};
use std::io;

impl RecoveredLog {
    /// Reads the whole log, and rewrites the segments that have such batches. Returns true if there were any. The log
    /// must then be recovered again, without the checkpointed header checksum.
    pub async fn repack_for_kafka(&self, io: &Io) -> io::Result<bool> {
        let dir = &self.name.dir;
        let (mut to_repack, limits) = (Vec::new(), ScanLimits::default());
        for (path, index) in self.indexes() {
            let file = OpenFile::open(io, path, read_mode(io)).await?;
            let (base, mut needs_repack) = (index.base_offset, false);
            let scan = scan_segment(io, &file, SegmentIndex::new(base), &limits, |batch, _| {
                needs_repack =
                    needs_repack || for_consumers(batch, &Limits::default()).is_ok_and(|packed| packed.is_some());
            });
            let scanned = scan.await?;
            if !needs_repack {
                continue;
            }
            // Recovery trusted this segment by its index. Corrupt batches in it would silently be missing from the new
            // file.
            if scanned.index.bytes != index.bytes || !scanned.damage.is_empty() {
                let (file, at) =
                    (path.display(), scanned.damage.first().map_or(scanned.index.bytes, |bad| bad.position));
                return Err(io::Error::other(format!("{file}: byte {at}: a batch is corrupt")));
            }
            to_repack.push(base);
        }
        if to_repack.is_empty() {
            return Ok(false);
        }
        // If Ringlog opens the log again, it must not compare the new batches with the checkpointed header checksum.
        let checkpoint = CleanerCheckpoint { gaps_below: self.end, first_dirty: self.first_dirty() };
        checkpoint.write(io, dir).await?;
        for base in to_repack {
            let replaced = legacy_messages::replace(io, dir, base, true, true, limits.interval_bytes).await?;
            if let Err(legacy_messages::Unconverted { position, reason }) = replaced {
                let file = names::segment(dir, base);
                return Err(io::Error::other(format!("{}: byte {position}: {reason}", file.display())));
            }
        }
        Ok(true)
    }
}
