//! The location (`log.journal.dirs`) and format of the journals, which depend on the settings and the feature level.

use broker::config::Values;
use broker::internal::{EXTERNAL_JOURNALS_SINCE, JOURNALED_CREATION_SINCE};
use broker::metadata::MetadataImage;
use broker::metadata::features::RINGLOG_VERSION;
use engine::log::LogSet;
use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use std::collections::BTreeSet;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

const KEY: &str = "log.journal.dirs";

/// Parses `log.journal.dirs` into one journal directory for each of `count` log directories. The result is empty if the
/// setting is not set.
fn parse(statics: &Values, count: usize) -> Result<Vec<PathBuf>, String> {
    let words = statics.get(KEY).into_iter().flat_map(|list| list.split(',')).map(str::trim);
    let dirs = Vec::from_iter(words.filter(|word| !word.is_empty()).map(PathBuf::from));
    if let Some(relative) = dirs.iter().find(|dir| dir.is_relative()) {
        return Err(format!("{} is not an absolute path", relative.display()));
    }
    match dirs.len() {
        1 => Ok(vec![dirs[0].clone(); count]),
        len if len == 0 || len == count => Ok(dirs),
        len => Err(format!("it names {len} directories. Name one, or one for each of the {count} in log.dirs")),
    }
}

/// Returns the distinct directories, or why no journal could be created there. A missing one is not created, because
/// its volume may not be mounted.
pub(crate) fn check(statics: &Values, log_dirs: &[PathBuf]) -> io::Result<BTreeSet<PathBuf>> {
    let dirs = BTreeSet::from_iter(parse(statics, log_dirs.len()).map_err(io::Error::other)?);
    for dir in &dirs {
        let unusable = |why: &dyn std::fmt::Display| io::Error::other(format!("{}: {why}", dir.display()));
        let real = dir.canonicalize().map_err(|error| unusable(&format!("{error}. Mount its volume, or create it")))?;
        if log_dirs.iter().filter_map(|log_dir| log_dir.canonicalize().ok()).any(|log_dir| real.starts_with(log_dir)) {
            return Err(unusable(&"it is in a log directory. Name a directory on another device, or unset it"));
        }
        if !real.is_dir() {
            return Err(unusable(&"it is not a directory"));
        }
        let access = nix::unistd::AccessFlags::W_OK | nix::unistd::AccessFlags::X_OK;
        nix::unistd::access(&real, access).map_err(|error| unusable(&format!("{error}. Let this user write to it")))?;
        if statfs(&real).is_ok_and(|volume| volume.filesystem_type() == TMPFS_MAGIC) {
            tracing::warn!(
                "{KEY}: {} is in memory, so a reboot loses acknowledged records. Name a directory on a disk",
                dir.display()
            );
        }
    }
    Ok(dirs)
}

/// Sets, for the logs of all shards, how journals are created from now on. Returns false if `log.journal.dirs` is set,
/// but the feature level is too low for it.
pub(crate) fn apply(image: &MetadataImage, log_dirs: &[&Path], logs: &LogSet) -> bool {
    let settings = image.settings();
    let dirs = parse(&settings.statics, log_dirs.len()).unwrap_or_default();
    let level = image.features().get(RINGLOG_VERSION).copied().unwrap_or(0);
    logs.allow_journaled_creation(level >= JOURNALED_CREATION_SINCE);

    let is_allowed = level >= EXTERNAL_JOURNALS_SINCE;
    for (log_dir, dir) in log_dirs.iter().zip(&dirs) {
        // Several nodes, each with several log directories, may share one directory.
        let cluster = settings.cluster_id.as_deref().unwrap_or_default();
        let hash = protocol::crc::crc32c(&[cluster.as_bytes(), log_dir.as_os_str().as_bytes()].concat());
        logs.place_journal(log_dir, is_allowed.then(|| dir.join(format!("node{}-{hash:08x}-", settings.node_id))));
    }
    is_allowed || dirs.is_empty()
}

pub(crate) fn warn_feature_level_too_low() {
    tracing::warn!(
        "{KEY} has no effect yet, because older releases cannot use such a journal. Run `ringlog kafka-features --bootstrap-server \
         HOST:PORT upgrade --feature {RINGLOG_VERSION}={EXTERNAL_JOURNALS_SINCE}`, and restart this node if it has a journal by then"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_directory_serves_all_log_directories_or_each_has_its_own() {
        let parsed = |value: &str| parse(&Values::from([(KEY.to_owned(), value.to_owned())]), 2);
        assert_eq!(parsed(" "), Ok(Vec::new()));
        assert_eq!(parsed("/j"), Ok(vec!["/j".into(), "/j".into()]));
        assert_eq!(parsed("/j, /k"), Ok(vec!["/j".into(), "/k".into()]));
        assert!(parsed("/j,/k,/l").is_err_and(|error| error.contains("3 directories")));
        assert!(parsed("j").is_err_and(|error| error.contains("absolute")));
    }
}
