//! Prints what a backup holds, and what a restore has lost.
//!
//! `--accept-loss` aborts the transactions that are open at a missing extent. Inherited extents are not read, so only
//! `--topic` finds a corrupt one.

use super::contents::Contents;
use super::source::exact_time;
use broker::internal::BackupCut;
use cli::failure::Outcome;
use cli::io::Io;
use cli::progress::{bytes, counted};
use cli::table::Table;
use client::text::{duration, escaped};
use client::time;
use protocol::Uuid;
use std::collections::BTreeSet;
use tiering::backup::{Backup, Topic};

/// The most rows that a table prints. A last line says how many were left out.
const ROWS_MAX: usize = 50;

/// The bucket cannot show what the old cluster accepted after its last upload, so the loss is stated as a time.
pub(super) fn print_backup(backup: &Backup, contents: &Contents, io: &mut Io<'_>) -> Outcome {
    let is_restored = |id: [u8; 16]| contents.user_logs().any(|log| log.remote().topic.id == id);
    if let Some(at_ms) = contents.at_ms {
        let (id, at, point) = (contents.cluster_id(), exact_time(at_ms), exact_time(backup.taken_ms));
        writeln!(io.out, "This is the backup of cluster {id} as it was at {at}.")?;
        writeln!(io.out, "Its topics, settings and plain group offsets are those of the restore point of {point}.")?;
        let newer = backup.snapshot.topics.iter().filter(|it| contents.newer_topics.contains(&it.id));
        for topic in newer.filter(|it| is_restored(it.remote_id)) {
            writeln!(
                io.out,
                "Topic {} is newer than that point, so its settings are from after {at}. Check that they lack the mistake \
                 that you are undoing, such as a short retention.ms.",
                topic.name
            )?;
        }
        let deleted = contents.user_logs().flat_map(|log| {
            log.origin
                .deleted()
                .iter()
                .map(|gap| vec![log.partition.to_string(), gap.start.to_string(), (gap.end - 1).to_string()])
        });
        let title = "These records were deleted before they reached the backup:";
        print_table(title, &["PARTITION", "FIRST", "LAST"], deleted.collect(), io)?;
        return print_losses(&contents.losses, io);
    }

    let (taken_ms, written_ms) = (backup.taken_ms, backup.head.writer.now_ms);
    let lag = duration(written_ms.saturating_sub(taken_ms).max(0).unsigned_abs().div_ceil(1000));
    writeln!(io.out, "The backup of cluster {} is complete up to {}.", contents.cluster_id(), time::text(taken_ms))?;
    writeln!(
        io.out,
        "It may lack later writes. That cluster last wrote to the bucket {lag} after that time, and was due to write again within {}.",
        duration(backup.head.writer.interval_ms.div_ceil(1000))
    )?;
    for deleted in backup.snapshot.deleted_topics.iter().filter(|it| is_restored(it.topic.remote_id)) {
        let (name, at) = (&deleted.topic.name, time::text(deleted.deleted_at_ms));
        writeln!(io.out, "Topic {name} was deleted at {at}. It has its records up to the last upload before that.")?;
    }
    print_losses(&contents.losses, io)
}

pub(super) fn print_losses(losses: &[String], io: &mut Io<'_>) -> Outcome {
    losses.iter().try_for_each(|loss| writeln!(io.out, "Lost: {}", escaped(loss)))?;
    Ok(io.out.flush()?)
}

pub(super) fn print_deleted_topics(backup: &Backup, io: &mut Io<'_>) -> Outcome {
    let rows =
        backup.snapshot.deleted_topics.iter().map(|it| vec![it.topic.name.clone(), time::text(it.deleted_at_ms)]);
    print_table("--topic restores these deleted topics:", &["TOPIC", "DELETED"], rows.collect(), io)
}

/// A name may stand for several topics, as when a producer has created a deleted one again.
pub(super) fn print_namesakes(backup: &Backup, chosen: &Topic, io: &mut Io<'_>) -> Outcome {
    let others = backup.snapshot.deleted_topics.iter().filter(|it| it.topic.name == chosen.name);
    let mut others = Vec::from_iter(others.filter(|it| it.topic.id != chosen.id));
    others.sort_by_key(|it| std::cmp::Reverse(it.deleted_at_ms));

    let (name, id, count) = (&chosen.name, Uuid(chosen.id), counted(others.len() as u64, "other topic"));
    let title = format!("This is {name} with the id {id}. --topic-id restores {count} of that name, now deleted:");
    let rows = others.iter().map(|it| vec![Uuid(it.topic.id).to_string(), time::text(it.deleted_at_ms)]);
    print_table(&title, &["ID", "DELETED"], rows.collect(), io)
}

