//! Maps paths to inode numbers, and tracks the files that were opened. Numbers are never reused, so the kernel's stale
//! references to a removed file cannot reach a later one, and its `forget` is ignored.

use crate::file::{Backed, Room};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The inode number of the mounted directory.
pub(crate) const ROOT: u64 = 1;

/// Names and open files of one file system; paths are relative to its root.
pub(crate) struct Tree {
    /// Indexed by inode number, from [`ROOT`] on.
    paths: Vec<PathBuf>,
    numbers: HashMap<PathBuf, u64>,
    files: HashMap<u64, Arc<Backed>>,
    /// Handles of each file that the kernel holds.
    handles: HashMap<u64, u32>,
}

impl Tree {
    pub(crate) fn new() -> Tree {
        let (paths, numbers) = (vec![PathBuf::new()], HashMap::from([(PathBuf::new(), ROOT)]));
        Tree { paths, numbers, files: HashMap::new(), handles: HashMap::new() }
    }

    /// The inode number of an existing path.
    pub(crate) fn number(&mut self, path: &Path) -> u64 {
        if let Some(number) = self.numbers.get(path) {
            return *number;
        }
        let number = ROOT + self.paths.len() as u64;
        self.paths.push(path.to_owned());
        self.numbers.insert(path.to_owned(), number);
        number
    }

    /// An inode's last path, which is kept after it is unlinked.
    pub(crate) fn path(&self, number: u64) -> PathBuf {
        self.paths[(number - ROOT) as usize].clone()
    }

    fn has_name(&self, number: u64) -> bool {
        self.numbers.get(&self.path(number)) == Some(&number)
    }

    pub(crate) fn file(&self, number: u64) -> Option<Arc<Backed>> {
        self.files.get(&number).cloned()
    }

    pub(crate) fn files(&self) -> Vec<Arc<Backed>> {
        self.files.values().cloned().collect()
    }

    /// Counts a handle of a file, which `open` opens the first time.
    pub(crate) fn hold(&mut self, number: u64, open: impl FnOnce() -> io::Result<Backed>) -> io::Result<()> {
        if let Entry::Vacant(place) = self.files.entry(number) {
            place.insert(Arc::new(open()?));
        }
        *self.handles.entry(number).or_default() += 1;
        Ok(())
    }

    /// Releases a handle. The file stays open until it is also unlinked, because it tracks unsynced data.
    pub(crate) fn let_go(&mut self, number: u64) {
        let left = self.handles.remove(&number).unwrap_or_default().saturating_sub(1);
        if left > 0 {
            self.handles.insert(number, left);
        } else if !self.has_name(number) {
            self.files.remove(&number);
        }
    }

    /// Records that a path was unlinked.
    pub(crate) fn removed(&mut self, path: &Path) {
        if let Some(number) = self.numbers.remove(path)
            && !self.handles.contains_key(&number)
        {
            self.files.remove(&number);
        }
    }

    /// Records the rename of a path and everything below it.
    pub(crate) fn renamed(&mut self, from: &Path, to: &Path) {
        self.removed(to);
        let below: Vec<PathBuf> = self.numbers.keys().filter(|path| path.starts_with(from)).cloned().collect();
        for path in below {
            let rest = path.strip_prefix(from).unwrap_or(Path::new(""));
            let new = if rest.as_os_str().is_empty() { to.to_owned() } else { to.join(rest) };
            if let Some(number) = self.numbers.remove(&path) {
                self.paths[(number - ROOT) as usize].clone_from(&new);
                self.numbers.insert(new, number);
            }
        }
    }
}

/// Frees the space of a file that is about to be unlinked.
pub(crate) fn free_space_of(path: &Path, room: &Room) {
    if let Ok(metadata) = std::fs::symlink_metadata(path)
        && metadata.is_file()
    {
        room.give(metadata.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renamed_directory_keeps_its_inode_numbers() {
        let mut tree = Tree::new();
        let (dir, file) = (tree.number(Path::new("a")), tree.number(Path::new("a/x")));
        tree.renamed(Path::new("a"), Path::new("b"));
        assert_eq!((tree.number(Path::new("b")), tree.number(Path::new("b/x"))), (dir, file));
        assert_ne!(tree.number(Path::new("a")), dir);
    }

    #[test]
    fn a_recreated_file_gets_a_new_inode_number() {
        let mut tree = Tree::new();
        let old = tree.number(Path::new("x"));
        tree.removed(Path::new("x"));
        assert_ne!(tree.number(Path::new("x")), old);
        assert_eq!(tree.path(old), Path::new("x"), "rules still find an open file");
    }
}
