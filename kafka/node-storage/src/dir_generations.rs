//! Detects an old copy among the log directories of one node, without a controller.
//!
//! Each directory has `.ringlog/generations`, with its own generation and the last durable one of every other directory.
//! A directory that is behind what another one knows of it was restored from a copy. No crash has that effect, because a
//! generation is listed elsewhere only after its flush.
//!
//! ```text
//! in an envelope, for each directory:   DIRECTORY-ID=GENERATION\n
//! ```
//!
//! In a cluster the controller makes this comparison, with the generations in the probe files, and stops only the
//! affected partitions.
//!
//! Generations are recorded once a second. So a copy from the last two seconds before the node stopped is not
//! recognized, and neither is a consistent copy of all directories.

use crate::data_dir::KAFKA_WAS_HERE;
use crate::identity;
use engine::log::{open_copy, seal_copy};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

const FILE: &str = ".ringlog/generations";

/// The generations of a node's online log directories. Calling order: [`DirGenerations::read`],
/// [`DirGenerations::check`], and then [`DirGenerations::advance`] for as long as the node runs.
#[derive(Debug)]
pub struct DirGenerations {
    dirs: Vec<Dir>,
    /// By directory id. Entries of offline directories are kept in case they come back.
    durable: BTreeMap<String, u64>,
    /// The highest that was read or written.
    latest: u64,
}

#[derive(Debug)]
struct Dir {
    path: PathBuf,
    id: String,
    /// Its own generation at startup, if that is known.
    found: Option<u64>,
    /// This process has created its file, which can then be overwritten in place.
    has_file: bool,
}

impl DirGenerations {
    /// Reads the files of these log directories. Those without a `directory.id` take no part.
    pub fn read(paths: &[PathBuf]) -> DirGenerations {
        let mut all = DirGenerations { dirs: Vec::new(), durable: BTreeMap::new(), latest: 0 };
        for path in paths {
            let Ok(Some(id)) = identity::directory_id(path) else { continue };
            let mut entries = read_entries(path);

            // Its own entry may not have been flushed, so it is not durable.
            let found = entries.as_mut().map(|entries| entries.remove(&id).unwrap_or(0));
            for (other, generation) in entries.into_iter().flatten() {
                let durable = all.durable.entry(other).or_default();
                *durable = generation.max(*durable);
            }
            all.dirs.push(Dir { path: path.clone(), id, found, has_file: false });
        }

        let found = all.dirs.iter().filter_map(|dir| dir.found);
        all.latest = found.chain(all.durable.values().copied()).max().unwrap_or(0);
        all
    }

    /// Fails with the path of a directory that is an old copy, and with what the operator can do.
    pub fn check(&self) -> Result<(), (PathBuf, String)> {
        let is_outdated =
            |dir: &&Dir| dir.found.zip(self.durable.get(&dir.id)).is_some_and(|(found, durable)| found < *durable);
        let Some(outdated) = self.dirs.iter().find(is_outdated) else { return Ok(()) };

        let files = Vec::from_iter(self.dirs.iter().map(|dir| format!("'{}'", dir.path.join(FILE).display())));
        let text = format!(
            "this log directory is an older copy than the node's others, so it lacks what was written since. Put the \
             original back, or restore all directories from one backup. To give up the newer records and reuse their \
             offsets, run: rm -f {}",
            files.join(" ")
        );
        Err((outdated.path.clone(), text))
    }

    /// Whether there is a second directory to compare with.
    pub fn is_needed(&self) -> bool {
        self.dirs.len() > 1
    }

    /// Gives each directory a new generation, and blocks until that is flushed. A copy is recognized once two calls have
    /// followed it.
    ///
    /// Generations never fall, whatever `wall_ms` does. Following the clock keeps them rising after an operator has
    /// removed the files.
    pub fn advance(&mut self, wall_ms: u64) {
        if !self.is_needed() {
            return;
        }
        self.latest = self.latest.saturating_add(1).max(wall_ms);
        for dir in &mut self.dirs {
            let mut entries = self.durable.clone();
            entries.insert(dir.id.clone(), self.latest);
            match dir.write(&entries) {
                Ok(()) => self.durable = entries,
                // The disk watchdog reports a directory that cannot be written.
                Err(error) => tracing::debug!(dir = %dir.path.display(), %error, "its generation does not advance"),
            }
        }
    }
}