/// Prints the transactions that are aborted, and whether that makes the cluster consistent.
pub(super) fn print_cut(contents: &Contents, cut: &BackupCut, io: &mut Io<'_>) -> Outcome {
    let rows = contents.user_logs().filter_map(|log| {
        let (first, markers) = (cut.first_revoked.get(&log.key)?, cut.revocations.get(&log.key)?);
        Some(vec![log.partition.to_string(), first.to_string(), log.offsets.end.to_string(), markers.len().to_string()])
    });
    let title = "Transactions that the backup does not have in full are aborted:";
    print_table(title, &["PARTITION", "FROM-OFFSET", "BACKUP-END", "MARKERS"], rows.collect(), io)?;

    let has_losses = !contents.losses.is_empty() || !contents.skipped().is_empty();
    let mut caveats = Vec::from_iter(cut.caveats.iter().map(String::as_str));
    caveats.extend(has_losses.then_some("transactions with records or markers among the lost offsets may be torn"));
    if caveats.is_empty() {
        let line =
            "The cut is consistent: transactions are whole, and exactly-once jobs resume where their output ends.";
        return Ok(writeln!(io.out, "{line}")?);
    }
    writeln!(io.out, "The cut is not fully consistent:")?;
    Ok(caveats.into_iter().try_for_each(|caveat| writeln!(io.out, "  {}", escaped(caveat)))?)
}

/// For one topic, which comes without group offsets.
pub(super) fn print_topic_cut(cut: &BackupCut, io: &mut Io<'_>) -> Outcome {
    if cut.caveats.is_empty() {
        return Ok(writeln!(io.out, "The cut is consistent: transactions are whole.")?);
    }
    writeln!(io.out, "The cut is not fully consistent:")?;
    Ok(cut.caveats.iter().try_for_each(|caveat| writeln!(io.out, "  {}", escaped(caveat)))?)
}

pub(super) fn print_restored(
    backup: &Backup,
    contents: &Contents,
    cut: &BackupCut,
    directories: &BTreeSet<String>,
    size_bytes: u64,
    io: &mut Io<'_>,
) -> Outcome {
    print_losses(&contents.skipped(), io)?;
    print_cut(contents, cut, io)?;
    writeln!(
        io.out,
        "Restored {} with {}, and the offsets of {}; {} copied. Clients can connect.",
        counted(Contents::user_topics(backup).count() as u64, "topic"),
        counted(contents.user_logs().count() as u64, "partition"),
        counted(cut.groups.len() as u64, "group"),
        bytes(size_bytes)
    )?;

    if !backup.snapshot.deleted_topics.is_empty() {
        io.notice(format!(
            "the backup also has {}, which a restore of the cluster leaves out: see --list --from {}",
            counted(backup.snapshot.deleted_topics.len() as u64, "deleted topic"),
            contents.cluster_id()
        ));
    }

    print_directories(directories, io)?;
    if !directories.is_empty() && !contents.skipped().is_empty() {
        io.notice("consumers stop at a loss in tiered history: delete the records up to its end, or copy the rest with --topic");
    }
    writeln!(
        io.out,
        "Retention and compaction are suspended, because the old brokers' files may have had other defaults. Check the topics' \
         settings, then run `ringlog cluster recover --finish`."
    )?;
    io.notice("delete the state.dir of Kafka Streams applications before they restart: it may hold lost updates");
    Ok(())
}

/// Unlike a table, the list is never shortened, because the operator may delete any directory that is not listed.
fn print_directories(directories: &BTreeSet<String>, io: &mut Io<'_>) -> Outcome {
    if directories.is_empty() {
        return Ok(());
    }
    let title =
        "Tiered topics read their history from these directories of earlier clusters. Keep them until it has expired:";
    writeln!(io.out, "\n{title}")?;
    directories.iter().try_for_each(|directory| writeln!(io.out, "  {}", escaped(directory)))?;
    Ok(writeln!(io.out)?)
}

/// Prints nothing without rows.
fn print_table(title: &str, heads: &[&str], rows: Vec<Vec<String>>, io: &mut Io<'_>) -> Outcome {
    if rows.is_empty() {
        return Ok(());
    }
    let (mut table, rest_count) = (Table::new(heads), rows.len().saturating_sub(ROWS_MAX));
    rows.into_iter().take(ROWS_MAX).for_each(|row| table.row(row));
    writeln!(io.out, "\n{title}")?;
    table.print(io.out)?;
    if rest_count > 0 {
        writeln!(io.out, "and {rest_count} more")?;
    }
    Ok(writeln!(io.out)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::btree::CollectBTree;

    #[test]
    fn every_directory_to_keep_is_listed() {
        let directories = (0..=ROWS_MAX).map(|number| format!("old/topic-{number}/")).collect_set();
        let (mut out, mut err) = (Vec::<u8>::new(), Vec::<u8>::new());
        let mut io = Io { out: &mut out, err: &mut err, watched: false, cluster: None };
        assert!(print_directories(&directories, &mut io).is_ok());

        let printed = String::from_utf8(out).unwrap();
        assert!(directories.iter().all(|directory| printed.contains(directory.as_str())), "{printed}");
    }
}
