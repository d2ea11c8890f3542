//! The directory `__cluster_metadata-0`: segments, snapshots and `quorum-state` in Kafka's format, changed by one
//! [`DiskOp`] at a time. It is separate from the engine's logs, so that a vote never waits for memory or journal space
//! that producers have used up.
//!
//! Segments are made and removed one by one, each durably, so a crash leaves no hole. `acknowledged` records how far the log was
//! flushed, `inspect` checks the files against that, `refetch` replaces a damaged log, `merge` rebuilds it when all voters' are
//! damaged, `lost_files` notices files that disappear at run time, and `reserve` keeps it writable on a full disk.
//! `scrub` finds corruption at run time. `startup` opens the log, `fetch` reads from it, and `trim` bounds a private one.
//!
//! The log of a node that has never had a controller listener is *private*:
//!
//! | A private log | Because |
//! |---|---|
//! | stores no election state | No other node has seen a vote or an unflushed record, so the log's last epoch is enough |
//! | decides itself which files to delete | No follower reads it, and no other node has a copy to replace a damaged file |

mod acknowledged;
mod fetch;
mod inspect;
mod lost_files;
mod merge;
mod read;
mod refetch;
pub(crate) mod reserve;
mod scrub;
mod segment;
mod startup;
mod trim;
pub(crate) mod verify;

pub(crate) use acknowledged::ACKNOWLEDGED;
pub use acknowledged::Membership;
pub use inspect::Inspected;
pub use merge::Merged;
pub use scrub::scrub;

use crate::metadata_log::{self, FILE_BYTES_MAX};
use acknowledged::Acknowledged;
use broker::internal::MetadataLogSizes;
use broker::metadata::snapshot::SnapshotId;
use engine::internal::Shortage;
use engine::io::{FileId, Op, OpenMode};
use engine::log;
use engine::shard::{Io, join_bounded};
use engine::time::Mono;
use inspect::StateFile;
use raft::{DiskOp, OffsetAndEpoch, VoterSet};
use reserve::Reserve;
use segment::{Segment, batch_ends};
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use trim::Private;

/// In the log directory: a checksummed offset below which the log is durable. The file is flushed only when the offset
/// decreases. Release 19c43844 reads only this offset. It does not change during a refetch, so that release refuses the
/// incomplete log.
pub const FLUSHED: &str = ".ringlog/metadata-flushed";
/// Tools recognize a partition directory by this file.
const TOPIC_ID: &str = "partition.metadata";
const STATE: &str = "quorum-state";
/// The leader's snapshot while it arrives.
const INCOMING: &str = "incoming.checkpoint.part";

/// A snapshot rolls a private log's segment only from this size, unless snapshots are set to be more frequent. So restarts alone
/// do not trim a small log, which then needs no snapshot at all.
const PRIVATE_SEGMENT_BYTES: u64 = 1 << 20;
/// How often the only voter retries a write that lacks space or a file descriptor.
const SHORTAGE_RETRY_MS: u64 = 200;

/// The open metadata log.
pub struct QuorumLog {
    io: Io,
    /// Its partition directory.
    pub dir: PathBuf,
    /// The defaults, until the node sets its own.
    #[doc(hidden)]
    pub sizes: MetadataLogSizes,
    /// `None` for a shared log.
    private: Option<Private>,
    segments: Vec<Segment>,
    /// The last segment, for writing and for reading.
    active: Option<(FileId, FileId)>,
    /// The next append rolls a new segment, so that the current one can be deleted two snapshots later.
    rolls: bool,
    /// Where the next batch begins.
    end: i64,
    snapshots: BTreeSet<SnapshotId>,
    /// Those that the scrub has found corrupt, until they are written again.
    corrupt_snapshots: BTreeSet<SnapshotId>,
    flushed: FileId,
    acknowledged: Acknowledged,
    /// `None` for a private log.
    acknowledged_file: Option<FileId>,
    /// Called when a write lacks space or a file descriptor. Returns whether the node serves clients, so that it can wait.
    pub on_shortage: Option<Box<dyn Fn() -> bool>>,
    /// Lost files have been logged, and no snapshot has been stored since.
    has_lost_files: bool,
    /// See [`QuorumLog::take_loss`].
    wants_snapshot: bool,
    /// Files were lost at any time in this run.
    has_replaced_files: bool,
    /// The base offset of the lost segment that was active last, and its descriptor.
    lost_reader: Option<(i64, FileId)>,
    /// When a read of a lost file first failed.
    failing_since: Option<Mono>,
    /// The first and the last read that failed in the latest shortage.
    failed_reads: Option<(Mono, Mono)>,
    /// `None` in offline tools.
    reserve: Option<Reserve>,
}

impl QuorumLog {
    /// Whether this is the log of a node without a controller listener.
    pub fn is_private(&self) -> bool {
        self.private.is_some()
    }

