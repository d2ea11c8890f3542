//! Completing a segment: once all of it is flushed it is cut to its length, its index gets a file, and its descriptor
//! is closed.

use super::LogSet;
use super::failure::Trouble;
use super::outcome::Result;
use super::write::is_complete;
use crate::io::OpenMode;
use crate::log::config::LogId;
use crate::log::disk::open_file::OpenFile;
use crate::log::disk::{file_ops, names};
use crate::log::event::LogEvent;
use crate::log::format::index::SegmentIndex;
use crate::log::limits::SHORTAGE_RETRY_MS;
use crate::log::shortage::Shortage;
use crate::log::state::{Health, SegmentIndexState};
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
    /// Starts sealing every segment whose write side is complete.
    pub(super) fn retire_writers(&mut self, id: LogId) {
        loop {
            let Some(log) = self.log_mut(id) else { return };
            if !log.writers.front().is_some_and(is_complete) {
                return self.seal_again(id);
            }
            let Some(writer) = log.writers.pop_front() else { return };
            self.start_seal(id, writer.base, Some(writer));
        }
    }

    fn start_seal(&mut self, id: LogId, base: i64, writer: Option<SegmentWriter>) {
        let Some(log) = self.log_mut(id) else { return };
        let Some(segment) = log.segments.iter().find(|segment| segment.base == base) else { return };
        let SegmentIndexState::Memory(index) = &segment.index else { return };
        let segment_path = segment.path.clone();
        let (index, path) = (Rc::clone(index), names::index(&log.name.dir, base));
        let (io, class) = (self.io.clone(), self.background.clone());
        self.start(id, async move {
            let _turn = class.acquire().await;
            Result::Sealed { base, result: complete(&io, writer, &segment_path, &index, &path).await }
        });
    }

    /// Seals what met a shortage, once its time has come. A log that stands still for something else goes first.
    fn seal_again(&mut self, id: LogId) {
        let now = self.now;
        let Some(log) = self.log_mut(id) else { return };
        let (at, bases) = &mut log.unsealed;
        if bases.is_empty() || *at > now || !matches!(log.health, Health::Good | Health::Short { .. }) {
            return;
        }
        std::mem::take(bases).into_iter().for_each(|base| self.start_seal(id, base, None));
    }

    pub(super) fn sealed(&mut self, id: LogId, base: i64, result: io::Result<SealedFile>) {
        match result {
            // A reader may have opened the file that took its place.
            Ok(SealedFile::Restored) => self.files.borrow_mut().forget(id, base),
            Ok(SealedFile::Lost) => self.report_lost_file(id, base),
            Ok(SealedFile::Intact) | Err(_) => {}
        }
        let is_lost = matches!(result, Ok(SealedFile::Lost));
        if let Err(error) = result {
            if Shortage::of(&error).is_none() {
                return self.trouble(id, Trouble::at_segment("seal", base, error));
            }
            if Shortage::of(&error) == Some(Shortage::Room) && self.remove_unindexed(id, base) {
                return;
            }
            // Its batches are safe, and its index is in memory.
            let again = self.now.plus_millis(SHORTAGE_RETRY_MS);
            let Some(log) = self.log_mut(id) else { return };
            tracing::debug!(log = %log.name.dir.display(), base, %error, "segment not sealed yet");
            log.unsealed.0 = again;
            log.unsealed.1.push(base);
            self.timers.insert((again, id));
            return;
        }
        let indexes = Rc::clone(&self.indexes);
        let Some(log) = self.log_mut(id) else { return };
        let Some(segment) = log.segments.iter_mut().find(|segment| segment.base == base) else { return };
        segment.is_sealed = true;
        let end = segment.end;
        // A lost segment may have no index file, and its repair is verified by the index.
        if !is_lost
            && let SegmentIndexState::Memory(index) = std::mem::replace(&mut segment.index, SegmentIndexState::File)
        {
            indexes.borrow_mut().put(id, base, index);
        }
        let is_obsolete = end <= log.start && matches!(log.health, Health::Good | Health::Short { .. });
        self.events.push_back(LogEvent::Sealed { id, base, end });
        if is_obsolete && !self.closing.get() {
            self.remove_below_start(id);
        }
    }

    /// A segment below the log start offset must not wait for space for its index, because only its removal may free any.
    /// Returns whether it is such a segment.
    fn remove_unindexed(&mut self, id: LogId, base: i64) -> bool {
        let is_closing = self.closing.get();
        let Some(log) = self.log_mut(id) else { return false };
        let Some(segment) = log.segments.iter_mut().find(|segment| segment.base == base) else { return false };
        if is_closing || segment.end > log.start || !matches!(log.health, Health::Good | Health::Short { .. }) {
            return false;
        }
        segment.is_sealed = true;
        self.remove_below_start(id);
        true
    }
}

/// Trims and flushes a segment's file, or restores it, and writes its index to `path`.
pub(super) async fn complete(
    io: &Io,
    writer: Option<SegmentWriter>,
    segment: &Path,
    index: &SegmentIndex,
    path: &Path,
) -> io::Result<SealedFile> {
    let is_lost = match &writer {
        Some(writer) => writer.has_lost_file || writer.expected_file().is_lost_at(io, segment).await,
        None => ExpectedFile { len_min: index.bytes, batches: Vec::new() }.is_lost_at(io, segment).await,
    };

    // A descriptor may have been given back while the segment was idle.
    let file = match writer.map(|writer| writer.file) {
        Some(WriterFile::Open(file)) => file,
        _ => OpenFile::open(io, segment, OpenMode::Write).await?,
    };
    if !is_lost {
        file_ops::set_len(io, &file, index.bytes).await?;
    }
    file_ops::sync_data(io, &file).await?;
    let found = if is_lost { Box::pin(restore(io, &file, segment, index)).await } else { SealedFile::Intact };

    let archived = index.to_file()?;
    if found != SealedFile::Lost {
        return file_ops::replace(io, path, archived).await.map(|()| found);
    }

    // Startup believes any index that the file is long enough for, also one from an earlier shutdown.
    file_ops::unlink(io, path).await?;
    file_ops::if_exists(file_ops::sync_dir(io, names::parent(path)).await)?;
    // Any other index helps to verify a repair after a restart.
    let opened = OpenFile::open(io, segment, OpenMode::Read).await;
    if opened.map_or_else(|error| error.kind() == io::ErrorKind::NotFound, |file| file.len < index.bytes) {
        let _ = file_ops::replace(io, path, archived).await;
    }
    Ok(found)
}

/// It does not wait for space: the descriptor would keep a full disk full.
async fn restore(io: &Io, file: &OpenFile, segment: &Path, index: &SegmentIndex) -> SealedFile {
    let (name, cause) = (segment.display(), lost_file::error());
    match lost_file::restore(io, file, segment, index).await {
        Ok(true) => {
            tracing::warn!("{name} is restored from its open descriptor: {cause}");
            return SealedFile::Restored;
        }
        Ok(false) => tracing::error!("{name} lacks records below offset {}: {cause}", index.end_offset),
        Err(error) => tracing::error!("{name} cannot be restored ({error}): {cause}"),
    }
    SealedFile::Lost
}
