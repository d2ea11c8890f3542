//! The watches of one connection, and which event fires which. As in ZooKeeper they end with the connection; the client sets
//! them again on its next one.

use crate::limits::WATCH_BYTES;
use crate::tree::{Event, Tree, ancestors};
use std::collections::BTreeMap;

/// A kind of watch; each is a bit.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Watch {
    /// Fires once, when the znode is changed or deleted.
    Data = 1,
    /// Fires once, when the znode is created.
    Absence = 2,
    /// Fires once, when a child is created or deleted, or the znode is deleted.
    Children = 4,
    /// Fires for every event of the znode.
    Persistent = 8,
    /// Fires whenever the znode or a descendant is created, changed or deleted.
    Recursive = 16,
}

impl Watch {
    /// In the order of the lists of `SetWatches2`.
    pub(crate) const ALL: &[Self] = &[Self::Data, Self::Absence, Self::Children, Self::Persistent, Self::Recursive];

    /// What would have fired this watch since its client saw `seen_zxid`.
    pub(crate) fn missed(self, tree: &Tree, path: &str, seen_zxid: i64) -> Option<Event> {
        // If the client's zxid is ahead of this node's, its view is unknown, so treat everything as changed.
        let is_news = |zxid| zxid > seen_zxid || seen_zxid > tree.zxid();
        match (self, tree.znode(path)) {
            (Self::Data | Self::Children, None) => Some(Event::Deleted),
            (Self::Absence, Some(_)) => Some(Event::Created),
            (Self::Data, Some(znode)) if is_news(znode.modified.zxid) => Some(Event::DataChanged),
            (Self::Children, Some(znode)) if is_news(znode.children_zxid) => Some(Event::ChildrenChanged),
            _ => None,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Watches {
    /// The bits of each watched path; never 0.
    paths: BTreeMap<Box<str>, u8>,
    held_bytes: usize,
}

impl Watches {
    pub(crate) fn path_count(&self) -> usize {
        self.paths.len()
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    pub(crate) fn has(&self, path: &str, kinds: &[Watch]) -> bool {
        self.paths.get(path).is_some_and(|set| set & bits(kinds) != 0)
    }

    pub(crate) fn add(&mut self, path: &str, kind: Watch) {
        let set = self.paths.entry(path.into()).or_default();
        if *set == 0 {
            self.held_bytes += WATCH_BYTES + path.len();
        }
        *set |= kind as u8;
    }

    /// Returns whether there was such a watch.
    pub(crate) fn remove(&mut self, path: &str, kinds: &[Watch]) -> bool {
        let Some(set) = self.paths.get_mut(path).filter(|set| **set & bits(kinds) != 0) else { return false };
        *set &= !bits(kinds);
        if *set == 0 {
            self.paths.remove(path);
            self.held_bytes -= WATCH_BYTES + path.len();
        }
        true
    }

    /// Returns whether to notify the client of the event, and removes the one-time watches that fired.
    pub(crate) fn fire(&mut self, path: &str, event: Event) -> bool {
        let once: &[Watch] = match event {
            Event::Created => &[Watch::Absence],
            Event::Deleted => &[Watch::Data, Watch::Children],
            Event::DataChanged => &[Watch::Data],
            Event::ChildrenChanged => &[Watch::Children],
        };
        self.remove(path, once)
            || self.has(path, &[Watch::Persistent])
            || (event != Event::ChildrenChanged
                && ancestors(path).chain([path]).any(|at| self.has(at, &[Watch::Recursive])))
    }
}

fn bits(kinds: &[Watch]) -> u8 {
    kinds.iter().fold(0, |set, kind| set | *kind as u8)
}
