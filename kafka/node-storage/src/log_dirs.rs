//! Opens the directories of `log.dirs` at startup, and compares them with those of the last start. An unusable
//! directory takes only its own partitions offline. One that is no longer listed, or is unexpectedly empty, fails
//! startup, because empty logs would replace those that it held. The engine manages their contents.
//!
//! Each directory has `.ringlog/log-dirs`, which is updated at startup. It holds this text in a checksummed envelope:
//!
//! ```text
//! version=1
//! metadata=1i5-fIHAHEhVdUBZhQdmGQ
//! 1i5-fIHAHEhVdUBZhQdmGQ=/data/a
//! WK8gX3hVQzSXx1rNPFnwXg=/data/b
//! ```

use crate::data_dir::{DataDir, DataDirError};
use crate::identity::{self, IdentityError};
use crate::member::is_member;
use broker::log_dirs::LogDir;
use engine::log::{open_copy, seal_copy};
use protocol::btree::CollectBTree;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The list of all log directories, stored in each of them.
const RECORD: &str = ".ringlog/log-dirs";
/// Only the log directory with the metadata log has this path.
const METADATA: &str = crate::metadata_log::released::HOME;

/// One directory of `log.dirs`.
#[derive(Debug)]
pub struct Place {
    /// Absolute, as the configuration has it.
    pub configured: PathBuf,
    /// The open directory, or why it cannot be used.
    pub state: Result<DataDir, DataDirError>,
}

/// Why the log directories cannot be used together.
#[derive(Debug, thiserror::Error)]
pub enum LogDirsError {
    /// A log directory has an error that prevents startup.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// A `meta.properties` file is unreadable or invalid.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// A file system operation failed.
    #[error("{path}: {error}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        error: io::Error,
    },
    /// A log directory that may hold data is no longer in `log.dirs`.
    #[error(
        "log.dirs does not list {path} (directory.id {id}) any more, which {why}. If it is metadata.log.dir, check \
         that its disk is mounted. Otherwise list it again, and move its partitions to other directories first \
         (kafka-reassign-partitions.sh); to abandon its data, remove the file {record}, and the same one in every \
         other directory of log.dirs"
    )]
    Missing {
        /// Its last known path.
        path: String,
        /// Its `directory.id`.
        id: String,
        /// Why it is still needed.
        why: &'static str,
        /// A `log-dirs` file that lists it.
        record: PathBuf,
    },
    /// A log directory has a different `directory.id` than at the last start, or none.
    #[error(
        "{path} had directory.id {expected} at the last start and {found} now. Is its disk mounted? To start over \
         with an empty directory there, and abandon the old data, remove the file {record}, and the same one in \
         every other directory of log.dirs"
    )]
    Replaced {
        /// The log directory.
        path: String,
        /// The id that was expected.
        expected: String,
        /// A description of the id that it has now.
        found: String,
        /// A `log-dirs` file that lists it.
        record: PathBuf,
    },
    /// Two log directories have the same `directory.id`.
    #[error(
        "{first} and {second} have the same directory.id {id}: one is a copy of the other. Take the copy out of log.dirs"
    )]
    Twice {
        /// The first directory.
        first: PathBuf,
        /// The second directory.
        second: PathBuf,
        /// The id of both.
        id: String,
    },
    /// Two log directories each hold a metadata log.
    #[error(
        "{first} and {second} both hold the metadata of a cluster ({METADATA}): these directories were used by \
         separate brokers. Use them separately again, or take one out of log.dirs"
    )]
    TwoClusters {
        /// The first directory.
        first: PathBuf,
        /// The second directory.
        second: PathBuf,
    },
}

/// The log directories, in the order of `log.dirs`, and which of them has the metadata log.
#[derive(Debug)]
pub struct Places {
    places: Vec<Place>,
    home: usize,
    /// The paths of the offline directories by directory id, as stored by earlier starts.
    known: BTreeMap<String, String>,
}

/// The merged contents of the `log-dirs` files.
#[derive(Debug, Default)]
struct Known {
    /// By directory id: its path, and a `log-dirs` file that lists it.
    dirs: BTreeMap<String, (String, PathBuf)>,
    metadata: Option<String>,
}

