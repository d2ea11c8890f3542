//! The files of a data folder itself, then its logs, then the private folder that holds the metadata's log.

use super::{Advice, Verified, partition_dir};
use crate::log::dirs::recover_hints::RecoverHints;
use crate::log::disk::{file_ops, names};
use crate::log::format::checkpoint::{CheckpointEntry, CheckpointFile};
use crate::log::format::envelope::first_difference;
use crate::log::format::journal::block_index::BlockIndex;
use crate::log::format::journal::live_records::{JournalDamage, read_journal};
use crate::log::format::versions::{check_journal_version, check_version};
use crate::log::kafka::checksum_files::open_copy;
use crate::log::limits::STATE_BYTES_MAX;
use crate::log::recovery::CheckpointedLog;
use crate::shard::Io;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::io;
use std::path::Path;

/// What the checkpoints promise of each log, and the incarnation that said it last.
#[derive(Debug, Default)]
pub(crate) struct CheckpointState {
    entries: BTreeMap<([u8; 16], i32), (u64, CheckpointEntry)>,
    /// Logs of which a journal has more than their segments: what is promised of these is found by the next start only.
    in_journal: BTreeSet<([u8; 16], i32)>,
    /// Directories that the next start creates from a journal, whatever a crash has left of them.
    uncreated: BTreeSet<OsString>,
}

impl CheckpointState {
    fn add(&mut self, file: &CheckpointFile) {
        for entry in &file.entries {
            let key = (entry.uid, entry.partition);
            if self.entries.get(&key).is_none_or(|&(incarnation, _)| incarnation <= file.incarnation) {
                self.entries.insert(key, (file.incarnation, *entry));
            }
        }
    }

    /// Those of a data folder.
    pub(crate) async fn load(io: &Io, data: &Path) -> io::Result<CheckpointState> {
        let (mut promises, mut verified) = (CheckpointState::default(), Verified::default());
        for entry in file_ops::list(io, &names::private(data)).await? {
            let path = names::private(data).join(&entry.name);
            if entry.name.ends_with(names::CHECKPOINT) {
                checkpoint(io, &path, &mut promises, &mut verified).await;
            } else if entry.name.ends_with(names::JOURNAL) {
                journal(io, &path, &mut promises, &mut verified).await;
            }
        }
        match verified.findings.into_iter().next() {
            None => Ok(promises),
            Some(finding) => Err(io::Error::other(finding.to_string())),
        }
    }

    /// Those of its checkpoints alone. As at a start, a corrupt one promises nothing.
    pub(crate) async fn of_checkpoints(io: &Io, data: &Path) -> io::Result<CheckpointState> {
        let (mut promises, private) = (CheckpointState::default(), names::private(data));
        for entry in file_ops::list(io, &private).await?.iter().filter(|entry| entry.name.ends_with(names::CHECKPOINT))
        {
            let path = private.join(&entry.name);
            let file = file_ops::read_whole(io, &path, STATE_BYTES_MAX).await?;
            check_version(&path, &file)?;
            if let Ok((file, _)) = CheckpointFile::from_file(&file) {
                promises.add(&file);
            }
        }
        Ok(promises)
    }

    /// A journal has more of the log than its segments.
    pub(crate) fn is_in_journal(&self, uid: [u8; 16], partition: i32) -> bool {
        self.in_journal.contains(&(uid, partition))
    }

    /// What is promised of a log, as recovery is told.
    pub(crate) fn of(&self, uid: [u8; 16], partition: i32) -> RecoverHints {
        let key = (uid, partition);
        let entry = self.entries.get(&key).filter(|_| !self.in_journal.contains(&key)).map(|&(_, entry)| entry);
        RecoverHints {
            recovery_point: entry.map(|entry| entry.durable),
            start: entry.map(|entry| entry.start),
            header_proof: entry.and_then(|entry| entry.header_proof),
            ..RecoverHints::default()
        }
    }
}

