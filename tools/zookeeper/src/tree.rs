//! The znode tree, with ZooKeeper's `Stat` counters and the watch events that each change triggers. `layout` defines
//! which znodes a cluster has.
//!
//! The zxid is the metadata log offset. Znode times and versions are local to the node and reset on restart, so a watch
//! may fire spuriously after a reconnect.

use crate::wire::Writer;
use std::collections::BTreeMap;

/// What happens to a znode: ZooKeeper's `EventType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Created = 1,
    Deleted = 2,
    DataChanged = 3,
    ChildrenChanged = 4,
}

/// When this node learned of a change.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stamp {
    pub(crate) zxid: i64,
    pub(crate) unix_ms: i64,
}

#[derive(Debug, Default)]
pub(crate) struct Znode {
    pub(crate) data: Option<Box<str>>,
    created: Stamp,
    pub(crate) modified: Stamp,
    version: i32,
    /// The session of an ephemeral znode, else 0.
    owner: i64,
    pub(crate) children_zxid: i64,
    children_version: i32,
    pub(crate) child_count: usize,
    /// Cached, so that a small response never requires a tree traversal.
    pub(crate) descendant_count: usize,
}

impl Znode {
    /// Appends ZooKeeper's `Stat`.
    pub(crate) fn stat(&self, w: Writer) -> Writer {
        let acl_version = 0;
        let w =
            w.long(self.created.zxid).long(self.modified.zxid).long(self.created.unix_ms).long(self.modified.unix_ms);
        let w = w.int(self.version).int(self.children_version).int(acl_version).long(self.owner);
        w.count(self.size()).count(self.child_count).long(self.children_zxid)
    }

    fn size(&self) -> usize {
        self.data.as_deref().map_or(0, str::len)
    }
}

/// A change is [`begin`](Self::begin), any puts and removals, then [`finish`](Self::finish).
#[derive(Debug, Default)]
pub(crate) struct Tree {
    /// Keyed by depth and path, so that siblings are adjacent. Every znode's parent is present.
    znodes: BTreeMap<(usize, Box<str>), Znode>,
    /// The total size of all paths and data, in bytes.
    size: usize,
    zxid: i64,
    stamp: Stamp,
    events: Vec<(String, Event)>,
}

impl Tree {
    pub(crate) fn zxid(&self) -> i64 {
        self.zxid
    }

    pub(crate) fn count(&self) -> usize {
        self.znodes.len()
    }

    pub(crate) fn size(&self) -> usize {
        self.size
    }

    pub(crate) fn znode(&self, path: &str) -> Option<&Znode> {
        self.znodes.get(&key(path))
    }

    /// The names of the children.
    pub(crate) fn children(&self, path: &str) -> impl Iterator<Item = &str> {
        let (depth, prefix) = (key(path).0 + 1, format!("{}/", path.trim_end_matches('/')));
        let from = self.znodes.range((depth, prefix.as_str().into())..);
        from.map_while(move |((at, child), _)| child.strip_prefix(&prefix).filter(|_| *at == depth))
    }

    pub(crate) fn begin(&mut self, stamp: Stamp) {
        // The controller can change without a metadata record. Advance the zxid so that clients still see a change.
        self.stamp = Stamp { zxid: stamp.zxid.max(self.zxid + 1), ..stamp };
        self.zxid = stamp.zxid;
    }

    /// Sets a znode's data, creating the znode and its ancestors if they are missing.
    pub(crate) fn put(&mut self, path: &str, data: Option<&str>) {
        match self.znodes.get_mut(&key(path)) {
            None => self.create(path, data, 0),
            Some(znode) if znode.data.as_deref() == data => {}
            Some(znode) => {
                self.size -= znode.size();
                znode.data = data.map(Into::into);
                self.size += znode.size();
                znode.modified = self.stamp;
                znode.version = znode.version.wrapping_add(1);
                self.events.push((path.to_owned(), Event::DataChanged));
            }
        }
    }

    /// Recreates an ephemeral znode, as a new session of its owner would.
    pub(crate) fn put_ephemeral(&mut self, path: &str, data: &str, owner: i64) {
        self.remove(path);
        self.create(path, Some(data), owner);
    }

    /// Removes a znode, if it exists, after its descendants.
    pub(crate) fn remove(&mut self, path: &str) {
        for child in self.children(path).map(|name| format!("{path}/{name}")).collect::<Vec<_>>() {
            self.remove(&child);
        }
        let Some(znode) = self.znodes.remove(&key(path)) else { return };
        self.size -= path.len() + znode.size();
        self.events.push((path.to_owned(), Event::Deleted));
        self.count_in_ancestors(path, -1);
    }

    /// The events of the change, in order.
    pub(crate) fn finish(&mut self) -> Vec<(String, Event)> {
        std::mem::take(&mut self.events)
    }

    fn create(&mut self, path: &str, data: Option<&str>, owner: i64) {
        if let Some(parent) = ancestors(path).next().filter(|parent| self.znode(parent).is_none()) {
            self.create(parent, None, 0);
        }
        let (data, now) = (data.map(Into::into), self.stamp);
        let znode = Znode { data, owner, created: now, modified: now, children_zxid: now.zxid, ..Znode::default() };
        self.size += path.len() + znode.size();
        self.znodes.insert(key(path), znode);
        self.events.push((path.to_owned(), Event::Created));
        self.count_in_ancestors(path, 1);
    }

    fn count_in_ancestors(&mut self, path: &str, step: isize) {
        for (index, ancestor) in ancestors(path).enumerate() {
            let Some(znode) = self.znodes.get_mut(&key(ancestor)) else { continue };
            znode.descendant_count = znode.descendant_count.saturating_add_signed(step);
            if index == 0 {
                znode.child_count = znode.child_count.saturating_add_signed(step);
                znode.children_zxid = self.stamp.zxid;
                znode.children_version = znode.children_version.wrapping_add(1);
                self.events.push((ancestor.to_owned(), Event::ChildrenChanged));
            }
        }
    }
}

/// For `/a/b/c`, yields `/a/b`, `/a` and `/`.
pub(crate) fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.rmatch_indices('/').map(|(position, _)| &path[..position.max(1)]).filter(move |ancestor| *ancestor != path)
}

fn key(path: &str) -> (usize, Box<str>) {
    (if path == "/" { 0 } else { path.matches('/').count() }, path.into())
}
