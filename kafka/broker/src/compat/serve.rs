//! The released names of [`Broker`]'s methods.

use crate::{Broker, ConnId, LogId, MovedState, Storage};
use protocol::large_produce::TopicRef;

impl<S: Storage> Broker<S> {
    #[doc(hidden)]
    #[deprecated(note = "use `Broker::log_for_in_place_receive`")]
    pub fn place_of(&self, conn: ConnId, topic: &TopicRef<'_>, partition: i32, batch_bytes: usize) -> Option<LogId> {
        self.log_for_in_place_receive(conn, topic, partition, batch_bytes)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Broker::detach_connection`")]
    pub fn depart(&mut self, conn: ConnId) -> Option<MovedState> {
        self.detach_connection(conn)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Broker::may_have_request_quota`")]
    pub fn counts_time(&self, conn: ConnId) -> bool {
        self.may_have_request_quota(conn)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Broker::charge_request_time`")]
    pub fn spent(&mut self, conn: ConnId, nanos: u64) {
        self.charge_request_time(conn, nanos);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Broker::set_request_clock`")]
    pub fn time_requests(&mut self, mono_us: u64) {
        self.set_request_clock(mono_us);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Broker::snapshot_producer_state`")]
    pub fn keep_snapshots(&mut self) {
        self.snapshot_producer_state();
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Broker::must_not_wait_for_memory`")]
    pub fn is_read_optional(&self, ticket: u64) -> bool {
        self.must_not_wait_for_memory(ticket)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Broker::is_isolated`")]
    pub fn is_stranded(&self) -> bool {
        self.is_isolated()
    }
}