    /// Whether no other controller could take over.
    pub fn is_only_voter(&self) -> bool {
        self.is_private() || self.acknowledged.membership.is_only_voter
    }

    /// While the log is being fetched again: the end that it had, and the `kraft.version` there.
    pub fn loss(&self) -> Option<(OffsetAndEpoch, i16)> {
        let Acknowledged { end, membership, is_refetching, .. } = self.acknowledged;
        is_refetching.then_some((end, membership.kraft_version))
    }

    /// Sets the membership, which is stored with the next flush or quorum state change.
    pub fn note_membership(&mut self, membership: Membership) {
        if !self.acknowledged.is_refetching {
            self.acknowledged.membership = membership;
        }
    }

    /// Executes `op`, and returns the bytes that it read, if any.
    pub async fn run(&mut self, op: DiskOp) -> io::Result<Vec<u8>> {
        match op {
            DiskOp::SaveState(_) if self.is_private() => {}
            DiskOp::SaveState(text) => self.save_state(&text).await?,
            DiskOp::Append(batches) => self.append(batches).await?,
            DiskOp::Flush if marks::injected_bug!("quorum: skip the flush") => {}
            DiskOp::Flush => {
                self.flush().await?;
                self.acknowledge(self.end_at(self.end)).await?;
                if let Some(reserve) = &self.reserve {
                    reserve.refill().await;
                }
                // A second snapshot needs an offset of its own, which the new records provide.
                self.wants_snapshot |= self.lacks_fallback();
            }
            DiskOp::Truncate(offset) => self.truncate(offset, self.end_at(offset)).await?,
            DiskOp::Reset(offset) => {
                let snapshot = self.end_at(offset);
                self.truncate(0, snapshot).await?;
                self.end = offset;
                self.acknowledge(snapshot).await?;
                self.delete_before(offset).await?;
            }
            DiskOp::DeleteBefore(_) if self.is_private() => {}
            DiskOp::DeleteBefore(offset) => self.delete_before(offset).await?,
            DiskOp::Read { offset, bytes_max } => {
                let read = self.read_batches(offset, bytes_max).await;
                return self.tolerate_read_error(read).await;
            }
            // Newer snapshots have replaced it while the read was queued. The follower starts over with the newest.
            DiskOp::ReadSnapshot { id, .. } if !self.snapshots.contains(&name_of(id)) => {}
            DiskOp::ReadSnapshot { id, position, size_bytes } => {
                let read = match if position == 0 { self.check_snapshot(id).await } else { Ok(()) } {
                    Ok(()) => self.read_file(&name_of(id).file_name(), position, size_bytes).await,
                    Err(error) => Err(error),
                };
                return self.tolerate_read_error(read).await;
            }
            DiskOp::WriteSnapshot { position, bytes } => {
                let file = self.create(self.dir.join(INCOMING)).await?;
                self.call(Op::SetLen { file, len: position }).await?;
                self.call(Op::WriteV { file, at: position, bufs: vec![bytes.into()] }).await?;
                self.call(Op::SyncData { file }).await?;
                self.io.detach(Op::Close { file });
            }
            DiskOp::FinishSnapshot(id) => {
                self.call(Op::Rename { from: self.dir.join(INCOMING), to: self.dir.join(name_of(id).file_name()) })
                    .await?;
                self.sync_dir().await?;
                self.snapshots.insert(name_of(id));
            }
        }
        Ok(Vec::new())
    }

    /// Stores a snapshot of this node's own, durably. It uses the reserve only if it replaces lost files.
    pub async fn store_snapshot(&mut self, id: OffsetAndEpoch, bytes: Vec<u8>) -> io::Result<()> {
        let name = name_of(id).file_name();
        if self.has_lost_files {
            self.replace(&name, &bytes).await?;
        } else {
            log::replace(&self.io, &self.dir.join(name), bytes).await?;
        }
        self.snapshots.insert(name_of(id));
        self.corrupt_snapshots.remove(&name_of(id));
        (self.rolls, self.has_lost_files) = (true, false);
        if self.is_private() {
            return self.trim(name_of(id)).await;
        }

        // The quorum requests no deletion after the snapshot of a clean shutdown. A follower may be reading the
        // previous two.
        if let Some(oldest) = self.snapshots.iter().rev().nth(2).filter(|_| self.is_only_voter()) {
            self.delete_before(oldest.end_offset).await?;
        }
        Ok(())
    }

