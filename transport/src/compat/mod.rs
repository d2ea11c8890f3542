//! The names of release 0.3 that have been replaced. The binary uses none of them.

pub(crate) mod released_transport;

use crate::channel::Channel;
use crate::frame_timeout::FrameTimeout;
use crate::inbound::{Inbound, ReceivedFrame};
use crate::replies::{Replies, RequestOutcome};
use crate::{Admission, Budget, CloseReason, ConnId, Limits, Namespace, TransportCounters};
use engine::io::RecvInto;
use engine::mem::Buf;
use engine::time::Mono;
use std::net::{IpAddr, SocketAddr};

#[expect(deprecated, reason = "it exports the released trait")]
pub(crate) mod in_root {
    pub use super::released_transport::Transport;
    pub use crate::{
        ForwardedDatagrams as Stray, Migration as Leaving, MigrationState as Moving, OpaqueState as Parcel,
        TransportCounters as Tally,
    };

    #[doc(hidden)]
    #[deprecated(note = "use `channel::Channel`")]
    pub mod wire {
        //! The path of [`crate::channel`] in release 0.3.

        pub use crate::channel::Channel as Wire;
    }

    #[doc(hidden)]
    #[deprecated(note = "use `frame_timeout`")]
    pub mod pace {
        //! The released path of [`crate::frame_timeout`].

        pub use crate::frame_timeout::{FrameTimeout, FrameTimeout as Pace};
    }
}

pub(crate) mod in_replies {
    pub use crate::replies::RequestOutcome as Answer;
}

pub(crate) mod in_inbound {
    pub use crate::inbound::ReceivedFrame as Whole;
}

pub(crate) mod in_limits {
    #[doc(hidden)]
    #[deprecated(note = "use `SMALL_RECEIVE_BYTES_MAX`")]
    pub const SPARSE_MAX: usize = crate::limits::SMALL_RECEIVE_BYTES_MAX;

    #[doc(hidden)]
    #[deprecated(note = "use `ZERO_COPY_FRAMES_MAX`")]
    pub const PLACED_MAX: usize = crate::limits::ZERO_COPY_FRAMES_MAX;

    #[doc(hidden)]
    #[deprecated(note = "use `STAGED_BYTES_MAX`")]
    pub const EARLY_MAX: usize = crate::limits::STAGED_BYTES_MAX;

    #[doc(hidden)]
    #[deprecated(note = "use `GROWTH_FACTOR`")]
    pub const ROOM_FACTOR: usize = crate::limits::GROWTH_FACTOR;

    #[doc(hidden)]
    #[deprecated(note = "use `LARGE_FRAME_BYTES_MIN`")]
    pub const EARNED_AT: usize = crate::limits::LARGE_FRAME_BYTES_MIN;

    #[doc(hidden)]
    #[deprecated(note = "use `LARGE_BUFFER_BYTES`")]
    pub const EARNED_ROOM: usize = crate::limits::LARGE_BUFFER_BYTES;
}