pub(super) async fn verify(io: &Io, data: &Path, verified: &mut Verified) -> io::Result<()> {
    let entries = file_ops::list(io, data).await?;
    let private = file_ops::list(io, &names::private(data)).await.unwrap_or_default();
    let mut promises = CheckpointState::default();
    for entry in &private {
        let path = names::private(data).join(&entry.name);
        if entry.name.ends_with(names::CHECKPOINT) {
            checkpoint(io, &path, &mut promises, verified).await;
        } else if let Some(name) = entry.name.strip_suffix(names::COPY) {
            copy(io, &path, &data.join(name), verified).await;
        } else if entry.name == names::LOG_DIRS {
            log_dirs(io, &path, verified).await;
        } else if entry.name.ends_with(names::JOURNAL) {
            journal(io, &path, &mut promises, verified).await;
        }
    }
    let mut claimed = BTreeSet::new();
    for entry in entries.iter().filter(|entry| entry.is_dir && !promises.uncreated.contains(OsStr::new(&entry.name))) {
        if let Some((_, partition)) = names::parse_partition_dir(&entry.name) {
            let dir = data.join(&entry.name);
            match partition_dir::verify(io, &dir, partition, &promises, verified).await {
                Ok(uid) => claimed.extend(uid.map(|uid| (uid, partition))),
                Err(error) => verified.note_unreadable(&dir, &error),
            }
        }
    }
    let unclaimed =
        promises.entries.iter().filter(|(key, _)| !claimed.contains(key) && !promises.in_journal.contains(key));
    verified.unclaimed.extend(unclaimed.filter_map(|(_, (_, entry))| CheckpointedLog::of(data, entry)));
    for entry in private.iter().filter(|entry| entry.is_dir && entry.name != names::SPARE) {
        let home = names::private(data).join(&entry.name);
        if let Err(error) = Box::pin(verify(io, &home, verified)).await {
            verified.note_unreadable(&home, &error);
        }
    }
    Ok(())
}

async fn checkpoint(io: &Io, path: &Path, promises: &mut CheckpointState, verified: &mut Verified) {
    let Some(file) = of_known_version(io, path, verified).await else { return };
    match CheckpointFile::from_file(&file) {
        Ok((file, wrong)) => {
            promises.add(&file);
            if let Some((at, reason)) = wrong {
                let what = format!("one of the two copies of a checkpoint: {reason}");
                verified.note_at(path, at as u64, what, Advice::NextStart);
            }
        }
        Err(error) => verified.note(path, format!("durable-offset checkpoint: {error}"), Advice::NextStart),
    }
}

/// A killed broker leaves one; the next start puts what it holds into the segments.
async fn journal(io: &Io, path: &Path, promises: &mut CheckpointState, verified: &mut Verified) {
    let file = match BlockIndex::load(io, path).await {
        Ok(file) => file,
        Err(error) => return verified.note_unreadable(path, &error),
    };
    verified.note_read(file.bytes_in_use());
    if let Err(error) = check_journal_version(path, &file) {
        return verified.note(path, error.to_string(), Advice::RestoreFile);
    }
    match read_journal(&file) {
        Ok(live) => {
            match live.logs(io).await {
                Ok(logs) => promises.in_journal.extend(logs),
                Err(error) => verified.note_unreadable(path, &error),
            }
            let new_logs = live.creations.iter().map(|(_, creation)| creation).filter(|creation| creation.has_new_dir);
            promises.uncreated.extend(new_logs.map(|creation| creation.dir.to_owned()));
        }
        Err(JournalDamage { position, sequence }) => {
            let what = format!("block {sequence} of the journal is missing");
            verified.note_at(path, position, what, Advice::RestoreFile);
        }
    }
}

/// What the folder remembers of all of them; the next start writes it anew.
async fn log_dirs(io: &Io, path: &Path, verified: &mut Verified) {
    let Some(file) = of_known_version(io, path, verified).await else { return };
    if let Err(error) = open_copy(&file) {
        verified.note(path, format!("list of all data folders: {error}"), Advice::NextStart);
    }
}

/// A copy and what it is a copy of.
async fn copy(io: &Io, path: &Path, original: &Path, verified: &mut Verified) {
    let Some(file) = of_known_version(io, path, verified).await else { return };
    let kept = match open_copy(&file) {
        Ok(kept) => kept,
        Err(error) => return verified.note(path, format!("copy of a file: {error}"), Advice::NextStart),
    };
    let found = match file_ops::read_whole(io, original, STATE_BYTES_MAX).await {
        Ok(found) => found,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return verified.note(original, format!("missing; its copy is {}", path.display()), Advice::PutBackCopy);
        }
        Err(error) => return verified.note_unreadable(original, &error),
    };
    verified.note_read(found.len() as u64);
    if let Some(at) = first_difference(kept, &found) {
        let what = format!("differs from its copy {}", path.display());
        verified.note_at(original, at as u64, what, Advice::PutBackCopy);
    }
}

/// As [`whole`], for a file that is not rebuilt if a newer release wrote it. That is a finding too.
pub(super) async fn of_known_version(io: &Io, path: &Path, verified: &mut Verified) -> Option<Vec<u8>> {
    let file = whole(io, path, STATE_BYTES_MAX, verified).await?;
    let checked = check_version(path, &file);
    checked.map_err(|error| verified.note(path, error.to_string(), Advice::RestoreFile)).ok().map(|()| file)
}

/// A whole small file; one that cannot be read is a finding.
pub(super) async fn whole(io: &Io, path: &Path, max: u64, verified: &mut Verified) -> Option<Vec<u8>> {
    match file_ops::read_whole(io, path, max).await {
        Ok(bytes) => {
            verified.note_read(bytes.len() as u64);
            Some(bytes)
        }
        Err(error) => {
            verified.note_unreadable(path, &error);
            None
        }
    }
}
