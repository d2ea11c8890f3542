//! Makes sure that the old cluster has stopped, and takes its backup over.

use super::source::Source;
use bucket::BlockingService;
use cli::failure::{Failure, Outcome};
use cli::progress::{Progress, Signs};
use client::time;
use std::time::{Duration, Instant};
use tiering::backup::{Claim, Head};
use tiering::request::Failure as BucketFailure;

/// A head of this age needs no watching, even if the old cluster's clock is somewhat behind.
const ABANDONED_MS: i64 = 3_600_000;
/// Covers an election of the old cluster's controller, or a slow upload.
const WATCH_MARGIN: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A forced claim can race with the old cluster's writes.
const ATTEMPTS: usize = 5;

/// What to do about another cluster that uses the backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IfInUse {
    Refuse,
    Force,
}

/// Claims the backup of `old_id` for `new_id`. An old cluster that returns then stops its backup, and deletes nothing.
pub(super) fn claim(
    source: &Source,
    bucket: &BlockingService,
    (old_id, new_id): (&str, &str),
    if_in_use: IfInUse,
    signs: Signs,
) -> Outcome {
    let claim = Claim { cluster_id: new_id.to_owned(), claimed_ms: time::now_ms() };
    for _ in 0..ATTEMPTS {
        let head = source.head(bucket, old_id)?;
        match (&head.claim, if_in_use) {
            (Some(earlier), _) if earlier.cluster_id == new_id => return Ok(()),
            (Some(earlier), IfInUse::Refuse) => return Err(already_restored(old_id, earlier)),
            (None, IfInUse::Refuse) => watch(source, bucket, old_id, &head, signs)?,
            (_, IfInUse::Force) => {}
        }
        match bucket.run(async |it| it.claim_backup(old_id, &head, &claim).await) {
            Err(BucketFailure::Conflict) => {}
            result => return result.map(drop).map_err(|error| source.explain(&error)),
        }
    }
    Err(still_writing(old_id))
}

/// Fails if the old cluster replaces its head, as it does once per interval.
fn watch(source: &Source, bucket: &BlockingService, old_id: &str, head: &Head, signs: Signs) -> Outcome {
    let duration = watch_duration(time::now_ms().saturating_sub(head.writer.now_ms), head.writer.interval_ms);
    let what = format!("watching for {} s whether cluster {old_id} still writes", duration.as_secs());
    let (started, _progress) = (Instant::now(), Progress::begin(signs, what));
    while started.elapsed() < duration {
        std::thread::sleep(POLL_INTERVAL);
        if source.head(bucket, old_id)?.writer != head.writer {
            return Err(still_writing(old_id));
        }
    }
    Ok(())
}

fn watch_duration(age_ms: i64, interval_ms: u64) -> Duration {
    let interval = Duration::from_millis(interval_ms);
    let is_abandoned = age_ms.saturating_sub(ABANDONED_MS) > i64::try_from(interval_ms).unwrap_or(i64::MAX);
    if is_abandoned { Duration::ZERO } else { interval + interval / 2 + WATCH_MARGIN }
}

fn still_writing(old_id: &str) -> Failure {
    Failure::failed(format!("cluster {old_id} still writes to its backup; nothing was changed"))
        .hint("stop all of its nodes first. --dry-run and --topic work while it runs")
        .hint("--force restores anyway, and ends that cluster's backup for good")
}

fn already_restored(old_id: &str, Claim { cluster_id, claimed_ms }: &Claim) -> Failure {
    let at = time::text(*claimed_ms);
    Failure::failed(format!("cluster {cluster_id} has taken the backup of {old_id} over at {at}; nothing was changed"))
        .hint(format!("if that cluster has served clients, its own backup is newer: use --from {cluster_id}"))
        .hint("--force restores the old backup once more")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_head_that_is_long_abandoned_is_not_watched() {
        let watched_s = |age_ms, interval_ms| watch_duration(age_ms, interval_ms).as_secs();
        assert_eq!([-60_000, 0, 600_000, 4_000_000].map(|age_ms| watched_s(age_ms, 30_000)), [48, 48, 48, 0]);
        assert_eq!(watched_s(4_000_000, 7_200_000), 10_803);
    }
}
