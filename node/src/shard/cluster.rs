//! A shard's part in the cluster: its links (outgoing connections to other nodes), the I/O of the metadata log and the
//! high watermark checkpoints, and the controller listener.
//!
//! The controller listener has its own transports. It therefore opens before the client listeners and closes after
//! them, and clients cannot exhaust its memory or its connections.

use super::Shard;
use crate::cluster::dial::Resolver;
use crate::cluster::quorum_log::Membership;
use crate::store::cluster_files::Work;
use crate::store::{EngineChunk, EngineStore};
use broker::cluster::ClusterEffect;
use broker::internal::{Input, Storage};
use broker::{Client, Now};
use engine::io::{Op, OpCompletion, Owner, Token};
use engine::time::Mono;
use security::tls::config::Connector;
use std::collections::HashMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use transport::server::ServerTransport;
use transport::{Admission, Binding, ConnId, Dialer, Event, Limits, ListenContext, Namespace, Role, TransportSet};

/// Marks the ids of the connections to the controller listener.
const CONTROLLER_BIT: u64 = Namespace::NODE_BIT;
/// The largest request to a controller, in bytes. A larger one could not fit into one batch of the metadata log.
const FRAME_BYTES_MAX: usize = 16 << 20;
/// The controller's connection limit. Each node has four connections, plus one per shard.
const CONNECTIONS_MAX: usize = 4_096;
/// The idle timeout of those connections, in milliseconds. Nodes reconnect when they need to.
const IDLE_MS: u64 = 60_000;

impl<R> Shard<R>
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    /// Opens the controller listeners. Call it on shard 0, before the first turn.
    pub(crate) fn open_controller(&mut self, bindings: &mut [Box<dyn Binding>]) -> io::Result<()> {
        let context = self.controller_context();
        bindings.iter_mut().try_for_each(|binding| binding.listen(&context, &mut self.controller_transports))
    }

    pub(crate) fn controller_context(&self) -> ListenContext {
        let limits = Limits {
            frame_bytes_max: FRAME_BYTES_MAX,
            budget_bytes: 4 * FRAME_BYTES_MAX,
            idle_ms: Some(IDLE_MS),
            is_large_ask: crate::request_kinds::is_one_at_a_time,
            ..Limits::default()
        };
        let admission = Arc::new(Admission::new(CONNECTIONS_MAX, CONNECTIONS_MAX / 2, HashMap::new()));
        ListenContext { io: self.io.clone(), role: Role::Controller, limits, admission }
    }

    /// Sets the transport of the links. Call it before the first turn.
    pub fn set_dialer(&mut self, dialer: Box<dyn Dialer>) {
        self.dialer.transport = dialer;
    }

    /// Sets the TLS configurations of the links to brokers and to controllers. Call it before the first turn.
    pub fn set_link_tls(&mut self, tls: [Option<Connector>; 2]) {
        self.dialer.set_tls(tls);
    }

    /// Replaces the system's DNS resolver. Call it before the first turn.
    pub fn set_resolver(&mut self, resolver: Resolver) {
        self.dialer.resolver = resolver;
    }

    /// Whether this node has joined its cluster, so that the metadata directs clients to it.
    pub fn has_joined(&self) -> bool {
        self.broker.has_joined()
    }

    /// Carries out an effect on a link, such as sending a follower's Fetch request, or on the metadata log, a
    /// checkpoint or a log directory.
    pub(super) fn apply_cluster_effect(&mut self, effect: ClusterEffect) {
        let files = self.broker.store().cluster.clone();
        let files = || files.unwrap_or_else(|| unreachable!("recovery has opened the files"));
        let sink = Rc::clone(&self.cluster_sink);
        match effect {
            ClusterEffect::Connect(link, to) => self.dialer.connect(link, to),
            ClusterEffect::Send(link, frame) => self.dialer.send(link, frame),
            ClusterEffect::Close(link) => self.dialer.close(link),
            ClusterEffect::Disk(op) => {
                let membership = |quorum: &raft::Quorum| Membership {
                    kraft_version: quorum.kraft_version(),
                    is_only_voter: quorum.is_only_voter(),
                };
                let files = files();
                files.is_serving.set(self.lifecycle.is_open());
                files.membership.set(self.broker.quorum().map(membership));
                files.committed.set(self.broker.committed_metadata());
                files.submit(Work::Op(op), sink);
            }
            ClusterEffect::StoreSnapshot(id, bytes) => files().submit(Work::Snapshot(id, bytes), sink),
            ClusterEffect::StoreHighWatermarks(bytes) => files().write_high_watermarks(bytes, sink),
            ClusterEffect::ProbeDir(dir) => self.probe_dir(dir),
        }
    }

    /// Passes the controller listener's requests and connection events to the broker.
    pub(super) fn poll_controller_events(&mut self, mono: Mono, now: Now) {
        self.controller_transports.values_mut().for_each(|transport| transport.tick(mono));
        loop {
            let Some(mut event) = self.controller_transports.values_mut().find_map(ServerTransport::poll_event) else {
                break;
            };
            if let Event::Opened { conn, .. } | Event::Frame { conn, .. } | Event::Closed { conn, .. } = &mut event {
                conn.0 |= CONTROLLER_BIT;
            }
            match event {
                Event::Opened { conn, peer, local, subject } => {
                    let client = Client::at_controller(peer, local).with_subject(subject);
                    self.broker.handle_input(Input::Opened { conn: broker::ConnId(conn.0), client }, now);
                }
                event => self.handle_transport_event(event, now),
            }
        }
    }

    /// Submits the socket operations of the links and the controller listener. The latter get `Owner::Node` tokens,
    /// which distinguishes their completions from those of the client listeners.
    pub(super) fn submit_cluster_ops(&mut self) {
        self.dialer.transport.submit_ops();
        let as_node_token = |token: Token| Token::new(Owner::Node, token.payload());
        for transport in self.controller_transports.values_mut() {
            while transport.poll_large_frame().is_some() {}
            while let Some((token, op)) = transport.poll_op() {
                self.io.submit(
                    as_node_token(token),
                    if let Op::Cancel(other) = op { Op::Cancel(as_node_token(other)) } else { op },
                );
            }
        }
    }

    /// Restores the token that `submit_cluster_ops` has replaced, and passes the completion to its transport.
    pub(super) fn complete_controller_op(&mut self, done: OpCompletion, now: Mono) {
        let token = Token::new(Owner::Net, done.token.payload());
        self.controller_transports.owner_mut(Namespace::of_op(token)).handle(OpCompletion { token, ..done }, now);
    }

    /// The earliest deadline of the controller listener and the links.
    pub(super) fn cluster_deadline(&self) -> Option<Mono> {
        self.controller_transports
            .values()
            .filter_map(ServerTransport::next_deadline)
            .chain(self.dialer.transport.next_deadline())
            .min()
    }
}

/// The transport that owns one of the broker's connections, and the connection's id there.
pub(super) fn transport_of<'a>(
    clients: &'a mut TransportSet,
    controller: &'a mut TransportSet,
    conn: broker::ConnId,
) -> (&'a mut dyn ServerTransport, ConnId) {
    let transports = if conn.0 & CONTROLLER_BIT == 0 { clients } else { controller };
    let conn = ConnId(conn.0 & !CONTROLLER_BIT);
    (transports.owner_mut(Namespace::of_channel(conn)), conn)
}
