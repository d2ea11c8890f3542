//! Mutation testing of the simulator: one-line bugs are planted in the product behind `--cfg planted`, and runs must
//! detect them.
//!
//! This shows that a campaign without findings means something. Each bug is tested with its script, if it has one, and
//! then with seeds until one of them detects it.

use crate::campaign::{Level, RunFailure, RunStats, guarded, run_guarded, run_seed};
use crate::checks::Checked;
use crate::logs::{crashes_around_compaction, scripts};
use crate::scenarios::{directories, groups, histories, recovery, restore, retention, tiering, transactions, zones};
use crate::{Feature, Links, Plan, regions};
use std::time::{Duration, Instant};

/// All planted bugs. A test compares the list with the sources.
pub const PLANTED: &[&str] = &{
    let (mut names, mut index) = ([""; BUGS.len()], 0);
    while index < BUGS.len() {
        names[index] = BUGS[index].0;
        index += 1;
    }
    names
};

/// Each bug, and the features that trigger it, if it needs any. Few seeds have all of them, and other faults can then
/// mask the bug.
const BUGS: &[(&str, &[Feature])] = {
    use Feature::*;
    &[
        ("engine: acknowledge before the write", &[]),
        ("engine: skip the data sync", &[]),
        ("engine: rename before the sync", &[]),
        ("engine: skip the directory sync", &[]),
        ("engine: trust a torn batch", &[]),
        ("engine: trust a stale recycled block", &[]),
        ("engine: start a read one index entry late", &[]),
        ("engine: skip a batch that does not fit", &[]),
        ("engine: truncate corruption like a torn tail", &[Restart, BitRot, ManualEdits]),
        ("engine: ignore a failed write", &[DiskErrors, Kill]),
        ("engine: ignore a failed flush", &[DiskErrors, PowerCut]),
        ("engine: treat a failed flush as a full disk", &[DiskErrors, PowerCut]),
        ("engine: fail a log when descriptors run out", &[]),
        ("engine: checkpoint the log end as durable", &[]),
        ("engine: overwrite live journal blocks", &[]),
        ("engine: treat a journal block as durable before earlier ones", &[]),
        ("engine: ignore journal invalidations", &[]),
        ("engine: reuse a journal without erasing it", &[Restart, PowerCut]),
        ("engine: forget the creations in the journal", &[]),
        ("engine: remove the journal before its segments are flushed", &[]),
        ("engine: retention deletes one segment too many", &[]),
        ("engine: leave a moved log unflushed in its new directory", &[LogDirMoves, PowerCut]),
        ("engine: append while a log switches directories", &[LogDirMoves, Restart]),
        ("engine: compaction removes the newest record of a key", &[Compaction]),
        ("engine: compaction drops tombstones at once", &[Compaction]),
        ("engine: compaction indexes aborted records", &[Compaction, Transactions]),
        ("engine: swap what compaction has not flushed", &[Compaction, PowerCut]),
        ("engine: remove what compaction read before its swap is durable", &[Compaction, PowerCut]),
        ("engine: forget where compaction leaves gaps", &[Compaction, Kill]),
        ("engine: replay the journal over compacted batches", &[Compaction, Kill]),
        ("engine: treat a missing segment as the log end", &[Restart, ManualEdits]),
        ("engine: trust Kafka's offsets of a log with the same name", &[]),
        ("engine: skip symlinked directories", &[Restart, ManualEdits]),
        ("engine: lose a wake-up", &[Restart]),
        ("engine: keep a snapshot above the end", &[]),
        ("engine: checkpoint an offset in a gap during a truncation", &[]),
        ("engine: write a gap into any segment", &[]),
        ("engine: accept a gap in any segment", &[]),
        ("engine: treat a torn base offset as a gap", &[]),
        ("engine: write gaps into a recycled file", &[]),
        ("engine: forget that a log has gaps", &[]),
        ("engine: move a log without its gaps file", &[]),
        ("engine: read from disk after a gap", &[]),
        ("engine: truncate by the leader's epoch end alone", &[]),
        ("engine: empty a log without lowering its recovery point", &[]),
        ("engine: forget where an emptied log begins", &[]),
        ("engine: recycle the files of a log that was emptied", &[]),
        ("engine: skip the directory sync after a kill", &[]),
        ("broker: publish the high watermark early", &[]),
        ("broker: acknowledge before durability", &[]),
        ("broker: append a duplicate batch", &[Kill]),
        ("broker: trust a producer's largest timestamp", &[Plain]),
        ("broker: forget producer state at startup", &[Kill]),
        ("broker: forget the batches after a snapshot", &[Kill, Restart]),
        ("broker: reuse a block of producer ids", &[]),
        ("broker: acknowledge a change before it is durable", &[TopicChanges, ConfigChanges, PowerCut]),
        ("broker: accept a commit of an old generation", &[Groups]),
        ("broker: acknowledge a commit before it is durable", &[Groups, Commits, PowerCut]),
        ("broker: forget committed offsets at startup", &[Groups, Restart]),
        ("broker: reset the group generation", &[Groups, Restart]),
        ("broker: serve groups while they load", &[Groups, Commits, Restart]),
        ("broker: give two members one assignment", &[Groups]),
        ("broker: never complete a held heartbeat", &[]),
        ("broker: forget a deletion", &[TopicChanges]),
        ("broker: forget which topics were deleted", &[TopicChanges, Kill, PowerCut]),
        ("broker: leave the logs of deleted topics", &[TopicChanges, Kill, PowerCut]),
        ("broker: treat a partition as revoked before its owner confirms", &[Groups, Migration]),
        ("broker: assign a partition that another member holds", &[Groups]),
        ("broker: accept a stale member epoch", &[Groups]),
        ("broker: forget assignments at startup", &[Groups, Migration, Kill]),
        ("broker: accept a commit of a former owner", &[Groups, Migration]),
        ("broker: record half of an alteration", &[ConfigChanges]),
        ("broker: record an alteration that is refused", &[ConfigChanges]),
        ("broker: leave configurations out of snapshots", &[ConfigChanges, TopicChanges, Restart]),
        ("broker: ignore log config changes", &[ConfigChanges, WeakDurability, PowerCut]),
        ("controller: elect any replica rather than none", &[Kill, SuccessiveKills, Partitions]),
        ("controller: keep replicas eligible while commits go on", &[MinIsr, Kill, SuccessiveKills]),
        ("controller: keep a replica eligible that lost its disk", &[SuccessiveKills, Wipe, StaleDisk]),
        ("controller: ignore which directory had a replica", &[Wipe]),
        ("controller: forget a duplicate when the broker stops", &[Wipe]),
        ("controller: ignore the generation of a directory", &[StaleDisk]),
        ("controller: treat new replicas as in sync", &[Reassignments, Throttles]),
        ("controller: elect the last known leader although it has lost its log", &[LostDisks]),
        ("controller: elect without comparing logs", &[CorruptTails]),
        ("follower: copy a damaged replica again instead of repairing it", &[BadBlocks]),
        ("follower: trust a log after a crash", &[StaleDisk]),
        ("follower: ignore missing oldest segments", &[LostSegments]),
        ("follower: keep batches that its leader has given up", &[DamagedLastCopy]),
        ("node: ignore an unlinked segment", &[UnlinkedSegments]),
        ("node: keep leading on a hanging disk", &[SickNode]),
        ("node: act on its own clock until a comparison", &[WrongClock]),
        ("node: delete by a clock that no peer has confirmed", &[]),
        ("quorum: keep short timeouts on slow disks", &[SlowFlushes]),
        ("follower: inherit the journal of an earlier log", &[Reassignments, Kill, PowerCut]),
        ("leader: keep a log that its coordinator cannot read", &[Commits, Elections, Restart, DiskErrors]),
        ("follower: track no producer state", &[]),
        ("follower: apply a stale fetch response", &[Tails, Elections, FullDisk]),
        ("follower: keep the state of truncated batches", &[Elections, SuccessiveKills, Partitions]),
        ("follower: stay below the leader's log start", &[Retention, Reassignments, DeleteRecords]),
        ("follower: resume from a log of any age", &[Transactions, Compaction, StaleDisk]),
        ("follower: apply retention by itself", &[]),
        ("follower: treat its whole log as committed at startup", &[Tails, SuccessiveKills]),
        ("leader: commit without a follower that is joining", &[Reassignments, OneWay, SlowDisk]),
        ("leader: commit under min ISR", &[Tails, MinIsr, Kill, Partitions]),
        ("leader: commit before its own flush", &[]),
        ("leader: treat fetched records as durable", &[]),
        ("leader: propose a follower that is behind", &[Reassignments, Throttles]),
        ("leader: propose a follower from a stale fetch", &[MinIsr, OneWay, DiskErrors]),
        ("leader: keep a stale ISR proposal", &[SuccessiveKills, Resets]),
        ("leader: keep leading after storage dropped records", &[Tails, FullDisk]),
        ("leader: serve uncommitted records", &[]),
        ("leader: end every epoch at the log end", &[Tails, Elections, Partitions]),
        ("leader: keep producers waiting as a follower", &[Elections, Partitions]),
        ("leader: forget where its epoch began", &[Reassignments, Elections, Throttles, SuccessiveKills]),
        ("leader: become coordinator without loading the state partition", &[Commits, Elections, Reassignments]),
        ("quorum: vote for a shorter log", &[TopicChanges, SuccessiveKills]),
        ("quorum: lead without votes", &[TopicChanges, SuccessiveKills, Partitions]),
        ("quorum: commit without a majority", &[TopicChanges, SuccessiveKills, Partitions]),
        ("quorum: leave a lost disk among the voters", &[Wipe]),
        ("quorum: skip the flush", &[TopicChanges, Blackout]),
        ("quorum: apply truncated records", &[TopicChanges, Elections, Partitions]),
        ("quorum: forget what a damaged log had acknowledged", &[DamagedMetadata]),
        ("quorum: ignore what other nodes know to be committed", &[StaleDisk]),
        ("partition: expect sequence 0 from unknown producers", &[SequenceReuse]),
        ("quorum: ignore deleted files", &[UnlinkedMetadata]),
        ("recover: report success before the flush", &[LostQuorum]),
        ("recover: ignore newer metadata", &[LostQuorum]),
        ("partition: treat the high watermark as stable", &[Transactions]),
        ("partition: do not reopen a truncated transaction", &[Transactions, Elections, Partitions, SuccessiveKills]),
        ("partition: trust a verification after a marker", &[Transactions, OneWay]),
        ("partition: let compaction count aborted records", &[Transactions, Compaction]),
        ("partition: forget the aborted transactions at startup", &[Transactions, Restart]),
        ("coordinator: abort without raising the epoch", &[Transactions]),
        ("coordinator: respond before the record is durable", &[Transactions, SuccessiveKills, Blackout]),
        ("coordinator: skip the leadership check", &[Transactions, Partitions, Pause, OneWay]),
        ("coordinator: send no markers after a restart", &[Transactions, Elections, SuccessiveKills]),
        ("coordinator: send each marker once", &[Transactions, Elections, SuccessiveKills]),
        ("coordinator: report staged offsets as stable", &[Transactions, SlowDisk]),
        ("coordinator: count the offsets of an aborted transaction", &[Transactions]),
        ("coordinator: let a staged offset win by its marker", &[Transactions]),
        ("access: keep a deleted ACL", &[Acls]),
        ("access: never expire a SASL session", &[Acls]),
        ("share: never redeliver a released record", &[ShareGroups, Elections, PowerCut]),
        ("share: acquire a locked record again", &[ShareGroups, Elections, PowerCut]),
        ("share: confirm an accept without storing it", &[ShareGroups, Elections, PowerCut]),
        ("tiering: DeleteRecords overtakes the backup", &[Tiered, Backup, DeleteRecords]),
        ("tiering: compaction overtakes the backup", &[Tiered, Backup, Compaction]),
        ("tiering: count uploaded segments twice", &[Tiered, Retention]),
        ("tiering: delete before the manifest write", &[Tiered, Retention, DeleteRecords]),
        ("tiering: forget the epochs below the local start", &[Tiered, Elections, Reassignments]),
        ("tiering: ignore a higher epoch", &[Tiered, Elections, Reassignments, Pause, FlakyBucket]),
        ("tiering: list the partition's aborted transactions for a remote read", &[Tiered, Transactions]),
        ("tiering: report a failed remote read as out of range", &[Tiered, BucketOutage]),
        ("tiering: report a local deletion as the log start", &[Tiered]),
        ("tiering: restart a log without its producers", &[Tiered, Reassignments, Elections]),
        ("tiering: restore without revocations", &[Tiered, Backup, Transactions]),
        ("tiering: serve a block unverified", &[Tiered, FlakyBucket]),
        ("tiering: skip the grace period", &[Tiered, Retention, DeleteRecords]),
        (
            "tiering: store the producer state of the log end",
            &[Tiered, Reassignments, Elections, Transactions, BucketOutage],
        ),
        ("tiering: sweep listed objects", &[Tiered, Reassignments, Elections]),
        ("tiering: sweep uploads in flight", &[Tiered, Reassignments, Elections, FlakyBucket, BucketOutage]),
        ("tiering: take a failed journal write for a write", &[Tiered, Backup, FlakyBucket, BucketOutage]),
        ("tiering: take over another history", &[Tiered, Backup]),
        ("tiering: take the local start for the log start after a restart", &[Tiered, Restart, Kill]),
        ("tiering: the backup follows a loss", &[Tiered, Backup, Retention, DeleteRecords]),
        (
            "tiering: trim before the log start offset is replicated",
            &[Tiered, Retention, DeleteRecords, Partitions, Kill],
        ),
        ("tiering: upload beyond the last stable offset", &[Tiered, Transactions]),
        ("relay: let a direct batch overtake an upload", &[Zones, Plain]),
        ("relay: skip the checksum", &[Zones, FlakyBucket, BucketOutage]),
        ("relay: resend after a broken link", &[Zones, Plain, Resets]),
        ("relay: let a connection change its route", &[Zones, Plain, Elections, Reassignments]),
        ("region: accept produces as a follower", &[]),
        ("region: truncate a tail without consent", &[]),
        ("region: promote without the primary's consent", &[]),
        ("region: do not demote the old primary", &[]),
        ("region: copy an offset beyond the log", &[]),
        ("region: copy offsets ahead of their output", &[]),
        ("region: keep a transaction that lacks a marker", &[]),
        ("region: keep output of revoked input", &[]),
        ("region: leave group offsets behind the cut", &[]),
        ("region: compact what the follower lacks", &[]),
        ("region: compact what a failover may revoke", &[]),
        ("region: keep the extents of revoked transactions", &[]),
    ]
};