impl Dir {
    /// Later writes need no free space, and create nothing in the mount point of a volume that has gone.
    fn write(&mut self, entries: &BTreeMap<String, u64>) -> io::Result<()> {
        let text: String = entries.iter().map(|(id, generation)| format!("{id}={generation:020}\n")).collect();
        let (path, bytes) = (self.path.join(FILE), seal_copy(text.as_bytes()));
        if self.has_file {
            let mut file = File::options().write(true).open(&path)?;
            file.write_all(&bytes)?;
            return file.sync_data();
        }
        identity::replace(&path, &bytes)?;
        self.has_file = true;
        Ok(())
    }
}

/// `None` if they are unknown: the file is torn or unreadable, or an interrupted `hand-back` has removed it.
fn read_entries(dir: &Path) -> Option<BTreeMap<String, u64>> {
    let file = match fs::read(dir.join(FILE)) {
        Ok(file) => file,
        Err(error) => {
            let is_missing = error.kind() == io::ErrorKind::NotFound && !dir.join(KAFKA_WAS_HERE).exists();
            return is_missing.then(BTreeMap::new);
        }
    };

    let mut entries = BTreeMap::new();
    for line in std::str::from_utf8(open_copy(&file).ok()?).ok()?.lines() {
        let (id, generation) = line.split_once('=')?;
        entries.insert(id.to_owned(), generation.parse().ok()?);
    }
    Some(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn formatted() -> (tempfile::TempDir, Vec<PathBuf>) {
        let temp = tempfile::tempdir().unwrap();
        let dirs = Vec::from(["a", "b", "c"].map(|name| temp.path().join(name)));
        dirs.iter().for_each(|dir| fs::create_dir_all(dir.join(".ringlog")).unwrap());
        identity::establish(&dirs, None).unwrap();
        (temp, dirs)
    }

    /// A process whose clock stands still.
    fn run(dirs: &[PathBuf]) {
        let mut generations = DirGenerations::read(dirs);
        (0..2).for_each(|_| generations.advance(0));
    }

    fn outdated(dirs: &[PathBuf]) -> Option<PathBuf> {
        DirGenerations::read(dirs).check().err().map(|(path, _)| path)
    }

    #[test]
    fn an_old_or_missing_file_is_recognized_in_any_directory() {
        let (_temp, dirs) = formatted();
        assert_eq!(outdated(&dirs), None, "as earlier releases leave them");
        run(&dirs);
        for dir in &dirs {
            let old = fs::read(dir.join(FILE)).unwrap();
            run(&dirs);
            assert_eq!(outdated(&dirs), None);

            fs::write(dir.join(FILE), old).unwrap();
            assert_eq!(outdated(&dirs).as_ref(), Some(dir));
            fs::remove_file(dir.join(FILE)).unwrap();
            assert_eq!(outdated(&dirs).as_ref(), Some(dir));

            dirs.iter().filter(|other| *other != dir).for_each(|other| fs::remove_file(other.join(FILE)).unwrap());
            assert_eq!(outdated(&dirs), None, "given up");
            run(&dirs);
        }
    }

    #[test]
    fn a_directory_that_was_offline_is_still_compared() {
        let (_temp, dirs) = formatted();
        run(&dirs);
        let old = fs::read(dirs[2].join(FILE)).unwrap();
        run(&dirs);
        run(&dirs[..2]);
        assert_eq!(outdated(&dirs), None);

        fs::write(dirs[2].join(FILE), old).unwrap();
        assert_eq!(outdated(&dirs).as_ref(), Some(&dirs[2]));
    }

    #[test]
    fn no_lost_or_torn_write_looks_like_a_copy() {
        let (_temp, dirs) = formatted();
        run(&dirs);
        let (last, path) = (dirs.len() - 1, dirs[2].join(FILE));
        let flushed = fs::read(&path).unwrap();

        // A process is killed before the last directory's flush, and the power fails during the next one's first round.
        DirGenerations::read(&dirs).advance(0);
        let mut next = DirGenerations::read(&dirs);
        next.dirs.truncate(last);
        next.advance(0);
        fs::write(&path, &flushed).unwrap();
        assert_eq!(outdated(&dirs), None);

        fs::write(&path, &flushed[..flushed.len() / 2]).unwrap();
        assert_eq!(outdated(&dirs), None);
    }

    #[test]
    fn an_interrupted_hand_back_does_not_look_like_a_copy() {
        let (_temp, dirs) = formatted();
        run(&dirs);
        fs::write(dirs[1].join(KAFKA_WAS_HERE), "").unwrap();
        fs::remove_file(dirs[1].join(FILE)).unwrap();
        assert_eq!(outdated(&dirs), None);
    }
}
