//! The server side of a transport, as a shard's loop drives it. A [`Binding`](crate::Binding) gives it its sockets.

use crate::counters::TransportCounters;
use crate::event::{ConnId, Event};
use crate::handoff::{ForwardedDatagrams, Migration, MigrationState};
use crate::namespace::Namespace;
use crate::replies::RequestOutcome;
use engine::io::{ConnId as Socket, Op, OpCompletion, Token};
use engine::mem::{Buf, Slice};
use engine::time::Mono;
use std::collections::VecDeque;
use std::ops::Range;

/// A command to a channel that is not tied to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Control {
    /// Mutes or unmutes the channel, as Kafka does for throttling. A muted channel is not read and dispatches no
    /// request.
    Mute(bool),
    /// Lowers the frame size limit, also for a partial frame. `None` restores the transport's limit.
    FrameBytesMax(Option<usize>),
    /// Closes the channel with this reason, after the responses that are ready.
    End(String),
}

/// The accepted channels of one shard and one protocol: a sans-I/O state machine, whose socket operations are the
/// engine's ops.
///
/// Calling order in a turn of the event loop:
///
/// 1. [`handle`](Self::handle) for each completion;
/// 2. [`tick`](Self::tick), so that sends use the turn's time;
/// 3. [`poll_event`](Self::poll_event) until it is empty, and [`complete_request`](Self::complete_request) for
///    completed requests;
/// 4. optionally [`receive_into`](Self::receive_into) for large frames;
/// 5. [`poll_op`](Self::poll_op) until it is empty. This comes last, so that a channel's responses share one send.
pub trait ServerTransport {
    /// The namespace of its channel ids and tokens. The default is TCP's, so a plugin must override it.
    fn namespace(&self) -> Namespace {
        Namespace::default()
    }

    /// Takes the completion of an op from [`poll_op`](Self::poll_op).
    fn handle(&mut self, done: OpCompletion, now: Mono);

    /// When [`tick`](Self::tick) or [`poll_event`](Self::poll_event) next has work.
    fn next_deadline(&self) -> Option<Mono>;

    /// Runs timers: closes idle and slow channels, and retries failed accepts.
    fn tick(&mut self, now: Mono);

    /// The next event.
    fn poll_event(&mut self) -> Option<Event>;

    /// Moves the next events into `batch`, which is empty; false if there are none. This saves a dynamic call per
    /// request.
    fn poll_events(&mut self, batch: &mut VecDeque<Event>) -> bool {
        batch.extend(std::iter::from_fn(|| self.poll_event()));
        !batch.is_empty()
    }

    /// Completes request `seq`. Call it exactly once per request. It does nothing if the channel has closed.
    fn complete_request(&mut self, conn: ConnId, seq: u64, outcome: RequestOutcome);

    /// Responds to a request. `parts` start with the frame's length prefix.
    fn reply(&mut self, conn: ConnId, seq: u64, parts: Vec<Slice>) {
        self.complete_request(conn, seq, RequestOutcome::Send(parts));
    }

    /// Responds to the consecutive requests `seqs` with a copy of `frames`, which has one length-prefixed frame for
    /// each. For small responses the copy is cheaper than a buffer each.
    fn reply_copied(&mut self, conn: ConnId, mut seqs: Range<u64>, frames: &[u8]) {
        if let Some(first) = seqs.next() {
            self.reply(conn, first, vec![Slice::from(frames.to_vec())]);
        }
        for seq in seqs {
            self.reply(conn, seq, Vec::new());
        }
    }

    /// Completes a request without a response, so that later responses do not wait for it.
    fn no_reply(&mut self, conn: ConnId, seq: u64) {
        self.complete_request(conn, seq, RequestOutcome::NO_RESPONSE);
    }

    /// Closes the channel instead of responding, after the earlier responses have been sent.
    fn close(&mut self, conn: ConnId, seq: u64, reason: String) {
        self.complete_request(conn, seq, RequestOutcome::Close(reason));
    }

    /// Applies a command to a channel, unless it has closed.
    fn control(&mut self, conn: ConnId, control: Control);

    /// The next channel on which a large frame has started. The transport buffers the remainder itself unless
    /// [`receive_into`](Self::receive_into) is called before the next [`poll_op`](Self::poll_op).
    fn poll_large_frame(&mut self) -> Option<ConnId> {
        None
    }

    /// The received start of a large frame and its length, both without the prefix. `None` if a zero-copy receive is
    /// not possible.
    fn peek_large_frame(&mut self, _conn: ConnId) -> Option<(&[u8], usize)> {
        None
    }

    /// Zero-copy receive: receives a large frame from byte `at` on directly into `buffer`, whose capacity must be
    /// exactly the remainder. `at` must lie within [`peek_large_frame`](Self::peek_large_frame). The buffer returns in
    /// [`Event::Placed`], or is dropped if the channel closes first.
    fn receive_into(&mut self, conn: ConnId, at: usize, buffer: Buf) {
        unreachable!("{conn:?} offered no frame to receive from {at} into {buffer:?}");
    }

    /// The next op to submit.
    fn poll_op(&mut self) -> Option<(Token, Op)>;

    /// Turns backpressure on or off. While it is on, partial frames are finished and no new frame is read.
    fn set_read_pressure(&mut self, on: bool);

    /// Reads a channel even while memory is short, as long as it holds less than `bytes`.
    fn reserve_memory(&mut self, _conn: ConnId, _bytes: usize) {}

    /// Reports memory demand: the bytes that other components, such as disk reads, are waiting for. While that is not
    /// 0, peers that do not read their responses are evicted.
    fn set_memory_demand(&mut self, _bytes: usize) {}

    /// Starts a graceful shutdown: stops accepting, and closes each channel once its responses are sent.
    fn stop(&mut self);

    /// Closes every channel at once, abandoning pending requests.
    fn close_all(&mut self);

    /// The open or closing connections that count against `max.connections`.
    fn connection_count(&self) -> usize;

    /// The transport's counters.
    fn counters(&self) -> TransportCounters;

    /// The memory that its channels hold, in bytes.
    fn used_bytes(&self) -> usize {
        0
    }

    /// Enables connection migration between shards, and sets this shard's number. May be called again.
    fn enable_migration(&mut self, _own_shard: usize) {}

    /// A hint to migrate the connection to shard `to`, which owns its partitions. If it is ignored, requests are
    /// forwarded to that shard.
    fn move_to(&mut self, _conn: ConnId, _to: usize) {}

    /// The next connection that migrates to another shard. This transport no longer tracks it.
    fn poll_migration(&mut self) -> Option<Migration> {
        None
    }

    /// Takes over a connection that migrated from another shard. `None` if it is closed instead.
    fn adopt(&mut self, _socket: Socket, _migration: MigrationState, _now: Mono) -> Option<ConnId> {
        unreachable!("no connection leaves this transport");
    }

    /// Releases the connection count of a migrating connection whose socket was lost.
    fn abort_migration(&mut self, _migration: &MigrationState) {}

    /// The next datagrams that arrived on the wrong shard, and the shard that owns their connection.
    fn poll_misrouted(&mut self) -> Option<(usize, ForwardedDatagrams)> {
        None
    }

    /// Takes datagrams that another shard forwarded.
    fn receive_forwarded(&mut self, _datagrams: ForwardedDatagrams, _now: Mono) {}
}