type Script = fn() -> Checked;

/// Scripted runs, and the bugs that need their schedules.
const SCRIPTS: &[(Script, &[&str])] = &[
    (scripts::power_cut_after_the_journal_wraps, &["engine: overwrite live journal blocks"]),
    (scripts::power_cut_after_truncating_journaled_batches, &["engine: ignore journal invalidations"]),
    (scripts::power_cut_in_a_reused_journal, &["engine: reuse a journal without erasing it"]),
    (scripts::power_cuts_before_a_new_segment_has_its_name, &["engine: forget the creations in the journal"]),
    (scripts::kill_when_a_snapshot_is_ahead_of_its_log, &["engine: keep a snapshot above the end"]),
    (scripts::reads_from_a_gap_while_a_later_segment_is_written_first, &["engine: read from disk after a gap"]),
    (
        scripts::power_cuts_in_recycled_files,
        &["engine: accept a gap in any segment", "engine: write gaps into a recycled file"],
    ),
    (
        crashes_around_compaction,
        &[
            "engine: remove what compaction read before its swap is durable",
            "engine: replay the journal over compacted batches",
        ],
    ),
    (groups::revocation_waits_for_the_owner, &["broker: treat a partition as revoked before its owner confirms"]),
    (groups::held_heartbeat_returns_the_new_assignment, &["broker: never complete a held heartbeat"]),
    (groups::coordinator_that_cannot_read_hands_over, &["leader: keep a log that its coordinator cannot read"]),
    (retention::follower_deletes_only_after_its_leader, &["follower: apply retention by itself"]),
    (retention::two_clocks_that_differ_delete_nothing, &["node: delete by a clock that no peer has confirmed"]),
    (recovery::stale_survivor_takes_the_newest_metadata, &["recover: ignore newer metadata"]),
    (restore::deleted_key_stays_deleted, &["follower: resume from a log of any age"]),
    (directories::wrong_directory_does_not_lead, &["controller: ignore which directory had a replica"]),
    (directories::restored_snapshot_does_not_lead_alone, &["follower: trust a log after a crash"]),
    (directories::duplicate_does_not_take_over, &["controller: forget a duplicate when the broker stops"]),
    (directories::old_copy_of_one_disk_does_not_lead, &["controller: ignore the generation of a directory"]),
    (directories::restored_voter_elects_no_stale_controller, &["quorum: ignore what other nodes know to be committed"]),
    (transactions::marker_overtakes_a_verification, &["partition: trust a verification after a marker"]),
    (transactions::deposed_coordinator_fences_no_producer, &["coordinator: skip the leadership check"]),
    (transactions::truncated_marker_reopens_its_transaction, &["partition: do not reopen a truncated transaction"]),
    (tiering::new_replica_knows_uploaded_producers, &["tiering: restart a log without its producers"]),
    (tiering::producer_state_spans_both_tiers, &["tiering: store the producer state of the log end"]),
    (tiering::trim_waits_for_in_sync_followers, &["tiering: trim before the log start offset is replicated"]),
    (tiering::deposed_leader_leaves_the_manifest_alone, &["tiering: ignore a higher epoch"]),
    (histories::rollback_leaves_the_bucket_alone, &["tiering: take over another history"]),
    (
        histories::losses_stay_restorable,
        &["tiering: the backup follows a loss", "tiering: DeleteRecords overtakes the backup"],
    ),
    (histories::compaction_waits_for_the_backup, &["tiering: compaction overtakes the backup"]),
    (zones::small_batch_waits_for_an_upload, &["relay: let a direct batch overtake an upload"]),
    (zones::corrupt_download_is_sent_directly, &["relay: skip the checksum"]),
    (zones::entry_reports_a_broken_link, &["relay: resend after a broken link"]),
    (zones::new_route_needs_a_new_connection, &["relay: let a connection change its route"]),
    (regions::scripts::input_lags_behind_its_output, &["region: keep output of revoked input"]),
    (regions::scripts::compacted_state_overtakes_its_output, &["region: compact what the follower lacks"]),
    (regions::failback::revoked_transaction_is_in_both_tiers, &["region: keep the extents of revoked transactions"]),
];

