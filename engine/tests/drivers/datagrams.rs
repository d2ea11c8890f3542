//! Datagrams arrive intact, with their source, destination and ECN mark. One operation can carry several.

use crate::rig::Rig;
use engine::io::{DATAGRAM_ROOM, Datagrams, Ecn, Op, OpCompletion, SharedDatagrams, SteeringByte, Token, UdpId};
use engine::mem::{Buf, Slice};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};

crate::on_every_driver!(
    datagrams_arrive_intact,
    one_op_sends_many_datagrams,
    several_receives_wait,
    a_socket_that_has_received_sends_as_before,
    an_empty_datagram_is_delivered,
    a_cancelled_receive_of_datagrams_gives_its_buffer_back,
    one_socket_serves_ipv4_and_ipv6,
    sockets_at_one_address_share_its_peers,
    the_steering_byte_selects_the_socket,
);

const ANYWHERE: &str = "127.0.0.1:0";

fn bind(rig: &mut Rig, address: &str) -> (UdpId, SocketAddr) {
    match rig.ok(Op::UdpBind { address: address.parse().expect("an address") }) {
        (id, Op::UdpBind { address }) => (UdpId(id), address),
        (_, other) => panic!("{other:?} came back for a bind"),
    }
}

fn to(peer: SocketAddr, each: usize) -> Datagrams {
    Datagrams { peer, local: None, ecn: Ecn::NotCapable, each }
}

fn send(rig: &mut Rig, socket: UdpId, datagrams: Datagrams, pieces: &[&[u8]]) {
    let bytes: usize = pieces.iter().map(|piece| piece.len()).sum();
    let bufs = pieces.iter().map(|piece| Slice::copy_of(piece)).collect();
    assert_eq!(rig.ok(Op::UdpSend { socket, datagrams: Box::new(datagrams), bufs }).0 as usize, bytes);
}

fn waiting(socket: UdpId) -> Op {
    Op::UdpRecv { socket, buf: Buf::with_capacity(DATAGRAM_ROOM), datagrams: None }
}

/// The datagrams of one receive, and their metadata.
fn received((count, op): (u32, Op)) -> (Vec<Vec<u8>>, Datagrams) {
    let Op::UdpRecv { buf, datagrams: Some(datagrams), .. } = op else { panic!("{op:?} came back for a receive") };
    assert_eq!(buf.len(), count as usize);
    let bytes = buf.as_slice();
    let whole =
        if bytes.is_empty() { vec![Vec::new()] } else { bytes.chunks(datagrams.each).map(<[u8]>::to_vec).collect() };
    (whole, *datagrams)
}

fn recv(rig: &mut Rig, socket: UdpId) -> (Vec<Vec<u8>>, Datagrams) {
    received(rig.ok(waiting(socket)))
}

/// Receives `count` datagrams and sorts them, because the network may reorder them.
fn recv_all(rig: &mut Rig, socket: UdpId, count: usize) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    while all.len() < count {
        all.extend(recv(rig, socket).0);
    }
    all.sort();
    all
}

/// Waits for any of `tokens`, and removes it from the list.
fn first_of(rig: &mut Rig, tokens: &mut Vec<Token>) -> (Token, OpCompletion) {
    for _ in 0..20_000 {
        for (index, token) in tokens.iter().enumerate() {
            if let Some(done) = rig.poll(*token) {
                return (tokens.remove(index), done);
            }
        }
        rig.turn();
    }
    panic!("none of {} receives completed", tokens.len());
}

fn close(rig: &mut Rig, sockets: &[UdpId]) {
    for socket in sockets {
        rig.ok(Op::UdpClose { socket: *socket });
    }
}

fn datagrams_arrive_intact(rig: &mut Rig) {
    let (a, a_at) = bind(rig, ANYWHERE);
    let (b, b_at) = bind(rig, "0.0.0.0:0");
    let b_at = SocketAddr::from(([127, 0, 0, 1], b_at.port()));
    for ecn in [Ecn::NotCapable, Ecn::Ect0, Ecn::Ect1, Ecn::Congested] {
        send(rig, a, Datagrams { ecn, ..to(b_at, 1200) }, &[b"how ", b"are ", b"you?"]);
        let (whole, what) = recv(rig, b);
        assert_eq!(whole, [b"how are you?"]);
        assert_eq!((what.peer, what.local, what.ecn), (a_at, Some(b_at.ip()), ecn));
        // A reply is sent from the address that received the request.
        send(rig, b, Datagrams { local: what.local, ecn, ..to(what.peer, 1200) }, &[b"fine"]);
        let (whole, what) = recv(rig, a);
        assert_eq!((whole, what.peer, what.ecn), (vec![b"fine".to_vec()], b_at, ecn));
    }
    close(rig, &[a, b]);
}

