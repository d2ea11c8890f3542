//! One accepted connection and its channels: admission, opening and closing streams, flow-control windows and timeouts.

use crate::channel_id::{channel_id, index_from_id};
use crate::close::CloseCode;
use crate::limits::{
    CHANNELS_MAX, DRAINING_MS, HANDSHAKE_MS, IDLE_TIMEOUT_MS, SEND_WINDOW_MIN, SMALL_RESPONSE_BYTES,
    WINDOW_BYTES_PER_SECOND, WINDOW_DEFAULT, WINDOW_MIN,
};
use crate::pins::Pins;
use crate::shared::Shared;
use crate::stream::{Phase, Stream};
use bytes::Bytes;
use engine::time::Mono;
use quinn_proto::{
    ConnectionError, ConnectionHandle, Dir, Endpoint, EndpointEvent, Event as QuicEvent, StreamEvent, StreamId, VarInt,
};
use std::net::SocketAddr;
use std::time::Instant;
use transport::replies::RequestOutcome;
use transport::{CloseReason, ConnId, Control, Event};

/// A connection's lifecycle, in addition to the state that `quinn_proto` tracks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Counts against the handshake limits.
    Handshaking { until: Mono },
    /// Counts against the connection limits `admissions` times: once per channel, and at least once.
    Admitted { admissions: usize },
    /// Closed. It still replies to late datagrams, and counts against the handshake limits.
    Draining { until: Mono },
}

/// How the server closes its side of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StreamEnd {
    /// The peer gets everything that was written.
    Finished,
    /// Data in flight may be lost.
    Reset,
}

/// One accepted connection.
pub(crate) struct Connection {
    pub(crate) quic: quinn_proto::Connection,
    /// The index of the socket that accepted it.
    pub(crate) socket: usize,
    handle: ConnectionHandle,
    /// The local address that the peer connected to.
    local: SocketAddr,
    /// The peer's current address.
    peer: SocketAddr,
    state: State,
    pub(crate) channels: Vec<Option<Stream>>,
    /// The channel that writes first, so that channels take turns when the send window is full.
    next_writer: usize,
    pins: Pins,
    /// The pinned bytes that were last charged to the budget.
    pinned_bytes: usize,
    /// See [`Pins::stalled_bytes`].
    last_progress: Option<(usize, Mono)>,
    /// The connection-level receive window, in bytes.
    window: u64,
    /// Credit that the peer still has beyond `window`, from an earlier, larger window. It shrinks as data is read.
    surplus_credit_bytes: u64,
    /// It is counted in the transport's `window_share_count`.
    pub(crate) has_window_share: bool,
    /// The earliest time at which it or one of its channels can time out.
    pub(crate) check_at: Option<Mono>,
    /// When it was admitted or last closed a channel, for the idle timeout.
    without_channels_since: Mono,
    /// It is in the transport's `with_events` list.
    pub(crate) has_events: bool,
    /// It is in the transport's `dirty` list.
    pub(crate) is_dirty: bool,
    /// It is in the transport's `paused` list.
    pub(crate) is_paused: bool,
    /// Its entry in the transport's `timers`.
    pub(crate) timer_at: Option<Mono>,
}

impl Connection {
    pub(crate) fn new(
        handle: ConnectionHandle,
        quic: quinn_proto::Connection,
        socket: usize,
        local: SocketAddr,
        shared: &mut Shared,
    ) -> Connection {
        let peer = quic.remote_address();
        shared.handshakes.begin(peer.ip());
        let until = shared.now.plus_millis(HANDSHAKE_MS);
        Connection {
            quic,
            socket,
            handle,
            local,
            peer,
            state: State::Handshaking { until },
            channels: Vec::new(),
            next_writer: 0,
            pins: Pins::default(),
            pinned_bytes: 0,
            last_progress: None,
            window: WINDOW_MIN,
            surplus_credit_bytes: 0,
            has_window_share: false,
            check_at: Some(until),
            without_channels_since: shared.now,
            has_events: false,
            is_dirty: false,
            is_paused: false,
            timer_at: None,
        }
    }

