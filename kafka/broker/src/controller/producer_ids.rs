//! Producer id allocation. Each shard assigns ids from a block that is reserved in the metadata log, so no id is
//! assigned twice, even after a crash. The rest of a block is lost on a restart, which is harmless with 2^63 ids.

use super::limits::PRODUCER_IDS_PER_BLOCK;
use super::plan::Plan;
use crate::metadata::record;
use protocol::messages::ProducerIdsRecord;

#[doc(hidden)]
pub use crate::compat::in_producer_ids::*;

/// The producer ids that one shard may assign.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Block {
    next: i64,
    end: i64,
}

impl Block {
    /// The block that starts at `first`.
    pub fn starting(first: i64) -> Self {
        Self { next: first, end: first + PRODUCER_IDS_PER_BLOCK }
    }

    /// The next id; `None` when a new block is needed.
    pub fn take(&mut self) -> Option<i64> {
        (self.next < self.end).then(|| {
            self.next += 1;
            self.next - 1
        })
    }
}

/// Reserves the next block and returns its first id. It may be used once the plan is committed.
pub fn reserve(plan: &mut Plan) -> i64 {
    let first = plan.image().next_producer_id();
    plan.push(record::producer_ids(first + PRODUCER_IDS_PER_BLOCK));
    first
}

/// Like [`reserve`], for a broker of a cluster (AllocateProducerIds).
pub fn reserve_for(plan: &mut Plan, broker_id: i32, broker_epoch: i64) -> i64 {
    let first = plan.image().next_producer_id();
    let block_size =
        if marks::injected_bug!("broker: reuse a block of producer ids") { 0 } else { PRODUCER_IDS_PER_BLOCK };
    plan.push(ProducerIdsRecord { broker_id, broker_epoch, next_producer_id: first + block_size }.into());
    first
}

/// Skips all ids up to the end of the block that contains `used`. Another broker reserved that block, and may have
/// assigned more of it.
pub fn skip_past(plan: &mut Plan, used: i64) {
    let block = used.div_euclid(PRODUCER_IDS_PER_BLOCK);
    // An id close to 2^63 was made up by a client. Skipping past it would leave no ids to assign.
    let next = block.checked_add(1).and_then(|block| block.checked_mul(PRODUCER_IDS_PER_BLOCK));
    let next = next.filter(|next| *next < i64::MAX / 2);
    if let Some(next) = next.filter(|next| *next > plan.image().next_producer_id()) {
        plan.push(record::producer_ids(next));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::MetadataImage;

    #[test]
    fn blocks_of_another_broker_are_skipped() {
        for (used, next) in [(-1, 0), (0, 1000), (999, 1000), (1000, 2000), (41_500, 42_000), (i64::MAX, 0)] {
            let mut plan = Plan::new(MetadataImage::default());
            skip_past(&mut plan, used);
            assert_eq!(plan.image().next_producer_id(), next, "{used}");
        }
    }

    #[test]
    fn a_block_gives_each_id_once() {
        let mut block = Block::starting(2000);
        let ids: Vec<i64> = std::iter::from_fn(|| block.take()).collect();
        assert_eq!(ids, (2000..3000).collect::<Vec<_>>());
        assert_eq!(Block::default().take(), None);
    }
}