/// `count` datagrams of 1200 bytes, the last one shorter, all different.
fn numbered(count: usize) -> Vec<u8> {
    let of = |index: usize| (index as u32).to_be_bytes().into_iter().cycle().take(1200);
    let mut bytes: Vec<u8> = (0..count).flat_map(of).collect();
    bytes.truncate(count * 1200 - 500);
    bytes
}

fn one_op_sends_many_datagrams(rig: &mut Rig) {
    let (a, _) = bind(rig, ANYWHERE);
    let (b, b_at) = bind(rig, ANYWHERE);
    // The second batch is too large for one system call.
    let (few, many) = (numbered(30), numbered(140));
    for pieces in [vec![&few[..5000], &few[5000..5001], &few[5001..]], vec![&many[..]]] {
        send(rig, a, to(b_at, 1200), &pieces);
        let sent: Vec<_> = pieces.concat().chunks(1200).map(<[u8]>::to_vec).collect();
        assert_eq!(recv_all(rig, b, sent.len()), sent);
    }
    close(rig, &[a, b]);
}

fn several_receives_wait(rig: &mut Rig) {
    let (a, _) = bind(rig, ANYWHERE);
    let (b, b_at) = bind(rig, ANYWHERE);
    let mut tokens: Vec<_> = (0..4).map(|_| rig.submit(waiting(b))).collect();
    rig.linger();
    assert!(tokens.iter().all(|token| rig.poll(*token).is_none()), "nothing was sent yet");
    let mut all = Vec::new();
    for index in 0..4 {
        send(rig, a, to(b_at, 1200), &[&[index]]);
        let (_, done) = first_of(rig, &mut tokens);
        all.extend(received((done.result.expect("one for each"), done.op)).0);
    }
    all.sort();
    assert_eq!(all, [[0], [1], [2], [3]]);
    close(rig, &[a, b]);
}

fn an_empty_datagram_is_delivered(rig: &mut Rig) {
    let (a, a_at) = bind(rig, ANYWHERE);
    let (b, b_at) = bind(rig, ANYWHERE);
    send(rig, a, to(b_at, 0), &[]);
    let (whole, what) = recv(rig, b);
    assert_eq!((whole, what.peer), (vec![Vec::new()], a_at));
    close(rig, &[a, b]);
}

fn a_cancelled_receive_of_datagrams_gives_its_buffer_back(rig: &mut Rig) {
    let (socket, address) = bind(rig, ANYWHERE);
    let token = rig.submit(waiting(socket));
    rig.linger();
    rig.ok(Op::Cancel(token));
    let done = rig.wait(token);
    assert_eq!(done.result.expect_err("it was cancelled").kind(), ErrorKind::Interrupted);
    assert!(matches!(done.op, Op::UdpRecv { buf, .. } if buf.is_empty() && buf.capacity() >= DATAGRAM_ROOM));
    // The socket still works.
    send(rig, socket, to(address, 1200), &[b"to myself"]);
    assert_eq!(recv(rig, socket).0, [b"to myself"]);
    close(rig, &[socket]);
}

fn one_socket_serves_ipv4_and_ipv6(rig: &mut Rig) {
    if !skips::require(skips::Need::Ipv6) {
        return;
    }
    let (server, at) = bind(rig, "[::]:0");
    for (from, ip) in [(ANYWHERE, IpAddr::from([127, 0, 0, 1])), ("[::1]:0", IpAddr::from([0, 0, 0, 0, 0, 0, 0, 1]))] {
        let (client, client_at) = bind(rig, from);
        send(rig, client, Datagrams { ecn: Ecn::Ect0, ..to(SocketAddr::new(ip, at.port()), 1200) }, &[b"hello"]);
        let (whole, what) = recv(rig, server);
        assert_eq!((whole, what.ecn), (vec![b"hello".to_vec()], Ecn::Ect0));
        assert_eq!((what.peer.ip().to_canonical(), what.peer.port()), (ip, client_at.port()));
        assert_eq!(what.local.map(|local| local.to_canonical()), Some(ip));
        send(rig, server, Datagrams { ecn: Ecn::Ect0, local: what.local, ..to(what.peer, 1200) }, &[b"welcome"]);
        let (whole, what) = recv(rig, client);
        assert_eq!((whole, what.ecn, what.peer.ip()), (vec![b"welcome".to_vec()], Ecn::Ect0, ip));
        close(rig, &[client]);
    }
    close(rig, &[server]);
}