    /// Handles quinn's pending events, and reads the channels.
    pub(crate) fn process_events(&mut self, endpoint: &mut Endpoint, shared: &mut Shared, now: Instant) {
        // Closes are applied last, so that requests which arrived with them are still dispatched.
        let (mut stopped, mut lost) = (Vec::new(), None);
        loop {
            self.exchange_endpoint_events(endpoint);
            match self.quic.poll() {
                None => break,
                Some(QuicEvent::Connected) => self.on_connected(shared, now),
                Some(QuicEvent::ConnectionLost { reason }) => lost = Some(reason),
                Some(QuicEvent::Stream(StreamEvent::Stopped { id, .. })) => stopped.push(id),
                Some(QuicEvent::Stream(event)) => self.stream_event(&event, shared),
                Some(QuicEvent::HandshakeDataReady | QuicEvent::DatagramReceived | QuicEvent::DatagramsUnblocked) => {}
            }
        }

        self.follow_migration(shared, now);
        let received_bytes = shared.counters.received_bytes;
        for index in 0..self.channels.len() {
            let Some(stream) = &mut self.channels[index] else { continue };
            match stream.read(&mut self.quic, shared) {
                Ok(()) if stopped.contains(&stream.stream_id) => self.fail(index, CloseReason::PeerClosed, shared),
                Ok(()) => self.schedule_check(index, shared),
                Err(reason) => self.fail(index, reason, shared),
            }
        }
        self.surplus_credit_bytes =
            self.surplus_credit_bytes.saturating_sub(shared.counters.received_bytes - received_bytes);

        if let Some(error) = lost {
            self.on_lost(&error, shared);
        }
    }

    /// Whether its handshake is complete and it has not closed.
    pub(crate) fn is_admitted(&self) -> bool {
        matches!(self.state, State::Admitted { .. })
    }

    /// Passes quinn's internal events between the connection and its endpoint.
    pub(crate) fn exchange_endpoint_events(&mut self, endpoint: &mut Endpoint) {
        while let Some(event) = self.quic.poll_endpoint_events() {
            if let Some(connection_event) = endpoint.handle_event(self.handle, event) {
                self.quic.handle_event(connection_event);
            }
        }
    }

    fn on_connected(&mut self, shared: &mut Shared, now: Instant) {
        let admitted = match crate::tls::is_node_without_certificate(self.quic.crypto_session()) {
            true => Err(CloseReason::Requested("it connects as a node, but presents no certificate".to_owned())),
            false => shared.admit(self.peer.ip(), self.local),
        };
        if let Err(reason) = admitted {
            self.close(CloseCode::of(&reason), now);
            return shared.events.push_back(Event::Refused { peer: self.peer, reason });
        }

        shared.handshakes.end(self.peer.ip());
        self.state = State::Admitted { admissions: 1 };
        self.without_channels_since = shared.now;
        self.check_at = shared.limits.idle_ms.map(|ms| shared.now.plus_millis(ms));
    }

    fn on_lost(&mut self, error: &ConnectionError, shared: &mut Shared) {
        if matches!(self.state, State::Handshaking { .. }) {
            // The peer controls this text.
            let message: String = error.to_string().escape_debug().take(200).collect();
            let reason = CloseReason::Io(std::io::Error::other(message));
            shared.events.push_back(Event::Refused { peer: self.peer, reason });
        }
        for index in 0..self.channels.len() {
            let Some(stream) = &self.channels[index] else { continue };
            let reason = match error {
                ConnectionError::TimedOut => CloseReason::Idle { ms: IDLE_TIMEOUT_MS.into() },
                ConnectionError::ApplicationClosed(_)
                | ConnectionError::ConnectionClosed(_)
                | ConnectionError::Reset
                | ConnectionError::LocallyClosed => stream.channel.inbound.eof_reason(),
                ConnectionError::VersionMismatch
                | ConnectionError::TransportError(_)
                | ConnectionError::CidsExhausted => CloseReason::Io(std::io::Error::other(error.clone())),
            };
            self.fail(index, reason, shared);
        }
        self.start_draining(shared);
    }

    /// Stops counting it against the connection limits, and starts draining.
    fn start_draining(&mut self, shared: &mut Shared) {
        match self.state {
            State::Draining { .. } => return,
            State::Handshaking { .. } => {}
            State::Admitted { admissions } => {
                (0..admissions).for_each(|_| shared.release_admission(self.peer.ip(), self.local));
                shared.handshakes.begin(self.peer.ip());
            }
        }
        let until = shared.now.plus_millis(DRAINING_MS);
        (self.state, self.check_at) = (State::Draining { until }, Some(until));
    }

    /// After a connection migration, counts the client against the limit of its new IP address.
    fn follow_migration(&mut self, shared: &mut Shared, now: Instant) {
        let (old, new) = (self.peer, self.quic.remote_address());
        let State::Admitted { admissions } = self.state else { return };
        self.peer = new;
        if old.ip() == new.ip() {
            return;
        }

        marks::reached!("quic: a client changed its address");
        (0..admissions).for_each(|_| shared.release_admission(old.ip(), self.local));
        for admitted in 0..admissions {
            if let Err(reason) = shared.admit(new.ip(), self.local) {
                self.state = State::Admitted { admissions: admitted };
                self.start_draining(shared);
                return self.abort_all(&reason, shared, now);
            }
        }
    }

