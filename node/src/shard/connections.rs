//! Connections that come, go, and move between shards; and what the log says of them.

use super::Shard;
use crate::mailboxes::MigratedConnection;
use crate::store::{EngineChunk, EngineStore};
use crate::zero_copy;
use broker::{Broker, Client, Input, Now, ShardId};
use engine::io::Op;
use engine::time::Mono;
use std::net::SocketAddr;
use transport::{CloseReason, Event, Leaving, Stray, Transport};

/// The logger name that `RUST_LOG` and `BROKER_LOGGER` settings refer to.
const LOGGER: &str = "node::shard::peers";

/// Of Produce requests up to so many bytes, the time of one in [`SAMPLE_INTERVAL`] is measured for `request_percentage`. A connection's
/// first ones are all measured, since it may send no more.
const SAMPLED_BYTES_MAX: usize = 2 << 10;
const SAMPLE_INTERVAL: u64 = 31;

impl Shard {
    pub(super) fn move_connection(&mut self, conn: broker::ConnId, to: ShardId) {
        let (transport, conn) = super::cluster::transport_of(&mut self.transports, &mut self.controller, conn);
        transport.move_to(conn, usize::from(to.0));
    }

    /// Datagrams that the kernel gave to the wrong shard go to the right one.
    pub(super) fn forward_datagrams(&mut self) {
        while let Some((to, stray)) = self.transports.iter_mut().find_map(Transport::poll_stray) {
            self.mailboxes.forward_datagrams(shard_id(to), stray);
        }
    }

    /// Before this shard listens they are lost, and their client sends them again.
    pub(super) fn receive_datagrams(&mut self, stray: Stray, now: Mono) {
        if let Some(transport) = self.transports.get(stray.namespace) {
            transport.take_stray(stray, now);
        }
    }

    /// Connections that other shards are to have leave.
    pub(super) fn send_connections(&mut self) {
        loop {
            let leaving = self.transports.iter_mut().find_map(Transport::poll_leaving);
            let Some(Leaving { to, conn, socket, moving }) = leaving else { break };
            conn.into_iter().for_each(|conn| self.unidentified.forget(conn));
            let state = conn.and_then(|conn| self.broker.detach_connection(broker::ConnId(conn.0)));
            let Some(socket) = self.io.with_driver(|driver| driver.release_conn(socket)) else {
                unreachable!("only a driver that hands over shares its connections")
            };
            if conn.is_some() {
                marks::reached!("node: a connection moved to another shard");
            }
            if let Err(migrated) =
                self.mailboxes.send_connection(shard_id(to), Box::new(MigratedConnection { socket, moving, state }))
            {
                self.discard(*migrated);
            }
        }
    }

    pub(super) fn adopt_connection(&mut self, migrated: MigratedConnection, mono: Mono, now: Now) {
        let Some(transport) = self.transports.get(migrated.moving.state.namespace) else {
            return self.pending_connections.push(migrated);
        };

        let MigratedConnection { socket, moving, state } = migrated;
        let (peer, local, is_handshaking) = (moving.peer, moving.local, moving.is_handshaking());
        let socket = match self.io.with_driver(|driver| driver.adopt_conn(socket)) {
            Ok(socket) => socket,
            Err(error) => {
                transport.lose(&moving);
                return tracing::error!(target: LOGGER, %peer, "a connection was lost between two shards: {error}");
            }
        };
        if let Some(conn) = transport.adopt(socket, moving, mono).filter(|_| !is_handshaking) {
            self.await_identity(conn, peer, local, state.is_none());
            let conn = broker::ConnId(conn.0);
            let input = match state {
                Some(state) => Input::Arrived { conn, state },
                None => Input::Opened { conn, client: Client::new(peer, local) },
            };
            self.broker.handle(input, now);
        }
    }

    /// Closes a connection that nobody will serve any more.
    pub(super) fn discard(&mut self, migrated: MigratedConnection) {
        if let Ok(conn) = self.io.with_driver(|driver| driver.adopt_conn(migrated.socket)) {
            self.io.detach(Op::CloseConn { conn });
        }
    }

