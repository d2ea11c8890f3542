//! The protocol-independent state of one channel (a TCP connection or a QUIC stream): request queue, response order and
//! memory accounting.
//!
//! ```text
//!  Inbound → enqueue → next_frame → (the broker) → complete_request → Replies → next_send → sent
//! ```
//! It performs no I/O; the transport that owns it does.

use crate::counters::TransportCounters;
use crate::event::CloseReason;
use crate::frame_timeout::FrameTimeout;
use crate::inbound::{Inbound, ReceivedFrame};
use crate::limits::{COALESCED_BYTES_SOFT, FRAME_GRACE_MS, LARGE_FRAME_BYTES_MIN, Limits, STALLED_MS};
use crate::replies::{NoResponse, Replies, RequestOutcome};
use crate::server::Control;
use engine::mem::Slice;
use engine::time::Mono;
use std::collections::VecDeque;
use std::ops::Range;

/// The state of a channel's one request that may have a large response, such as a Fetch: see
/// [`Limits::may_have_large_response`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LargeResponse {
    /// None is in flight.
    Idle,
    /// This request has been dispatched.
    Dispatched(u64),
    /// Its response is complete, and not fully sent yet.
    Responded(u64),
}

/// An ordered sequence of frames in each direction.
#[derive(Debug)]
pub struct Channel {
    /// The frame decoder.
    pub inbound: Inbound,
    /// The frame timeout, which enforces a minimum transfer rate. Prefer [`Channel::frame_timeout`] to this field.
    pub pace: FrameTimeout,
    replies: Replies,
    /// Requests that are not dispatched yet, with their sequence numbers.
    queued: VecDeque<(u64, ReceivedFrame)>,
    /// So many of the first queued requests are known not to overtake, so a long queue is searched only once.
    searched_count: usize,
    large_response: LargeResponse,
    /// Responses that are ready to send, in order.
    outbox: VecDeque<Slice>,
    /// Small responses that follow `outbox`, and are sent as one buffer.
    coalesced: Vec<u8>,
    /// Bytes in `outbox`, `coalesced` and the send in flight.
    unsent_bytes: usize,
    /// Bytes of responses that wait for an earlier response.
    out_of_order_bytes: usize,
    /// When a check first saw unsent responses, since the last completed send.
    stalled_since: Option<Mono>,
    /// No request is read or dispatched, as in Kafka's muted channel.
    is_muted: bool,
}

impl Channel {
    /// Creates a channel without requests. After a migration, `inbound` may hold a partial frame.
    pub fn new(inbound: Inbound, frame_timeout: FrameTimeout) -> Channel {
        Channel {
            inbound,
            pace: frame_timeout,
            replies: Replies::default(),
            queued: VecDeque::new(),
            searched_count: 0,
            large_response: LargeResponse::Idle,
            outbox: VecDeque::new(),
            coalesced: Vec::new(),
            unsent_bytes: 0,
            out_of_order_bytes: 0,
            stalled_since: None,
            is_muted: false,
        }
    }

    /// The timeout of the partial frame.
    #[inline]
    pub fn frame_timeout(&self) -> &FrameTimeout {
        &self.pace
    }

    /// The timeout of the partial frame, to pause or resume it.
    #[inline]
    pub fn frame_timeout_mut(&mut self) -> &mut FrameTimeout {
        &mut self.pace
    }

    /// Applies `control`. On an error, the caller closes the channel after the responses that are ready.
    pub fn control(&mut self, control: Control, limits: &Limits) -> Result<(), CloseReason> {
        match control {
            Control::Mute(on) => self.is_muted = on,
            Control::FrameBytesMax(max) => self.inbound.limit(max.unwrap_or(usize::MAX).min(limits.frame_bytes_max))?,
            Control::End(reason) => return Err(CloseReason::Requested(reason)),
        }
        Ok(())
    }

    /// The bytes that it is charged in the shard's budget.
    #[inline]
    pub fn cost_bytes(&self) -> usize {
        self.inbound.held_bytes() + self.replies.waiting_bytes() + self.out_of_order_bytes + self.unsent_bytes
    }