impl Places {
    /// Opens and locks the usable directories, and compares them with those of the last start.
    pub fn open(configured: &[PathBuf]) -> Result<Places, LogDirsError> {
        configured.iter().try_for_each(|path| crate::versions::check(path))?;

        let mut places = Vec::new();
        for path in configured {
            let state = match DataDir::open(path) {
                // These are operator errors or transient conditions, not disk failures.
                Err(
                    error @ (DataDirError::InUse { .. }
                    | DataDirError::Unfinished { .. }
                    | DataDirError::Incomplete { .. }),
                ) => return Err(error.into()),
                state => state,
            };
            // Normalize the path as Kafka reports it: absolute, without a trailing slash, symlinks not resolved.
            let configured = std::path::absolute(path).unwrap_or_else(|_| path.clone());
            let configured = configured.components().collect();
            places.push(Place { configured, state });
        }
        let known = read_records(&places)?;
        let ids = ids_of(&places)?;
        known.check(&places, &ids)?;
        let home = home_of(&places, &known, &ids)?;
        if places[home].state.is_err() {
            return Err(DataDirError::from(places.swap_remove(home).state).into());
        }
        for place in &places {
            if let Err(error) = &place.state {
                tracing::error!(
                    "{error}. Its partitions are offline until the directory is fixed and the broker restarted"
                );
            }
        }
        // Offline directories keep their stored entries.
        let offline = |path: &str| places.iter().any(|p| p.state.is_err() && p.configured == Path::new(path));
        let known = known.dirs.iter().filter(|(_, (path, _))| offline(path));
        let known = known.map(|(id, (path, _))| (id.clone(), path.clone())).collect_map();
        Ok(Places { places, home, known })
    }

    /// The usable directories, starting with the one that has the metadata log.
    pub fn usable(&self) -> Vec<&DataDir> {
        let others = self.places.iter().enumerate().filter(|(at, _)| *at != self.home).map(|(_, place)| place);
        std::iter::once(&self.places[self.home]).chain(others).filter_map(|place| place.state.as_ref().ok()).collect()
    }

    /// All log directories, as they are reported to clients.
    pub fn log_dirs(&self) -> Vec<LogDir> {
        let dir =
            |place: &Place| LogDir { path: place.configured.display().to_string(), is_offline: place.state.is_err() };
        self.places.iter().map(dir).collect()
    }

    /// The canonical path of each directory, or the configured path if it is offline.
    pub fn paths(&self) -> Vec<PathBuf> {
        let path = |place: &Place| place.state.as_ref().map_or(&place.configured, |dir| &dir.path).clone();
        self.places.iter().map(path).collect()
    }

    /// Keeps newly created directories, which are otherwise cleaned up on drop.
    pub fn keep(&self) {
        self.usable().iter().for_each(|dir| dir.keep());
    }

    /// Stores the list of all log directories in each usable one. Call it once each has a `directory.id`.
    pub fn remember(&self) -> Result<(), LogDirsError> {
        let ids = ids_of(&self.places)?;
        let mut known = self.known.clone();
        for (place, id) in self.places.iter().zip(&ids) {
            known.extend(id.clone().map(|id| (id, place.configured.display().to_string())));
        }
        let metadata = ids[self.home].clone().unwrap_or_default();
        let lines = known.iter().map(|(id, path)| format!("{id}={path}\n"));
        let text = format!("version=1\nmetadata={metadata}\n{}", lines.collect::<String>());
        let file = seal_copy(text.as_bytes());
        for dir in self.usable() {
            let path = dir.path.join(RECORD);
            if fs::read(&path).is_ok_and(|old| old == file) {
                continue;
            }
            identity::replace(&path, &file).map_err(|error| LogDirsError::Io { path, error })?;
        }
        Ok(())
    }
}

impl From<Result<DataDir, DataDirError>> for DataDirError {
    fn from(state: Result<DataDir, DataDirError>) -> DataDirError {
        match state {
            Err(error) => error,
            Ok(_) => unreachable!("asked of folders that cannot be used"),
        }
    }
}

/// The `directory.id` of each directory, or `None` if it is offline or has none. Fails on a duplicate.
fn ids_of(places: &[Place]) -> Result<Vec<Option<String>>, LogDirsError> {
    let mut ids: Vec<Option<String>> = Vec::new();
    for place in places {
        let id = place.state.as_ref().ok().map(|dir| identity::directory_id(&dir.path)).transpose()?.flatten();
        if let Some(id) = &id
            && let Some(first) = ids.iter().position(|other| other.as_ref() == Some(id))
        {
            let (first, second) = (places[first].configured.clone(), place.configured.clone());
            return Err(LogDirsError::Twice { first, second, id: id.clone() });
        }
        ids.push(id);
    }
    Ok(ids)
}