    fn stream_event(&mut self, event: &StreamEvent, shared: &mut Shared) {
        match event {
            StreamEvent::Opened { dir: Dir::Bi } => {
                while let Some(id) = self.quic.streams().accept(Dir::Bi) {
                    self.open(id, shared);
                }
            }
            StreamEvent::Readable { id } => {
                if let Some(stream) = self.channels.iter_mut().flatten().find(|stream| stream.stream_id == *id) {
                    stream.on_readable();
                }
            }
            StreamEvent::Stopped { .. }
            | StreamEvent::Opened { dir: Dir::Uni }
            | StreamEvent::Writable { .. }
            | StreamEvent::Finished { .. }
            | StreamEvent::Available { .. } => {}
        }
    }

    /// Admits or refuses a stream that the peer has opened.
    fn open(&mut self, stream_id: StreamId, shared: &mut Shared) {
        let index = self.channels.iter().position(Option::is_none).unwrap_or(self.channels.len());
        let refusal = match self.state {
            _ if shared.is_stopping => Some(CloseReason::Stopping),
            State::Admitted { admissions } if self.channel_count() < admissions => None,
            State::Admitted { admissions } if index < CHANNELS_MAX => match shared.admit(self.peer.ip(), self.local) {
                Ok(()) => {
                    self.state = State::Admitted { admissions: admissions + 1 };
                    None
                }
                Err(reason) => Some(reason),
            },
            _ => Some(CloseReason::TooMany { max: CHANNELS_MAX }),
        };

        if let Some(reason) = refusal {
            self.close_stream(stream_id, CloseCode::of(&reason), StreamEnd::Reset);
            return shared.events.push_back(Event::Refused { peer: self.peer, reason });
        }

        let conn = channel_id(shared.opened_count, self.handle.0, index);
        shared.opened_count += 1;
        if index == self.channels.len() {
            self.channels.push(None);
        }
        self.channels[index] = Some(Stream::new(conn, stream_id, shared));
        let subject = crate::tls::subject(self.quic.crypto_session());
        shared.events.push_back(Event::Opened { conn, peer: self.peer, local: self.local, subject });
    }

    fn channel_count(&self) -> usize {
        self.channels.iter().flatten().count()
    }

    /// The channel with this id, unless it has closed.
    pub(crate) fn channel(&mut self, id: ConnId) -> Option<&mut Stream> {
        self.channels.get_mut(index_from_id(id))?.as_mut().filter(|stream| stream.id == id)
    }

    /// Completes request `seq` of a channel.
    pub(crate) fn complete_request(&mut self, id: ConnId, seq: u64, outcome: RequestOutcome, shared: &mut Shared) {
        let Some(stream) = self.channel(id).filter(|stream| stream.is_open()) else { return };
        if let Some(reason) = stream.complete_request(seq, outcome, shared) {
            self.close_after_responses(id, reason, shared);
        }
    }

    /// Applies a command to a channel.
    pub(crate) fn control(&mut self, id: ConnId, control: Control, shared: &mut Shared) {
        let Some(stream) = self.channel(id).filter(|stream| stream.is_open()) else { return };
        match stream.channel.control(control, &shared.limits) {
            Ok(()) => stream.dispatch_requests(shared),
            Err(reason) => self.close_after_responses(id, reason, shared),
        }
    }

    /// Reports a channel as closed. Its stream is finished once the ready responses are written.
    fn close_after_responses(&mut self, id: ConnId, reason: CloseReason, shared: &mut Shared) {
        let Some(stream) = self.channel(id) else { return };
        stream.phase = Phase::Flushing(CloseCode::of(&reason));
        shared.budget.on_completed(stream.channel.dispatched_count());
        shared.events.push_back(Event::Closed { conn: id, peer: self.peer, reason });
    }

    /// Resets a channel at once, dropping unsent responses.
    pub(crate) fn fail(&mut self, index: usize, reason: CloseReason, shared: &mut Shared) {
        let code = CloseCode::of(&reason);
        self.close_channel(index, Some(reason), code, StreamEnd::Reset, shared);
    }