    /// Whether the per-channel limits allow reading another request.
    pub fn can_read_request(&self, limits: &Limits) -> bool {
        !self.is_muted
            && self.replies.len() < limits.requests_in_flight_max
            && self.replies.waiting_bytes() < limits.pending_bytes_max()
            && self.out_of_order_bytes + self.unsent_bytes < limits.unsent_bytes_max
    }

    /// Queues the frames that `decode` decodes from a receive. Returns their number, and an error if the channel must
    /// close.
    ///
    /// `frames` is empty scratch space. `is_small_receive` says that the frames fill only a small part of their receive
    /// buffer.
    pub fn receive(
        &mut self,
        decode: impl FnOnce(&mut Inbound, &mut Vec<ReceivedFrame>) -> Result<(), CloseReason>,
        frames: &mut Vec<ReceivedFrame>,
        is_small_receive: bool,
        limits: &Limits,
        counters: &mut TransportCounters,
        now: Mono,
    ) -> (usize, Result<(), CloseReason>) {
        debug_assert!(frames.is_empty(), "the scratch vector is drained after each receive");

        let (arrived_before, _) = self.inbound.progress();
        let copied_before = self.inbound.copied_bytes();
        let outcome = decode(&mut self.inbound, frames);
        counters.record_copied(self.inbound.copied_bytes() - copied_before);

        let count = frames.len();
        counters.frames += count as u64;
        for mut frame in frames.drain(..) {
            if is_small_receive {
                // A long-lived frame is copied, so that it does not pin the receive buffer.
                counters.record_frame_copy(frame.detach(limits.short_lived_filter()));
            }
            self.enqueue(frame);
        }

        let (arrived, has_partial_frame) = (self.inbound.progress().0, self.inbound.has_partial_frame());
        self.frame_timeout_mut().received(arrived.saturating_sub(arrived_before), has_partial_frame, count > 0, now);
        (count, outcome)
    }

    /// Queues a request for [`Channel::next_frame`].
    #[inline]
    pub fn enqueue(&mut self, frame: ReceivedFrame) {
        let seq = self.replies.register(frame.len());
        self.queued.push_back((seq, frame));
    }

    /// The next request to dispatch, with its sequence number.
    #[inline]
    pub fn next_frame(&mut self, limits: &Limits) -> Option<(u64, ReceivedFrame)> {
        let (seq, frame) = self.queued.front().filter(|_| !self.is_muted)?;
        if matches!(frame, ReceivedFrame::Frame(frame) if limits.may_have_large_response(frame)) {
            if self.large_response != LargeResponse::Idle {
                // This request waits for the previous large response. Some kinds of request may overtake it.
                let may_overtake =
                    |it: &ReceivedFrame| matches!(it, ReceivedFrame::Frame(frame) if (limits.may_overtake)(frame));
                let unsearched = self.queued.iter().skip(self.searched_count);
                self.searched_count += unsearched.take_while(|(_, frame)| !may_overtake(frame)).count();
                return self.queued.remove(self.searched_count);
            }
            self.large_response = LargeResponse::Dispatched(*seq);
        }
        self.searched_count = self.searched_count.saturating_sub(1);
        self.queued.pop_front()
    }

    /// Copies those of the newest `count` requests that are still queued out of their receive buffer, which they would
    /// pin. Returns the bytes copied.
    pub fn copy_queued_frames(&mut self, count: usize) -> usize {
        let first = self.queued.len().saturating_sub(count);
        let mut bytes = 0;
        for (_, frame) in self.queued.range_mut(first..) {
            if let ReceivedFrame::Frame(frame) = frame
                && frame.len() < LARGE_FRAME_BYTES_MIN
            {
                bytes += frame.len();
                *frame = Slice::from(frame.to_vec());
            }
        }
        bytes
    }

    /// Bytes of in-order responses that the socket has not accepted yet.
    pub fn unsent_bytes(&self) -> usize {
        self.unsent_bytes
    }

