//! Files of the metadata log that are deleted or truncated while the node runs, as by a cleanup job for `*.log`.
//!
//! Such a job reaches every node, so no copy may be left to fetch. The committed metadata is in memory, though. Appends move to a new
//! segment, and the broker replaces everything before it by a snapshot.

use super::inspect::StateFile;
use super::segment::Segment;
use super::{FLUSHED, QuorumLog};
use crate::metadata_log;
use engine::internal::Shortage;
use engine::io::{Op, OpenMode};
use engine::mem::Buf;
use engine::shard::Io;
use std::io;
use std::path::PathBuf;

/// A batch up to its magic byte.
const HEAD_BYTES: usize = 17;
/// For so many milliseconds, followers' reads may fail because of lost files or a shortage.
const READ_GRACE_MS: u64 = 30_000;
const READ_BACKOFF_MS: u64 = 50;
/// A shortage is over when no read has failed for this long.
const SHORTAGE_GAP_MS: u64 = 5_000;

/// The files that the log consists of, each with its minimum size.
pub struct Expected {
    dir: PathBuf,
    files: Vec<(String, u64)>,
    /// The active segment, if it has a batch. After a truncation the next append restores its size, with zeros before it.
    written: Option<String>,
}

impl Expected {
    /// The names of those that are missing or too short. An I/O error is no evidence of that.
    pub async fn lost(self, io: &Io) -> Vec<String> {
        let Ok(entries) = metadata_log::list(io, &self.dir).await else { return Vec::new() };
        let mut zeroed = None;
        if let Some(name) = &self.written
            && starts_with_zeros(io, self.dir.join(name)).await
        {
            zeroed = Some(name);
        }

        let is_lost = |(name, size): &(String, u64)| {
            zeroed == Some(name) || entries.iter().all(|it| it.name != *name || it.len < *size)
        };
        self.files.into_iter().filter(is_lost).map(|(name, _)| name).collect()
    }
}

impl QuorumLog {
    /// What [`Expected::lost`] looks for. It can do so without holding up the log, but then sees the log's own removals too.
    pub fn expected_files(&self) -> Expected {
        let segment =
            |it: &Segment| (metadata_log::segment_name(it.base), if it.is_lost { u64::MAX } else { it.size_bytes });
        let snapshots = self
            .snapshots
            .iter()
            .map(|id| (id.file_name(), if self.corrupt_snapshots.contains(id) { u64::MAX } else { 1 }));
        let written = self.segments.last().filter(|it| it.size_bytes > 0).map(|it| metadata_log::segment_name(it.base));
        Expected { dir: self.dir.clone(), files: self.segments.iter().map(segment).chain(snapshots).collect(), written }
    }

    /// Rolls to a new segment if the active one is lost, and requests a snapshot. Returns whether any file is lost.
    pub async fn leave_lost_files(&mut self) -> io::Result<bool> {
        let lost = self.expected_files().lost(&self.io).await;
        if lost.is_empty() || marks::injected_bug!("quorum: ignore deleted files") {
            return Ok(false);
        }

        // A log restored in an empty mount point would accept changes that the original lacks, and no other voter could supply them.
        if self.is_only_voter() && self.is_log_dir_gone().await {
            return Err(io::Error::other("its log directory was unmounted, moved or deleted"));
        }

        if !std::mem::replace(&mut self.has_lost_files, true) {
            tracing::error!(
                "{}: {} deleted or truncated while the node runs. The metadata log is restored from memory. Keep cleanup jobs and log \
                 rotation out of the log directories",
                self.dir.display(),
                lost.join(", ") + if lost.len() == 1 { " was" } else { " were" }
            );
        }

        (self.has_replaced_files, self.wants_snapshot) = (true, true);
        self.segments.iter_mut().for_each(|it| it.is_lost = lost.contains(&metadata_log::segment_name(it.base)));
        self.call(Op::MakeDir { path: self.dir.clone() }).await?;
        self.call(Op::SyncDir { path: self.dir.parent().unwrap_or(&self.dir).to_owned() }).await?;
        self.restore_text_files(StateFile::Behind).await?;
        if let Some(last) = self.segments.last().filter(|last| last.is_lost) {
            // Followers may still need its batches to commit them.
            if let Some((writer, reader)) = self.active.take() {
                let earlier = self.lost_reader.replace((last.base, reader)).map(|(_, file)| file);
                earlier.into_iter().chain([writer]).for_each(|file| self.io.detach(Op::Close { file }));
            }
            self.segments.pop_if(|last| last.size_bytes == 0);
            self.segments.push(Segment::new(self.end));
            self.open_last().await?;
        }
        self.sync_dir().await?;
        Ok(true)
    }

