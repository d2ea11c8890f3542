//! Opens the log from what [`Inspected`] found: truncates a torn tail, removes unusable files, and makes the rest durable.

use super::acknowledged::{ACKNOWLEDGED, Acknowledged};
use super::inspect::Inspected;
use super::reserve::Reserve;
use super::segment::Segment;
use super::trim::Private;
use super::{FLUSHED, QuorumLog, open};
use crate::metadata_log::{self, FOLDER, MetadataLog, MetadataLogError, at, share};
use broker::cluster::FoundMetadata;
use broker::controller::limits::SNAPSHOT_EVERY_BYTES;
use broker::internal::MetadataLogSizes;
use broker::settings::ClusterSettings;
use engine::io::{Op, OpenMode};
use engine::log;
use engine::shard::{Io, join_bounded};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;

impl QuorumLog {
    /// Opens or creates its directory in the log directory `data`. Fails if the log lacks records that the node has acknowledged.
    pub async fn open(io: &Io, data: &Path) -> io::Result<(QuorumLog, FoundMetadata)> {
        let inspected = Inspected::read(io, data).await?;
        if let Some(refusal) = inspected.refusal().filter(|_| inspected.is_only_voter()) {
            return Err(io::Error::other(refusal));
        }
        if let Some(reason) = inspected.incompleteness() {
            return Err(io::Error::other(format!("{reason}. Start the node first, and wait until it is ready")));
        }
        QuorumLog::resume(io, inspected, None).await
    }

    /// Opens the log of a node that starts. A damaged log is set aside, so the quorum must learn of [`QuorumLog::loss`].
    pub async fn start(
        io: &Io,
        data: &Path,
        cluster: &ClusterSettings,
    ) -> Result<(QuorumLog, FoundMetadata), MetadataLogError> {
        let inspected = Inspected::read(io, data).await.map_err(at(&data.join(FOLDER)))?;
        let dir = inspected.dir.clone();
        inspected.check_startable(cluster).map_err(at(&dir))?;
        let inspected = inspected.without_damage(io).await.map_err(at(&dir))?;

        let bytes_between =
            inspected.private_from.map_or(cluster.bytes_between_snapshots, |_| Some(SNAPSHOT_EVERY_BYTES));
        let reserve = Reserve::open(io, &inspected.data, bytes_between).await.map_err(at(&dir))?;
        reserve.refill().await;
        QuorumLog::resume(io, inspected, Some(reserve)).await.map_err(at(&dir))
    }

    /// Truncates a torn tail, and makes the rest of an undamaged log durable.
    pub(crate) async fn resume(
        io: &Io,
        inspected: Inspected,
        reserve: Option<Reserve>,
    ) -> io::Result<(QuorumLog, FoundMetadata)> {
        assert!(inspected.damage.is_none(), "a damaged log is never written to");
        let (end, end_of_segments) = (inspected.end(), inspected.end_of_segments());
        let Inspected { data, found, segments, snapshots, acknowledged, state_file, .. } = inspected;
        let flushed = inspected.flushed.max(found.log_start);
        if inspected.dir != data.join(FOLDER) {
            share::finish(io, &data).await.map_err(io::Error::other)?;
        }

        let mut log = QuorumLog {
            io: io.clone(),
            dir: data.join(FOLDER),
            sizes: MetadataLogSizes::default(),
            private: inspected
                .private_from
                .map(|from| Private { ours: MetadataLog { home: data.clone(), from }, start: inspected.first_base }),
            segments,
            active: None,
            rolls: snapshots.last().is_some_and(|newest| newest.end_offset == end_of_segments),
            end: end_of_segments,
            snapshots,
            flushed: open(io, data.join(FLUSHED), OpenMode::Write).await?,
            acknowledged: Acknowledged { state: found.state, ..acknowledged.unwrap_or_default() },
            acknowledged_file: if inspected.private_from.is_some() {
                None
            } else {
                Some(open(io, data.join(ACKNOWLEDGED), OpenMode::Write).await?)
            },
            corrupt_snapshots: BTreeSet::new(),
            on_shortage: None,
            has_lost_files: false,
            wants_snapshot: false,
            has_replaced_files: false,
            lost_reader: None,
            failing_since: None,
            failed_reads: None,
            reserve,
        };

        // A killed process may have left directory entries that are not durable.
        log.call(Op::MakeDir { path: log.dir.clone() }).await?;
        let flushes = [data.join(".ringlog"), data, log.dir.clone()].map(|path| log.call(Op::SyncDir { path }));
        join_bounded(flushes.len(), flushes).await.into_iter().collect::<io::Result<()>>()?;
        log.restore_text_files(state_file).await?;
        for (path, error) in inspected.unusable_snapshots {
            if let Some(error) = error {
                tracing::warn!("{}: {error}; another snapshot or the log is read instead", path.display());
            }
            log::unlink(io, &path).await?;
            log.sync_dir().await?;
        }
        if let Some(damage) = inspected.covered_damage {
            tracing::warn!(
                "{}: {damage}. The snapshot at offset {} replaces that part",
                log.dir.display(),
                found.log_start
            );
            log.drop_covered_segments(&found).await?;
        }

        log.open_last().await?;
        if let (Some(last), Some((file, _))) = (log.segments.last(), log.active)
            && last.base.max(flushed) < log.end
        {
            // After a failed fsync, the page cache has records that no later fsync would write, so rewrite them.
            let (_, at) = last.below(flushed);
            let tail = found.log[found.log.len() - (last.size_bytes - at) as usize..].to_vec();
            log.call(Op::WriteV { file, at, bufs: vec![tail.into()] }).await?;
            log.flush().await?;
        }

        if let Some(file) = log.acknowledged_file {
            log.call(Op::SetLen { file, len: log.acknowledged.encode().len() as u64 }).await?;
        }
        log.acknowledge(end).await?;
        if log.acknowledged.is_refetching {
            log.store_acknowledged().await?;
        }
        Ok((log, found))
    }

    /// Makes the log start at its snapshot. Until the last deletion, a restart finds damage again and repeats this.
    async fn drop_covered_segments(&mut self, found: &FoundMetadata) -> io::Result<()> {
        let (start, first) = (found.log_start, &self.segments[0]);
        let batches = &found.log[..(first.size_bytes - first.below(start).1) as usize];
        if first.base < start || batches.is_empty() {
            self.replace(&metadata_log::segment_name(start), batches).await?;
        }
        self.segments[0] = Segment::new(start);
        assert_eq!(self.segments[0].note(batches), batches.len(), "they were checked");

        let entries = metadata_log::list(&self.io, &self.dir).await.map_err(io::Error::other)?;
        for (base, _) in metadata_log::segments(&self.dir, &entries) {
            if base < start && !self.is_private() {
                self.remove(&metadata_log::segment_name(base)).await?;
            }
        }
        Ok(())
    }
}
