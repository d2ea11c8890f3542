//! Appends of the broker's own: records of coordinators and of the metadata, followed by a call back once they are durable.

use crate::io::Now;
use crate::partition::replica::{Parked, Waiter};
use crate::partition::request::{PartitionResponse, TxnVerification};
use crate::partition::{PartitionKey, Partitions};
use crate::store::Storage;
use protocol::ErrorCode;

/// Whom to tell once an internal append is durable or has failed; the number is the asker's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendCallback {
    /// This shard's group coordinator.
    Group(u64),
    /// The same, of a marker in one of its partitions.
    Marker {
        /// Of `__consumer_offsets`.
        partition: i32,
        /// Whose transaction has ended.
        producer_id: i64,
        /// Its offsets count.
        is_commit: bool,
    },
    /// This shard's transaction coordinator.
    Transaction(u64),
    /// Unused: the controller appends to the quorum.
    Controller(u64),
    /// This shard's share coordinator.
    ShareState(u64),
}

impl<S: Storage> Partitions<S> {
    /// Appends one batch of our own. Offsets are assigned here; `then` comes out of [`Partitions::poll_internal_append`] exactly once.
    pub(crate) fn append_internal(
        &mut self,
        now: Now,
        target: PartitionKey,
        batch: Vec<u8>,
        txn_verification: Option<TxnVerification>,
        then: AppendCallback,
    ) {
        self.submit(now, target, Parked::Own(batch, txn_verification, then));
    }

    /// Tells a waiter that its records are as safe as it wanted them.
    pub(in crate::partition) fn release(&mut self, key: PartitionKey, waiter: Waiter) {
        match waiter {
            Waiter::Produce(ticket, produced) => self.tell_produced(ticket, Ok(produced)),
            Waiter::Marker(ticket) => self.tell(ticket, PartitionResponse::WriteTxnMarker(Ok(()))),
            Waiter::CallBack(then) => self.appended.push_back((then, Ok(()))),
            Waiter::Replay(of) => self.start_replay(key, of, 0),
            Waiter::Lookup(ticket, ask, offset) => self.look_from(ticket, key, &ask, offset),
        }
    }

    pub(in crate::partition) fn fail_waiter(&mut self, waiter: Waiter, code: ErrorCode) {
        match waiter {
            Waiter::Produce(ticket, _) => self.tell_produced(ticket, Err(code.into())),
            Waiter::Marker(ticket) => self.tell(ticket, PartitionResponse::WriteTxnMarker(Err(code))),
            Waiter::CallBack(then) => self.appended.push_back((then, Err(code))),
            // The next leader reads the log.
            Waiter::Replay(_) => {}
            Waiter::Lookup(ticket, ..) => self.tell(ticket, PartitionResponse::ListOffsets(Err(code))),
        }
    }
}