/// Bugs that hunts have missed, see `TALLY.md`. A hunt that is bounded by runs must catch all others.
pub const KNOWN_MISSES: &[&str] =
    &["engine: overwrite live journal blocks", "leader: propose a follower from a stale fetch"];

/// The number of short, targeted seeds with which a hunt begins, before any seed runs its own plan.
const TARGETED_SEEDS: u64 = 30;

/// The result of the hunt for one bug.
#[derive(Debug)]
pub struct Verdict {
    /// The bug.
    pub bug: &'static str,
    /// The first finding, if the bug was detected.
    pub found: Option<String>,
    /// The number of runs.
    pub runs: u64,
    /// The virtual time of all runs together.
    pub simulated: Duration,
    /// Real time.
    pub real: Duration,
}

/// Enables `bug` and runs seeds, alternating between the levels that can detect it, until one fails or `timeout`
/// expires. If the bug lists features, the first seeds and two thirds of the later ones enable only those and a basic
/// workload.
pub fn examine(bug: &'static str, timeout: Duration) -> Verdict {
    hunt(bug, timeout, u64::MAX)
}

/// As [`examine`], for at most `runs_max` runs, however long they take.
pub fn examine_runs(bug: &'static str, runs_max: u64) -> Verdict {
    hunt(bug, Duration::MAX, runs_max)
}

