//! Verifies the leader's log before a replica is set aside and copied from it.
//!
//! The leader may have damage that no read has found yet, and this replica may have the only intact copy of those
//! records. So unless two other replicas are in sync, this one first fetches the leader's log up to its own log end
//! offset, and discards the records. The leader verifies what it reads, and repairs itself from this replica, which
//! still serves repairs.

use super::{FetchPurpose, RepairFetch, Repairs};
use crate::io::Offset;
use crate::limits::{REPAIRS_AT_ONCE, REPLICA_CHECK_MS};
use crate::metadata::MetadataImage;
use crate::partition::PartitionKey;
use crate::store::Storage;
use protocol::ErrorCode;
use protocol::batch::iter_batches;
use protocol::messages::fetch::PartitionData;
use std::collections::VecDeque;

/// How far one replica has read its leader's log.
#[derive(Debug)]
pub(super) struct SourceCheck {
    leader: i32,
    /// The leader has served everything below this offset.
    next_offset: Offset,
    /// When a replica check may queue the next fetch; `None` while one is queued or in flight.
    due_ms: Option<u64>,
    has_warned: bool,
}

/// Limits the fetches of one shard's source checks.
#[derive(Debug, Default)]
pub(super) struct SourceCheckQueue {
    /// The partitions that have a fetch to send.
    waiting: VecDeque<PartitionKey>,
    in_flight: usize,
}

impl<S: Storage> Repairs<'_, S> {
    /// Whether a readable copy of the replica's records stays in service if it is set aside. If that is not known yet, the check
    /// starts or continues.
    pub(crate) fn may_set_aside(&mut self, key: PartitionKey, image: &MetadataImage) -> bool {
        let (Some(state), Some(partition)) = (image.partition(key), self.replicas.table.get_mut(&key)) else {
            return false;
        };
        let others_in_sync = state.isr.iter().filter(|id| **id != self.replicas.settings.node_id).count();
        // Kafka and older releases do not repair themselves, so there would be no point in a check.
        if others_in_sync >= 2
            || !image.sends_replica_reports(state.leader)
            || marks::injected_bug!("follower: copy a damaged replica again instead of repairing it")
        {
            return true;
        }

        // A check of an earlier leader starts over, once its last fetch has returned.
        let (leader, next_offset) = (state.leader, partition.offsets.local_start());
        let check = &mut partition.repair.source_check;
        check.take_if(|check| check.leader != leader && check.due_ms.is_some());
        let check = check
            .get_or_insert_with(|| Box::new(SourceCheck { leader, next_offset, due_ms: Some(0), has_warned: false }));

        if check.leader == leader && check.next_offset >= partition.offsets.log_end() {
            return true;
        }
        if check.due_ms.take_if(|ms| *ms <= self.replicas.now_ms).is_some() {
            self.state.source_checks.waiting.push_back(key);
        }
        false
    }

    /// The next fetch of any check, unless too many are in flight.
    pub(crate) fn poll_source_check(&mut self) -> Option<RepairFetch> {
        let queue = &mut self.state.source_checks;
        while queue.in_flight < REPAIRS_AT_ONCE {
            let key = queue.waiting.pop_front()?;
            let Some(partition) = self.replicas.table.get(&key) else { continue };
            let Some(check) = &partition.repair.source_check else { continue };

            queue.in_flight += 1;
            let purpose = FetchPurpose::SourceCheck { leader_epoch: partition.metadata.leader_epoch().0 };
            return Some(RepairFetch { key, peer: check.leader, offset: check.next_offset.0, purpose });
        }
        None
    }

    pub(super) fn handle_source_check_response(&mut self, fetch: RepairFetch, response: Option<&PartitionData<'_>>) {
        self.state.source_checks.in_flight -= 1;
        let Some(partition) = self.replicas.table.get_mut(&fetch.key) else { return };
        let is_current = |check: &&mut SourceCheck| (check.leader, check.next_offset.0) == (fetch.peer, fetch.offset);
        let Some(check) = partition.repair.source_check.as_deref_mut().filter(is_current) else { return };

        match response.and_then(|response| verified_end(fetch.offset, response)) {
            Some(end) if end < partition.offsets.log_end() => {
                check.next_offset = end;
                self.state.source_checks.waiting.push_back(fetch.key);
            }
            Some(end) => {
                (check.next_offset, check.due_ms) = (end, Some(0));
                self.replicas.request_replica_check();
            }
            None => {
                check.due_ms = Some(self.replicas.now_ms + REPLICA_CHECK_MS);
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
fn verified_end(offset: i64, response: &PartitionData<'_>) -> Option<Offset> {
    if response.error_code == ErrorCode::OffsetOutOfRange.code() {
        // If retention deleted the segment during the read, there is no log start offset, and the fetch is retried.
        let start = Some(response.log_start_offset).filter(|start| *start >= 0)?;
        return Some(if start > offset { Offset(start) } else { Offset::MAX });
    }
    let batches = iter_batches(response.records.bytes().unwrap_or_default()).map_while(Result::ok);
    batches.last().map(|batch| batch.next_offset()).filter(|end| *end > offset).map(Offset)
}