    /// Rewrites `partition.metadata` and `quorum-state` where they are missing or wrong.
    async fn restore_text_files(&self, state_file: StateFile) -> io::Result<()> {
        let stored = log::read_whole(&self.io, &self.dir.join(TOPIC_ID), FILE_BYTES_MAX).await.unwrap_or_default();
        if log::topic_id_of_text(&String::from_utf8_lossy(&stored)) != Some(raft::TOPIC_ID.0) {
            self.replace(TOPIC_ID, format!("version: 0\ntopic_id: {}", raft::TOPIC_ID).as_bytes()).await?;
        }
        if state_file == StateFile::Current || self.is_private() {
            return Ok(());
        }

        let (path, Acknowledged { state, membership, is_refetching, .. }) = (self.dir.join(STATE), self.acknowledged);
        if state_file == StateFile::Corrupt {
            refetch::set_aside(&self.io, &path).await?;
        }
        if state_file != StateFile::Behind && !is_refetching {
            tracing::warn!("{} is corrupt or missing, and is restored from {ACKNOWLEDGED}", path.display());
        }
        self.replace(STATE, state.text(membership.kraft_version, &VoterSet::default()).as_bytes()).await
    }

    /// Writes `quorum-state` and its copy in parallel, so that the copy does not slow elections down.
    async fn save_state(&mut self, text: &str) -> io::Result<()> {
        self.acknowledged.state = text.parse().map_err(io::Error::other)?;
        let log = &*self;
        let write = |name| async move {
            if name == STATE { log.replace(STATE, text.as_bytes()).await } else { log.store_acknowledged().await }
        };
        join_bounded(2, [STATE, ACKNOWLEDGED].map(write)).await.into_iter().collect()
    }

    /// Records that the replica is durable up to `end`.
    ///
    /// This costs a second flush. Without it, corruption in the last batches before a power cut would pass for a torn write, and the
    /// node would vote as if it had never acknowledged them.
    async fn acknowledge(&mut self, end: OffsetAndEpoch) -> io::Result<()> {
        let flushed = end.offset.min(self.end);
        if self.acknowledged.is_refetching {
            if end < self.acknowledged.end {
                return Ok(());
            }
            // The lost log may have been longer, by records that were never committed.
            self.lower_flushed_offset(flushed).await?;
            tracing::info!("the metadata log is complete again, up to offset {}", end.offset);
        }

        (self.acknowledged.end, self.acknowledged.is_refetching) = (end, false);
        self.store_acknowledged().await?;
        self.write_flushed_offset(flushed).await
    }

    async fn store_acknowledged(&self) -> io::Result<()> {
        let Some(file) = self.acknowledged_file else { return Ok(()) };
        self.call(Op::WriteV { file, at: 0, bufs: vec![self.acknowledged.encode().into()] }).await?;
        self.call(Op::SyncData { file }).await
    }

    /// `offset` with the epoch of the snapshot or batch that ends there.
    fn end_at(&self, offset: i64) -> OffsetAndEpoch {
        let mut ends = self.snapshots.iter().rev().map(id_of).chain(batch_ends(&self.segments).rev());
        let end = ends.find(|end| end.offset == offset).unwrap_or_default();
        assert_eq!(end.offset, offset, "the quorum's log ends with a batch or a snapshot");
        end
    }

    async fn append(&mut self, batches: Vec<u8>) -> io::Result<()> {
        let rolls = std::mem::take(&mut self.rolls);
        let bytes_between = self.sizes.bytes_between_snapshots.map_or(u64::MAX, |bytes| bytes as u64);
        let bytes_min = if self.is_private() { bytes_between.clamp(1, PRIVATE_SEGMENT_BYTES) } else { 1 };
        let is_full = |size_bytes| size_bytes > 0 && size_bytes + batches.len() as u64 > self.sizes.segment_bytes;
        if self.segments.last().is_none_or(|last| (rolls && last.size_bytes >= bytes_min) || is_full(last.size_bytes)) {
            self.flush().await?;
            self.segments.push(Segment::new(self.end));
            // The new file is empty, so the flush of its first batches is enough.
            self.open_last_unflushed().await?;
            self.sync_dir().await?;
        }
        let (Some(last), Some((file, _))) = (self.segments.last_mut(), self.active) else {
            unreachable!("it was opened")
        };
        let at = last.size_bytes;
        assert_eq!(last.note(&batches), batches.len(), "the quorum appends whole batches at the end");
        self.end = last.end();
        self.call(Op::WriteV { file, at, bufs: vec![batches.into()] }).await
    }

    /// Removes everything from `offset` on, after which the replica ends at `end`.
    async fn truncate(&mut self, offset: i64, end: OffsetAndEpoch) -> io::Result<()> {
        // Lower the stored offsets first, or a crash would look like corruption.
        if !self.acknowledged.is_refetching {
            self.lower_flushed_offset(offset).await?;
            self.acknowledged.end = end;
            self.store_acknowledged().await?;
        }

        while let Some(segment) = self.segments.pop_if(|last| last.base >= offset) {
            self.remove(&metadata_log::segment_name(segment.base)).await?;
        }
        if let Some(last) = self.segments.last_mut() {
            let (count, position) = last.below(offset);
            last.batches.truncate(count);
            last.size_bytes = position;
        }
        self.end = offset;
        self.open_last().await
    }

