//! One channel on one QUIC stream: reads requests within the limits, and writes responses within flow control. Closing
//! is in `crate::connection`.

use crate::close::CloseCode;
use crate::limits::{HALF_CLOSED_TIMEOUT_MS, READ_BYTES_MAX, SEND_BUFFERS_MAX, SEND_BYTES_SOFT};
use crate::pins::Pins;
use crate::shared::Shared;
use bytes::Bytes;
use engine::time::Mono;
use quinn_proto::{Connection, ReadError, StreamId, WriteError};
use transport::channel::Channel;
use transport::frame_timeout::FrameTimeout;
use transport::inbound::{Inbound, ReceivedFrame};
use transport::limits::SMALL_RECEIVE_BYTES_MAX;
use transport::replies::RequestOutcome;
use transport::{CloseReason, ConnId};

/// A channel's lifecycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Reads requests and writes responses.
    Open,
    /// The peer has finished sending, and still gets its responses.
    HalfClosed,
    /// Reported as closed. Writes the responses that are ready, then closes with this code.
    Flushing(CloseCode),
}

/// Whether the stream has unread data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReadState {
    /// All received data has been read, so the channel waits for the peer.
    Blocked,
    /// There may be data to read.
    Readable,
}

/// One channel. Methods that use the stream take its connection.
pub(crate) struct Stream {
    pub(crate) id: ConnId,
    pub(crate) stream_id: StreamId,
    pub(crate) phase: Phase,
    pub(crate) channel: Channel,
    read_state: ReadState,
    /// Another channel waits for the rest of a frame, and this one's unread data occupies their shared receive window.
    pub(crate) blocks_another_channel: bool,
    /// A large frame is on offer for a zero-copy receive. Reading pauses until the end of the turn.
    has_zero_copy_offer: bool,
    /// Response chunks that the stream has not accepted yet.
    unwritten: Vec<Bytes>,
    /// The bytes that were last charged to the budget.
    cost_bytes: usize,
    /// When it last sent or received, for the idle timeout.
    last_active_at: Mono,
}

impl Stream {
    pub(crate) fn new(id: ConnId, stream_id: StreamId, shared: &Shared) -> Stream {
        Stream {
            id,
            stream_id,
            phase: Phase::Open,
            channel: Channel::new(Inbound::new(shared.limits.frame_bytes_max), FrameTimeout::default()),
            read_state: ReadState::Readable,
            blocks_another_channel: false,
            has_zero_copy_offer: false,
            unwritten: Vec::new(),
            cost_bytes: 0,
            last_active_at: shared.now,
        }
    }