impl Admission {
    #[doc(hidden)]
    #[deprecated(note = "use `admit`")]
    pub fn enter_at(&self, ip: IpAddr, local: Option<SocketAddr>) -> Result<(), CloseReason> {
        self.admit(ip, local)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `release`")]
    pub fn leave_at(&self, ip: IpAddr, local: Option<SocketAddr>, shard: Option<usize>) {
        self.release(ip, local, shard);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `add_shard`")]
    pub fn deal_to(&self, shard: usize) {
        self.add_shard(shard);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `assign_shard`")]
    pub fn deal(&self, own_shard: usize) -> usize {
        self.assign_shard(own_shard)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `record_migration`")]
    pub fn moves(&self, from: usize, to: usize) {
        self.record_migration(from, to);
    }
}

impl Budget {
    #[doc(hidden)]
    #[deprecated(note = "use `used_bytes`")]
    pub fn spent_bytes(&self) -> usize {
        self.used_bytes()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `may_overcommit`")]
    pub fn may_overdraw(&self, inbound: &Inbound) -> bool {
        self.may_overcommit(inbound)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `on_dispatched`")]
    pub fn asked(&mut self) {
        self.on_dispatched();
    }

    #[doc(hidden)]
    #[deprecated(note = "use `on_completed`")]
    pub fn answered(&mut self, count: usize) {
        self.on_completed(count);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `is_exhausted`")]
    pub fn is_short(&self) -> bool {
        self.is_exhausted()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `revoke_overcommit_permit`")]
    pub fn forget(&mut self, wire: ConnId) {
        self.revoke_overcommit_permit(wire);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `can_resume`")]
    pub fn lets_go_on(&self) -> bool {
        self.can_resume()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `excess_bytes`")]
    pub fn over_bytes(&self) -> usize {
        self.excess_bytes()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `schedule_stalled_check`")]
    pub fn watch(&mut self, now: Mono) {
        self.schedule_stalled_check(now);
    }
}

impl Namespace {
    #[doc(hidden)]
    #[deprecated(note = "use `of_channel`")]
    pub fn of_wire(conn: ConnId) -> Namespace {
        Namespace::of_channel(conn)
    }
}

impl ReceivedFrame {
    #[doc(hidden)]
    #[deprecated(note = "use `detach`")]
    pub fn keep(&mut self, is_brief: fn(&[u8]) -> bool) -> usize {
        self.detach(is_brief)
    }
}

impl Inbound {
    #[doc(hidden)]
    #[deprecated(note = "use `receive_buffer`")]
    pub fn target(&mut self, is_budget_exhausted: bool) -> RecvInto {
        self.receive_buffer(is_budget_exhausted)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `head_receive_buffer`")]
    pub fn target_head(&mut self) -> RecvInto {
        self.head_receive_buffer()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `expects_large_frame`")]
    pub fn expects_large(&self) -> bool {
        self.expects_large_frame()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `copied_bytes`")]
    pub fn moved_bytes(&self) -> u64 {
        self.copied_bytes()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `peek_large_frame`")]
    pub fn front(&self) -> Option<(&[u8], usize)> {
        self.peek_large_frame()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `receive_into`")]
    pub fn place(&mut self, at: usize, room: Buf) {
        self.receive_into(at, room);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `is_zero_copy`")]
    pub fn is_placed(&self) -> bool {
        self.is_zero_copy()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `has_partial_frame`")]
    pub fn is_begun(&self) -> bool {
        self.has_partial_frame()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `poll_large_frame`")]
    pub fn take_offer(&mut self) -> bool {
        self.poll_large_frame()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `eof_reason`")]
    pub fn at_end(&self) -> CloseReason {
        self.eof_reason()
    }
}

impl FrameTimeout {
    #[doc(hidden)]
    #[deprecated(note = "use `on_receive_started`")]
    pub fn asked(&mut self, fill_bytes: usize, now: Mono) {
        self.on_receive_started(fill_bytes, now);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `pause`")]
    pub fn hold_up(&mut self) {
        self.pause();
    }
}

impl Replies {
    #[doc(hidden)]
    #[deprecated(note = "use `is_released`")]
    pub fn has_passed(&self, seq: u64) -> bool {
        self.is_released(seq)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `complete_request`")]
    pub fn answer(&mut self, seq: u64, outcome: RequestOutcome) -> usize {
        self.complete_request(seq, outcome)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `register`")]
    pub fn expect(&mut self, bytes: usize) -> u64 {
        self.register(bytes)
    }
}

impl Channel {
    #[doc(hidden)]
    #[deprecated(note = "use `can_read_request`")]
    pub fn is_within(&self, limits: &Limits) -> bool {
        self.can_read_request(limits)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `complete_request`")]
    pub fn answer(&mut self, seq: u64, outcome: RequestOutcome) -> Option<String> {
        self.complete_request(seq, outcome)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `all_completed`")]
    pub fn is_answered(&self) -> bool {
        self.all_completed()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `zero_copy_count`")]
    pub fn placed(&self) -> usize {
        self.zero_copy_count()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `check_frame_timeout`")]
    pub fn check_pace(&self, is_reading: bool, now: Mono) -> Result<Option<Mono>, CloseReason> {
        self.check_frame_timeout(is_reading, now)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `receive`")]
    pub fn arrive(
        &mut self,
        decode: impl FnOnce(&mut Inbound, &mut Vec<ReceivedFrame>) -> Result<(), CloseReason>,
        frames: &mut Vec<ReceivedFrame>,
        is_sparse: bool,
        limits: &Limits,
        counters: &mut TransportCounters,
        now: Mono,
    ) -> (usize, Result<(), CloseReason>) {
        self.receive(decode, frames, is_sparse, limits, counters, now)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `enqueue`")]
    pub fn hold(&mut self, frame: ReceivedFrame) {
        self.enqueue(frame);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `copy_queued_frames`")]
    pub fn settle(&mut self, count: usize) -> usize {
        self.copy_queued_frames(count)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `pending_count`")]
    pub fn waiting(&self) -> usize {
        self.pending_count()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `dispatched_count`")]
    pub fn asked(&self) -> usize {
        self.dispatched_count()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `discard_pending`")]
    pub fn drop_answers(&mut self) {
        self.discard_pending();
    }
}
