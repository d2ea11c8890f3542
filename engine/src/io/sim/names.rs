//! The directories of the simulated disk: their current entries, their durable entries, and the changes in between.
//!
//! A change is durable once its directory is synced. The sync includes earlier changes to the same names, so that no
//! removed name reappears. A crash keeps a prefix of the other changes, often an empty one, as a file system journal
//! would.

use super::errno;
use super::rng::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Component, Path, PathBuf};

/// The inode number of a file or directory.
pub(super) type NodeId = u64;

/// The root directory.
pub(super) const ROOT: NodeId = 0;

/// NAME_MAX, as on real file systems.
const NAME_BYTES_MAX: usize = 255;

/// The most symbolic links that a lookup follows.
const LINKS_MAX: u32 = 8;

type Key = (NodeId, String);

#[derive(Default)]
struct Dir {
    now: BTreeMap<String, NodeId>,
    durable: BTreeMap<String, NodeId>,
}

/// One atomic change: the entry `take` is removed, and `put` is added.
struct Change {
    seq: u64,
    take: Option<Key>,
    put: Option<(Key, NodeId)>,
}

impl Change {
    fn keys(&self) -> impl Iterator<Item = &Key> {
        self.take.iter().chain(self.put.iter().map(|(key, _)| key))
    }
}

/// All directories, and their unsynced changes.
pub(super) struct Names {
    dirs: BTreeMap<NodeId, Dir>,
    /// Symbolic links and their targets. Only fixtures create them.
    links: BTreeMap<NodeId, PathBuf>,
    pending: Vec<Change>,
    last_seq: u64,
}

fn parts(path: &Path) -> Vec<String> {
    let named = path.components().filter(|part| matches!(part, Component::Normal(_)));
    named.map(|part| part.as_os_str().to_string_lossy().into_owned()).collect()
}

impl Names {
    pub(super) fn new() -> Names {
        let dirs = BTreeMap::from([(ROOT, Dir::default())]);
        Names { dirs, links: BTreeMap::new(), pending: Vec::new(), last_seq: 0 }
    }

    /// The node at `path`, links followed; ENOENT or ENOTDIR as the kernel would say.
    pub(super) fn find(&self, path: &Path) -> io::Result<NodeId> {
        self.find_through(path, LINKS_MAX)
    }

    fn find_through(&self, path: &Path, links: u32) -> io::Result<NodeId> {
        parts(path).iter().try_fold(ROOT, |at, name| {
            let dir = self.dirs.get(&at).ok_or_else(|| errno(libc::ENOTDIR))?;
            let node = dir.now.get(name).copied().ok_or_else(|| errno(libc::ENOENT))?;
            match self.links.get(&node) {
                None => Ok(node),
                Some(_) if links == 0 => Err(errno(libc::ELOOP)),
                Some(to) => self.find_through(to, links - 1),
            }
        })
    }

    /// The target of the symbolic link that `path` passes through, if any. Each target counts as its own file system.
    pub(super) fn device(&self, path: &Path) -> Option<&PathBuf> {
        let dirs = path.ancestors().skip(1).filter_map(|dir| self.get(&self.parent(dir).ok()?));
        dirs.filter_map(|node| self.links.get(&node)).next()
    }

    pub(super) fn is_link(&self, node: NodeId) -> bool {
        self.links.contains_key(&node)
    }

    /// Adds a symbolic link to an existing directory.
    pub(super) fn add_link(&mut self, key: Key, node: NodeId, to: PathBuf) {
        self.links.insert(node, to);
        self.put(key, node);
    }

    /// The parent directory of `path`, and its file name.
    pub(super) fn parent(&self, path: &Path) -> io::Result<Key> {
        let mut parts = parts(path);
        let name = parts.pop().ok_or_else(|| errno(libc::EEXIST))?;
        if name.len() > NAME_BYTES_MAX {
            return Err(errno(libc::ENAMETOOLONG));
        }
        let dir = self.find(Path::new(&parts.join("/")))?;
        if self.is_dir(dir) { Ok((dir, name)) } else { Err(errno(libc::ENOTDIR)) }
    }

