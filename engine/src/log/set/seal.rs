//! Seals a rolled segment once all of it is flushed: trims its file to its size, writes its index, and closes its
//! descriptor.

use super::LogSet;
use super::failure::IoFailure;
use super::tasks::LogOutcome;
use crate::io::OpenMode;
use crate::log::config::LogId;
use crate::log::damage::Damage;
use crate::log::disk::open_file::OpenFile;
use crate::log::disk::{file_ops, names};
use crate::log::event::StorageEvent;
use crate::log::format::index::SegmentIndex;
use crate::log::limits::SHORTAGE_RETRY_MS;
use crate::log::shortage::Shortage;
use crate::log::state::SegmentIndexState;
use crate::log::write::lost_file::{self, ExpectedFile};
use crate::log::write::writer::{SegmentWriter, WriterFile};
use crate::shard::Io;
use std::io;
use std::path::Path;
use std::rc::Rc;

/// What sealing found at the segment's path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SealedFile {
    Intact,
    /// It was [lost](lost_file), and is restored from the writer's descriptor.
    Restored,
    Lost,
}

impl LogSet {
    /// Starts to seal every rolled segment that is flushed, and retries those that failed for a shortage.
    pub(super) fn seal_complete_segments(&mut self, id: LogId) {
        let is_complete =
            |it: &mut SegmentWriter| it.is_rolled && it.is_written() && it.is_synced() && it.has_no_io_in_flight();
        loop {
            let Some(log) = self.logs.get_mut(id) else { return };
            if let Some(writer) = log.writers.pop_front_if(is_complete) {
                self.start_seal(id, writer.base, Some(writer));
                continue;
            }

            // Retries must not delay a truncation or a move, which waits until the log has no tasks.
            let retries = &mut log.seal_retries;
            if !retries.bases.is_empty() && retries.retry_at <= self.now && log.status.is_stable() {
                std::mem::take(&mut retries.bases).into_iter().for_each(|base| self.start_seal(id, base, None));
            }
            return;
        }
    }

    fn start_seal(&mut self, id: LogId, base: i64, writer: Option<SegmentWriter>) {
        let Some(log) = self.logs.get_mut(id) else { return };
        let Some(segment) = log.segment(base) else { return };
        let SegmentIndexState::Memory(index) = &segment.index else { return };

        let (index, path, index_path) = (Rc::clone(index), segment.path.clone(), names::index(&log.name.dir, base));
        let (io, semaphore) = (self.io.clone(), self.runtime.semaphore());
        self.tasks.spawn_for(log, async move {
            let _permit = semaphore.acquire().await;
            LogOutcome::Sealed { base, result: seal_file(&io, writer, &path, &index, &index_path).await }
        });
    }

    pub(super) fn handle_sealed(&mut self, id: LogId, base: i64, result: io::Result<SealedFile>) {
        let file = match result {
            Ok(file) => file,
            Err(error) => return self.handle_seal_failure(id, base, error),
        };
        match file {
            // A read may have opened the file that had taken its place.
            SealedFile::Restored => self.reads.segments.files.borrow_mut().forget(id, base),
            SealedFile::Lost => self.report_lost_file(id, base),
            SealedFile::Intact => {}
        }

        let Some(log) = self.logs.get_mut(id) else { return };
        let Some(segment) = log.segment_mut(base) else { return };
        segment.is_sealed = true;
        // A lost segment keeps its index in memory: it may have no index file, and the index verifies its repair.
        if file != SealedFile::Lost
            && let Some(index) = segment.take_index()
        {
            self.reads.segments.indexes.borrow_mut().put(id, base, index);
        }

        let end = segment.end;
        self.events.push_back(StorageEvent::SegmentSealed { id, base, end });
        if end <= log.offsets.first_readable() && log.status.is_stable() && !self.is_closing.get() {
            self.delete_segments_below_start(id);
        }
    }

