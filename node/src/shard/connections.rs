//! A shard's client connections: passes their requests to the broker, migrates them between shards, and logs why they
//! close.

use super::Shard;
use crate::mailboxes::MigratedConnection;
use crate::store::{EngineChunk, EngineStore};
use crate::zero_copy;
use broker::internal::{Input, NEW_ROUTE, Storage};
use broker::{Broker, Client, Now, ShardId};
use engine::io::Op;
use engine::time::Mono;
use std::net::SocketAddr;
use transport::Event::Placed as ZeroCopyFrame;
use transport::server::ServerTransport;
use transport::{CloseReason, Event, ForwardedDatagrams, Migration};

/// The logger name that `RUST_LOG` and `BROKER_LOGGER` settings refer to.
const LOGGER: &str = "node::shard::peers";

/// For the `request_percentage` quota, only one in [`SAMPLE_INTERVAL`] Produce requests of up to this size is timed. A
/// connection's first requests are all timed, because it may close before one is sampled.
const SAMPLED_BYTES_MAX: usize = 2 << 10;
const SAMPLE_INTERVAL: u64 = 31;

impl<R> Shard<R>
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    /// Passes a request, or the opening or closing of a connection, from a transport to the broker.
    #[inline(always)]
    pub(super) fn handle_transport_event(&mut self, event: Event, now: Now) {
        let input = match event {
            Event::Opened { conn, peer, local, subject } => {
                tracing::debug!(target: LOGGER, %peer, "connected");
                self.await_identity(conn, peer, local, true);
                Input::Opened { conn: broker::ConnId(conn.0), client: Client::new(peer, local).with_subject(subject) }
            }
            Event::Frame { conn, seq, frame } => {
                // The first request shows whether a connection from a broker's address is really a broker's.
                if seq == 0 && !self.identify(conn, &frame) {
                    return;
                }

                // The request is timed for the `request_percentage` quota. Two clock reads would be a large part of a
                // small Produce request's cost, so those are sampled, and each sample is charged `SAMPLE_INTERVAL`
                // times.
                let is_sampled = seq >= SAMPLE_INTERVAL
                    && frame.len() <= SAMPLED_BYTES_MAX
                    && crate::request_kinds::is_produce(&frame);
                let weight = if is_sampled { SAMPLE_INTERVAL * u64::from(seq % SAMPLE_INTERVAL == 0) } else { 1 };
                let conn = broker::ConnId(conn.0);
                return self.serve_timed(conn, weight, |broker| {
                    broker.handle_frame(conn, seq, EngineChunk::Slice(frame), now)
                });
            }
            // A large Produce request, whose records were received directly into their log's write buffer (zero copy).
            // The broker gets the frame and the records separately.
            ZeroCopyFrame { conn, seq, head, rest } => {
                if seq == 0 {
                    self.identify(conn, &[]);
                }
                let conn = broker::ConnId(conn.0);
                let (frame, records) = zero_copy::split_frame(&head, rest);
                let input = Input::SplitFrame { conn, seq, frame, records };
                return self.serve_timed(conn, 1, |broker| broker.handle_input(input, now));
            }
            Event::Closed { conn, peer, reason } => {
                self.log_disconnect("disconnected", peer, &reason);
                self.unidentified.forget(conn);
                Input::Closed { conn: broker::ConnId(conn.0) }
            }
            // The message is the same as Kafka's, because operators search for it. QUIC reports a failed handshake as
            // an I/O error.
            Event::Refused { peer, reason: reason @ (CloseReason::Tls(_) | CloseReason::Io(_)) } => {
                return self.log_disconnect("SSL handshake failed", peer, &reason);
            }
            Event::Refused { peer, reason } => return self.log_disconnect("connection refused", peer, &reason),
            Event::AcceptFailed(error) => return self.log_accept_error(&error),
        };
        self.broker.handle_input(input, now);
    }

    /// Serves a request, and charges `weight` times its duration to the connection's `request_percentage` quota, if it
    /// has one.
    fn serve_timed(&mut self, conn: broker::ConnId, weight: u64, serve: impl FnOnce(&mut Broker<EngineStore<R>>)) {
        let started = (weight > 0 && self.broker.may_have_request_quota(conn)).then(|| self.io.now());
        serve(&mut self.broker);
        if let Some(started) = started {
            self.broker.charge_request_time(conn, weight * self.io.now().0.saturating_sub(started.0));
        }
    }

    /// Makes the transport migrate a connection, once it has no request in flight.
    pub(super) fn move_connection(&mut self, conn: broker::ConnId, to: ShardId) {
        let (transport, conn) =
            super::cluster::transport_of(&mut self.transports, &mut self.controller_transports, conn);
        transport.move_to(conn, usize::from(to.0));
    }

    /// Forwards the QUIC datagrams that the kernel delivered here to the shards of their connections.
    pub(super) fn forward_datagrams(&mut self) {
        while let Some((to, datagrams)) = self.transports.values_mut().find_map(ServerTransport::poll_misrouted) {
            self.mailboxes.forward_datagrams(shard_id(to), datagrams);
        }
    }

    /// Takes datagrams that another shard has forwarded. Until this shard listens they are dropped, and the client
    /// retransmits them.
    pub(super) fn receive_datagrams(&mut self, datagrams: ForwardedDatagrams, now: Mono) {
        if let Some(transport) = self.transports.get_mut(datagrams.namespace) {
            transport.receive_forwarded(datagrams, now);
        }
    }

    /// Sends the connections that are ready to migrate to their new shards.
    pub(super) fn send_migrating_connections(&mut self) {
        loop {
            let migration = self.transports.values_mut().find_map(ServerTransport::poll_migration);
            let Some(Migration { to, conn, socket, moving: transport_state }) = migration else { break };
            conn.into_iter().for_each(|conn| self.unidentified.forget(conn));
            let state = conn.and_then(|conn| self.broker.detach_connection(broker::ConnId(conn.0)));

            let Some(socket) = self.io.with_driver(|driver| driver.release_conn(socket)) else {
                unreachable!("migration is enabled only if the driver can release sockets")
            };
            if conn.is_some() {
                marks::reached!("node: a connection moved to another shard");
            }
            let migrated = Box::new(MigratedConnection { socket, moving: transport_state, state });
            if let Err(migrated) = self.mailboxes.send_connection(shard_id(to), migrated) {
                self.close_migrating_connection(*migrated);
            }
        }
    }

    /// Takes over a connection from another shard.
    pub(super) fn adopt_connection(&mut self, migrated: MigratedConnection, mono: Mono, now: Now) {
        let Some(transport) = self.transports.get_mut(migrated.moving.state.namespace) else {
            return self.pending_connections.push(migrated);
        };

        let MigratedConnection { socket, moving: transport_state, state } = migrated;
        let (peer, local, is_handshaking) =
            (transport_state.peer, transport_state.local, transport_state.is_handshaking());
        let socket = match self.io.with_driver(|driver| driver.adopt_conn(socket)) {
            Ok(socket) => socket,
            Err(error) => {
                transport.abort_migration(&transport_state);
                return tracing::error!(target: LOGGER, %peer, "a connection was lost between two shards: {error}");
            }
        };

        // The broker learns of a connection that is still in its TLS handshake later, by `Event::Opened`.
        if let Some(conn) = transport.adopt(socket, transport_state, mono).filter(|_| !is_handshaking) {
            self.await_identity(conn, peer, local, state.is_none());
            let conn = broker::ConnId(conn.0);
            let input = match state {
                // The connection has migrated from another shard, with its broker state.
                Some(state) => Input::Migrated { conn, state },
                None => Input::Opened { conn, client: Client::new(peer, local) },
            };
            self.broker.handle_input(input, now);
        }
    }

    /// Closes a migrating connection whose new shard is stopping.
    pub(super) fn close_migrating_connection(&mut self, migrated: MigratedConnection) {
        if let Ok(conn) = self.io.with_driver(|driver| driver.adopt_conn(migrated.socket)) {
            self.io.detach(Op::CloseConn { conn });
        }
    }

    /// Logs a closed or refused connection: as a warning if the peer is at fault, at info level after an I/O error, a
    /// truncated request or a change of its route, and at debug level after a routine close.
    pub(super) fn log_disconnect(&mut self, what: &str, peer: SocketAddr, reason: &CloseReason) {
        let is_peer_error = match reason {
            CloseReason::PeerClosed | CloseReason::Idle { .. } | CloseReason::Stopping => {
                return tracing::debug!(target: LOGGER, %peer, "{what}: {reason}");
            }
            CloseReason::Io(_) | CloseReason::PeerClosedInFrame { .. } => false,
            CloseReason::Requested(why) => why != NEW_ROUTE,
            CloseReason::FrameLength { .. }
            | CloseReason::Slow { .. }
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
