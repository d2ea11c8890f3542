//! The transports under test, with minimal stand-ins for their drivers and the broker. A frame's first byte selects the
//! response.

use engine::io::{Datagrams, Ecn, Op, OpCompletion, Token, UdpId};
use engine::mem::Slice;
use engine::time::Mono;
use sim::quic::plain::Plain;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use transport::server::ServerTransport;
use transport::{Admission, Event, Limits};
use transport_quic::congestion::Congestion;
use transport_quic::{QuicTransport, Server};

/// The simulated server address. No socket is opened.
pub(super) const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)), 9092);

/// The frame is echoed, as is any frame with an unknown first byte.
pub(super) const ECHO: u8 = 0;
/// The response has [`LARGE_BYTES`].
pub(super) const LARGE: u8 = 1;
/// There is no response.
pub(super) const SILENT: u8 = 2;
/// The server closes the stream.
pub(super) const REJECT: u8 = 3;

/// More than a client's window.
const LARGE_BYTES: usize = 40 << 10;

/// The limit on large responses per shard, which bounds a script's run time. Later requests are echoed.
const LARGE_MAX: usize = 64;

/// A shard's memory budget, small enough for a script to exhaust.
const BUDGET_BYTES: usize = 512 << 10;

const SHARDS: usize = 2;

/// The number of loop iterations at one instant after which a transport counts as spinning.
const TURNS_MAX: usize = 100_000;

/// The time after a stop within which the last connection is dropped, whatever its estimated round-trip time.
const DRAIN_MS: u64 = 86_400_000;

type Sent = Vec<(SocketAddr, Vec<u8>)>;

pub(super) struct Host {
    shards: [Shard; SHARDS],
    admission: Arc<Admission>,
    sent: Sent,
}

struct Shard {
    transport: QuicTransport,
    receives: Vec<(Token, Op)>,
    /// Open streams, with the number of their next frame.
    streams: BTreeMap<u64, u64>,
    large_responses: usize,
}

impl Host {
    pub(super) fn new(congestion: Congestion) -> Host {
        let server = Server::new(&[Arc::new(Plain)], SHARDS, congestion, b"secret");
        let admission = Arc::new(Admission::unlimited());
        let is_large_ask = |frame: &[u8]| frame.first() == Some(&LARGE);
        let limits = Limits { budget_bytes: BUDGET_BYTES, is_large_ask, idle_ms: None, ..Limits::default() };
        let shards = std::array::from_fn(|me| {
            let seed = Some([me as u8; 32]);
            let mut transport = QuicTransport::new(limits.clone(), Arc::clone(&admission), &server, me, seed);
            transport.listen(UdpId(0), ADDRESS);
            Shard { transport, receives: Vec::new(), streams: BTreeMap::new(), large_responses: 0 }
        });
        Host { shards, admission, sent: Vec::new() }
    }

    /// The sender's port selects the shard that receives the datagram first.
    pub(super) fn receive(&mut self, peer: SocketAddr, datagram: &[u8], now: Mono) {
        let at = usize::from(peer.port()) % SHARDS;
        let shard = &mut self.shards[at];
        if shard.receives.is_empty() {
            shard.turn(now, &mut self.sent);
        }
        let Some((token, Op::UdpRecv { socket, mut buf, .. })) = shard.receives.pop() else {
            panic!("a shard has no receive pending")
        };
        buf.extend_from_slice(datagram);
        let datagrams = Datagrams { peer, local: Some(ADDRESS.ip()), ecn: Ecn::NotCapable, each: datagram.len() };
        let op = Op::UdpRecv { socket, buf, datagrams: Some(Box::new(datagrams)) };
        shard.transport.handle(OpCompletion { token, result: Ok(datagram.len() as u32), op }, now);
        while let Some((owner, stray)) = self.shards[at].transport.poll_misrouted() {
            self.shards[owner].transport.receive_forwarded(stray, now);
        }
    }

    /// Does what is due; returns all datagrams that were sent since the last call.
    pub(super) fn turn(&mut self, now: Mono) -> Sent {
        self.shards.iter_mut().for_each(|shard| shard.turn(now, &mut self.sent));
        std::mem::take(&mut self.sent)
    }

    /// Ends all connections, after which nothing may be left.
    pub(super) fn stop(mut self, now: Mono) {
        for shard in &mut self.shards {
            shard.transport.stop();
            shard.transport.close_all();
            shard.turn(now, &mut self.sent);
            assert_eq!(
                (shard.streams.len(), shard.transport.connection_count()),
                (0, 0),
                "streams and connection slots"
            );
            shard.turn(now.plus_millis(DRAIN_MS), &mut self.sent);
            assert_eq!(shard.transport.used_bytes(), 0, "bytes are counted without a connection");
        }
        assert_eq!(self.admission.open(), 0, "slots are held without a connection");
    }
}

impl Shard {
    fn turn(&mut self, now: Mono, sent: &mut Sent) {
        for _ in 0..TURNS_MAX {
            self.transport.tick(now);
            while let Some(event) = self.transport.poll_event() {
                self.take(event);
            }
            while let Some((token, op)) = self.transport.poll_op() {
                let Op::UdpSend { datagrams, bufs, .. } = &op else {
                    self.receives.push((token, op));
                    continue;
                };
                let bytes = bufs.iter().map(|buf| &buf[..]).collect::<Vec<_>>().concat();
                sent.extend(bytes.chunks(datagrams.each).map(|datagram| (datagrams.peer, datagram.to_vec())));
                self.transport.handle(OpCompletion { token, result: Ok(bytes.len() as u32), op }, now);
            }
            if self.transport.next_deadline().is_none_or(|at| now < at) {
                return;
            }
        }
        panic!("a transport spins");
    }

    fn take(&mut self, event: Event) {
        match event {
            Event::Opened { conn, .. } => assert!(self.streams.insert(conn.0, 0).is_none(), "opened twice"),
            Event::Closed { conn, .. } => assert!(self.streams.remove(&conn.0).is_some(), "closed twice"),
            Event::Frame { conn, seq, frame } => {
                assert_eq!(self.streams.insert(conn.0, seq + 1), Some(seq), "frames come in order, on open streams");
                match frame[0] {
                    SILENT => self.transport.no_reply(conn, seq),
                    REJECT => self.transport.close(conn, seq, "refused".to_owned()),
                    LARGE if self.large_responses < LARGE_MAX => {
                        self.large_responses += 1;
                        self.transport.reply(conn, seq, vec![Slice::from(framed(&[0; LARGE_BYTES]))]);
                    }
                    _ => self.transport.reply(conn, seq, vec![Slice::from(framed(&frame))]),
                }
            }
            Event::Refused { .. } => {}
            Event::Placed { .. } | Event::AcceptFailed(_) => panic!("{event:?}"),
        }
    }
}

pub(super) fn framed(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32).to_be_bytes(), body].concat()
}
