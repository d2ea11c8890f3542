//! The `.checkpoint` files beside the metadata log. The log keeps all that ours cover, so one that is lost costs a longer replay and
//! nothing else. Kafka's, from before our first offset, are never removed: its log may begin behind one.

use super::{FILE_BYTES_MAX, MetadataLog, MetadataLogError, list, segments};
use broker::metadata::snapshot::{self, Reader, SnapshotId};
use engine::log::{self, Advice, Finding};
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
    /// Those of ours that are damaged, ahead of the log, or left by a hand-back that did not end.
    pub useless: Vec<PathBuf>,
}

/// Finds it for a log that ends at `end`.
pub async fn newest(io: &Io, ours: &MetadataLog, end: i64) -> Result<Newest, MetadataLogError> {
    let (mut found, start) = (Newest::default(), log_start(io, ours).await?);
    for id in ids(io, ours).await?.into_iter().rev().filter(|id| id.end_offset > 0) {
        // A Kafka that is started behind half a hand-back drops the whole log for its checkpoint.
        let (path, is_kafkas) = (ours.dir().join(id.file_name()), id.end_offset <= ours.from.max(start));
        if is_kafkas && found.usable.is_some() {
            break;
        }
        let read = log::read_whole(io, &path, FILE_BYTES_MAX).await.map_err(|error| error.to_string());
        match read.and_then(|bytes| Ok((snapshot::check(&bytes).map_err(|error| error.to_string())?, bytes))) {
            Ok((reader, bytes)) if is_kafkas || (reader == Reader::Ringlog && id.end_offset <= end) => {
                found.usable.get_or_insert((id.end_offset, bytes));
                continue;
            }
            Ok(_) => {}
            Err(reason) => tracing::warn!("{}: {reason}; another snapshot or the log is read instead", path.display()),
        }
        found.useless.extend((!is_kafkas).then_some(path));
    }
    if found.usable.as_ref().map_or(0, |(end, _)| *end) < start {
        // They may be all that is left.
        found.useless.clear();
    }
    Ok(found)
}

async fn log_start(io: &Io, ours: &MetadataLog) -> Result<i64, MetadataLogError> {
    let dir = ours.dir();
    Ok(segments(&dir, &list(io, &dir).await?).first().map_or(i64::MAX, |(base, _)| *base))
}

/// Our snapshots that are not what was written.
pub(super) async fn verify(io: &Io, ours: &MetadataLog) -> Result<Vec<Finding>, MetadataLogError> {
    let mut findings = Vec::new();
    for id in ids(io, ours).await?.into_iter().filter(|id| id.end_offset > ours.from) {
        let file = ours.dir().join(id.file_name());
        let (what, advice) = match log::read_whole(io, &file, FILE_BYTES_MAX).await.map(|bytes| snapshot::check(&bytes))
        {
            Ok(Ok(_)) => continue,
            Ok(Err(error)) => (error.to_string(), Advice::NextStart),
            Err(error) => (error.to_string(), Advice::CheckDevice),
        };
        findings.push(Finding { file, position: 0, offsets: None, what, advice });
    }
    Ok(findings)
}

/// Oldest first.
pub(crate) async fn ids(io: &Io, ours: &MetadataLog) -> Result<Vec<SnapshotId>, MetadataLogError> {
    let mut ids: Vec<_> =
        list(io, &ours.dir()).await?.iter().filter_map(|entry| SnapshotId::of_file(&entry.name)).collect();
    ids.sort_unstable();
    Ok(ids)
}

/// Writes snapshots in the background, one at a time; of several in a row the last one counts.
#[deprecated(note = "`QuorumLog` writes the snapshots")]
pub struct Writer {
    io: Io,
    ours: MetadataLog,
    next: Cell<Option<(SnapshotId, Vec<u8>)>>,
    is_writing: Cell<bool>,
}

#[expect(deprecated, reason = "a released type")]
impl Writer {
    /// The newest, and one for a reader that is not done with it.
    const KEPT: usize = 2;

    /// One that has nothing to write yet.
    pub fn new(io: &Io, ours: MetadataLog) -> Rc<Writer> {
        Rc::new(Writer { io: io.clone(), ours, next: Cell::new(None), is_writing: Cell::new(false) })
    }

    /// Keeps a snapshot of what is durable below `end_offset`.
    pub fn put(self: &Rc<Self>, end_offset: i64, bytes: Vec<u8>) {
        let epoch = BatchView::parse(&bytes).map_or(0, |(header, _)| header.leader_epoch());
        self.next.set(Some((SnapshotId { end_offset, epoch }, bytes)));
        if !self.is_writing.replace(true) {
            self.io.spawn(Rc::clone(self).write_all());
        }
    }

    /// Whether one is on its way.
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
                // One too many does no harm.
                let _ = log::unlink(io, &dir.join(old.file_name())).await;
            }
        }
        self.is_writing.set(false);
    }
}
