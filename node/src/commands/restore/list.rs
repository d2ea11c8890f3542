//! `--list`: what a backup can bring back. It writes nothing, and needs no cluster.

use super::source::{Source, point_time};
use super::{RestoreArgs, workers};
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use cli::options::progress_mode;
use cli::progress::{Progress, ProgressMode, bytes};
use cli::table::Table;
use client::time;
use protocol::Uuid;
use std::sync::{Mutex, PoisonError};
use tiering::backup::{DeletedTopic, Head};
use tiering::journal::Index;
use tiering::past::ListedPoint;
use tiering::request::Failure as BucketFailure;

/// Time for an election between two restore points.
const PAUSE_MARGIN_MS: u64 = 10_000;

/// What the bucket has of a deleted topic.
#[derive(Clone, Copy)]
enum Remains {
    Bytes(u64),
    /// Its window has ended since the restore point.
    Purged,
    /// A manifest cannot be read.
    Damaged,
}

pub(super) fn run(args: &RestoreArgs, source: &Source, io: &mut Io<'_>) -> Outcome {
    let (bucket, progress_mode) = (source.connect()?, progress_mode(io));
    let is_candidate = |_: &str, head: &Head| head.point.is_some() && head.claim.is_none();
    let cluster_id = source.choose(&bucket, args.from.as_deref(), &is_candidate)?;
    let backup = source.read(&bucket, &cluster_id)?;
    writeln!(io.out, "The backup of cluster {cluster_id} is complete up to {}.", time::text(backup.taken_ms))?;
    print_points(&source.points(&bucket, &cluster_id)?, backup.head.writer.interval_ms, io)?;

    let mut deleted = backup.snapshot.deleted_topics;
    if deleted.is_empty() {
        return Ok(writeln!(
            io.out,
            "It has no deleted topics. A deletion reaches the backup within a minute or two."
        )?);
    }
    deleted.sort_by(|a, b| (&a.topic.name, a.deleted_at_ms).cmp(&(&b.topic.name, b.deleted_at_ms)));

    let progress = Progress::begin(progress_mode, "reading the backup's journal");
    let index = bucket.run(async |it| it.read_journal_index(&cluster_id).await);
    let index = index.map_err(|error| source.explain(&error))?;
    drop(progress);

    let mut table = Table::new(&["TOPIC", "ID", "DELETED", "PARTITIONS", "SIZE"]);
    for (it, remains) in deleted.iter().zip(measure(source, &cluster_id, &index, &deleted, progress_mode)?) {
        let size = match remains {
            Remains::Bytes(size_bytes) => bytes(size_bytes),
            Remains::Purged => "purged".to_owned(),
            Remains::Damaged => "damaged".to_owned(),
        };
        let (id, at) = (Uuid(it.topic.id).to_string(), time::text(it.deleted_at_ms));
        table.row(vec![it.topic.name.clone(), id, at, it.topic.partition_count.to_string(), size]);
    }
    writeln!(io.out, "\n--topic-id restores these deleted topics:")?;
    Ok(table.print(io.out)?)
}

/// A day has thousands, so each row stands for a run of them without a pause.
fn print_points(points: &[ListedPoint], interval_ms: u64, io: &mut Io<'_>) -> Outcome {
    if points.is_empty() {
        return Ok(writeln!(
            io.out,
            "It has no earlier restore points. A cluster keeps them from ringlog.version 3 on."
        )?);
    }
    let pause_ms = interval_ms.saturating_mul(4).saturating_add(PAUSE_MARGIN_MS);
    let mut table = Table::new(&["FIRST", "LAST", "RESTORE-POINTS"]);
    for run in points.chunk_by(|point, next| next.taken_ms.abs_diff(point.taken_ms) <= pause_ms) {
        table.row(vec![point_time(&run[0]), point_time(&run[run.len() - 1]), run.len().to_string()]);
    }
    writeln!(io.out, "\n--at restores any time from the first of these on:")?;
    table.print(io.out)?;
    Ok(writeln!(io.out)?)
}

/// One result for each topic.
fn measure(
    source: &Source,
    cluster_id: &str,
    index: &Index,
    deleted: &[DeletedTopic],
    progress_mode: ProgressMode,
) -> Result<Vec<Remains>, Failure> {
    let partitions = deleted.iter().enumerate().flat_map(|(at, it)| {
        super::contents::remote_partitions(cluster_id, &it.topic).map(move |partition| (at, partition))
    });
    let (partitions, connect) = (Vec::from_iter(partitions), || source.connect());

    let totals = Mutex::new(vec![Remains::Bytes(0); deleted.len()]);
    workers::run(progress_mode, "reading manifests", &partitions, connect, |bucket, (at, partition), _| {
        let found = bucket.run(async |it| it.find_backup_log(index, partition.clone()).await);
        let mut totals = totals.lock().unwrap_or_else(PoisonError::into_inner);
        totals[*at] = match (found, totals[*at]) {
            (Ok(log), Remains::Bytes(size_bytes)) => Remains::Bytes(size_bytes.saturating_add(log.size_bytes())),
            (Ok(_), lost) => lost,
            (Err(BucketFailure::Fenced), _) => Remains::Purged,
            (Err(BucketFailure::Corrupt(_)), _) => Remains::Damaged,
            (Err(error), _) => return Err(source.explain(&error)),
        };
        Ok(())
    })?;
    Ok(totals.into_inner().unwrap_or_else(PoisonError::into_inner))
}
