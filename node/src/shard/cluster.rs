//! A shard among other nodes: what its broker wants of sockets and files, and the controller's listener. That has a transport of its
//! own, so that it is open before and after those for clients, and no crowd of clients takes its memory or its connections.

use super::Shard;
use crate::cluster::files::Work;
use broker::cluster::ClusterEffect;
use broker::{Client, Input, Now};
use engine::io::{Done, ListenerId, Op, Owner, Token};
use engine::time::Mono;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use transport::replies::Answer;
use transport::{Admission, ConnId, Event, Limits, Transport};
use transport_tcp::TcpTransport;

/// The two highest bits in the ids of the controller's connections. Those of clients have 00 over TCP, and begin with 1 over QUIC.
const CONTROLLER_BITS: u64 = 0b01 << 62;
/// Longest request to a controller, in bytes: more than one batch of the metadata log can come of.
const FRAME_BYTES_MAX: usize = 16 << 20;
/// The controller's connections. A node has four, and one for each shard.
const CONNECTIONS_MAX: usize = 4_096;
/// One that is silent for so many milliseconds is closed; nodes make another when they need it.
const IDLE_MS: u64 = 60_000;

impl Shard {
    /// Accepts the connections of other nodes at `listener`. For shard 0.
    pub fn listen_as_controller(&mut self, listener: ListenerId) {
        let limits = Limits {
            frame_bytes_max: FRAME_BYTES_MAX,
            budget_bytes: 4 * FRAME_BYTES_MAX,
            idle_ms: Some(IDLE_MS),
            is_large_ask: crate::boot::is_large_ask,
            ..Limits::default()
        };
        let admission = Admission::new(CONNECTIONS_MAX, CONNECTIONS_MAX / 2, HashMap::new());
        self.controller.insert(TcpTransport::new(limits, Arc::new(admission))).listen(listener);
    }

    /// True once the other nodes send clients here; on a node that is alone, once it [is loaded](Shard::is_loaded).
    pub fn has_joined(&self) -> bool {
        self.broker.has_joined()
    }

    /// Its broker, to look at.
    pub fn broker(&self) -> &broker::Broker<crate::store::EngineStore> {
        &self.broker
    }

    pub(super) fn act_in_cluster(&mut self, effect: ClusterEffect) {
        let Some(files) = self.broker.store().cluster.clone() else {
            unreachable!("a node that is alone wants {effect:?}")
        };
        let inbox = Rc::clone(&self.found);
        match effect {
            ClusterEffect::Connect(link, to) => self.dialer.connect(&self.io, link, to, inbox),
            ClusterEffect::Send(link, frame) => self.dialer.send(link, frame),
            ClusterEffect::Close(link) => self.dialer.close(link),
            ClusterEffect::Disk(op) => files.begin(Work::Op(op), inbox),
            ClusterEffect::StoreSnapshot(id, bytes) => files.begin(Work::Snapshot(id, bytes), inbox),
            ClusterEffect::StoreHighWatermarks(bytes) => files.store_high_watermarks(bytes),
        }
    }

    /// Gives the broker what has happened at the controller's listener.
    pub(super) fn controller_events(&mut self, mono: Mono, now: Now) {
        self.controller.iter_mut().for_each(|transport| transport.tick(mono));
        while let Some(mut event) = self.controller.as_mut().and_then(Transport::poll_event) {
            if let Event::Opened { conn, .. } | Event::Frame { conn, .. } | Event::Closed { conn, .. } = &mut event {
                conn.0 |= CONTROLLER_BITS;
            }
            match event {
                Event::Opened { conn, peer, local } => {
                    self.broker.handle(
                        Input::Opened { conn: broker::ConnId(conn.0), client: Client::at_controller(peer, local) },
                        now,
                    );
                }
                event => self.transport_event(event, now),
            }
        }
    }

    /// Answers a request, at whichever listener it came.
    pub(super) fn answer(&mut self, conn: broker::ConnId, seq: u64, answer: Answer) {
        match &mut self.controller {
            Some(transport) if conn.0 >> 62 == CONTROLLER_BITS >> 62 => {
                transport.answer(ConnId(conn.0 ^ CONTROLLER_BITS), seq, answer)
            }
            _ => self.transports.of_wire(ConnId(conn.0)).answer(ConnId(conn.0), seq, answer),
        }
    }

    /// Its ops go under the node's tokens, which keeps them apart from those of the clients' transport.
    pub(super) fn submit_controller_ops(&mut self) {
        let Some(transport) = &mut self.controller else { return };
        let own = |token: Token| Token::new(Owner::Node, token.payload());
        while transport.poll_large().is_some() {}
        while let Some((token, op)) = transport.poll_op() {
            self.io.submit(own(token), if let Op::Cancel(other) = op { Op::Cancel(own(other)) } else { op });
        }
    }

    pub(super) fn controller_done(&mut self, done: Done, now: Mono) {
        if let Some(transport) = &mut self.controller {
            transport.handle(Done { token: Token::new(Owner::Net, done.token.payload()), ..done }, now);
        }
    }
}
