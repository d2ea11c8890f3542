//! Detects two processes that fetch the metadata log with the same node id. A controller-only node has no session that
//! would reveal them, as a broker's [does](super::duplicates).
//!
//! The process that was there first is the incumbent. When a second process appears, the leader remembers its log end
//! offset. If the incumbent later fetches past that offset, it is still running, so the second process is a duplicate.
//! If the incumbent stops fetching, the second process takes its place. There is one exception: a process with the
//! directory id and address that the voter set has for this node always wins against one without them.

use protocol::Uuid;
use protocol::duplicate::Duplicate;
use std::collections::BTreeMap;

/// The most node ids that are tracked at a time.
const NODES_MAX: usize = 4_096;

/// The processes that have fetched from the active controller, by node id.
#[derive(Debug, Default)]
pub(crate) struct FetchersByNodeId(BTreeMap<i32, Node>);

#[derive(Debug)]
struct Node {
    incumbent: Uuid,
    /// [`Fetch::is_voter`] of the incumbent's last fetch. It is true before the first.
    is_voter: bool,
    last_fetch_ms: u64,
    /// The newcomer, with the leader's log end offset at its first fetch.
    newcomer: Option<(Duplicate, i64)>,
}

/// One fetch.
#[derive(Debug)]
pub(crate) struct Fetch {
    /// The sender's node id, incarnation id and address, which are reported if it proves to be a duplicate.
    pub(crate) sender: Duplicate,
    /// The sender has the directory id and the address of the voter with its node id.
    pub(crate) is_voter: bool,
    /// The process that the metadata has under this node id.
    pub(crate) registered: Option<Uuid>,
    /// The sender's fetch offset, or 0 if its log diverges from the leader's.
    pub(crate) offset: i64,
    pub(crate) leader_end_offset: i64,
}

impl FetchersByNodeId {
    /// Returns the newcomer if this fetch proves it a duplicate. An incumbent counts as gone after `silence_ms`.
    pub(crate) fn handle_fetch(&mut self, fetch: Fetch, now_ms: u64, silence_ms: u64) -> Option<Duplicate> {
        let (id, process) = (fetch.sender.broker_id, fetch.sender.incarnation_id);
        if self.0.len() >= NODES_MAX && !self.0.contains_key(&id) {
            return None;
        }
        let incumbent = fetch.registered.unwrap_or(process);
        let node =
            self.0.entry(id).or_insert(Node { incumbent, is_voter: true, last_fetch_ms: now_ms, newcomer: None });

        if process == node.incumbent {
            node.last_fetch_ms = now_ms;
            if std::mem::replace(&mut node.is_voter, fetch.is_voter) && !fetch.is_voter {
                // The newcomer may be the voter, which its next fetch shows.
                node.newcomer = None;
            }
            return node.newcomer.take_if(|(_, end_offset)| fetch.offset > *end_offset).map(|(newcomer, _)| newcomer);
        }
        if now_ms >= node.last_fetch_ms + silence_ms || (fetch.is_voter && !node.is_voter) {
            *node = Node { incumbent: process, is_voter: fetch.is_voter, last_fetch_ms: now_ms, newcomer: None };
        } else if node.newcomer.as_ref().is_none_or(|(known, _)| known.incarnation_id != process) {
            node.newcomer = Some((fetch.sender, fetch.leader_end_offset));
        }
        None
    }

    /// Whether another process may still be running with this node id.
    pub(crate) fn is_newcomer(&self, node_id: i32, process: Uuid) -> bool {
        self.0.get(&node_id).is_some_and(|node| node.incumbent != process)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: Uuid = Uuid([1; 16]);
    const NEW: Uuid = Uuid([2; 16]);

    /// The duplicate that each fetch proves, given as process, offset and time. `OLD` is registered, and both have the whole log.
    fn proven<const N: usize>(
        fetchers: &mut FetchersByNodeId,
        voter: Uuid,
        fetches: [(Uuid, i64, u64); N],
    ) -> [Option<Uuid>; N] {
        fetches.map(|(process, offset, now_ms)| {
            let sender = Duplicate { broker_id: 2, incarnation_id: process, address: None };
            let is_voter = process == voter;
            let fetch = Fetch { sender, is_voter, registered: Some(OLD), offset, leader_end_offset: offset };
            fetchers.handle_fetch(fetch, now_ms, 1_000).map(|it| it.incarnation_id)
        })
    }

    #[test]
    fn a_newcomer_is_a_duplicate_once_the_incumbent_has_read_a_later_record() {
        let fetchers = &mut FetchersByNodeId::default();
        let fetches = [(NEW, 10, 0), (OLD, 10, 500), (NEW, 11, 1_200), (OLD, 11, 1_300)];
        assert_eq!(proven(fetchers, OLD, fetches), [None, None, None, Some(NEW)]);
        assert!(fetchers.is_newcomer(2, NEW));
    }

    #[test]
    fn a_voter_that_returns_is_never_the_duplicate() {
        let fetchers = &mut FetchersByNodeId::default();
        let fetches = [(NEW, 10, 0), (OLD, 11, 100), (NEW, 11, 200), (OLD, 11, 300), (NEW, 12, 400)];
        assert_eq!(proven(fetchers, NEW, fetches), [None, None, None, None, Some(OLD)]);
    }

    #[test]
    fn a_restart_is_no_duplicate_even_if_a_last_fetch_arrives_late() {
        let fetchers = &mut FetchersByNodeId::default();
        let fetches = [(OLD, 10, 0), (NEW, 10, 100), (OLD, 10, 200), (NEW, 11, 300), (NEW, 12, 1_200)];
        assert_eq!(proven(fetchers, OLD, fetches), [None; 5]);
        assert!(!fetchers.is_newcomer(2, NEW));
    }
}
