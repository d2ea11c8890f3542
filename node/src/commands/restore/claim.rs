//! Makes sure that the old cluster has stopped, and takes its backup over.
//!
//! A restore cannot see old brokers that are idle or down. The claimed manifests stop them once they write.

use super::contents::Contents;
use super::source::Source;
use super::workers;
use bucket::BlockingService;
use cli::failure::{Failure, Outcome};
use cli::progress::{Progress, ProgressMode};
use client::time;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tiering::backup::{Claim, Head};
use tiering::request::Failure as BucketFailure;

/// Covers an election of the old cluster's controller, or a slow upload.
const WATCH_MARGIN: Duration = Duration::from_secs(3);
/// How often the head is read during that watch.
const POLL_COUNT: u32 = 4;
/// A forced claim can race with the old cluster's writes.
const ATTEMPTS: usize = 5;

/// What to do about another cluster that uses the backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IfInUse {
    Refuse,
    Force,
}

/// Claims the backup of `contents` for `new_id`. A controller of the old cluster that returns then ends its backup.
pub(super) fn claim(
    source: &Source,
    bucket: &BlockingService,
    contents: &Contents,
    new_id: &str,
    if_in_use: IfInUse,
    progress_mode: ProgressMode,
) -> Outcome {
    let old_id = contents.cluster_id();
    let claim = Claim { cluster_id: new_id.to_owned(), claimed_ms: time::now_ms() };
    for _ in 0..ATTEMPTS {
        let head = source.head(bucket, old_id)?;
        match (&head.claim, if_in_use) {
            (Some(earlier), _) if earlier.cluster_id == new_id => return Ok(()),
            (Some(earlier), IfInUse::Refuse) => return Err(already_restored(old_id, earlier)),
            (None, IfInUse::Refuse) => watch(source, bucket, contents, &head, progress_mode)?,
            (_, IfInUse::Force) => {}
        }
        match bucket.run(async |it| it.claim_backup(old_id, &head, &claim).await) {
            Err(BucketFailure::Conflict) => {}
            result => return result.map(drop).map_err(|error| source.explain(&error)),
        }
    }
    Err(still_writing(old_id))
}

/// Claims the manifests whose extents the new cluster inherits. That also fences old brokers that `watch` cannot
/// detect, because they are idle or down. Returns whether one of the manifests has changed since `contents` was read.
pub(super) fn claim_manifests(
    source: &Source,
    contents: &Contents,
    progress_mode: ProgressMode,
) -> Result<bool, Failure> {
    let logs = Vec::from_iter(contents.user_logs().filter(|log| log.is_tiered()));
    let (has_changed, connect) = (AtomicBool::new(false), || source.connect());
    workers::run(progress_mode, "claiming tiered partitions", &logs, connect, |bucket, log, _| {
        let sequence = bucket.run(async |it| it.claim_manifest(log.remote()).await);
        let sequence = sequence.map_err(|error| source.explain(&error))?;
        has_changed.fetch_or(sequence != log.manifest_sequence(), Ordering::Relaxed);
        Ok(())
    })?;
    Ok(has_changed.into_inner())
}

/// Whether a cluster writes to its backup after `head`. Its controller replaces that object once per interval, and its
/// brokers write the journal even without a controller.
pub(super) fn is_writing(
    source: &Source,
    bucket: &BlockingService,
    cluster_id: &str,
    head: &Head,
    progress_mode: ProgressMode,
) -> Result<bool, Failure> {
    let interval = Duration::from_millis(head.writer.interval_ms);
    let journal_ends =
        || bucket.run(async |it| it.read_journal_ends(cluster_id).await).map_err(|error| source.explain(&error));
    let (journal_before, duration) = (journal_ends()?, interval + interval / 2 + WATCH_MARGIN);

    let what = format!("watching for {} s whether cluster {cluster_id} still writes", duration.as_secs());
    let _progress = Progress::begin(progress_mode, what);
    for _ in 0..POLL_COUNT {
        std::thread::sleep(duration / POLL_COUNT);
        if source.head(bucket, cluster_id)?.writer != head.writer {
            return Ok(true);
        }
    }
    Ok(journal_ends()? != journal_before)
}

/// Fails if the old cluster writes. Its brokers write the manifests of tiered topics even without a backup.
fn watch(
    source: &Source,
    bucket: &BlockingService,
    contents: &Contents,
    head: &Head,
    progress_mode: ProgressMode,
) -> Outcome {
    let old_id = contents.cluster_id();
    if is_writing(source, bucket, old_id, head, progress_mode)? {
        return Err(still_writing(old_id));
    }

    let (logs, connect) = (Vec::from_iter(contents.user_logs().filter(|log| log.is_tiered())), || source.connect());
    workers::run(progress_mode, "checking tiered partitions", &logs, connect, |bucket, log, _| {
        let is_unchanged = log.manifest_in(source, bucket, old_id)?.sequence == log.manifest_sequence();
        if is_unchanged { Ok(()) } else { Err(still_writing(old_id)) }
    })?;
    Ok(())
}

fn still_writing(old_id: &str) -> Failure {
    Failure::failed(format!("cluster {old_id} still writes to its backup; nothing was changed"))
        .hint("stop all of its nodes first. --dry-run, --drill and --topic work while it runs")
        .hint("--force restores anyway, and ends that cluster's backup and uploads")
}

fn already_restored(old_id: &str, Claim { cluster_id, claimed_ms }: &Claim) -> Failure {
    let at = time::text(*claimed_ms);
    Failure::failed(format!("cluster {cluster_id} has taken the backup of {old_id} over at {at}; nothing was changed"))
        .hint(format!("if that cluster has served clients, its own backup is newer: use --from {cluster_id}"))
        .hint("--force restores the old backup once more")
        .hint(format!("if that cluster is gone for good, --release-claim --from {old_id} gives the backup back"))
}