    /// Closes a channel. `reason` is reported unless the close was reported already.
    fn close_channel(
        &mut self,
        index: usize,
        reason: Option<CloseReason>,
        code: CloseCode,
        how: StreamEnd,
        shared: &mut Shared,
    ) {
        let Some(mut stream) = self.channels[index].take() else { return };
        if let Some(reason) = reason.filter(|_| stream.is_open()) {
            shared.budget.on_completed(stream.channel.dispatched_count());
            shared.events.push_back(Event::Closed { conn: stream.id, peer: self.peer, reason });
        }

        stream.release(shared);
        self.close_stream(stream.stream_id, code, how);

        // The connection keeps one admission, even without channels.
        let left = self.channel_count().max(1);
        if let State::Admitted { admissions } = &mut self.state
            && *admissions > left
        {
            *admissions -= 1;
            shared.release_admission(self.peer.ip(), self.local);
        }
        self.without_channels_since = shared.now;
    }

    fn close_stream(&mut self, stream_id: StreamId, code: CloseCode, how: StreamEnd) {
        // Either call fails if the peer has already closed that direction, which is fine.
        let _ = self.quic.recv_stream(stream_id).stop(code.into());
        let mut stream = self.quic.send_stream(stream_id);
        let _ = match how {
            StreamEnd::Finished => stream.finish().is_ok(),
            StreamEnd::Reset => stream.reset(code.into()).is_ok(),
        };
    }

    /// Closes all channels and the connection at once.
    pub(crate) fn abort_all(&mut self, reason: &CloseReason, shared: &mut Shared, now: Instant) {
        for index in 0..self.channels.len() {
            let reason = match reason {
                CloseReason::Stopping => CloseReason::Stopping,
                CloseReason::PeerClosed => CloseReason::PeerClosed,
                CloseReason::Idle { ms } => CloseReason::Idle { ms: *ms },
                other => CloseReason::Requested(other.to_string()),
            };
            self.fail(index, reason, shared);
        }
        self.close(CloseCode::of(reason), now);
    }

    fn close(&mut self, code: CloseCode, now: Instant) {
        self.quic.close(now, VarInt::from(code), Bytes::new());
    }

    /// Writes each channel's responses to its stream, and closes the channels that are finished. Returns whether a
    /// paused channel can read again.
    pub(crate) fn advance(&mut self, shared: &mut Shared, now: Instant) -> bool {
        let mut can_read_more = false;
        let any_awaits_frame = self.channels.iter().flatten().any(Stream::awaits_rest_of_frame);
        let round_robin = (self.next_writer..self.channels.len()).chain(0..self.next_writer);
        // Small responses go first, so that heartbeats and Produce responses do not queue behind fetches.
        let is_small = |index: &usize| {
            self.channels[*index].as_ref().is_none_or(|stream| stream.channel.unsent_bytes() <= SMALL_RESPONSE_BYTES)
        };
        let (small, large): (Vec<usize>, Vec<usize>) = round_robin.partition(is_small);

        for index in small.into_iter().chain(large) {
            let Some(stream) = &mut self.channels[index] else { continue };
            stream.end_zero_copy_offer();
            stream.blocks_another_channel = any_awaits_frame && !stream.awaits_rest_of_frame();

            let sent_bytes = shared.counters.sent_bytes;
            if let Err(reason) = stream.write(&mut self.quic, &self.pins, shared) {
                self.fail(index, reason, shared);
                continue;
            }
            if shared.counters.sent_bytes > sent_bytes
                && (!stream.is_flushed() || shared.counters.sent_bytes - sent_bytes > SMALL_RESPONSE_BYTES as u64)
            {
                self.next_writer = index + 1;
            }

            let (going_away, finished) = (CloseCode::GoingAway, StreamEnd::Finished);
            match stream.phase {
                Phase::Open if shared.is_stopping && stream.is_drained() => {
                    self.close_channel(index, Some(CloseReason::Stopping), going_away, finished, shared);
                }
                Phase::HalfClosed if stream.is_drained() => {
                    self.close_channel(index, Some(CloseReason::PeerClosed), CloseCode::NoError, finished, shared);
                }
                Phase::Flushing(code) if stream.is_flushed() => self.close_channel(index, None, code, finished, shared),
                Phase::Open => can_read_more |= stream.may_read(shared),
                Phase::HalfClosed | Phase::Flushing(_) => {}
            }
        }
        // On shutdown, close once no channel is left and the peer has acknowledged all data.
        if shared.is_stopping && self.channel_count() == 0 && self.quic.streams().send_streams() == 0 {
            self.close(CloseCode::GoingAway, now);
        }
        can_read_more
    }

    /// Whether a channel is paused only for the budget.
    pub(crate) fn waits_for_budget(&self, shared: &Shared) -> bool {
        self.channels.iter().flatten().any(|stream| stream.wants_to_read(shared))
    }