    /// Whether more than the metadata log's own directory has disappeared. An I/O error is no evidence of that.
    async fn is_log_dir_gone(&self) -> bool {
        match super::open(&self.io, self.dir.parent().unwrap_or(&self.dir).join(FLUSHED), OpenMode::Read).await {
            Ok(file) => {
                self.io.detach(Op::Close { file });
                false
            }
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }

    /// Whether a snapshot has become necessary since the last call, to replace a lost file or as a second one for a trimmed log.
    pub fn take_loss(&mut self) -> bool {
        std::mem::take(&mut self.wants_snapshot)
    }

    /// Turns a read for a follower that failed because of a lost file into an empty one: an exit would lose the copy in memory.
    pub(super) async fn tolerate_read_error(&mut self, read: io::Result<Vec<u8>>) -> io::Result<Vec<u8>> {
        let Err(error) = read else { return read };
        if Shortage::of(&error).is_some() {
            return self.tolerate_shortage(error).await;
        }

        // The snapshot may have been stored again, with another size, since the read was queued.
        let is_stale = self.has_replaced_files && error.kind() == io::ErrorKind::UnexpectedEof;
        if !(self.leave_lost_files().await? || is_stale) {
            return Err(error);
        }

        // Back off, because the follower fetches again immediately.
        self.io.sleep_until(self.io.now().plus_millis(READ_BACKOFF_MS)).await;

        // No snapshot replaces batches that can never be committed.
        let now = self.io.now();
        if now > self.failing_since.get_or_insert(now).plus_millis(READ_GRACE_MS) { Err(error) } else { Ok(Vec::new()) }
    }

    /// A read that lacks a file descriptor or memory is empty too. If that lasts, the leader makes way for another voter, since the
    /// majority may need this follower.
    async fn tolerate_shortage(&mut self, error: io::Error) -> io::Result<Vec<u8>> {
        let now = self.io.now();
        let ongoing = self.failed_reads.filter(|(_, last)| now <= last.plus_millis(SHORTAGE_GAP_MS));
        let first = ongoing.map_or(now, |(first, _)| first);
        self.failed_reads = Some((first, now));
        if ongoing.is_none() {
            tracing::warn!("{}: {error}; a follower cannot fetch metadata until this passes", self.dir.display());
        }
        if now > first.plus_millis(READ_GRACE_MS) && !self.acknowledged.membership.is_only_voter {
            return Err(error);
        }

        self.io.sleep_until(now.plus_millis(READ_BACKOFF_MS)).await;
        Ok(Vec::new())
    }

    /// Call this after deleting the oldest segments.
    pub(super) fn forget_lost_files(&mut self) {
        if self.segments.iter().all(|it| !it.is_lost) {
            self.failing_since = None;
            self.lost_reader.take().into_iter().for_each(|(_, file)| self.io.detach(Op::Close { file }));
        }
    }
}

async fn starts_with_zeros(io: &Io, path: PathBuf) -> bool {
    let Ok(file) = super::open(io, path, OpenMode::Read).await else { return false };
    let done = io.call(Op::Read { file, at: 0, buf: Buf::with_capacity(HEAD_BYTES) }).await;
    io.detach(Op::Close { file });
    matches!((done.result, done.op), (Ok(_), Op::Read { buf, .. }) if buf.as_slice().get(..HEAD_BYTES) == Some(&[0; HEAD_BYTES]))
}