fn read_records(places: &[Place]) -> Result<Known, LogDirsError> {
    let mut known = Known::default();
    for dir in places.iter().filter_map(|place| place.state.as_ref().ok()) {
        let record = dir.path.join(RECORD);
        let file = match fs::read(&record) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(LogDirsError::Io { path: record, error }),
        };
        let text = match open_copy(&file) {
            Ok(text) => String::from_utf8_lossy(text),
            Err(error) => {
                // The other directories have the same list, and this start rewrites it.
                tracing::error!(
                    "{}: the stored list of log directories is corrupt and ignored: {error}",
                    record.display()
                );
                continue;
            }
        };
        for (key, value) in text.lines().filter_map(|line| line.split_once('=')) {
            match key {
                "version" => {}
                "metadata" => known.metadata = Some(value.to_owned()),
                id => {
                    known.dirs.insert(id.to_owned(), (value.to_owned(), record.clone()));
                }
            }
        }
    }
    Ok(known)
}

/// Returns the broker's other log directories, according to the list stored in `data`.
pub fn remembered(data: &Path) -> Vec<PathBuf> {
    let text = fs::read(data.join(RECORD)).ok();
    let text = text.as_deref().and_then(|file| open_copy(file).ok()).map(String::from_utf8_lossy).unwrap_or_default();

    // A backup has the id of its original, at another path.
    let own_id = identity::directory_id(data).ok().flatten().unwrap_or_default();
    let is_other = |key: &str| !["version", "metadata", &own_id].contains(&key);
    let lines = text.lines().filter_map(|line| line.split_once('=')).filter(|(key, _)| is_other(key));
    lines.map(|(_, path)| PathBuf::from(path)).filter(|path| path != data).collect()
}

impl Known {
    fn check(&self, places: &[Place], ids: &[Option<String>]) -> Result<(), LogDirsError> {
        for (id, (path, record)) in &self.dirs {
            if ids.iter().any(|here| here.as_ref() == Some(id)) {
                continue;
            }
            let at = places.iter().position(|place| place.configured == Path::new(path));
            match at.map(|at| (places[at].state.is_ok(), &ids[at])) {
                // The directory is offline, so assume that it is unchanged.
                Some((false, _)) => {}
                Some((true, found)) => {
                    let found = found.as_ref().map_or("has none".to_owned(), |id| format!("has {id}"));
                    let (path, expected, record) = (path.clone(), id.clone(), record.clone());
                    return Err(LogDirsError::Replaced { path, expected, found, record });
                }
                None => self.check_removed(id, path, record)?,
            }
        }
        Ok(())
    }

    /// A directory may be removed from `log.dirs` only if it holds neither partitions nor the metadata log.
    fn check_removed(&self, id: &String, path: &str, record: &Path) -> Result<(), LogDirsError> {
        let why = match identity::directory_id(Path::new(path)) {
            _ if self.metadata.as_ref() == Some(id) => "holds the cluster's metadata",
            Ok(Some(there)) if there == *id => match holds_partitions(Path::new(path)) {
                Ok(false) => {
                    tracing::info!("{path} was removed from log.dirs; it holds no partitions");
                    return Ok(());
                }
                Ok(true) => "holds partitions",
                Err(_) => "may hold partitions: it cannot be listed",
            },
            _ => "may hold partitions: it cannot be accessed",
        };
        Err(LogDirsError::Missing { path: path.to_owned(), id: id.clone(), why, record: record.to_owned() })
    }
}