    /// Whether it has not been reported as closed.
    pub(crate) fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Open | Phase::HalfClosed)
    }

    /// Whether the stream has accepted all responses that are ready.
    pub(crate) fn is_flushed(&self) -> bool {
        self.channel.is_flushed() && self.unwritten.is_empty()
    }

    /// Whether it has no pending request and no unwritten response.
    pub(crate) fn is_drained(&self) -> bool {
        self.channel.all_completed() && self.is_flushed()
    }

    /// The bytes of staged chunks that the stream has not accepted.
    pub(crate) fn unwritten_bytes(&self) -> usize {
        self.unwritten.iter().map(Bytes::len).sum()
    }

    /// Records that the stream is readable.
    pub(crate) fn on_readable(&mut self) {
        self.read_state = ReadState::Readable;
    }

    /// Resumes reading after a large frame was offered, whether or not it is received zero-copy.
    pub(crate) fn end_zero_copy_offer(&mut self) {
        self.has_zero_copy_offer = false;
    }

    /// Whether there may be data to read, and memory for it.
    pub(crate) fn may_read(&self, shared: &mut Shared) -> bool {
        self.wants_to_read(shared)
            && !self.has_zero_copy_offer
            && (shared.budget.may_receive(self.id, &self.channel.inbound)
                || (self.blocks_another_channel && shared.budget.may_overcommit(&self.channel.inbound)))
    }

    /// Whether it waits for the peer to send the rest of a frame.
    pub(crate) fn awaits_rest_of_frame(&self) -> bool {
        self.phase == Phase::Open && self.read_state == ReadState::Blocked && self.channel.inbound.is_in_body()
    }

    /// Whether it would read if the budget allowed.
    pub(crate) fn wants_to_read(&self, shared: &Shared) -> bool {
        let accepts_requests = self.phase == Phase::Open && !shared.is_stopping;
        accepts_requests && self.read_state == ReadState::Readable && self.channel.can_read_request(&shared.limits)
    }

    /// Reads and dispatches requests as far as the limits allow. An error closes the channel; valid frames before it
    /// are still dispatched.
    pub(crate) fn read(&mut self, quic: &mut Connection, shared: &mut Shared) -> Result<(), CloseReason> {
        if self.phase != Phase::Open || self.read_state == ReadState::Blocked {
            return Ok(());
        }

        let mut stream = quic.recv_stream(self.stream_id);
        let Ok(mut chunks) = stream.read(true) else { return Err(self.channel.inbound.eof_reason()) };
        while self.may_read(shared) {
            match chunks.next(READ_BYTES_MAX) {
                Ok(Some(chunk)) => self.decode(&chunk.bytes, shared)?,
                Ok(None) if self.channel.inbound.has_partial_frame() => return Err(self.channel.inbound.eof_reason()),
                Ok(None) => (self.phase, self.last_active_at) = (Phase::HalfClosed, shared.now),
                Err(ReadError::Reset(_)) => return Err(self.channel.inbound.eof_reason()),
                Err(ReadError::Blocked) => {
                    self.read_state = ReadState::Blocked;
                    self.channel.frame_timeout_mut().on_receive_started(0, shared.now);
                    return Ok(());
                }
            }
        }

        // Reading stopped at a limit, which must not count against the peer.
        self.channel.frame_timeout_mut().pause();
        Ok(())
    }

    /// Decodes one chunk of stream data.
    fn decode(&mut self, bytes: &[u8], shared: &mut Shared) -> Result<(), CloseReason> {
        self.last_active_at = shared.now;
        shared.counters.receives += 1;
        shared.counters.received_bytes += bytes.len() as u64;
        shared.counters.record_copied(bytes.len() as u64);

        let decode_chunk = |inbound: &mut Inbound, frames: &mut Vec<ReceivedFrame>| inbound.push(bytes, frames);
        let (frames, counters, is_small_receive) =
            (&mut shared.frames, &mut shared.counters, bytes.len() <= SMALL_RECEIVE_BYTES_MAX);
        let (count, outcome) =
            self.channel.receive(decode_chunk, frames, is_small_receive, &shared.limits, counters, shared.now);

        if self.channel.inbound.poll_large_frame() {
            self.has_zero_copy_offer = true;
            shared.large_frames.push_back(self.id);
        }
        if count > 0 || !self.channel.inbound.is_in_body() {
            shared.budget.revoke_overcommit_permit(self.id);
        }

        self.dispatch_requests(shared);
        shared.counters.record_frame_copy(self.channel.copy_queued_frames(count));
        self.account(shared);
        outcome
    }

    /// Reports the requests that can be dispatched now.
    pub(crate) fn dispatch_requests(&mut self, shared: &mut Shared) {
        if !self.is_open() {
            return;
        }

        let conn = self.id;
        while let Some((seq, frame)) = self.channel.next_frame(&shared.limits) {
            marks::reached!("quic: a request arrived");
            shared.budget.on_dispatched();
            if frame.is_zero_copy() {
                marks::reached!("quic: a large batch was received in place");
                shared.zero_copy_count -= 1;
            }
            shared.events.push_back(frame.into_event(conn, seq));
        }
    }

    /// Completes request `seq`. Returns a reason if the channel must close after it.
    pub(crate) fn complete_request(
        &mut self,
        seq: u64,
        outcome: RequestOutcome,
        shared: &mut Shared,
    ) -> Option<CloseReason> {
        shared.counters.record_responses(u64::from(matches!(outcome, RequestOutcome::Send(_))));
        let close = self.channel.complete_request(seq, outcome);
        shared.budget.on_completed(1);
        self.account(shared);
        close.map(CloseReason::Requested)
    }

    /// Writes responses as far as flow control allows. Fails if the peer has stopped the stream.
    pub(crate) fn write(&mut self, quic: &mut Connection, pins: &Pins, shared: &mut Shared) -> Result<(), CloseReason> {
        loop {
            if self.unwritten.is_empty() {
                let parts = self.channel.next_send(SEND_BUFFERS_MAX, SEND_BYTES_SOFT);
                if parts.is_empty() {
                    break;
                }
                shared.counters.sends += 1;
                self.unwritten.extend(parts.iter().flat_map(|part| pins.pin(part)));
            }
            match quic.send_stream(self.stream_id).write_chunks(&mut self.unwritten) {
                Ok(written) => {
                    self.unwritten.drain(..written.chunks);
                    self.channel.sent(written.bytes);
                    self.last_active_at = shared.now;
                    shared.counters.sent_bytes += written.bytes as u64;
                }
                Err(WriteError::Blocked) => break,
                Err(WriteError::Stopped(_) | WriteError::ClosedStream) => return Err(CloseReason::PeerClosed),
            }
        }

        self.dispatch_requests(shared);
        self.account(shared);
        Ok(())
    }

    /// Updates its charge to the budget.
    pub(crate) fn account(&mut self, shared: &mut Shared) {
        let now_bytes = self.channel.cost_bytes();
        shared.budget.account(self.cost_bytes, now_bytes);
        self.cost_bytes = now_bytes;
    }

    /// Releases its memory from the budget. Chunks that quinn owns stay charged to the connection.
    pub(crate) fn release(&mut self, shared: &mut Shared) {
        shared.zero_copy_count -= self.channel.zero_copy_count();
        shared.budget.account(self.cost_bytes, 0);
        shared.budget.revoke_overcommit_permit(self.id);
        self.cost_bytes = 0;
    }

    /// The time of its next timeout, or the close reason if one has expired.
    pub(crate) fn check_timeouts(&self, shared: &Shared) -> Result<Option<Mono>, CloseReason> {
        let now = shared.now;
        let frame_deadline = if self.phase == Phase::Open {
            self.channel.check_frame_timeout(self.read_state == ReadState::Blocked, now)?
        } else {
            None
        };

        let idle = shared.limits.idle_ms.map(|ms| {
            // A peer that is waiting for a response is not idle.
            let waits_for_us = self.is_open() && self.channel.pending_count() > 0 && self.is_flushed();
            (ms, if waits_for_us { now } else { self.last_active_at }.plus_millis(ms))
        });
        let half_closed_deadline = (self.phase == Phase::HalfClosed)
            .then(|| if self.is_flushed() { self.last_active_at } else { now }.plus_millis(HALF_CLOSED_TIMEOUT_MS));
        match idle {
            _ if half_closed_deadline.is_some_and(|at| at <= now) => Err(CloseReason::PeerClosed),
            Some((ms, at)) if at <= now => Err(CloseReason::Idle { ms }),
            _ => Ok([frame_deadline, idle.map(|(_, at)| at), half_closed_deadline].into_iter().flatten().min()),
        }
    }

    /// See [`Channel::blocking_bytes`].
    pub(crate) fn stalled_bytes(&mut self, now: Mono) -> usize {
        self.channel.blocking_bytes(self.read_state == ReadState::Blocked, now)
    }
}
