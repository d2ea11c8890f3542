//! A node with QUIC links asks a peer over TCP whether it serves QUIC. If that request could wait forever, every later
//! link to the peer would wait with it, and a follower would never fetch again.
#![expect(deprecated, reason = "only the released interface opens a link outside a shard")]

use broker::Input;
use broker::cluster::{ClusterInput, Destination, LinkId};
use engine::io::sim::SimWorld;
use engine::shard::Io;
use node::cluster::Inbox;
use node::cluster::dial::{Dialer, FRAME_BYTES_MAX, QuicLinks};
use node::cluster::refusals::Refusals;
use raft::Address;
use sim::quic::plain::Plain;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use transport_quic::QuicDialer;
use transport_quic::congestion::Congestion;

#[test]
fn a_link_fails_if_its_peer_never_responds_to_the_quic_probe() {
    let world = SimWorld::new(1);
    let peer = world.add_machine();
    let mut silent = peer.driver();
    silent.listen(SocketAddr::new(peer.address(), 9092));

    // Without a UDP socket, the handshake fails at once.
    let (io, inbox) = (Io::new(Box::new(world.driver())), Inbox::default());
    let quic = QuicDialer::new(0, Congestion::Rate, FRAME_BYTES_MAX, None);
    let mut dialer = Dialer::new(io.clone(), inbox.clone());
    dialer.transport = Box::new(QuicLinks::new(io.clone(), quic, Refusals::default(), (None, Arc::new(Plain))));
    let address = Address { host: peer.address().to_string(), port: 9092 };
    dialer.connect(LinkId(1), Destination { address, is_controller: false });

    for _ in 0..200 {
        io.turn(&mut Vec::new());
        dialer.tick(io.now());
        world.advance(Duration::from_millis(100));
    }
    assert!(matches!(inbox.borrow().front(), Some(Input::Cluster(ClusterInput::Closed(LinkId(1), _)))));
    io.abandon_tasks();
}