    async fn delete_before(&mut self, offset: i64) -> io::Result<()> {
        while self.segments.len() > 1 && self.segments[0].end() <= offset {
            let segment = self.segments.remove(0);
            self.remove(&metadata_log::segment_name(segment.base)).await?;
        }
        for id in self.snapshots.extract_if(.., |id| id.end_offset < offset).collect::<Vec<_>>() {
            self.remove(&id.file_name()).await?;
        }
        self.forget_lost_files();
        Ok(())
    }

    /// Opens the last segment, and makes it end with its last batch, durably.
    async fn open_last(&mut self) -> io::Result<()> {
        self.open_last_unflushed().await?;
        self.flush().await
    }

    async fn open_last_unflushed(&mut self) -> io::Result<()> {
        for file in self.active.take().into_iter().flat_map(<[FileId; 2]>::from) {
            self.io.detach(Op::Close { file });
        }
        let Some(last) = self.segments.last() else { return Ok(()) };
        let path = self.dir.join(metadata_log::segment_name(last.base));
        let (file, reader) = loop {
            let file = self.create(path.clone()).await?;
            match self.call_with_reserve(Op::Open { path: path.clone(), mode: OpenMode::Read, len: 0 }).await {
                // A cleanup job has deleted it in between.
                Err(error) if error.kind() == io::ErrorKind::NotFound => self.io.detach(Op::Close { file }),
                reader => break (file, FileId(reader?)),
            }
        };
        self.active = Some((file, reader));
        self.call(Op::SetLen { file, len: last.size_bytes }).await
    }

    async fn flush(&self) -> io::Result<()> {
        let Some((file, _)) = self.active else { return Ok(()) };
        self.call(Op::SyncData { file }).await
    }

    async fn write_flushed_offset(&self, offset: i64) -> io::Result<()> {
        self.call(Op::WriteV { file: self.flushed, at: 0, bufs: vec![log::seal_copy(&offset.to_be_bytes()).into()] })
            .await
    }

    async fn lower_flushed_offset(&self, offset: i64) -> io::Result<()> {
        self.write_flushed_offset(offset).await?;
        self.call(Op::SyncData { file: self.flushed }).await
    }

    async fn remove(&self, name: &str) -> io::Result<()> {
        log::unlink(&self.io, &self.dir.join(name)).await?;
        self.sync_dir().await
    }

    async fn sync_dir(&self) -> io::Result<()> {
        self.call(Op::SyncDir { path: self.dir.clone() }).await
    }

    async fn call(&self, op: Op) -> io::Result<()> {
        self.call_with_reserve(op).await.map(drop)
    }

    async fn create(&self, path: PathBuf) -> io::Result<FileId> {
        self.call_with_reserve(Op::Open { path, mode: OpenMode::Write, len: 0 }).await.map(FileId)
    }

    /// Writes are positional, so one that failed halfway can be repeated. A failed flush is never a shortage.
    async fn call_with_reserve(&self, mut op: Op) -> io::Result<u32> {
        loop {
            let done = self.io.call(op).await;
            match done.result {
                Err(error) if self.make_room(&error).await => op = done.op,
                result => return result,
            }
        }
    }

    async fn replace(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        loop {
            match log::replace(&self.io, &self.dir.join(name), bytes.to_vec()).await {
                Err(error) if self.make_room(&error).await => {}
                result => return result,
            }
        }
    }

    /// Whether `error` is a shortage, and another attempt may succeed: some of the reserve was released, or time has passed.
    async fn make_room(&self, error: &io::Error) -> bool {
        let Some(shortage) = Shortage::of(error) else { return false };
        let may_wait = self.on_shortage.as_ref().is_some_and(|notify| notify()) && self.is_only_voter();
        if let Some(reserve) = self.reserve.as_ref().filter(|_| shortage == Shortage::DiskSpace)
            && reserve.release().await
        {
            return true;
        }
        if may_wait {
            self.io.sleep_until(self.io.now().plus_millis(SHORTAGE_RETRY_MS)).await;
        }
        may_wait
    }
}

async fn open(io: &Io, path: PathBuf, mode: OpenMode) -> io::Result<FileId> {
    io.call(Op::Open { path, mode, len: 0 }).await.result.map(FileId)
}

fn name_of(id: OffsetAndEpoch) -> SnapshotId {
    SnapshotId { end_offset: id.offset, epoch: id.epoch }
}

fn id_of(name: &SnapshotId) -> OffsetAndEpoch {
    OffsetAndEpoch { offset: name.end_offset, epoch: name.epoch }
}