fn sockets_at_one_address_share_its_peers(rig: &mut Rig) {
    const CLIENTS: u8 = 64;
    let (one, address) = bind(rig, ANYWHERE);
    let (other, _) = bind(rig, &address.to_string());
    let sockets = [one, other].into_iter().flat_map(|socket| [socket; CLIENTS as usize]);
    let mut tokens: Vec<_> = sockets.map(|socket| rig.submit(waiting(socket))).collect();
    let of_one = tokens[..usize::from(CLIENTS)].to_vec();
    let clients: Vec<_> = (0..CLIENTS).map(|_| bind(rig, ANYWHERE).0).collect();
    for (index, client) in clients.iter().enumerate() {
        send(rig, *client, to(address, 1200), &[&[index as u8]]);
    }
    let (mut arrived, mut by_socket) = (BTreeSet::new(), [0, 0]);
    for _ in &clients {
        let (token, done) = first_of(rig, &mut tokens);
        arrived.extend(received((done.result.expect("one from each"), done.op)).0);
        by_socket[usize::from(!of_one.contains(&token))] += 1;
    }
    for token in tokens {
        rig.ok(Op::Cancel(token));
        rig.wait(token);
    }
    assert_eq!(arrived.len(), usize::from(CLIENTS), "each arrived at one of the two sockets");
    assert!(by_socket.iter().all(|count| *count > 0), "{by_socket:?}: both have peers");
    close(rig, &clients);
    close(rig, &[one, other]);
}

fn the_steering_byte_selects_the_socket(rig: &mut Rig) {
    const SHARDS: usize = 3;
    let steering = SteeringByte { flag: 0x80, with_flag: 6, without_flag: 1 };
    let anywhere = ANYWHERE.parse().expect("an address");
    let shared = SharedDatagrams::bind(anywhere, SHARDS, steering).expect("loopback has a free port");
    let taken = SharedDatagrams::bind(shared.address, 1, steering).expect_err("no other socket may share the address");
    assert_eq!(taken.kind(), ErrorKind::AddrInUse);
    assert!(shared.unsteered.is_none(), "{:?}", shared.unsteered);
    let mut sockets = Vec::new();
    for socket in shared.sockets {
        match rig.driver.adopt_datagrams(socket) {
            Ok(socket) => sockets.push(socket),
            // A simulated network has no such sockets.
            Err(error) => return assert_eq!(error.kind(), ErrorKind::Unsupported),
        }
    }
    let (client, _) = bind(rig, ANYWHERE);
    for value in 0..30 {
        let (long, short) = ([0xC0, 9, 9, 9, 9, 9, value], [0x40, value]);
        for datagram in [&long[..], &short] {
            send(rig, client, to(shared.address, 1200), &[datagram]);
            let (whole, _) = recv(rig, sockets[usize::from(value) % SHARDS]);
            assert_eq!(whole, [datagram]);
        }
    }
    close(rig, &[client]);
    close(rig, &sockets);
}

/// Over loopback, datagrams that are sent in one call arrive together. The simulated network coalesces at random.
fn a_socket_that_has_received_sends_as_before(rig: &mut Rig) {
    let ((a, a_at), (b, b_at)) = (bind(rig, ANYWHERE), bind(rig, ANYWHERE));
    let [fresh, used] = [(a, b, b_at), (b, a, a_at)].map(|(from, socket, address)| {
        send(rig, from, to(address, 1200), &[&numbered(30)]);
        let together = recv(rig, socket).0.len();
        recv_all(rig, socket, 30 - together);
        together
    });
    assert!(fresh < 30 || used > 1, "{fresh} together, then {used}");
    close(rig, &[a, b]);
}
