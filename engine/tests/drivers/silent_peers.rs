//! TCP keepalive must detect a vanished peer, even on connections that may stay idle forever.

use crate::rig::{Peer, Rig};
use engine::io::Op;

crate::on_every_real_driver!(accepted_sockets_are_kept_alive);

fn accepted_sockets_are_kept_alive(rig: &mut Rig) {
    let (conn, peer) = rig.connect();
    let Peer::Real(stream) = &peer else { panic!("these drivers have real peers") };
    let (ours, theirs) =
        (stream.peer_addr().expect("connected").port(), stream.local_addr().expect("connected").port());
    // The columns are local address, remote address, state, queues and timer. Timer 02 is keepalive.
    let table = std::fs::read_to_string("/proc/net/tcp").expect("Linux has it");
    let is_it = |fields: &Vec<&str>| {
        fields[1].ends_with(&format!(":{ours:04X}")) && fields[2].ends_with(&format!(":{theirs:04X}"))
    };
    let sockets = table.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>());
    let accepted = sockets.into_iter().find(is_it).expect("the accepted socket is listed");
    assert!(accepted[5].starts_with("02:"), "timer {}", accepted[5]);
    rig.ok(Op::CloseConn { conn });
}
