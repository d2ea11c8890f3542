//! The UDP sockets of a shard, and their pending receives and sends.

use crate::limits::{PENDING_RECEIVES, RECEIVE_RETRY_MS, SEND_OVERHEAD_BYTES, SENDING_BYTES_MAX};
use crate::mtu;
use bytes::BytesMut;
use engine::io::{DATAGRAM_ROOM, Datagrams, Ecn, Op, Owner, Token, UdpId};
use engine::mem::{Buf, Slice};
use engine::time::Mono;
use quinn_proto::{EcnCodepoint, Transmit};
use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr};
use transport::Namespace;

/// The kind of an op. The payload of its token is:
///
/// ```text
///  namespace (3) | kind (5) | socket (16) | op number (32)
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u64)]
enum OpKind {
    Receive = 0,
    Send = 1,
    Cancel = 2,
    Close = 3,
    /// A resend of one datagram from a failed send.
    Resend = 4,
}

const OP_KINDS: [OpKind; 5] = [OpKind::Receive, OpKind::Send, OpKind::Cancel, OpKind::Close, OpKind::Resend];

fn token(namespace: Namespace, kind: OpKind, socket: usize, number: u32) -> Token {
    namespace.token((kind as u64) << 48 | (socket as u64) << 32 | u64::from(number))
}

pub(crate) fn is_dialer_op(token: Token) -> bool {
    is_quic_op(token) && Namespace::of_op(token) == Namespace::DIALER
}

/// Whether `token` belongs to QUIC's listening or dialing side.
pub(crate) fn is_quic_op(token: Token) -> bool {
    token.owner() == Owner::Net && [crate::NAMESPACE, Namespace::DIALER].contains(&Namespace::of_op(token))
}

/// Datagrams that one receive brought from one peer.
#[derive(Debug)]
pub(crate) struct DatagramBatch {
    /// The socket's index, which is the same on all shards.
    pub(crate) socket: usize,
    pub(crate) peer: SocketAddr,
    pub(crate) local: Option<IpAddr>,
    pub(crate) ecn: Option<EcnCodepoint>,
    /// The size of each datagram. The last may be shorter.
    pub(crate) segment_size: usize,
    pub(crate) bytes: BytesMut,
}

struct Socket {
    id: UdpId,
    address: SocketAddr,
    /// The numbers of the pending receives.
    receives: Vec<u32>,
    /// The cost of the pending sends, in bytes.
    sending_bytes: usize,
    /// The buffers of failed receives, until `retry_at`.
    failed: Vec<Buf>,
    retry_at: Option<Mono>,
    state: SocketState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SocketState {
    Open,
    /// Its receives are cancelled, and it waits for its ops to complete.
    Cancelling,
    /// The close is pending.
    Closing,
    Closed,
}

/// The outcome of an op.
pub(crate) enum Outcome<'a> {
    /// Datagrams, which the caller must copy.
    Arrived { socket: usize, datagrams: Datagrams, bytes: &'a [u8] },
    /// A receive failed, and is retried later.
    Failed(io::Error),
    /// A send completed, so the socket may have capacity again.
    Sent,
}

/// All sockets of a shard.
#[derive(Default)]
pub(crate) struct Sockets {
    sockets: Vec<Socket>,
    namespace: Namespace,
    send_count: u32,
    pub(crate) ops: VecDeque<(Token, Op)>,
}

impl Sockets {
    pub(crate) fn new(namespace: Namespace) -> Sockets {
        Sockets { namespace, ..Sockets::default() }
    }

    /// The first socket of `peer`'s address family.
    pub(crate) fn socket_for(&self, peer: SocketAddr) -> Option<usize> {
        self.sockets.iter().position(|socket| socket.address.is_ipv4() == peer.is_ipv4())
    }