fn holds_partitions(dir: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(dir)? {
        if engine::log::is_partition_dir(&entry?.file_name().to_string_lossy()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The index of the directory that has, or will have, the metadata log.
fn home_of(places: &[Place], known: &Known, ids: &[Option<String>]) -> Result<usize, LogDirsError> {
    let has =
        |place: &Place| place.state.as_ref().is_ok_and(|dir| dir.path.join(METADATA).is_dir() || is_member(&dir.path));
    let homes: Vec<usize> = (0..places.len()).filter(|at| has(&places[*at])).collect();
    if let [first, second, ..] = homes[..] {
        let (first, second) = (places[first].configured.clone(), places[second].configured.clone());
        return Err(LogDirsError::TwoClusters { first, second });
    }
    let named = known.metadata.as_ref().and_then(|id| {
        let (path, _) = known.dirs.get(id)?;
        let there = ids.iter().position(|here| here.as_ref() == Some(id));
        there.or_else(|| places.iter().position(|place| place.configured == Path::new(path)))
    });
    Ok(homes.first().copied().or(named).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the startup steps on these directories, and returns which are offline.
    fn start(dirs: &[&Path]) -> Result<Vec<bool>, String> {
        let configured: Vec<PathBuf> = dirs.iter().map(|dir| (*dir).to_owned()).collect();
        let places = Places::open(&configured).map_err(|error| error.to_string())?;
        let usable: Vec<PathBuf> = places.usable().iter().map(|dir| dir.path.clone()).collect();
        identity::establish(&usable, None).map_err(|error| error.to_string())?;
        places.remember().map_err(|error| error.to_string())?;
        places.keep();
        fs::create_dir_all(usable[0].join(METADATA)).map_err(|error| error.to_string())?;
        Ok(places.log_dirs().iter().map(|dir| dir.is_offline).collect())
    }

    /// Paths in a temporary directory, which do not exist yet.
    fn paths<const N: usize>(names: [&str; N]) -> (tempfile::TempDir, [PathBuf; N]) {
        let temp = tempfile::tempdir().expect("a temporary directory");
        let root = fs::canonicalize(temp.path()).expect("it exists");
        (temp, names.map(|name| root.join(name)))
    }

    /// Two log directories after their first start, and an unused path.
    fn started() -> (tempfile::TempDir, [PathBuf; 3]) {
        let (temp, dirs) = paths(["a", "b", "elsewhere"]);
        start(&[&dirs[0], &dirs[1]]).expect("a first start");
        (temp, dirs)
    }

    #[test]
    fn the_order_of_the_list_does_not_matter() {
        let (_temp, [a, b, _]) = started();
        let places = Places::open(&[b.clone(), a.clone()]).expect("the same two");
        assert_eq!(places.usable()[0].path, a, "the metadata stay where they are");
        assert_eq!(places.paths(), [b, a]);
    }

    #[test]
    fn one_that_is_listed_no_more_is_missed_unless_it_is_empty() {
        let (_temp, [a, b, _]) = started();
        let error = start(&[&b]).expect_err("the metadata are in a");
        assert!(error.contains(&a.display().to_string()) && error.contains("metadata"), "{error}");
        fs::create_dir(b.join("t-0")).expect("writable");
        let error = start(&[&a]).expect_err("t-0 is in b");
        assert!(error.contains(&b.display().to_string()) && error.contains("holds partitions"), "{error}");
        fs::remove_dir(b.join("t-0")).expect("it is there");
        start(&[&a]).expect("b is empty");
        start(&[&a, &b]).expect("b may come back");
    }

    #[test]
    fn one_that_is_empty_all_of_a_sudden_is_not_served() {
        let (_temp, [a, b, elsewhere]) = started();
        fs::rename(&b, &elsewhere).expect("as unmounting does");
        let error = start(&[&a, &b]).expect_err("b is another directory");
        assert!(error.contains("Is its disk mounted") && error.contains("has none"), "{error}");
        assert!(!b.join("meta.properties").exists(), "nothing was made of it");
        fs::remove_file(a.join(RECORD)).expect("what the error says");
        start(&[&a, &b]).expect("given up");
    }

    #[test]
    fn one_that_cannot_be_used_is_offline_and_remembered() {
        let (_temp, [a, b, elsewhere]) = started();
        fs::rename(&b, &elsewhere).expect("it is there");
        fs::write(&b, "no folder").expect("writable");
        assert_eq!(start(&[&a, &b]), Ok(vec![false, true]));
        assert_eq!(start(&[&a, &b]), Ok(vec![false, true]), "again");
        fs::remove_file(&b).expect("it is there");
        let error = start(&[&a, &b]).expect_err("not yet the old one");
        assert!(error.contains("had directory.id"), "{error}");
        assert!(!b.exists(), "the check has left nothing");
        fs::rename(&elsewhere, &b).expect("repaired");
        assert_eq!(start(&[&a, &b]), Ok(vec![false, false]));
    }

    #[test]
    fn the_metadata_cannot_be_done_without() {
        let (_temp, [a, b, elsewhere]) = started();
        fs::rename(&a, &elsewhere).expect("it is there");
        fs::write(&a, "no folder").expect("writable");
        let error = start(&[&b, &a]).expect_err("the metadata are in a");
        assert!(error.contains(&a.display().to_string()), "{error}");
    }

    #[test]
    fn copied_and_foreign_directories_are_refused() {
        let (_temp, [a, b, c]) = paths(["a", "b", "c"]);
        start(&[&a]).expect("one cluster");
        start(&[&b]).expect("another");
        let error = start(&[&a, &b]).expect_err("two clusters");
        assert!(error.contains("used by separate brokers"), "{error}");
        fs::remove_dir_all(b.join(METADATA)).expect("it is there");
        let error = start(&[&a, &b]).expect_err("another cluster.id");
        assert!(error.contains("cluster.id"), "{error}");
        fs::create_dir(&c).expect("writable");
        fs::copy(a.join("meta.properties"), c.join("meta.properties")).expect("it is there");
        let error = start(&[&a, &c]).expect_err("a copy");
        assert!(error.contains("same directory.id"), "{error}");
    }
}
