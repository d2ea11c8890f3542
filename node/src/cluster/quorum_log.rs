//! The folder `__cluster_metadata-0` on a node of a cluster: Kafka's segments, snapshots and `quorum-state`, changed by one
//! [`DiskOp`] at a time. It is apart from the engine's logs, so that no vote waits for memory or a journal that producers have filled.
//!
//! Segments are made and removed one by one, each durably, so a crash leaves no hole. A file of ours says how far the log was flushed:
//! damage behind that is a torn write and is cut off, damage before it stops the start.

use crate::metadata_log::{self, FILE_BYTES_MAX, FOLDER};
use broker::cluster::FoundMetadata;
use broker::metadata::snapshot::SnapshotId;
use engine::io::{FileId, Op, OpenMode};
use engine::log;
use engine::mem::Buf;
use engine::shard::Io;
use protocol::batch::iter_batches;
use raft::{DiskOp, OffsetAndEpoch};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

/// In the data folder: an offset below which the log is durable, in the envelope of a copy. It is itself flushed only before it falls.
const FLUSHED: &str = ".ringlog/metadata-flushed";
/// Tools know a log by this file.
const TOPIC_ID: &str = "partition.metadata";
const STATE: &str = "quorum-state";
/// The leader's snapshot while it arrives.
const INCOMING: &str = "incoming.checkpoint.part";

struct Segment {
    base: i64,
    size_bytes: u64,
    /// The end offset and end position of each batch.
    batches: Vec<(i64, u64)>,
}

impl Segment {
    fn end(&self) -> i64 {
        self.batches.last().map_or(self.base, |(end, _)| *end)
    }

    /// Takes note of the batches at the front of `bytes` that are whole and come next, and says how many bytes they are.
    fn note(&mut self, bytes: &[u8]) -> usize {
        let before = self.size_bytes;
        for batch in iter_batches(bytes).map_while(Result::ok) {
            if batch.base_offset() != self.end() || batch.check_crc().is_err() {
                break;
            }
            self.size_bytes += batch.size_bytes() as u64;
            self.batches.push((batch.next_offset(), self.size_bytes));
        }
        (self.size_bytes - before) as usize
    }

    /// The number of batches below `offset`, and the position behind them.
    fn below(&self, offset: i64) -> (usize, u64) {
        let count = self.batches.partition_point(|(end, _)| *end <= offset);
        (count, self.batches[..count].last().map_or(0, |(_, position)| *position))
    }
}

/// The open folder.
pub struct QuorumLog {
    io: Io,
    /// Where it is.
    pub dir: PathBuf,
    segments: Vec<Segment>,
    /// The last segment, for writing and for reading.
    active: Option<(FileId, FileId)>,
    /// The next append begins a segment, so that the next snapshot but one lets this one go.
    rolls: bool,
    /// Where the next batch begins.
    end: i64,
    snapshots: BTreeSet<SnapshotId>,
    flushed: FileId,
}