    #[inline(always)]
    pub(super) fn handle_transport_event(&mut self, event: Event, now: Now) {
        let input = match event {
            Event::Opened { conn, peer, local, subject } => {
                tracing::debug!(target: LOGGER, %peer, "connected");
                self.await_identity(conn, peer, local, true);
                Input::Opened { conn: broker::ConnId(conn.0), client: Client::new(peer, local).with_subject(subject) }
            }
            Event::Frame { conn, seq, frame } => {
                if seq == 0 && !self.identify(conn, &frame) {
                    return;
                }
                // Two looks at the clock would be a large share of a small Produce. These are alike, so one stands for several.
                let is_sampled = seq >= SAMPLE_INTERVAL
                    && frame.len() <= SAMPLED_BYTES_MAX
                    && crate::request_kinds::is_produce(&frame);
                let weight = if is_sampled { SAMPLE_INTERVAL * u64::from(seq % SAMPLE_INTERVAL == 0) } else { 1 };
                let conn = broker::ConnId(conn.0);
                return self
                    .timed(conn, weight, |broker| broker.handle_frame(conn, seq, EngineChunk::Slice(frame), now));
            }
            Event::Placed { conn, seq, head, rest } => {
                if seq == 0 {
                    self.identify(conn, &[]);
                }
                let conn = broker::ConnId(conn.0);
                let input = zero_copy::split_frame(conn, seq, &head, rest);
                return self.timed(conn, 1, |broker| broker.handle(input, now));
            }
            Event::Closed { conn, peer, reason } => {
                self.log_disconnect("disconnected", peer, &reason);
                self.unidentified.forget(conn);
                Input::Closed { conn: broker::ConnId(conn.0) }
            }
            // Kafka's wording, which operators search for. QUIC reports a failed handshake as an I/O error.
            Event::Refused { peer, reason: reason @ (CloseReason::Tls(_) | CloseReason::Io(_)) } => {
                return self.log_disconnect("SSL handshake failed", peer, &reason);
            }
            Event::Refused { peer, reason } => return self.log_disconnect("connection refused", peer, &reason),
            Event::AcceptFailed(error) => return self.log_accept_error(&error),
        };
        self.broker.handle(input, now);
    }

    /// Serves a request, and charges `weight` times its duration to the connection's `request_percentage` quota, if it has one.
    fn timed(&mut self, conn: broker::ConnId, weight: u64, serve: impl FnOnce(&mut Broker<EngineStore>)) {
        let begun = (weight > 0 && self.broker.may_have_request_quota(conn)).then(|| self.io.now());
        serve(&mut self.broker);
        if let Some(begun) = begun {
            self.broker.charge_request_time(conn, weight * self.io.now().0.saturating_sub(begun.0));
        }
    }

    /// A peer's mistake is worth a warning, its coming and going is not.
    pub(super) fn log_disconnect(&mut self, what: &str, peer: SocketAddr, reason: &CloseReason) {
        let is_peer_error = match reason {
            CloseReason::PeerClosed | CloseReason::Idle { .. } | CloseReason::Stopping => {
                return tracing::debug!(target: LOGGER, %peer, "{what}: {reason}");
            }
            CloseReason::Io(_) | CloseReason::PeerClosedInFrame { .. } => false,
            CloseReason::FrameLength { .. }
            | CloseReason::Slow { .. }
            | CloseReason::Requested(_)
            | CloseReason::Tls(_)
            | CloseReason::TooMany { .. }
            | CloseReason::TooManyFromIp { .. } => true,
        };
        match self.log_throttle.admit(self.io.now()) {
            Some(suppressed) if is_peer_error => tracing::warn!(target: LOGGER, %peer, "{what}: {reason}{suppressed}"),
            Some(suppressed) => tracing::info!(target: LOGGER, %peer, "{what}: {reason}{suppressed}"),
            None => {}
        }
    }

    pub(super) fn log_accept_error(&mut self, error: &std::io::Error) {
        if let Some(suppressed) = self.log_throttle.admit(self.io.now()) {
            tracing::error!(target: LOGGER, "cannot accept connections, trying again: {error}{suppressed}");
        }
    }
}

fn shard_id(number: usize) -> ShardId {
    ShardId(u16::try_from(number).unwrap_or_else(|_| unreachable!("shards have 16 bits")))
}
