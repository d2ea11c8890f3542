//! `--release-claim`: gives a backup back to the cluster that made it, after a restore that is abandoned. It needs no
//! cluster: the controller and the leaders find the change in the bucket.

use super::claim::is_writing;
use super::contents::{is_tiered, remote_partitions};
use super::source::Source;
use super::{RestoreArgs, workers};
use broker::internal::BACKUP_ENABLE;
use bucket::BlockingService;
use cli::exit::Exit;
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use cli::options::progress_mode;
use cli::progress::ProgressMode;
use client::time;
use std::sync::{Mutex, PoisonError};
use tiering::backup::Claim;
use tiering::request::{Failure as BucketFailure, RemotePartition};

pub(super) fn run(args: &RestoreArgs, source: &Source, io: &mut Io<'_>) -> Outcome {
    let Some(old_id) = args.from.as_deref() else { unreachable!("--release-claim requires --from") };
    let (bucket, progress_mode) = (source.connect()?, progress_mode(io));
    let head = source.head(&bucket, old_id).map_err(|failure| match failure.exit {
        Exit::NotFound => {
            failure.hint(format!("if it was deleted, disable and enable {BACKUP_ENABLE} in its cluster first"))
        }
        _ => failure,
    })?;

    // A backup that was deleted and begun again has no claim, but its manifests may.
    let partitions = claimed_partitions(source, &bucket, old_id, progress_mode)?;
    if head.claim.is_none() && partitions.is_empty() {
        return Ok(writeln!(io.out, "The backup of cluster {old_id} is not claimed. Nothing was changed.")?);
    }
    let has_heirs_backup = head.claim.as_ref().is_some_and(|claim| source.head(&bucket, &claim.cluster_id).is_ok());
    if !args.force {
        if !has_heirs_backup && !partitions.is_empty() {
            return Err(refusal(old_id, "no backup shows whether the restored cluster still runs"));
        }
        check_no_other_writer(source, &bucket, old_id, progress_mode)?;
    }

    // The head comes last, so that a run after an interruption still finds the claim.
    let connect = || source.connect();
    workers::run(progress_mode, "releasing tiered partitions", &partitions, connect, |bucket, partition, _| {
        bucket.run(async |it| it.release_manifest(partition).await).map_err(|error| source.explain(&error))
    })?;
    if let Some(Claim { cluster_id: new_id, claimed_ms }) = &head.claim {
        bucket.run(async |it| it.release_backup(old_id, &head).await).map_err(|error| source.explain(&error))?;
        let at = time::text(*claimed_ms);
        writeln!(io.out, "Released the backup of cluster {old_id}, which cluster {new_id} had claimed at {at}.")?;
        if has_heirs_backup {
            let paths = format!("backups/{new_id}/ and {new_id}/");
            writeln!(io.out, "Until you delete {paths} in the bucket, a restore may need --from.")?;
        }
    }

    writeln!(io.out, "Cluster {old_id} uploads and backs up again within a minute, if it has {BACKUP_ENABLE}=true.")?;
    if !partitions.is_empty() {
        writeln!(io.out, "Do not use a cluster that was restored from it: its tiered history is no longer protected.")?;
        io.notice("brokers of release 0.4 need a restart before they upload again");
    }
    Ok(())
}

fn claimed_partitions(
    source: &Source,
    bucket: &BlockingService,
    old_id: &str,
    progress_mode: ProgressMode,
) -> Result<Vec<RemotePartition>, Failure> {
    let topics = source.read(bucket, old_id)?.snapshot.topics;
    let tiered = topics.iter().filter(|topic| is_tiered(topic)).flat_map(|topic| remote_partitions(old_id, topic));
    let (tiered, claimed, connect) = (Vec::from_iter(tiered), Mutex::new(Vec::new()), || source.connect());
    workers::run(progress_mode, "checking tiered partitions", &tiered, connect, |bucket, partition, _| {
        match bucket.run(async |it| it.is_manifest_claimed(partition).await) {
            Ok(true) => claimed.lock().unwrap_or_else(PoisonError::into_inner).push(partition.clone()),
            // No leader can continue a damaged manifest either, and it must not hold up the others.
            Ok(false) | Err(BucketFailure::Corrupt(_)) => {}
            Err(error) => return Err(source.explain(&error)),
        }
        Ok(())
    })?;
    Ok(claimed.into_inner().unwrap_or_else(PoisonError::into_inner))
}

/// Fails if another cluster writes a backup to the bucket. Any of them may be an heir, since a forced restore replaces
/// the claim of an earlier one.
fn check_no_other_writer(
    source: &Source,
    bucket: &BlockingService,
    old_id: &str,
    progress_mode: ProgressMode,
) -> Outcome {
    let ids = bucket.run(async |it| it.list_backups().await).map_err(|error| source.explain(&error))?;
    for id in ids.iter().filter(|id| *id != old_id) {
        let head = source.head(bucket, id)?;
        if head.claim.is_none() && is_writing(source, bucket, id, &head, progress_mode)? {
            return Err(refusal(
                old_id,
                &format!("cluster {id} still runs, and may have been restored from this backup"),
            ));
        }
    }
    Ok(())
}

fn refusal(old_id: &str, reason: &str) -> Failure {
    Failure::failed(format!("{reason}; nothing was changed"))
        .hint(format!(
            "stop every restored cluster for good: cluster {old_id} would delete tiered history that it reads"
        ))
        .hint("--force releases the claim anyway")
}