    /// The number of requests without a response, queued or dispatched.
    pub fn pending_count(&self) -> usize {
        self.replies.waiting()
    }

    /// The number of dispatched requests without a response.
    pub fn dispatched_count(&self) -> usize {
        self.replies.waiting() - self.queued.len()
    }

    /// The number of zero-copy frames that it holds, partial or queued.
    pub fn zero_copy_count(&self) -> usize {
        let queued = self.queued.iter().filter(|(_, frame)| frame.is_zero_copy()).count();
        queued + usize::from(self.inbound.is_zero_copy())
    }

    /// Completes request `seq`, and releases the responses that are now in order to [`Channel::next_send`]. Returns a
    /// reason if the channel must close after them.
    pub fn complete_request(&mut self, seq: u64, outcome: RequestOutcome) -> Option<String> {
        if self.large_response == LargeResponse::Dispatched(seq) {
            self.large_response = LargeResponse::Responded(seq);
        }

        self.out_of_order_bytes += bytes_of(&outcome);
        self.replies.complete_request(seq, outcome);
        self.release_in_order()
    }

    /// As [`Channel::complete_request`], for the small responses `frames` to the consecutive requests `seqs`. See
    /// [`ServerTransport::reply_copied`](crate::server::ServerTransport::reply_copied).
    pub fn reply_copied(&mut self, seqs: Range<u64>, frames: &[u8]) -> Option<String> {
        assert!(!seqs.is_empty(), "a response needs a request");
        if let LargeResponse::Dispatched(seq) = self.large_response
            && seqs.contains(&seq)
        {
            self.large_response = LargeResponse::Responded(seq);
        }

        if !self.replies.complete_or_buffer(seqs, frames) {
            self.out_of_order_bytes += frames.len();
            return None;
        }

        self.coalesce(frames);
        self.release_in_order()
    }

    /// Moves completed responses to the outbox, up to the first pending request or close.
    fn release_in_order(&mut self) -> Option<String> {
        loop {
            while let Some(frames) = self.replies.pop_copied() {
                self.out_of_order_bytes -= frames.len();
                self.coalesce(&frames);
            }

            let outcome = self.replies.pop()?;
            let bytes = bytes_of(&outcome);
            self.out_of_order_bytes -= bytes;
            match outcome {
                RequestOutcome::Send(parts) => {
                    self.queue_coalesced();
                    self.unsent_bytes += bytes;
                    self.outbox.extend(parts.into_iter().filter(|part| !part.is_empty()));
                }
                NoResponse => {}
                RequestOutcome::Close(reason) => return Some(reason),
            }
        }
    }

    /// Copies small responses into one buffer, so that a send needs few buffers.
    fn coalesce(&mut self, frames: &[u8]) {
        if self.coalesced.len() + frames.len() > COALESCED_BYTES_SOFT {
            self.queue_coalesced();
        }
        self.coalesced.extend_from_slice(frames);
        self.unsent_bytes += frames.len();
    }

    fn queue_coalesced(&mut self) {
        if !self.coalesced.is_empty() {
            self.outbox.push_back(Slice::from(std::mem::take(&mut self.coalesced)));
        }
    }

    /// The buffers for the next send: at most `buffers_max`, and no more once `bytes_soft` is reached. Empty if nothing
    /// is ready.
    pub fn next_send(&mut self, buffers_max: usize, bytes_soft: usize) -> Vec<Slice> {
        self.queue_coalesced();

        let mut bytes = 0;
        let fits = |part: &&Slice| {
            let fits = bytes < bytes_soft;
            bytes += part.len();
            fits
        };
        let count = self.outbox.iter().take(buffers_max).take_while(fits).count();
        self.outbox.drain(..count).collect()
    }

    /// Records that the socket has accepted `bytes` more.
    pub fn sent(&mut self, bytes: usize) {
        assert!(bytes <= self.unsent_bytes, "sent {bytes} of {} bytes", self.unsent_bytes);
        self.unsent_bytes -= bytes;
        self.stalled_since = None;

        // The next request that may have a large response is dispatched only once this response has left memory.
        if self.unsent_bytes == 0
            && matches!(self.large_response, LargeResponse::Responded(seq) if self.replies.is_released(seq))
        {
            self.large_response = LargeResponse::Idle;
        }
    }

