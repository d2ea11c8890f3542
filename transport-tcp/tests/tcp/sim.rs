//! The transport on the simulated network, which splits bytes at random. Every frame is echoed intact and in order.

use crate::world::framed;
use engine::io::sim::{SimPeer, SimWorld};
use engine::mem::{Buf, Slice};
use engine::shard::Io;
use std::net::SocketAddr;
use std::sync::Arc;
use transport::server::ServerTransport;
use transport::{Admission, Event, Limits};
use transport_tcp::TcpTransport;

struct Echo {
    io: Io,
    transport: TcpTransport,
    open: usize,
    /// The number of frames received in place.
    zero_copy_frames: usize,
}

impl Echo {
    fn turn(&mut self) {
        let mut dones = Vec::new();
        self.io.turn(&mut dones);
        let now = self.io.now();
        dones.into_iter().for_each(|done| self.transport.handle(done, now));
        self.transport.tick(now);
        while let Some(event) = self.transport.poll_event() {
            match event {
                Event::Opened { .. } => self.open += 1,
                Event::Frame { conn, seq, frame } => {
                    let prefix = Slice::from((frame.len() as i32).to_be_bytes().to_vec());
                    self.transport.reply(conn, seq, vec![prefix, frame]);
                }
                Event::Placed { conn, seq, head, rest } => {
                    let prefix = Slice::from(((head.len() + rest.len()) as i32).to_be_bytes().to_vec());
                    self.zero_copy_frames += 1;
                    self.transport.reply(conn, seq, vec![prefix, head, rest.freeze()]);
                }
                Event::Closed { .. } => self.open -= 1,
                other @ (Event::Refused { .. } | Event::AcceptFailed(_)) => panic!("{other:?}"),
            }
        }
        while let Some(conn) = self.transport.poll_large_frame() {
            if let Some((front, len)) = self.transport.peek_large_frame(conn) {
                let at = front.len() / 3;
                self.transport.receive_into(conn, at, Buf::with_capacity(len - at));
            }
        }
        while let Some((token, op)) = self.transport.poll_op() {
            self.io.submit(token, op);
        }
        self.io.park(self.transport.next_deadline());
    }
}

fn stream(seed: u64) -> Vec<u8> {
    let lens = [1, 5, 100, 40_000, 7, 150_000, 3, 1_200_000, 12].iter().map(|len| len + seed as usize % 5);
    lens.flat_map(|len| framed(&vec![len as u8; len])).collect()
}

#[test]
fn echoes_whatever_the_network_does() {
    for seed in 1..=4 {
        let world = SimWorld::new(seed);
        let mut driver = world.driver();
        let listener = driver.listen(SocketAddr::from(([10, 0, 0, 1], 9092)));
        let limits = Limits { budget_bytes: 512 << 10, idle_ms: None, ..Limits::default() };
        let mut transport = TcpTransport::new(limits, Arc::new(Admission::unlimited()));
        transport.listen(listener);
        let mut echo = Echo { io: Io::new(Box::new(driver)), transport, open: 0, zero_copy_frames: 0 };
        let peers: Vec<SimPeer> = (0..4).map(|_| world.connect(listener).expect("it listens")).collect();
        let sent = stream(seed);
        peers.iter().for_each(|peer| peer.write(&sent));
        let mut got = vec![Vec::new(); peers.len()];
        for _ in 0..2_000_000 {
            echo.turn();
            peers.iter().zip(&mut got).for_each(|(peer, got)| got.extend(peer.read(usize::MAX)));
            if got.iter().all(|got| got.len() == sent.len()) {
                break;
            }
        }
        assert!(got.iter().all(|got| *got == sent), "seed {seed}");
        assert!(echo.zero_copy_frames > 0, "seed {seed}");
        // One peer closes, one resets, and the shutdown closes the other two.
        peers[0].close();
        peers[1].reset();
        (0..1000).for_each(|_| echo.turn());
        assert_eq!((echo.open, echo.transport.connection_count()), (2, 2), "seed {seed}");
        echo.transport.stop();
        (0..1000).for_each(|_| echo.turn());
        assert_eq!((echo.transport.connection_count(), echo.transport.used_bytes()), (0, 0), "seed {seed}");
        assert!(peers.iter().all(SimPeer::is_closed), "seed {seed}");
    }
}
