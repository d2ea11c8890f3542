//! A NAT between one client and a broker, which repeatedly rebinds the client to a new address.

use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The relay rebinds after this many bytes from the client.
const REBIND_BYTES: usize = 700_000;

/// Stops when dropped.
pub(super) struct Relay {
    pub(super) address: SocketAddr,
    moves: Arc<AtomicUsize>,
}

impl Relay {
    pub(super) fn to(broker: SocketAddr) -> Relay {
        let bind = |host: usize| {
            let socket = UdpSocket::bind(SocketAddr::from(([127, 0, 0, 1 + (host % 100) as u8], 0))).unwrap();
            socket.set_nonblocking(true).unwrap();
            socket
        };
        let (inner, mut outer) = (bind(0), bind(0));
        let relay = Relay { address: inner.local_addr().unwrap(), moves: Arc::default() };
        let moves = Arc::downgrade(&relay.moves);
        std::thread::spawn(move || {
            let (mut datagram, mut client, mut bytes) = (vec![0; 1 << 16], None, 0);
            while let Some(moves) = moves.upgrade() {
                while let Ok((len, from)) = inner.recv_from(&mut datagram) {
                    (client, bytes) = (Some(from), bytes + len);
                    if bytes > REBIND_BYTES {
                        // Every second rebinding changes only the port. Datagrams in flight to the old address are
                        // lost.
                        (outer, bytes) = (bind(moves.fetch_add(1, Ordering::Relaxed) / 2), 0);
                    }
                    let _ = outer.send_to(&datagram[..len], broker);
                }
                while let (Ok(len), Some(client)) = (outer.recv(&mut datagram), client) {
                    let _ = inner.send_to(&datagram[..len], client);
                }
                drop(moves);
                std::thread::sleep(Duration::from_micros(300));
            }
        });
        relay
    }

    pub(super) fn moves(&self) -> usize {
        self.moves.load(Ordering::Relaxed)
    }
}