    /// The unsent bytes if the peer has read nothing for [`STALLED_MS`], otherwise 0; `None` if all is sent. The time
    /// counts from the first call, so call it periodically.
    pub fn stalled_bytes(&mut self, now: Mono) -> Option<usize> {
        if self.unsent_bytes == 0 {
            return None;
        }
        let since = *self.stalled_since.get_or_insert(now);
        Some(if since.plus_millis(STALLED_MS) <= now { self.unsent_bytes } else { 0 })
    }

    /// The bytes that a stalled peer pins: responses that it does not read, or a frame that it does not finish while
    /// the transport `is_reading`. Call it periodically.
    pub fn blocking_bytes(&mut self, is_reading: bool, now: Mono) -> usize {
        let unfinished_bytes =
            if is_reading && self.frame_timeout().is_stalled(now) { self.inbound.held_bytes() } else { 0 };
        self.stalled_bytes(now).unwrap_or(unfinished_bytes)
    }

    /// When to check the partial frame again, if there is one. Fails if it has timed out. A frame times out only while
    /// the transport `is_reading`.
    pub fn check_frame_timeout(&self, is_reading: bool, now: Mono) -> Result<Option<Mono>, CloseReason> {
        let Some(begun_at) = self.frame_timeout().begun_at() else { return Ok(None) };
        let at = if is_reading { self.frame_timeout().deadline() } else { now.plus_millis(FRAME_GRACE_MS) };
        if at > now {
            return Ok(Some(at));
        }

        let (arrived, len) = self.inbound.progress();
        let ms = u64::try_from(now.since(begun_at).as_millis()).unwrap_or(u64::MAX);
        Err(CloseReason::Slow { arrived, len, ms })
    }

    /// Whether every request is complete, and its response released for sending.
    pub fn all_completed(&self) -> bool {
        self.replies.is_empty()
    }

    /// Whether [`Channel::next_send`] would return nothing.
    pub fn is_flushed(&self) -> bool {
        self.outbox.is_empty() && self.coalesced.is_empty()
    }

    /// Discards all requests and unsent responses, when the channel closes.
    pub fn discard_pending(&mut self) {
        self.outbox.clear();
        self.coalesced = Vec::new();
        self.queued.clear();
        self.searched_count = 0;
        self.replies = Replies::default();
        self.out_of_order_bytes = 0;
        self.unsent_bytes = 0;
    }
}