fn hunt(bug: &'static str, timeout: Duration, runs_max: u64) -> Verdict {
    let began = Instant::now();
    let mut verdict = Verdict { bug, found: None, runs: 0, simulated: Duration::ZERO, real: Duration::ZERO };
    let only = BUGS.iter().find(|(name, _)| *name == bug).map(|(_, only)| *only).filter(|only| !only.is_empty());
    // `Level::Logs` runs no broker, so it can detect only the engine's bugs.
    let levels = match bug.split(':').next() {
        Some("engine") => &[Level::Logs, Level::SingleNode][..],
        Some("broker") if only.is_some_and(|only| only.contains(&Feature::Groups)) => {
            &[Level::Nodes, Level::SingleNode]
        }
        Some("broker") => &[Level::SingleNode],
        Some("region") => &[Level::Regions],
        Some("relay") => &[Level::Zones],
        Some("tiering") => &[Level::TieredNodes],
        _ => &[Level::Nodes],
    };
    let scripts = SCRIPTS.iter().filter(|(_, bugs)| bugs.contains(&bug)).map(|(script, _)| Attempt::Script(*script));
    let seeds = (1..).flat_map(|seed| levels.iter().map(move |level| Attempt::Seed(*level, seed)));

    for attempt in scripts.chain(seeds) {
        marks::plant(Some(bug));
        let outcome = attempt.run(only);
        marks::plant(None);

        verdict.runs += 1;
        verdict.simulated += outcome.as_ref().map_or_else(|found| found.at, |done| done.time);
        if let Err(found) = outcome {
            // A run that also fails without the bug says nothing about it.
            match attempt.run(only) {
                Ok(_) => verdict.found = Some(found.text),
                Err(found) => eprintln!("without {bug:?}: {found}"),
            }
        }
        if verdict.found.is_some() || verdict.runs >= runs_max || began.elapsed() > timeout {
            break;
        }
    }
    Verdict { real: began.elapsed(), ..verdict }
}