impl QuorumLog {
    /// Opens or makes the folder in the data folder `data`.
    pub async fn open(io: &Io, data: &Path) -> io::Result<(QuorumLog, FoundMetadata)> {
        let dir = data.join(FOLDER);
        io.call(Op::MakeDir { path: dir.clone() }).await.result?;
        // A process that was killed may have left names that are not durable.
        io.call(Op::SyncDir { path: data.to_owned() }).await.result?;
        io.call(Op::SyncDir { path: dir.clone() }).await.result?;
        let entries = metadata_log::list(io, &dir).await.map_err(io::Error::other)?;
        if entries.iter().all(|entry| entry.name != TOPIC_ID) {
            log::replace(io, &dir.join(TOPIC_ID), format!("version: 0\ntopic_id: {}", raft::TOPIC_ID).into_bytes())
                .await?;
        }
        let mut found = FoundMetadata::default();
        if entries.iter().any(|entry| entry.name == STATE) {
            let text = log::read_whole(io, &dir.join(STATE), FILE_BYTES_MAX).await?;
            found.state = String::from_utf8_lossy(&text).parse().map_err(io::Error::other)?;
        }
        let snapshots: BTreeSet<SnapshotId> =
            entries.iter().filter_map(|entry| SnapshotId::of_file(&entry.name)).collect();
        if let Some(id) = snapshots.last() {
            let bytes = log::read_whole(io, &dir.join(id.file_name()), FILE_BYTES_MAX).await?;
            found.snapshot = Some((OffsetAndEpoch { offset: id.end_offset, epoch: id.epoch }, bytes));
        }
        let files = metadata_log::segments(&dir, &entries);
        found.log_start =
            files.first().map(|(base, _)| *base).or(snapshots.last().map(|id| id.end_offset)).unwrap_or(0);
        let (mut segments, mut end) = (Vec::new(), found.log_start);
        for (base, path) in files {
            if base != end {
                return Err(lacks(end, base));
            }
            let mut segment = Segment { base, size_bytes: 0, batches: Vec::new() };
            let bytes = log::read_whole(io, &path, 2 * FILE_BYTES_MAX).await?;
            found.log.extend(&bytes[..segment.note(&bytes)]);
            end = segment.end();
            segments.push(segment);
        }
        let flushed = open(io, data.join(FLUSHED), OpenMode::Write).await?;
        let sealed = log::read_whole(io, &data.join(FLUSHED), FILE_BYTES_MAX).await?;
        let promised =
            log::open_copy(&sealed).ok().and_then(|bytes| bytes.try_into().ok()).map_or(0, i64::from_be_bytes);
        if end < promised {
            return Err(lacks(end, promised));
        }
        let mut log = QuorumLog { io: io.clone(), dir, segments, active: None, rolls: false, end, snapshots, flushed };
        log.open_last().await?;
        if let (Some(last), Some((file, _))) = (log.segments.last(), log.active)
            && last.base.max(promised) < end
        {
            // After a flush that failed, the page cache shows records which no later flush would write.
            let (_, at) = last.below(promised);
            let tail = found.log[found.log.len() - (last.size_bytes - at) as usize..].to_vec();
            log.call(Op::WriteV { file, at, bufs: vec![tail.into()] }).await?;
            log.flush().await?;
        }
        Ok((log, found))
    }