fn bytes_of(outcome: &RequestOutcome) -> usize {
    match outcome {
        RequestOutcome::Send(parts) => parts.iter().map(|part| part.len()).sum(),
        NoResponse | RequestOutcome::Close(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send(text: &'static str) -> RequestOutcome {
        RequestOutcome::Send(vec![Slice::from_static(text.as_bytes())])
    }

    /// The sequence numbers of the requests that can be dispatched now.
    fn dispatched(channel: &mut Channel, limits: &Limits) -> Vec<u64> {
        std::iter::from_fn(|| channel.next_frame(limits)).map(|(seq, _)| seq).collect()
    }

    #[test]
    fn a_large_request_waits_until_the_previous_response_is_sent() {
        let limits = Limits { is_large_ask: |frame| frame.starts_with(b"large"), ..Limits::default() };
        let mut channel = Channel::new(Inbound::new(100), FrameTimeout::default());
        for frame in ["large", "small", "large", "small"] {
            channel.enqueue(ReceivedFrame::Frame(Slice::from_static(frame.as_bytes())));
        }
        assert_eq!(
            (dispatched(&mut channel, &limits), channel.dispatched_count(), channel.cost_bytes()),
            (vec![0, 1], 2, 20)
        );
        channel.complete_request(1, send("one"));
        assert!(channel.next_send(9, 100).is_empty(), "response 0 comes first");
        channel.complete_request(0, send("zero"));
        let sent: Vec<u8> = channel.next_send(9, 100).iter().flat_map(|part| part.to_vec()).collect();
        assert_eq!((&sent[..], dispatched(&mut channel, &limits)), (&b"zeroone"[..], vec![]));
        channel.sent(4);
        assert!(dispatched(&mut channel, &limits).is_empty(), "the response is not fully sent");
        channel.sent(3);
        assert_eq!(dispatched(&mut channel, &limits), [2, 3]);
        assert!(!channel.all_completed());
        channel.complete_request(2, RequestOutcome::NO_RESPONSE);
        assert_eq!(channel.complete_request(3, RequestOutcome::Close("enough".into())), Some("enough".into()));
        assert!(channel.all_completed() && channel.is_flushed() && channel.cost_bytes() == 0);
    }

    #[test]
    fn a_request_overtakes_large_ones_and_its_response_stays_in_order() {
        let limits =
            Limits { is_large_ask: |it| it == b"large", may_overtake: |it| it == b"hurry", ..Limits::default() };
        let mut channel = Channel::new(Inbound::new(100), FrameTimeout::default());
        for frame in ["large", "large", "hurry"] {
            channel.enqueue(ReceivedFrame::Frame(Slice::from_static(frame.as_bytes())));
        }
        assert_eq!(dispatched(&mut channel, &limits), [0, 2]);
        channel.complete_request(2, send("2"));
        channel.complete_request(0, send("0"));
        assert_eq!(channel.next_send(9, 100).len(), 1);
        channel.sent(1);
        assert_eq!(dispatched(&mut channel, &limits), [1]);
        channel.complete_request(1, send("1"));
        assert_eq!(channel.next_send(9, 100).iter().flat_map(|part| part.to_vec()).collect::<Vec<_>>(), b"12");
    }

    #[test]
    fn requests_overtake_in_their_order_even_if_large_ones_follow() {
        let limits =
            Limits { is_large_ask: |it| it == b"large", may_overtake: |it| it == b"hurry", ..Limits::default() };
        let mut channel = Channel::new(Inbound::new(100), FrameTimeout::default());
        for frame in ["large", "large", "hurry", "large", "hurry", "large"].into_iter().chain(["hurry"; 32]) {
            channel.enqueue(ReceivedFrame::Frame(Slice::from_static(frame.as_bytes())));
        }
        assert_eq!(dispatched(&mut channel, &limits), Vec::from_iter([0, 2, 4].into_iter().chain(6..38)));
    }

    #[test]
    fn a_send_respects_the_buffer_and_byte_limits() {
        let mut channel = Channel::new(Inbound::new(100), FrameTimeout::default());
        channel.enqueue(ReceivedFrame::Frame(Slice::from_static(b"?")));
        channel.complete_request(
            0,
            RequestOutcome::Send(["a", "", "bc", "def", "g"].map(|part| Slice::from_static(part.as_bytes())).into()),
        );
        let mut lens =
            |buffers, bytes| channel.next_send(buffers, bytes).iter().map(|part| part.len()).collect::<Vec<_>>();
        assert_eq!([lens(1, 100), lens(9, 3), lens(9, 3)], [vec![1], vec![2, 3], vec![1]]);
    }

    #[test]
    fn unread_responses_count_as_stalled_after_the_timeout() {
        let mut channel = Channel::new(Inbound::new(100), FrameTimeout::default());
        channel.enqueue(ReceivedFrame::Frame(Slice::from_static(b"?")));
        let at = |ms| Mono(0).plus_millis(ms);
        assert_eq!(channel.stalled_bytes(at(0)), None);
        channel.complete_request(0, send("answer"));
        assert_eq!(
            [5, 5 + STALLED_MS - 1, 5 + STALLED_MS].map(|ms| channel.stalled_bytes(at(ms))),
            [0, 0, 6].map(Some)
        );
        channel.sent(1);
        assert_eq!(channel.stalled_bytes(at(6 + STALLED_MS)), Some(0));
    }
}