    pub(super) fn is_dir(&self, node: NodeId) -> bool {
        self.dirs.contains_key(&node)
    }

    pub(super) fn get(&self, (dir, name): &Key) -> Option<NodeId> {
        self.dirs.get(dir)?.now.get(name).copied()
    }

    /// Names in `path`, sorted.
    pub(super) fn list(&self, path: &Path) -> io::Result<Vec<(String, NodeId)>> {
        let node = self.find(path)?;
        let dir = self.dirs.get(&node).ok_or_else(|| errno(libc::ENOTDIR))?;
        Ok(dir.now.iter().map(|(name, node)| (name.clone(), *node)).collect())
    }

    pub(super) fn add_dir(&mut self, key: Key, node: NodeId) {
        self.dirs.insert(node, Dir::default());
        self.put(key, node);
    }

    pub(super) fn put(&mut self, key: Key, node: NodeId) {
        self.change(None, Some((key, node)));
    }

    pub(super) fn take(&mut self, key: Key) {
        self.change(Some(key), None);
    }

    pub(super) fn rename(&mut self, from: Key, to: Key, node: NodeId) {
        self.change(Some(from), Some((to, node)));
    }

    pub(super) fn is_empty_dir(&self, node: NodeId) -> bool {
        self.dirs.get(&node).is_some_and(|dir| dir.now.is_empty())
    }

    fn change(&mut self, take: Option<Key>, put: Option<(Key, NodeId)>) {
        self.last_seq += 1;
        let change = Change { seq: self.last_seq, take, put };
        apply(&mut self.dirs, &change, |dir| &mut dir.now);
        self.pending.push(change);
    }

    /// The sequence number up to which a sync submitted now covers changes.
    pub(super) fn last_seq(&self) -> u64 {
        self.last_seq
    }

    /// Makes the changes in `dir` up to `upto_seq` durable.
    pub(super) fn sync(&mut self, dir: NodeId, upto_seq: u64) {
        let mut keys: BTreeSet<Key> = BTreeSet::new();
        let mut covered: BTreeSet<u64> = BTreeSet::new();
        for change in self.pending.iter().rev().filter(|change| change.seq <= upto_seq) {
            if change.keys().any(|key| key.0 == dir || keys.contains(key)) {
                keys.extend(change.keys().cloned());
                covered.insert(change.seq);
            }
        }
        let (done, rest) = std::mem::take(&mut self.pending).into_iter().partition(|c| covered.contains(&c.seq));
        self.pending = rest;
        self.commit(done);
    }

    /// Makes everything durable, for fixtures.
    pub(super) fn sync_all(&mut self) {
        let all = std::mem::take(&mut self.pending);
        self.commit(all);
    }

    fn commit(&mut self, changes: Vec<Change>) {
        for change in &changes {
            apply(&mut self.dirs, change, |dir| &mut dir.durable);
        }
    }

    /// Every node that has a name now.
    pub(super) fn named(&self) -> BTreeSet<NodeId> {
        self.dirs.values().flat_map(|dir| dir.now.values()).copied().collect()
    }

    /// Every node that has a name, will have one after a crash, or may have one.
    pub(super) fn reachable(&self) -> BTreeSet<NodeId> {
        let dirs = self.dirs.values();
        let named = dirs.flat_map(|dir| dir.now.values().chain(dir.durable.values())).copied();
        named.chain(self.pending.iter().filter_map(|change| change.put.as_ref().map(|put| put.1))).collect()
    }

    /// Changes that no sync has covered.
    pub(super) fn pending_count(&self) -> usize {
        self.pending.len()
    }

