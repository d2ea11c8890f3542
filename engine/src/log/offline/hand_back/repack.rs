//! Batches that the first release took and Kafka's consumers cannot read: lz4 with linked blocks, or in several frames. We pack them anew
//! whenever they are fetched; a log that goes back has to have them right.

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
    /// Writes the segments anew that have such batches; true if there was one: the log has to be recovered again then, without a proof of
    /// its headers. Reads everything.
    pub async fn repack_for_kafka(&self, io: &Io) -> io::Result<bool> {
        let dir = &self.name.dir;
        let (mut unfit, limits) = (Vec::new(), ScanLimits::default());
        for (path, index) in self.indexes() {
            let file = OpenFile::open(io, path, read_mode(io)).await?;
            let (base, mut is_unfit) = (index.base_offset, false);
            let scan = scan_segment(io, &file, SegmentIndex::new(base), &limits, |batch, _| {
                is_unfit = is_unfit || for_consumers(batch, &Limits::default()).is_ok_and(|packed| packed.is_some());
            });
            let scanned = scan.await?;
            if !is_unfit {
                continue;
            }
            // What a start has believed by its index may have rotted since, and would not be in the new file.
            if scanned.index.bytes != index.bytes || !scanned.damage.is_empty() {
                let (file, at) =
                    (path.display(), scanned.damage.first().map_or(scanned.index.bytes, |bad| bad.position));
                return Err(io::Error::other(format!("{file}: byte {at}: a batch is corrupt")));
            }
            unfit.push(base);
        }
        if unfit.is_empty() {
            return Ok(false);
        }
        // Should Ringlog open it after all: its checkpoint speaks of the batches as they were.
        let mark = CleanerCheckpoint { gaps_below: self.end, first_dirty: self.first_dirty() };
        mark.write(io, dir).await?;
        for base in unfit {
            let replaced = legacy_messages::replace(io, dir, base, true, true, limits.interval_bytes).await?;
            if let Err(legacy_messages::Unconverted { position, reason }) = replaced {
                let file = names::segment(dir, base);
                return Err(io::Error::other(format!("{}: byte {position}: {reason}", file.display())));
            }
        }
        Ok(true)
    }
}
