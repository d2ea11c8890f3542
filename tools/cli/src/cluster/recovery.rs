//! `ringlog cluster recover --finish`: the operator's confirmation of the recovered metadata. The recovery itself is in
//! `node`.

use super::usable::await_partitions;
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::ClusterArgs;
use client::admin::configs::resource::{BROKER_DEFAULTS, Change};
use client::admin::health;
use protocol::ErrorCode;
use protocol::sickness::{RECOVERY_KEY, Sickness};
use std::time::{Duration, Instant};

/// How long a broker's metadata may lag behind the end of a restore.
const METADATA_LAG_MAX: Duration = Duration::from_secs(5);
const RECHECK_INTERVAL: Duration = Duration::from_millis(200);

/// What the operator allows the command to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Consent {
    /// It changes nothing.
    DryRun,
    /// It finishes a recovery that is not known to lack anything.
    IfComplete,
    /// It also discards newer metadata.
    Always,
}

/// Resumes retention, and lets nodes with newer metadata truncate it. Except in a dry run, it then fails unless all
/// partitions work.
pub fn finish(cluster: &ClusterArgs, consent: Consent, io: &mut Io<'_>) -> Outcome {
    let mut client = cluster.connect(io)?;
    let snapshot = health::describe(&mut client)?;
    check_not_restoring(&mut client)?;
    // Releases up to 0.3 store the config, but report nothing.
    let is_reported = snapshot.reports(Sickness::RecoveryUnfinished) || snapshot.reports(Sickness::RestoreUnfinished);
    if !is_reported && BROKER_DEFAULTS.entry(&mut client, RECOVERY_KEY)?.is_none() {
        writeln!(io.out, "The cluster has no unfinished recovery.")?;
        return if consent == Consent::DryRun { Ok(()) } else { await_partitions(&mut client, None) };
    }

    if !is_reported {
        let doubt = "no node of release 0.4 or later responds, so it is unknown whether a node has newer metadata than the recovered quorum";
        if consent == Consent::IfComplete {
            return Err(Failure::failed(format!("{doubt}; nothing was changed"))
                .hint("check that all nodes have joined and that no topic is missing, then pass --yes"));
        }
        io.notice(doubt.to_owned());
    } else if snapshot.reports(Sickness::NewerMetadata) {
        let loss = "a node has newer metadata than the recovered quorum, and would discard it";
        if consent == Consent::IfComplete {
            return Err(Failure::failed(format!("{loss}; nothing was changed"))
                .hint("repeat the recovery to use that metadata, or pass --yes to give it up"));
        }
        io.notice(format!("{loss}. Its partitions that the cluster does not know become stray directories"));
    }
    if snapshot.reports(Sickness::RestoreUnfinished) {
        await_restored(&mut client)?;
    }
    if consent == Consent::DryRun {
        return Ok(writeln!(io.out, "Retention and compaction would resume. Nothing was changed.")?);
    }

    BROKER_DEFAULTS.change(&mut client, &[Change::Delete(RECOVERY_KEY.to_owned())], false)?;
    // The quorum may have been recovered in the middle of a restore.
    check_not_restoring(&mut client)?;
    writeln!(io.out, "The recovery is finished. Retention and compaction resume.")?;
    await_partitions(&mut client, None)
}

/// The controller rejects the finish while a restore is under way. Other errors are left to the change itself, since a
/// dry run needs no permission for that.
fn check_not_restoring(client: &mut Client) -> Outcome {
    match BROKER_DEFAULTS.change(client, &[Change::Delete(RECOVERY_KEY.to_owned())], true) {
        Err(error) if error.code() == Some(ErrorCode::PolicyViolation) => Err(still_restoring()),
        _ => Ok(()),
    }
}

/// A controller of release 0.4 rejects nothing. Its restore is under way if it is reported, but has not set the key
/// yet.
fn await_restored(client: &mut Client) -> Outcome {
    let deadline = Instant::now() + METADATA_LAG_MAX;
    while BROKER_DEFAULTS.entry(client, RECOVERY_KEY)?.is_none()
        && health::describe(client)?.reports(Sickness::RestoreUnfinished)
    {
        if Instant::now() >= deadline {
            return Err(still_restoring());
        }
        std::thread::sleep(RECHECK_INTERVAL);
    }
    Ok(())
}

fn still_restoring() -> Failure {
    Failure::failed("the restore from a backup has not ended, so clients still wait, and retention stays suspended")
        .hint("let `ringlog restore` end, or run it again: it continues where it stopped. Then repeat this command")
}