    /// Starts receiving on the socket `id`, which is bound to `address`.
    pub(crate) fn listen(&mut self, id: UdpId, address: SocketAddr) {
        let (receives, failed, state) = (Vec::new(), Vec::new(), SocketState::Open);
        self.sockets.push(Socket { id, address, receives, sending_bytes: 0, failed, retry_at: None, state });
        let socket = self.sockets.len() - 1;
        (0..PENDING_RECEIVES).for_each(|_| self.receive(socket, Buf::with_capacity(DATAGRAM_ROOM)));
    }

    pub(crate) fn address(&self, socket: usize) -> SocketAddr {
        self.sockets[socket].address
    }

    /// The number of sockets that are not closed yet.
    pub(crate) fn open_count(&self) -> usize {
        self.sockets.iter().filter(|socket| socket.state != SocketState::Closed).count()
    }

    fn receive(&mut self, index: usize, buf: Buf) {
        let socket = &mut self.sockets[index];
        let number = (0..).find(|number| !socket.receives.contains(number)).unwrap_or(0);
        socket.receives.push(number);
        self.ops.push_back((
            token(self.namespace, OpKind::Receive, index, number),
            Op::UdpRecv { socket: socket.id, buf, datagrams: None },
        ));
    }

    /// Takes a completion and passes its outcome to `on_outcome`. A receive's buffer is then resubmitted.
    pub(crate) fn handle(&mut self, done: engine::io::OpCompletion, now: Mono, on_outcome: impl FnOnce(Outcome<'_>)) {
        let payload = Namespace::payload(done.token);
        let (kind, index, number) =
            (OP_KINDS[(payload >> 48) as usize], (payload >> 32) as usize & 0xFFFF, payload as u32);
        let socket = &mut self.sockets[index];

        match (kind, done.op) {
            (OpKind::Receive, Op::UdpRecv { mut buf, datagrams, .. }) => {
                socket.receives.retain(|receive| *receive != number);
                match (done.result, datagrams) {
                    (Ok(_), Some(datagrams)) => {
                        on_outcome(Outcome::Arrived { socket: index, datagrams: *datagrams, bytes: buf.as_slice() });
                    }
                    // A datagram without a source address cannot be used.
                    (Ok(_), None) => {}
                    (Err(_), _) if socket.state != SocketState::Open => {}
                    (Err(error), _) if error.kind() == io::ErrorKind::Interrupted => {}
                    (Err(error), _) => {
                        buf.clear();
                        socket.failed.push(buf);
                        if socket.retry_at.replace(now.plus_millis(RECEIVE_RETRY_MS)).is_none() {
                            on_outcome(Outcome::Failed(error));
                        }
                        return;
                    }
                }

                buf.clear();
                if socket.state == SocketState::Open {
                    self.receive(index, buf);
                }
            }
            (OpKind::Send | OpKind::Resend, Op::UdpSend { mut datagrams, bufs, .. }) => {
                // A failed send counts as packet loss, which QUIC recovers from.
                socket.sending_bytes -= cost_of(&bufs);
                if kind == OpKind::Send
                    && done.result.is_err()
                    && let Some(range) = mtu::to_resend(bufs[0].len(), datagrams.each)
                {
                    datagrams.each = range.len();
                    self.submit(OpKind::Resend, index, datagrams, bufs[0].slice(range));
                }
                on_outcome(Outcome::Sent);
            }
            (OpKind::Cancel, _) => {}
            (OpKind::Close, _) => socket.state = SocketState::Closed,
            (kind, op) => unreachable!("a {kind:?} token came back with {op:?}"),
        }
        self.close_if_drained(index);
    }

    /// Whether the socket accepts another send.
    pub(crate) fn has_room(&self, socket: usize) -> bool {
        self.sockets[socket].sending_bytes < SENDING_BYTES_MAX
    }

    /// Sends `packets`, which `transmit` describes.
    pub(crate) fn send(&mut self, index: usize, transmit: &Transmit, packets: Vec<u8>) {
        let ecn = match transmit.ecn {
            None => Ecn::NotCapable,
            Some(EcnCodepoint::Ect0) => Ecn::Ect0,
            Some(EcnCodepoint::Ect1) => Ecn::Ect1,
            Some(EcnCodepoint::Ce) => Ecn::Congested,
        };
        let segment_size = transmit.segment_size.unwrap_or(transmit.size);
        let datagrams =
            Box::new(Datagrams { peer: transmit.destination, local: transmit.src_ip, ecn, each: segment_size });
        self.submit(OpKind::Send, index, datagrams, packets.into());
    }

    fn submit(&mut self, kind: OpKind, index: usize, datagrams: Box<Datagrams>, packets: Slice) {
        let socket = &mut self.sockets[index];
        let bufs = vec![packets];
        socket.sending_bytes += cost_of(&bufs);
        self.send_count = self.send_count.wrapping_add(1);
        let op = Op::UdpSend { socket: socket.id, datagrams, bufs };
        self.ops.push_back((token(self.namespace, kind, index, self.send_count), op));
    }

    /// When failed receives are retried.
    pub(crate) fn retry_at(&self) -> Option<Mono> {
        self.sockets.iter().filter_map(|socket| socket.retry_at).min()
    }

    /// Retries the failed receives that are due.
    pub(crate) fn tick(&mut self, now: Mono) {
        for index in 0..self.sockets.len() {
            if self.sockets[index].retry_at.take_if(|retry_at| *retry_at <= now).is_some() {
                let failed = std::mem::take(&mut self.sockets[index].failed);
                failed.into_iter().for_each(|buf| self.receive(index, buf));
            }
        }
    }

    /// Closes each socket as soon as it has no pending op.
    pub(crate) fn close_all(&mut self) {
        for index in 0..self.sockets.len() {
            let socket = &mut self.sockets[index];
            if socket.state == SocketState::Open {
                socket.state = SocketState::Cancelling;
                socket.retry_at = None;
                for number in socket.receives.clone() {
                    let op = Op::Cancel(token(self.namespace, OpKind::Receive, index, number));
                    self.ops.push_back((token(self.namespace, OpKind::Cancel, index, number), op));
                }
                self.close_if_drained(index);
            }
        }
    }

    fn close_if_drained(&mut self, index: usize) {
        let socket = &mut self.sockets[index];
        if socket.state == SocketState::Cancelling && socket.receives.is_empty() && socket.sending_bytes == 0 {
            socket.state = SocketState::Closing;
            self.ops.push_back((token(self.namespace, OpKind::Close, index, 0), Op::UdpClose { socket: socket.id }));
        }
    }
}

fn cost_of(bufs: &[Slice]) -> usize {
    SEND_OVERHEAD_BYTES + bufs.iter().map(|buf| buf.len()).sum::<usize>()
}

/// Converts to `quinn_proto`'s type.
pub(crate) fn ecn_of(ecn: Ecn) -> Option<EcnCodepoint> {
    EcnCodepoint::from_bits(ecn as u8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_small_datagram_of_a_failed_send_is_resent_once() {
        for (size, expect) in [(3_100, &[3_100, 300][..]), (2_800, &[2_800])] {
            let (mut sockets, destination) = (Sockets::default(), SocketAddr::from(([127, 0, 0, 1], 1)));
            sockets.listen(UdpId(0), destination);
            sockets.ops.clear();
            let transmit = Transmit { destination, ecn: None, size, segment_size: Some(1_400), src_ip: None };
            sockets.send(0, &transmit, vec![0; size]);
            for bytes in expect {
                let (token, op) = sockets.ops.pop_front().unwrap();
                assert!(matches!(&op, Op::UdpSend { bufs, .. } if bufs[0].len() == *bytes));
                let result = Err(io::ErrorKind::InvalidInput.into());
                sockets.handle(engine::io::OpCompletion { token, result, op }, Mono(0), |_| {});
            }
            assert!(sockets.ops.is_empty() && sockets.sockets[0].sending_bytes == 0);
        }
    }
}
