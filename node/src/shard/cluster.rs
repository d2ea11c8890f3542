//! A shard among other nodes: what its broker wants of sockets and files, and the controller's listener. That has transports of its
//! own, so that it is open before and after those for clients, and no crowd of clients takes its memory or its connections.

use super::Shard;
use crate::cluster::dial::Resolver;
use crate::cluster::files::Work;
use crate::cluster::quorum_log::Membership;
use broker::cluster::ClusterEffect;
use broker::{Client, Input, Now};
use engine::io::{Done, Op, Owner, Token};
use engine::time::Mono;
use security::tls::config::Connector;
use std::collections::HashMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use transport::replies::Answer;
use transport::{
    Admission, Binding, ConnId, Control, Dialer, Event, Limits, ListenContext, Namespace, Role, Transport, TransportSet,
};

/// Set in the ids of the controller's connections.
const CONTROLLER_BIT: u64 = Namespace::NODE_BIT;
/// Longest request to a controller, in bytes: more than one batch of the metadata log can come of.
const FRAME_BYTES_MAX: usize = 16 << 20;
/// The controller's connections. A node has four, and one for each shard.
const CONNECTIONS_MAX: usize = 4_096;
/// One that is silent for so many milliseconds is closed; nodes make another when they need it.
const IDLE_MS: u64 = 60_000;

impl Shard {
    /// Opens the controller's listeners. For shard 0, before the first turn.
    pub(crate) fn open_controller(&mut self, bindings: &mut [Box<dyn Binding>]) -> io::Result<()> {
        let context = self.controller_context();
        bindings.iter_mut().try_for_each(|binding| binding.listen(&context, &mut self.controller))
    }

    pub(crate) fn controller_context(&self) -> ListenContext {
        let limits = Limits {
            frame_bytes_max: FRAME_BYTES_MAX,
            budget_bytes: 4 * FRAME_BYTES_MAX,
            idle_ms: Some(IDLE_MS),
            is_large_ask: crate::request_kinds::is_serialized,
            ..Limits::default()
        };
        let admission = Arc::new(Admission::new(CONNECTIONS_MAX, CONNECTIONS_MAX / 2, HashMap::new()));
        ListenContext { io: self.io.clone(), role: Role::Controller, limits, admission }
    }

    /// Reaches other nodes through `dialer`. Before the first turn.
    pub fn set_dialer(&mut self, dialer: Box<dyn Dialer>) {
        self.dialer.transport = dialer;
    }

    /// Speaks TLS to brokers, and to controllers, where there is a way for that. Before the first turn.
    pub fn set_link_tls(&mut self, tls: [Option<Connector>; 2]) {
        self.dialer.set_tls(tls);
    }

    /// Looks other nodes up with `resolver` instead of the system's. Before the first turn.
    pub fn set_resolver(&mut self, resolver: Resolver) {
        self.dialer.resolver = resolver;
    }

    /// True once the metadata sends clients here.
    pub fn has_joined(&self) -> bool {
        self.broker.has_joined()
    }

    /// Its broker, to look at.
    pub fn broker(&self) -> &broker::Broker<crate::store::EngineStore> {
        &self.broker
    }

    pub(super) fn apply_cluster_effect(&mut self, effect: ClusterEffect) {
        let files = self.broker.store().cluster.clone();
        let files = || files.unwrap_or_else(|| unreachable!("recovery has opened the files"));
        let inbox = Rc::clone(&self.inbox);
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
                files.begin(Work::Op(op), inbox);
            }
            ClusterEffect::StoreSnapshot(id, bytes) => files().begin(Work::Snapshot(id, bytes), inbox),
            ClusterEffect::StoreHighWatermarks(bytes) => files().store_high_watermarks_for(bytes, inbox),
            ClusterEffect::ProbeDir(dir) => self.probe_dir(dir),
        }
    }

    /// Gives the broker what has happened at the controller's listener.
    pub(super) fn poll_controller_events(&mut self, mono: Mono, now: Now) {
        self.controller.iter_mut().for_each(|transport| transport.tick(mono));
        loop {
            let Some(mut event) = self.controller.iter_mut().find_map(Transport::poll_event) else { break };
            if let Event::Opened { conn, .. } | Event::Frame { conn, .. } | Event::Closed { conn, .. } = &mut event {
                conn.0 |= CONTROLLER_BIT;
            }
            match event {
                Event::Opened { conn, peer, local, subject } => {
                    let client = Client::at_controller(peer, local).with_subject(subject);
                    self.broker.handle(Input::Opened { conn: broker::ConnId(conn.0), client }, now);
                }
                event => self.handle_transport_event(event, now),
            }
        }
    }

    /// Answers a request, at whichever listener it came.
    pub(super) fn respond(&mut self, conn: broker::ConnId, seq: u64, answer: Answer) {
        let (transport, conn) = transport_of(&mut self.transports, &mut self.controller, conn);
        transport.answer(conn, seq, answer);
    }

    /// Tells a connection something, at whichever listener it came.
    pub(super) fn control(&mut self, conn: broker::ConnId, control: broker::Control) {
        let (transport, conn) = transport_of(&mut self.transports, &mut self.controller, conn);
        transport.control(
            conn,
            match control {
                broker::Control::Mute(on) => Control::Mute(on),
                broker::Control::FrameBytesMax(max) => Control::FrameBytesMax(max),
                broker::Control::End(reason) => Control::End(reason),
            },
        );
    }

    /// The controller's ops go under the node's tokens, which keeps them apart from those of the clients' transports.
    pub(super) fn submit_cluster_ops(&mut self) {
        self.dialer.transport.submit_ops();
        let own = |token: Token| Token::new(Owner::Node, token.payload());
        for transport in self.controller.iter_mut() {
            while transport.poll_large().is_some() {}
            while let Some((token, op)) = transport.poll_op() {
                self.io.submit(own(token), if let Op::Cancel(other) = op { Op::Cancel(own(other)) } else { op });
            }
        }
    }

    pub(super) fn complete_controller_op(&mut self, done: Done, now: Mono) {
        let token = Token::new(Owner::Net, done.token.payload());
        self.controller.owner(Namespace::of_op(token)).handle(Done { token, ..done }, now);
    }

    /// When the controller's listener or a link has something to do.
    pub(super) fn cluster_deadline(&self) -> Option<Mono> {
        self.controller.iter().filter_map(Transport::next_deadline).chain(self.dialer.transport.next_deadline()).min()
    }
}

/// The transport that has a connection of the broker, and the connection's id there.
pub(super) fn transport_of<'a>(
    clients: &'a mut TransportSet,
    controller: &'a mut TransportSet,
    conn: broker::ConnId,
) -> (&'a mut dyn Transport, ConnId) {
    let transports = if conn.0 & CONTROLLER_BIT == 0 { clients } else { controller };
    let conn = ConnId(conn.0 & !CONTROLLER_BIT);
    (transports.owner(Namespace::of_wire(conn)), conn)
}
