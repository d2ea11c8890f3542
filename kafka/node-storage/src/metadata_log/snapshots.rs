//! The snapshot API of release 19c43844. A node uses [`quorum_log`](crate::quorum_log) instead.

use super::{MetadataLog, MetadataLogError, at, list};
use crate::quorum_log::Inspected;
use broker::metadata::snapshot::SnapshotId;
use engine::log;
use engine::shard::Io;
use protocol::batch::BatchView;
use std::cell::Cell;
use std::path::PathBuf;
use std::rc::Rc;

/// The snapshot that a replay begins with.
#[derive(Debug, Default)]
pub struct Newest {
    /// The offset that it covers up to, and its bytes.
    pub usable: Option<(i64, Vec<u8>)>,
    /// Our snapshots that are corrupt, ahead of the log, or left by an interrupted hand-back.
    pub useless: Vec<PathBuf>,
}

/// Finds the newest usable snapshot for a log that ends at `end`.
#[deprecated(note = "use `Inspected::read`")]
pub async fn newest(io: &Io, ours: &MetadataLog, end: i64) -> Result<Newest, MetadataLogError> {
    let (dir, mut log) = (ours.dir(), Inspected::of(ours));
    let mut entries = list(io, &dir).await?;
    let start = super::segments(&dir, &entries).first().map_or(i64::MAX, |(base, _)| *base);
    let is_ahead =
        |name: &str| SnapshotId::of_file(name).is_some_and(|id| id.end_offset > end.max(ours.from).max(start));
    let mut useless = Vec::from_iter(entries.extract_if(.., |it| is_ahead(&it.name)).map(|it| dir.join(it.name)));

    log.read_snapshots(io, &entries).await.map_err(at(&dir))?;
    let usable = log.found.snapshot.map(|(id, bytes)| (id.offset, bytes));
    useless.extend(log.unusable_snapshots.into_iter().map(|(path, _)| path));
    // They may be all that is left.
    useless.retain(|_| usable.as_ref().map_or(0, |(end, _)| *end) >= start);
    Ok(Newest { usable, useless })
}

/// Oldest first.
async fn ids(io: &Io, ours: &MetadataLog) -> Result<Vec<SnapshotId>, MetadataLogError> {
    let mut ids: Vec<_> =
        list(io, &ours.dir()).await?.iter().filter_map(|entry| SnapshotId::of_file(&entry.name)).collect();
    ids.sort_unstable();
    Ok(ids)
}

/// Writes snapshots in the background, one at a time. A newer snapshot replaces one that is still queued.
#[deprecated(note = "`QuorumLog` writes the snapshots")]
pub struct Writer {
    io: Io,
    ours: MetadataLog,
    next: Cell<Option<(SnapshotId, Vec<u8>)>>,
    is_writing: Cell<bool>,
}

#[expect(deprecated, reason = "a released type")]
impl Writer {
    /// The newest snapshot is kept, and the previous one in case it is still being read.
    const KEPT: usize = 2;

    /// Creates an idle writer.
    pub fn new(io: &Io, ours: MetadataLog) -> Rc<Writer> {
        Rc::new(Writer { io: io.clone(), ours, next: Cell::new(None), is_writing: Cell::new(false) })
    }

    /// Queues a snapshot of the durable records below `end_offset`.
    pub fn put(self: &Rc<Self>, end_offset: i64, bytes: Vec<u8>) {
        let epoch = BatchView::parse(&bytes).map_or(0, |(header, _)| header.leader_epoch());
        self.next.set(Some((SnapshotId { end_offset, epoch }, bytes)));
        if !self.is_writing.replace(true) {
            self.io.spawn(Rc::clone(self).write_all());
        }
    }

    /// Whether a snapshot is being written.
    pub fn is_writing(&self) -> bool {
        self.is_writing.get()
    }

    async fn write_all(self: Rc<Self>) {
        let (io, dir) = (&self.io, self.ours.dir());
        while let Some((id, bytes)) = self.next.take() {
            let path = dir.join(id.file_name());
            if let Err(error) = log::replace(io, &path, bytes).await {
                tracing::warn!(file = %path.display(), %error, "snapshot not written: startup replays more of the log instead");
                continue;
            }
            let all = ids(io, &self.ours).await.unwrap_or_default();
            for old in all.into_iter().rev().filter(|id| id.end_offset > self.ours.from).skip(Self::KEPT) {
                // A leftover snapshot is harmless.
                let _ = log::unlink(io, &dir.join(old.file_name())).await;
            }
        }
        self.is_writing.set(false);
    }
}