    /// Called when quinn has nothing more to transmit.
    pub(crate) fn on_all_transmitted(&mut self, shared: &mut Shared) {
        self.account(shared);
        if self.quic.is_closed() {
            self.start_draining(shared);
        }
    }

    /// Charges the budget for unacknowledged response bytes. Bytes not yet written to a stream are charged by their
    /// channel.
    pub(crate) fn account(&mut self, shared: &mut Shared) {
        let unwritten: usize = self.channels.iter().flatten().map(Stream::unwritten_bytes).sum();
        let now_bytes = self.pins.pinned_bytes().saturating_sub(unwritten);
        shared.budget.account(self.pinned_bytes, now_bytes);
        self.pinned_bytes = now_bytes;
    }

    /// The unacknowledged response bytes if the peer has stalled, otherwise 0.
    pub(crate) fn unacknowledged_bytes(&mut self, now: Mono) -> usize {
        self.pins.stalled_bytes(&mut self.last_progress, now)
    }

    /// Whether channel `index` has responses that flow control holds back.
    pub(crate) fn has_unwritten_responses(&self, index: usize) -> bool {
        self.channels[index].as_ref().is_some_and(|stream| !stream.is_flushed())
    }

    /// Whether it has finished draining, and can be dropped.
    pub(crate) fn can_be_dropped(&self, now: Mono) -> bool {
        self.quic.is_drained() || matches!(self.state, State::Draining { until } if until <= now)
    }

    /// Releases everything that it holds, before it is dropped.
    pub(crate) fn release_all(&mut self, endpoint: &mut Endpoint, shared: &mut Shared) {
        if !self.quic.is_drained() {
            endpoint.handle_event(self.handle, EndpointEvent::drained());
        }
        self.start_draining(shared);
        shared.handshakes.end(self.peer.ip());
        shared.budget.account(self.pinned_bytes, 0);
        self.pinned_bytes = 0;
    }

    /// Sizes the flow-control windows to the bandwidth-delay product. The `window_share_count` connections divide half
    /// the shard's budget equally as a cap, because unread stream data is memory that no channel accounts for.
    pub(crate) fn resize_windows(&mut self, shared: &Shared, window_share_count: usize) {
        let bdp_bytes = (self.quic.rtt().as_secs_f64() * WINDOW_BYTES_PER_SECOND as f64) as u64;
        let share_bytes = (shared.limits.budget_bytes / 2 / window_share_count.max(1)) as u64;
        // Round to powers of two, so that small RTT changes do not resize the windows.
        let (bdp_bytes, share_bytes) = (bdp_bytes.next_power_of_two(), 1 << share_bytes.max(WINDOW_MIN).ilog2());
        self.quic.set_send_window(bdp_bytes.min(share_bytes).max(SEND_WINDOW_MIN));
        let window = bdp_bytes.max(WINDOW_DEFAULT).min(share_bytes);

        // quinn adds each increase to the credit already granted, so a window that shrinks and grows would grant more
        // every time.
        if window < self.window || (window > self.window && self.surplus_credit_bytes == 0) {
            self.surplus_credit_bytes += self.window.saturating_sub(window);
            self.window = window;
            self.quic.set_receive_window(VarInt::from_u64(window).unwrap_or(VarInt::MAX));
        }
    }

    /// Brings `check_at` forward to the next timeout of channel `index`.
    fn schedule_check(&mut self, index: usize, shared: &Shared) {
        let Some(stream) = &self.channels[index] else { return };
        // A timeout that has already expired is handled by the next check.
        let at = stream.check_timeouts(shared).unwrap_or(Some(shared.now));
        self.check_at = [self.check_at, at].into_iter().flatten().min();
    }

    /// Enforces the handshake, idle and partial-frame timeouts.
    pub(crate) fn check_timeouts(&mut self, shared: &mut Shared, now: Instant) {
        self.check_at = None;
        match self.state {
            State::Handshaking { until } if until <= shared.now => return self.close(CloseCode::NoError, now),
            State::Handshaking { until } | State::Draining { until } => {
                self.check_at = Some(until);
                return;
            }
            State::Admitted { .. } => {}
        }

        for index in 0..self.channels.len() {
            let Some(stream) = &self.channels[index] else { continue };
            match stream.check_timeouts(shared) {
                Ok(_) => self.schedule_check(index, shared),
                Err(reason) => self.fail(index, reason, shared),
            }
        }

        if let Some(ms) = shared.limits.idle_ms.filter(|_| self.channel_count() == 0) {
            let at = self.without_channels_since.plus_millis(ms);
            if at <= shared.now {
                return self.close(CloseCode::NoError, now);
            }
            self.check_at = Some(at);
        }
    }
}