#[derive(Clone, Copy)]
enum Attempt {
    Script(Script),
    Seed(Level, u64),
}

impl Attempt {
    fn run(self, only: Option<&[Feature]>) -> Result<RunStats, RunFailure> {
        match self {
            Attempt::Script(script) => guarded(|| {
                let found = |error| RunFailure {
                    kind: "Script".to_owned(),
                    at: Duration::ZERO,
                    text: format!("Script: {error}"),
                };
                script().map(|()| RunStats::default()).map_err(found)
            }),
            Attempt::Seed(level, seed) => hunt_plan(level, seed, only)
                .map_or_else(|| run_seed(level, seed, None), |plan| run_guarded(&plan))
                .map_err(|found| RunFailure { text: format!("{level:?} {found}"), ..found }),
        }
    }
}

fn hunt_plan(level: Level, seed: u64, only: Option<&[Feature]>) -> Option<Plan> {
    let mut plan = level.plan(seed)?;
    // No bug is in a transport, and runs over QUIC take longer.
    plan.links = Links::Tcp;
    if seed <= TARGETED_SEEDS || !seed.is_multiple_of(3) {
        plan.seconds = plan.seconds.min(30);
        if let Some(only) = only {
            plan.features = only.iter().copied().chain([Feature::Idempotent, Feature::Consumers]).collect();
        }
    }
    Some(plan)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn the_list_is_what_is_planted() {
        let listed: BTreeSet<String> = PLANTED.iter().map(|name| (*name).to_owned()).collect();
        assert_eq!(crate::reach::literals("injected_bug!(\""), listed);
        assert!(SCRIPTS.iter().flat_map(|(_, bugs)| *bugs).chain(KNOWN_MISSES).all(|bug| listed.contains(*bug)));
    }

    #[test]
    #[ignore = "full tier: a dozen clusters"]
    fn the_scripts_pass_without_their_bugs() {
        for (script, bugs) in SCRIPTS {
            script().unwrap_or_else(|error| panic!("the script for {bugs:?}: {error}"));
        }
    }
}
