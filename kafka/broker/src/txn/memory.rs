//! Admits transactional ids and their partitions within `transaction.state.bytes.max`.

use super::coordinator::TxnCoordinator;
use super::limits::{ID_BYTES, PARTITION_BYTES, PARTITION_MEMORY_DIVISOR};
use super::operation::TxnRequest;
use crate::memory::MemoryLimit;
use protocol::ErrorCode;

impl TxnCoordinator {
    /// Rejects a request for an unknown transactional id if the memory limit has no room for that id.
    ///
    /// If transactional ids have used up the memory, the memory stays full until ids expire, which takes days.
    /// InitProducerId then fails with TRANSACTIONAL_ID_AUTHORIZATION_FAILED, so that the producer stops at once: the
    /// response has no error message, and librdkafka retries every code that is not about authorization, fencing or the
    /// timeout (`rd_kafka_idemp_check_error`). If open transactions use the memory, the error is the retriable
    /// COORDINATOR_NOT_AVAILABLE.
    pub(super) fn check_memory_limit(&mut self, id: &str, request: &TxnRequest) -> Result<(), ErrorCode> {
        let bytes = ID_BYTES + id.len() + self.memory.max() / PARTITION_MEMORY_DIVISOR;
        // An id of more than 512 bytes must also fit the separate memory limit for such ids.
        let fits_oversized_limit = self.oversized_names.has_room_for(id);
        if (fits_oversized_limit && self.memory.has_room(bytes)) || self.entries.contains_key(id) {
            return Ok(());
        }

        self.memory.warn(self.now.mono_ms, MemoryLimit::Transactions, "a new transactional id was refused");

        let ids_bytes = self.memory.used().saturating_sub(self.partition_memory.used());
        let fits_once_transactions_end = fits_oversized_limit && ids_bytes + bytes <= self.memory.max();
        Err(match request {
            TxnRequest::Init { .. } if !fits_once_transactions_end => ErrorCode::TransactionalIdAuthorizationFailed,
            _ => ErrorCode::CoordinatorNotAvailable,
        })
    }

    /// Whether there is memory to add `count` partitions to a transaction. The ids that were loaded from the log may
    /// exceed the memory limit until they expire, so a fraction of the limit is always available for partitions.
    pub(super) fn has_room_for_partitions(&self, count: usize) -> bool {
        let bytes = count * PARTITION_BYTES;
        self.memory.has_room(bytes)
            || self.partition_memory.used() + bytes <= self.memory.max() / PARTITION_MEMORY_DIVISOR
    }
}