    fn handle_seal_failure(&mut self, id: LogId, base: i64, error: io::Error) {
        let Some(shortage) = Shortage::of(&error) else {
            return self.handle_io_failure(id, IoFailure::new("seal", base, error));
        };
        let Some(log) = self.logs.get_mut(id) else { return };

        // A segment below the log start offset must not wait for space for its index, because only its deletion may
        // free any.
        let may_delete = shortage == Shortage::DiskSpace && log.status.is_stable() && !self.is_closing.get();
        let start = log.offsets.first_readable();
        if let Some(segment) = log.segment_mut(base).filter(|segment| may_delete && segment.end <= start) {
            segment.is_sealed = true;
            return self.delete_segments_below_start(id);
        }

        // The segment's batches are durable and its index is in memory, so the log stays online.
        tracing::debug!(log = %log.name.dir.display(), base, %error, "segment not sealed yet");
        log.seal_retries.bases.push(base);
        log.seal_retries.retry_at = self.now.plus_millis(SHORTAGE_RETRY_MS);
        self.run_queue.push_at(log.seal_retries.retry_at, id);
    }

    /// The file of a sealed segment could not be restored, so it is repaired like any other damage.
    fn report_lost_file(&mut self, id: LogId, base: i64) {
        let Some(segment) = self.logs.get(id).and_then(|log| log.segment(base)) else { return };
        let (file, reason) = (segment.path.clone(), lost_file::error().to_string());
        let damage = Damage { position: 0, bytes: segment.bytes, base_offset: base, end_offset: segment.end, reason };
        self.reads.suspects.add(id, base);
        self.events.push_back(StorageEvent::CorruptionFound { id, file, damage });
    }
}

/// Trims and flushes the segment file at `path`, or restores it if it was lost, and writes its index to `index_path`.
pub(super) async fn seal_file(
    io: &Io,
    writer: Option<SegmentWriter>,
    path: &Path,
    index: &SegmentIndex,
    index_path: &Path,
) -> io::Result<SealedFile> {
    let is_lost = match &writer {
        Some(writer) => writer.has_lost_file || writer.expected_file().is_lost_at(io, path).await,
        None => ExpectedFile { len_min: index.bytes, batches: Vec::new() }.is_lost_at(io, path).await,
    };

    // The writer may have closed its file while the log was idle.
    let file = match writer.map(|writer| writer.file) {
        Some(WriterFile::Open(file)) => file,
        _ => OpenFile::open(io, path, OpenMode::Write).await?,
    };
    if !is_lost {
        file_ops::set_len(io, &file, index.bytes).await?;
    }
    file_ops::sync_data(io, &file).await?;
    let found = if is_lost { Box::pin(restore(io, &file, path, index)).await } else { SealedFile::Intact };

    let encoded = index.to_file()?;
    if found != SealedFile::Lost {
        return file_ops::replace(io, index_path, encoded).await.map(|()| found);
    }

    // Recovery trusts any index that the file is long enough for, even one from an earlier shutdown.
    file_ops::unlink(io, index_path).await?;
    file_ops::if_exists(file_ops::sync_dir(io, names::parent(index_path)).await)?;

    // If the file is too short, recovery will not trust the index, which can then verify a repair after a restart.
    let opened = OpenFile::open(io, path, OpenMode::Read).await;
    if opened.map_or_else(|error| error.kind() == io::ErrorKind::NotFound, |file| file.len < index.bytes) {
        let _ = file_ops::replace(io, index_path, encoded).await;
    }
    Ok(found)
}

/// Copies a lost file back from its descriptor. It does not wait for space, because the descriptor would keep a full
/// disk full.
async fn restore(io: &Io, file: &OpenFile, path: &Path, index: &SegmentIndex) -> SealedFile {
    let (name, cause) = (path.display(), lost_file::error());
    match lost_file::restore(io, file, path, index).await {
        Ok(true) => {
            tracing::warn!("{name} is restored from its open descriptor: {cause}");
            return SealedFile::Restored;
        }
        Ok(false) => tracing::error!("{name} lacks records below offset {}: {cause}", index.end_offset),
        Err(error) => tracing::error!("{name} cannot be restored ({error}): {cause}"),
    }
    SealedFile::Lost
}