    /// Carries `op` out; the answer is what it has read.
    pub async fn run(&mut self, op: DiskOp) -> io::Result<Vec<u8>> {
        match op {
            DiskOp::SaveState(text) => log::replace(&self.io, &self.dir.join(STATE), text.into_bytes()).await?,
            DiskOp::Append(batches) => self.append(batches).await?,
            DiskOp::Flush if marks::planted!("quorum: skip the flush") => {}
            DiskOp::Flush => {
                self.flush().await?;
                self.promise(self.end).await?;
            }
            DiskOp::Truncate(offset) => self.cut(offset).await?,
            DiskOp::Reset(offset) => {
                self.cut(0).await?;
                self.end = offset;
                self.delete_before(offset).await?;
            }
            DiskOp::DeleteBefore(offset) => self.delete_before(offset).await?,
            DiskOp::Read { offset, bytes_max } => return self.read_batches(offset, bytes_max).await,
            DiskOp::ReadSnapshot { id, position, size_bytes } => {
                return self.read_file(&name_of(id).file_name(), position, size_bytes).await;
            }
            DiskOp::WriteSnapshot { position, bytes } => {
                let file = open(&self.io, self.dir.join(INCOMING), OpenMode::Write).await?;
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

    /// Stores a snapshot of this node's own, durably.
    pub async fn store_snapshot(&mut self, id: OffsetAndEpoch, bytes: Vec<u8>) -> io::Result<()> {
        self.snapshots.insert(name_of(id));
        self.rolls = true;
        log::replace(&self.io, &self.dir.join(name_of(id).file_name()), bytes).await
    }

    async fn append(&mut self, batches: Vec<u8>) -> io::Result<()> {
        let rolls = std::mem::take(&mut self.rolls);
        if self.segments.last().is_none_or(|last| rolls && last.size_bytes > 0) {
            self.flush().await?;
            self.segments.push(Segment { base: self.end, size_bytes: 0, batches: Vec::new() });
            self.open_last().await?;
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

    /// Removes everything from `offset` on.
    async fn cut(&mut self, offset: i64) -> io::Result<()> {
        self.promise(offset).await?;
        self.call(Op::SyncData { file: self.flushed }).await?;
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
            let base = self.segments.remove(0).base;
            self.remove(&metadata_log::segment_name(base)).await?;
        }
        for id in self.snapshots.extract_if(.., |id| id.end_offset < offset).collect::<Vec<_>>() {
            self.remove(&id.file_name()).await?;
        }
        Ok(())
    }

    /// Opens the last segment, and makes it end with its last batch, durably.
    async fn open_last(&mut self) -> io::Result<()> {
        self.active
            .take()
            .into_iter()
            .flat_map(<[FileId; 2]>::from)
            .for_each(|file| self.io.detach(Op::Close { file }));
        let Some(last) = self.segments.last() else { return Ok(()) };
        let path = self.dir.join(metadata_log::segment_name(last.base));
        let file = open(&self.io, path.clone(), OpenMode::Write).await?;
        self.active = Some((file, open(&self.io, path, OpenMode::Read).await?));
        self.call(Op::SetLen { file, len: last.size_bytes }).await?;
        self.flush().await
    }

    async fn read_batches(&self, offset: i64, bytes_max: usize) -> io::Result<Vec<u8>> {
        let Some(segment) = self.segments.iter().find(|segment| (segment.base..segment.end()).contains(&offset)) else {
            return Ok(Vec::new());
        };
        let (first, from) = segment.below(offset);
        let fitting = segment.batches.partition_point(|(_, position)| *position <= from + bytes_max as u64);
        let size_bytes = (segment.batches[fitting.max(first + 1) - 1].1 - from) as usize;
        match self.active.filter(|_| self.segments.last().is_some_and(|last| last.base == segment.base)) {
            Some((_, file)) => self.read(file, from, size_bytes).await,
            None => self.read_file(&metadata_log::segment_name(segment.base), from, size_bytes).await,
        }
    }

    async fn read_file(&self, name: &str, at: u64, size_bytes: usize) -> io::Result<Vec<u8>> {
        let file = open(&self.io, self.dir.join(name), OpenMode::Read).await?;
        let bytes = self.read(file, at, size_bytes).await;
        self.io.detach(Op::Close { file });
        bytes
    }

    async fn read(&self, file: FileId, at: u64, size_bytes: usize) -> io::Result<Vec<u8>> {
        let done = self.io.call(Op::Read { file, at, buf: Buf::with_capacity(size_bytes) }).await;
        let Op::Read { buf, .. } = done.op else { unreachable!("a completion returns its op") };
        done.result?;
        Ok(buf.as_slice().get(..size_bytes).ok_or(io::ErrorKind::UnexpectedEof)?.to_vec())
    }

    async fn flush(&self) -> io::Result<()> {
        let Some((file, _)) = self.active else { return Ok(()) };
        self.call(Op::SyncData { file }).await
    }

    async fn promise(&self, offset: i64) -> io::Result<()> {
        self.call(Op::WriteV { file: self.flushed, at: 0, bufs: vec![log::seal_copy(&offset.to_be_bytes()).into()] })
            .await
    }

    async fn remove(&self, name: &str) -> io::Result<()> {
        log::unlink(&self.io, &self.dir.join(name)).await?;
        self.sync_dir().await
    }

    async fn sync_dir(&self) -> io::Result<()> {
        self.call(Op::SyncDir { path: self.dir.clone() }).await
    }

    async fn call(&self, op: Op) -> io::Result<()> {
        self.io.call(op).await.result.map(drop)
    }
}

async fn open(io: &Io, path: PathBuf, mode: OpenMode) -> io::Result<FileId> {
    io.call(Op::Open { path, mode, len: 0 }).await.result.map(FileId)
}

fn name_of(id: OffsetAndEpoch) -> SnapshotId {
    SnapshotId { end_offset: id.offset, epoch: id.epoch }
}

fn lacks(from: i64, upto: i64) -> io::Error {
    io::Error::other(format!(
        "the metadata log is damaged or missing from offset {from} to {upto}, and this node must not vote without \
         it. If the other replicas are in sync, start it with an empty log directory"
    ))
}
