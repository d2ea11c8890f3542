//! Verifies the leader's log before a replica is set aside and copied from it.
//!
//! The leader may have damage that no read has found yet, and this replica the only intact copy of those records. So unless two
//! others are in sync, the replica first fetches the leader's log as far as its own reaches, and discards it. The leader verifies
//! what it reads, and [repairs](crate::partition::repair) itself from this replica, which still serves repairs.

use crate::limits::{REPAIRS_AT_ONCE, REVIEW_MS};
use crate::metadata::MetadataImage;
use crate::partition::repair::{FetchPurpose, RepairFetch};
use crate::partition::{PartitionKey, Partitions};
use crate::store::Storage;
use protocol::ErrorCode;
use protocol::batch::iter_batches;
use protocol::messages::fetch::PartitionData;

/// How far one replica has read its leader's log.
#[derive(Debug)]
pub(crate) struct SourceCheck {
    leader: i32,
    /// The leader has served everything below.
    next: i64,
    /// When a review may queue the next fetch; `None` while one is queued or in flight.
    due_ms: Option<u64>,
    has_warned: bool,
}

impl<S: Storage> Partitions<S> {
    /// Whether setting the replica aside keeps a readable copy of its records in service. If not yet, the check continues.
    pub(crate) fn may_set_aside(&mut self, key: PartitionKey, image: &MetadataImage) -> bool {
        let state = image.partition(key);
        let (Some(state), Some(partition)) = (state, self.by_key.get_mut(&key)) else { return false };
        let others = state.isr.iter().filter(|id| **id != self.settings.node_id).count();
        // Kafka and older releases do not repair themselves.
        if others >= 2
            || !image.sends_reports(state.leader)
            || marks::planted!("follower: copy a damaged replica again instead of repairing it")
        {
            return true;
        }

        let (leader, next) = (state.leader, partition.offsets.start);
        partition.source_check.take_if(|check| check.leader != leader && check.due_ms.is_some());
        let check = partition
            .source_check
            .get_or_insert_with(|| Box::new(SourceCheck { leader, next, due_ms: Some(0), has_warned: false }));
        if check.leader == leader && check.next >= partition.offsets.end {
            return true;
        }
        if check.due_ms.take_if(|ms| *ms <= self.now_ms).is_some() {
            self.source_checks.push_back(key);
        }
        false
    }

    /// The next fetch of any check, if there is room for one.
    pub(crate) fn poll_source_check(&mut self) -> Option<RepairFetch> {
        while self.source_fetches < REPAIRS_AT_ONCE {
            let key = self.source_checks.pop_front()?;
            let Some(partition) = self.by_key.get(&key) else { continue };
            let Some(check) = &partition.source_check else { continue };
            self.source_fetches += 1;
            let purpose = FetchPurpose::SourceCheck { leader_epoch: partition.leader_epoch };
            return Some(RepairFetch { key, peer: check.leader, offset: check.next, purpose });
        }
        None
    }

    pub(in crate::partition) fn source_fetched(&mut self, fetch: RepairFetch, response: Option<&PartitionData<'_>>) {
        self.source_fetches -= 1;
        let Some(partition) = self.by_key.get_mut(&fetch.key) else { return };
        let is_awaited = |check: &&mut SourceCheck| (check.leader, check.next) == (fetch.peer, fetch.offset);
        let Some(check) = partition.source_check.as_deref_mut().filter(is_awaited) else { return };

        match response.and_then(|response| verified_end(fetch.offset, response)) {
            Some(end) if end < partition.offsets.end => {
                check.next = end;
                self.source_checks.push_back(fetch.key);
            }
            Some(end) => (check.next, check.due_ms, self.needs_review) = (end, Some(0), true),
            None => {
                check.due_ms = Some(self.now_ms + REVIEW_MS);
                let is_damaged = response.is_some_and(|it| it.error_code == ErrorCode::CorruptMessage.code());
                if is_damaged && !std::mem::replace(&mut check.has_warned, true) {
                    tracing::warn!(
                        "{}-{} is not re-replicated yet, because its leader, broker {}, cannot read offset {}. If the leader's \
                         repair keeps failing, discard the records with kafka-delete-records",
                        partition.name,
                        fetch.key.index,
                        fetch.peer,
                        fetch.offset
                    );
                }
            }
        }
    }
}

/// The offset up to which the leader has served, or no longer needs, the records from `offset` on.
fn verified_end(offset: i64, response: &PartitionData<'_>) -> Option<i64> {
    if response.error_code == ErrorCode::OffsetOutOfRange.code() {
        // A read that retention has overtaken gives no log start offset.
        let start = Some(response.log_start_offset).filter(|start| *start >= 0)?;
        return Some(if start > offset { start } else { i64::MAX });
    }
    let batches = iter_batches(response.records.bytes().unwrap_or_default()).map_while(Result::ok);
    batches.last().map(|batch| batch.next_offset()).filter(|end| *end > offset)
}
