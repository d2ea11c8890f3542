//! Routes received datagrams: to the shard that owns their connection, and there to that connection or a new one.

use crate::NAMESPACE;
use crate::connection::Connection;
use crate::endpoint::QuicTransport;
use crate::handshakes::HandshakeDecision;
use crate::limits::{DATAGRAM_BATCH_BYTES_MAX, MISROUTED_MAX, SLOT_BITS};
use crate::sockets::{self, DatagramBatch, Outcome};
use crate::steering::Steering;
use bytes::BytesMut;
use engine::io::{Datagrams, OpCompletion};
use engine::time::Mono;
use quinn_proto::{DatagramEvent, Incoming, Transmit};
use std::net::SocketAddr;
use transport::{Event, ForwardedDatagrams};

impl QuicTransport {
    /// Takes the completion of an op.
    pub(crate) fn handle_completion(&mut self, done: OpCompletion, now: Mono) {
        self.shared.now = now;
        let mut batches = Vec::new();
        let (steering, misrouted, shared) = (self.steering, &mut self.misrouted, &mut self.shared);
        let mut has_room = false;
        self.sockets.handle(done, now, |outcome| match outcome {
            Outcome::Arrived { socket, datagrams, bytes } => {
                for batch in batch_by_shard(steering, socket, &datagrams, bytes) {
                    match batch {
                        (owner, batch) if owner == steering.own_shard => batches.push(batch),
                        foreign if misrouted.len() < MISROUTED_MAX => {
                            misrouted.push_back((foreign.0, ForwardedDatagrams::new(NAMESPACE, foreign.1)))
                        }
                        _ => {}
                    }
                }
            }
            Outcome::Failed(error) => shared.events.push_back(Event::AcceptFailed(error)),
            Outcome::Sent => has_room = true,
        });

        if has_room {
            for slot in std::mem::take(&mut self.blocked) {
                self.mark_dirty(slot);
            }
        }
        batches.into_iter().for_each(|batch| self.handle_batch(batch));
    }

    /// The next datagrams to forward, and their destination shard.
    pub fn poll_misrouted(&mut self) -> Option<(usize, ForwardedDatagrams)> {
        self.misrouted.pop_front()
    }

    /// Takes datagrams that another shard received for this one.
    pub fn receive_forwarded(&mut self, datagrams: ForwardedDatagrams, now: Mono) {
        self.shared.now = now;
        self.handle_batch(datagrams.open());
    }

    /// Passes a batch of datagrams to the endpoint.
    fn handle_batch(&mut self, batch: DatagramBatch) {
        let DatagramBatch { socket, peer, local, ecn, segment_size, mut bytes } = batch;
        let now = self.instant();
        while !bytes.is_empty() {
            let datagram = bytes.split_to(segment_size.min(bytes.len()));
            self.packets.clear();
            match self.endpoint.handle(now, peer, local, ecn, datagram, &mut self.packets) {
                Some(DatagramEvent::ConnectionEvent(handle, event)) => {
                    if let Some(connection) = self.connections[handle.0].as_mut() {
                        connection.quic.handle_event(event);
                        self.mark_has_events(handle.0);
                    }
                }
                Some(DatagramEvent::NewConnection(incoming)) => self.handle_incoming(incoming, socket),
                Some(DatagramEvent::Response(transmit)) => self.respond(socket, Some(transmit)),
                None => {}
            }
        }
    }

    /// Accepts, retries, refuses or ignores a new connection's first packet.
    fn handle_incoming(&mut self, incoming: Incoming, socket: usize) {
        let (now, peer) = (self.instant(), incoming.remote_address());
        self.packets.clear();
        if self.shared.is_stopping {
            let refusal = self.endpoint.refuse(incoming, &mut self.packets);
            return self.respond(socket, Some(refusal));
        }

        let is_full = self.endpoint.open_connections() >= 1 << SLOT_BITS;
        let decision = self.shared.handshakes.decide(peer.ip(), incoming.remote_address_validated());
        match decision {
            HandshakeDecision::Ignore => self.endpoint.ignore(incoming),
            HandshakeDecision::Accept | HandshakeDecision::Retry if is_full => self.endpoint.ignore(incoming),
            HandshakeDecision::Retry => match self.endpoint.retry(incoming, &mut self.packets) {
                Ok(transmit) => self.respond(socket, Some(transmit)),
                Err(error) => self.endpoint.ignore(error.into_incoming()),
            },
            HandshakeDecision::Accept => {
                let bound = self.sockets.address(socket);
                let local = SocketAddr::new(incoming.local_ip().unwrap_or(bound.ip()), bound.port());
                match self.endpoint.accept(incoming, now, &mut self.packets, self.server.config_of(socket, peer.ip())) {
                    Ok((handle, quic)) => {
                        let connection = Connection::new(handle, quic, socket, local, &mut self.shared);
                        if self.connections.len() <= handle.0 {
                            self.connections.resize_with(handle.0 + 1, || None);
                        }
                        self.connections[handle.0] = Some(Box::new(connection));
                        self.mark_has_events(handle.0);
                    }
                    Err(error) => self.respond(socket, error.response),
                }
            }
        }
    }

    /// Sends a stateless response, such as a Retry. It is dropped if the socket is backed up; the peer retransmits.
    fn respond(&mut self, socket: usize, transmit: Option<Transmit>) {
        if let Some(transmit) = transmit.filter(|_| self.sockets.has_room(socket)) {
            self.sockets.send(socket, &transmit, self.packets.clone());
        }
    }
}

/// Copies the datagrams of one receive into batches by owning shard. Consecutive datagrams of one shard share a batch,
/// up to [`DATAGRAM_BATCH_BYTES_MAX`].
fn batch_by_shard(
    steering: Steering,
    socket: usize,
    datagrams: &Datagrams,
    bytes: &[u8],
) -> Vec<(usize, DatagramBatch)> {
    let Datagrams { peer, local, ecn, each: segment_size } = *datagrams;
    let mut batches: Vec<(usize, DatagramBatch)> = Vec::new();
    let mut left = bytes.len();
    for datagram in bytes.chunks(segment_size.max(1)) {
        let capacity = left.min(DATAGRAM_BATCH_BYTES_MAX).max(datagram.len());
        left -= datagram.len();
        let Some(owner) = steering.owner_of(datagram) else { continue };
        match batches.last_mut() {
            Some((last, batch)) if *last == owner && batch.bytes.len() + datagram.len() <= DATAGRAM_BATCH_BYTES_MAX => {
                batch.bytes.extend_from_slice(datagram);
            }
            _ => {
                let mut bytes = BytesMut::with_capacity(capacity);
                bytes.extend_from_slice(datagram);
                batches.push((
                    owner,
                    DatagramBatch { socket, peer, local, ecn: sockets::ecn_of(ecn), segment_size, bytes },
                ));
            }
        }
    }
    batches
}