    /// Every path below the root after a crash that keeps the first `kept` pending changes.
    pub(super) fn after(&self, kept: usize) -> BTreeMap<PathBuf, NodeId> {
        let mut dirs: BTreeMap<NodeId, Dir> = BTreeMap::new();
        for (node, dir) in &self.dirs {
            dirs.insert(*node, Dir { now: dir.durable.clone(), durable: BTreeMap::new() });
        }
        self.pending[..kept].iter().for_each(|change| apply(&mut dirs, change, |dir| &mut dir.now));
        let mut paths = BTreeMap::new();
        let mut queue = vec![(PathBuf::from("/"), ROOT)];
        while let Some((path, node)) = queue.pop() {
            for (name, child) in dirs.get(&node).iter().flat_map(|dir| &dir.now) {
                paths.insert(path.join(name), *child);
                queue.push((path.join(name), *child));
            }
        }
        paths
    }

    /// Simulates a power failure: keeps the durable entries and a prefix of the changes. Returns the nodes that still
    /// have a name.
    pub(super) fn crash(&mut self, rng: &mut Rng) -> BTreeSet<NodeId> {
        let mut pending = std::mem::take(&mut self.pending);
        let kept = if rng.coin() { 0 } else { rng.below(pending.len() as u64 + 1) as usize };
        pending.truncate(kept);
        self.commit(pending);

        let mut reached = BTreeSet::from([ROOT]);
        let mut queue = vec![ROOT];
        while let Some(dir) = queue.pop().and_then(|node| self.dirs.get_mut(&node)) {
            dir.now.clone_from(&dir.durable);
            for node in dir.now.values() {
                if reached.insert(*node) {
                    queue.push(*node);
                }
            }
            // Skip files, up to the next directory in the queue.
            while queue.last().is_some_and(|node| !self.dirs.contains_key(node)) {
                queue.pop();
            }
        }

        self.dirs.retain(|node, _| reached.contains(node));
        self.links.retain(|node, _| reached.contains(node));
        reached
    }
}

fn apply(dirs: &mut BTreeMap<NodeId, Dir>, change: &Change, view: impl Fn(&mut Dir) -> &mut BTreeMap<String, NodeId>) {
    if let Some((dir, name)) = &change.take
        && let Some(dir) = dirs.get_mut(dir)
    {
        view(dir).remove(name);
    }
    if let Some(((dir, name), node)) = &change.put
        && let Some(dir) = dirs.get_mut(dir)
    {
        view(dir).insert(name.clone(), *node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(names: &Names, path: &str) -> Key {
        names.parent(Path::new(path)).expect("the directory exists")
    }

    fn names_after_crash(names: &mut Names) -> Vec<Vec<String>> {
        names.crash(&mut Rng::new(1));
        ["/", "/a", "/b"]
            .iter()
            .map(|path| names.list(Path::new(path)).map(|l| l.into_iter().map(|e| e.0).collect()).unwrap_or_default())
            .collect()
    }

    #[test]
    fn a_sync_includes_earlier_changes_to_the_same_name() {
        let mut names = Names::new();
        names.add_dir(key(&names, "/a"), 1);
        names.add_dir(key(&names, "/b"), 2);
        names.sync(ROOT, names.last_seq());
        names.put(key(&names, "/a/x"), 3);
        names.rename(key(&names, "/a/x"), key(&names, "/b/x"), 3);
        names.sync(2, names.last_seq());
        assert!(names.pending.is_empty(), "the creation of a/x went along with its rename");
        assert_eq!(names_after_crash(&mut names), [vec!["a", "b"], vec![], vec!["x"]]);
    }

    #[test]
    fn a_file_in_an_unsynced_directory_is_lost() {
        let is_lost = |seed| {
            let mut names = Names::new();
            names.add_dir(key(&names, "/a"), 1);
            names.put(key(&names, "/a/x"), 3);
            names.sync(1, names.last_seq());
            !names.crash(&mut Rng::new(seed)).contains(&3)
        };
        assert!((0..20).any(is_lost));
    }
}
