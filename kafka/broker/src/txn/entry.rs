//! What the coordinator holds for one transactional id: its last durable state, and the writes that follow it.

use super::limits::{ID_BYTES, PARTITION_BYTES, PARTITION_COPY_BYTES};
use super::markers::PendingMarkers;
use super::operation::TxnResult;
use super::state::Transaction;
use crate::group::memory::{Charge, OversizedNameBudget};
use crate::memory::Pool;
use crate::partition::request::ReplyTo;
use std::collections::VecDeque;

/// A state change that is not durable yet.
#[derive(Debug)]
pub(super) struct Write {
    /// `None` until the record is submitted to the log. Until then, a newer state replaces it.
    pub(super) token: Option<u64>,
    /// The record is deferred until this time, in monotonic milliseconds. 0 if it is not deferred.
    pub(super) due_ms: u64,
    /// `None` is a tombstone, which removes the transactional id.
    pub(super) state: Option<Transaction>,
    /// The responses to send once the record is durable.
    pub(super) responses: Vec<(ReplyTo, TxnResult)>,
}

/// The state of one transactional id.
#[derive(Debug)]
pub(super) struct Entry {
    /// Its partition of `__transaction_state`.
    pub(super) partition: i32,
    /// The state in its last durable record, that is, its last record below the high watermark. Markers are sent only
    /// for this state.
    pub(super) durable_state: Option<Transaction>,
    /// The state changes that are not durable yet, oldest first. Only the last one may still be unsubmitted.
    pub(super) writes: VecDeque<Write>,
    /// When the ongoing transaction times out, in monotonic milliseconds.
    pub(super) timeout_deadline_ms: u64,
    /// The progress of the transaction's markers. It is set while the durable state is `PrepareCommit` or
    /// `PrepareAbort`.
    pub(super) pending_markers: Option<Box<PendingMarkers>>,
    _id_charge: Charge,
    /// This entry's memory, as counted against `transaction.state.bytes.max`.
    charge: Charge,
    /// The part of `charge` that the transaction's partition set uses.
    partition_charge: Charge,
}

impl Entry {
    pub(super) fn new(
        id: &str,
        partition: i32,
        durable_state: Option<Transaction>,
        pools: [&Pool; 2],
        oversized_names: &OversizedNameBudget,
    ) -> Box<Self> {
        let (writes, _id_charge) = (VecDeque::new(), oversized_names.charge(id));
        let [charge, partition_charge] = pools.map(|pool| pool.charge(0));
        let mut entry = Box::new(Entry {
            partition,
            durable_state,
            writes,
            timeout_deadline_ms: 0,
            pending_markers: None,
            _id_charge,
            charge,
            partition_charge,
        });
        entry.update_memory_charge(id);
        entry
    }

    /// Updates the memory accounting. It must follow every change of `durable_state` or `writes`.
    pub(super) fn update_memory_charge(&mut self, id: &str) {
        let states = self.durable_state.iter().chain(self.writes.iter().filter_map(|write| write.state.as_ref()));
        let (largest, total) =
            states.map(|it| it.partitions.len()).fold((0, 0), |(largest, total), len| (len.max(largest), total + len));
        self.partition_charge.resize(largest * PARTITION_BYTES + (total - largest) * PARTITION_COPY_BYTES);
        self.charge.resize(ID_BYTES + id.len() + self.partition_charge.bytes());
    }

    /// The state against which requests are evaluated. It may not be durable yet.
    pub(super) fn newest_state(&self) -> Option<&Transaction> {
        self.writes.back().map_or(&self.durable_state, |write| &write.state).as_ref()
    }

    pub(super) fn is_writing(&self) -> bool {
        !self.writes.is_empty()
    }
}
