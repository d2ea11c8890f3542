//! The invariants across all nodes and the whole run. `node` checks those of a single node.

use std::collections::BTreeMap;

use super::*;

#[derive(Default)]
pub(crate) struct Truth {
    leaders: BTreeMap<i32, ReplicaKey>,
    /// Committed batches by base offset, each with the number of values up to its end.
    batches: BTreeMap<i64, (Batch, usize)>,
    /// By epoch, the end of the records that a node in that epoch was the first to report as committed.
    committed_in: BTreeMap<i32, OffsetAndEpoch>,
    pub(crate) values: Vec<Vec<u8>>,
}

impl Truth {
    pub(crate) fn check_leader(&mut self, node: &Node) {
        let (epoch, key) = (node.quorum.leader().epoch, node.config.local);
        if node.quorum.state() == State::Leader {
            assert_eq!(*self.leaders.entry(epoch).or_insert(key), key, "two leaders in epoch {epoch}");
            if let Some((_, end)) = self.committed_in.range(..epoch).next_back() {
                assert!(
                    node.quorum.log_end().offset > end.offset,
                    "the leader of epoch {epoch} lacks committed records"
                );
            }
        }
    }

    pub(crate) fn check_committed(&mut self, node: &Node, from: i64) {
        for batch in node.files.between(from, node.committed) {
            let (first, _) = self.batches.entry(batch.base_offset).or_insert_with(|| {
                self.committed_in.insert(node.quorum.leader().epoch, batch.end);
                self.values.extend(values_of(&batch.bytes));
                (batch.clone(), self.values.len())
            });
            assert!(first == batch, "two committed batches at offset {}", batch.base_offset);
        }
    }

    pub(crate) fn check_snapshot(&self, node: &Node, id: OffsetAndEpoch) {
        let (_, (last, count)) = self.batches.range(..id.offset).next_back().unwrap();
        assert_eq!((last.end, &self.values[..*count]), (id, &node.values[..]), "a snapshot differs from the log");
    }
}
