//! Fuzzes the QUIC transport of two shards with scripted clients: garbage in streams, invalid frames, corrupt
//! handshakes, floods, silence, and truncated, repeated or forged datagrams. TLS is the simulator's stand-in, so a
//! corrupted packet can be sealed again and is parsed to its end.
//!
//! After the script, both an existing and a new well-behaved client must be served. After a stop, every wire must have
//! been reported as closed, and all memory and slots must be released.
//!
//! ```text
//!  script   controller (1) | step…          step   deed (1) | number (1) | length (1) | bytes
//! ```

mod caller;
mod host;

use caller::{Caller, Damage};
use engine::time::Mono;
use host::{ECHO, Host, LARGE, REFUSE, SILENT, framed};
use std::net::SocketAddr;
use std::time::Duration;
use transport_quic::congestion::Congestion;

/// Both shards with their budgets, windows and the handshakes of [`FLOOD_MAX`], and the clients.
pub const MEMORY_BYTES_MAX: usize = 24 << 20;

/// Steps of a script; what follows is not read.
const STEPS_MAX: usize = 48;

/// The limit on Initial datagrams in a script's floods. It is enough to make a shard send a Retry.
const FLOOD_MAX: u64 = 96;

/// Trips of datagrams after a step, at most.
const TRIPS_MAX: usize = 12;

/// Wires that a script can name: more than a connection may have.
const WIRES: u8 = 70;

/// How long an honest client may wait, in seconds: rogues keep memory for a while before the transport takes it back.
const PATIENCE_S: u64 = 60;

/// What a step does with its number and its bytes.
#[derive(Clone, Copy, Debug)]
enum Deed {
    /// The misbehaving client silently abandons its connection, and opens another.
    Connect,
    /// The bytes as they are, on the wire of that number.
    Write,
    /// The bytes as a frame.
    Ask,
    /// The bytes 256 times.
    Pour,
    /// The bytes on so many wires.
    Spread,
    Finish,
    Reset,
    Close,
    /// The bytes are QUIC frames at the front of the next packet.
    Inject,
    /// The bytes overwrite the next packet's frames, from the number on.
    Payload,
    /// The same for its header.
    Header,
    /// Truncates the next datagram to this many bytes.
    Cut,
    /// Delays the most recently queued corruption by this many datagrams.
    Spare,
    /// Resends an earlier datagram, intact.
    Repeat,
    /// The bytes are a datagram, filled up to eight times the number.
    Datagram,
    /// The client moves to another address.
    Move,
    /// The misbehaving client receives nothing if the number is odd.
    Deafen,
    /// Sends this many Initial datagrams, each from a different port.
    Flood,
    /// So many tenths of a second pass.
    Wait,
}

#[rustfmt::skip]
const DEEDS: [Deed; 19] = {
    use Deed::*;
    [Connect, Write, Ask, Pour, Spread, Finish, Reset, Close, Inject, Payload, Header, Cut, Spare, Repeat, Datagram, Move, Deafen, Flood, Wait]
};

/// Runs a script.
pub fn script(data: &[u8]) {
    let Some((controller, mut rest)) = data.split_first() else { return };
    let mut scene = Scene::new(if controller % 2 == 0 { Congestion::Rate } else { Congestion::Cubic });
    scene.serve_honest();
    for _ in 0..STEPS_MAX {
        let Some((&[deed, number, len], behind)) = rest.split_first_chunk() else { break };
        let bytes;
        (bytes, rest) = behind.split_at(usize::from(len).min(behind.len()));
        scene.step(DEEDS[usize::from(deed) % DEEDS.len()], number, bytes);
        scene.exchange();
    }
    scene.serve_honest();
    scene.honest.connect(scene.now);
    scene.serve_honest();
    scene.host.stop(scene.now);
}

/// A script for each kind of step and for each frame type (RFC 9000, section 19), alternating congestion controllers.
#[must_use]
pub fn scripts() -> Vec<Vec<u8>> {
    use Deed::*;
    type Step = (Deed, u8, &'static [u8]);
    let ask: Step = (Ask, 0, &[ECHO, 1, 2, 3]);
    let large: &[u8] = &[0, 0, 0, 1, LARGE];
    let mut scripts: Vec<Vec<Step>> = vec![
        vec![ask, (Ask, 1, &[LARGE]), (Ask, 1, &[SILENT]), (Finish, 1, b""), (Ask, 0, &[REFUSE]), (Close, 0, b"")],
        vec![(Write, 0, b"GET / HTTP/1.1\r\n"), (Write, 1, &[0, 0, 0, 9, 1]), (Finish, 1, b""), (Reset, 0, b"")],
        vec![(Spread, WIRES, &[0, 1, 0, 0, 1]), (Pour, 3, &[7; 200]), (Wait, 255, b""), (Wait, 255, b"")],
        vec![(Deafen, 1, b""), (Spread, 20, large), (Wait, 120, b""), (Deafen, 0, b"")],
        vec![(Cut, 20, b""), ask, ask, (Repeat, 1, b""), (Move, 5, b""), ask, (Repeat, 2, b""), (Move, 6, b""), ask],
        vec![(Payload, 12, &[0xFF]), (Connect, 0, b""), (Header, 1, &[9]), (Connect, 0, b""), (Wait, 20, b"")],
        vec![(Payload, 0, &[1]), (Spare, 1, b""), (Connect, 0, b""), ask],
        vec![(Datagram, 150, &[0xC0, 0, 0, 0, 1, 8]), (Datagram, 150, &[0xC0, 7]), (Datagram, 8, &[0x40, 1])],
        vec![(Flood, 255, b""), (Connect, 0, b""), ask, (Wait, 110, b"")],
    ];
    let frames: [&[u8]; 18] = [
        &[0x02, 3, 0, 1, 0, 0, 0],                   // ACK with a gap
        &[0x03, 2, 9, 0, 1, 1, 0, 5],                // ACK with counts of ECN
        &[0x04, 0, 1, 20],                           // RESET_STREAM
        &[0x05, 4, 1],                               // STOP_SENDING
        &[0x06, 9, 2, 0, 0],                         // CRYPTO
        &[0x07, 1, 1],                               // NEW_TOKEN
        &[0x0E, 4, 0x80, 1, 0, 0, 1, 7],             // STREAM behind a gap
        &[0x0B, 0x40, 252, 5, 0, 0, 0, 1, ECHO],     // STREAM: all of the last wire
        &[0x10, 63, 0x11, 0, 63, 0x12, 9],           // MAX_DATA, MAX_STREAM_DATA, MAX_STREAMS
        &[0x14, 1, 0x15, 0, 1, 0x16, 1],             // the three that say BLOCKED
        b"\x18\x05\x02\x08an id...a token to reset", // NEW_CONNECTION_ID
        &[0x19, 2],                                  // RETIRE_CONNECTION_ID
        b"\x1A12345678\x1B12345678",                 // PATH_CHALLENGE, PATH_RESPONSE
        &[0x1C, 1, 0, 1, b'x'],                      // CONNECTION_CLOSE
        &[0x1D, 1, 0],                               // the same of the application
        &[0x1E],                                     // HANDSHAKE_DONE
        &[0x31, 1, 0],                               // DATAGRAM
        &[0x40, 0xAF, 1, 9, 0x50, 0, 2, 0x1F],       // ACK_FREQUENCY, IMMEDIATE_ACK
    ];
    scripts.extend(frames.map(|frames| vec![ask, (Inject, 0, frames), ask, (Ask, 1, &[LARGE])]));
    let encoded = |(deed, number, bytes): Step| [&[deed as u8, number, bytes.len() as u8], bytes].concat();
    let whole = |(at, steps): (u8, Vec<Step>)| [at].into_iter().chain(steps.into_iter().flat_map(encoded)).collect();
    (0..).zip(scripts).map(whole).collect()
}

struct Scene {
    host: Host,
    honest: Caller,
    rogue: Caller,
    /// First datagrams of floods so far.
    flooded: u64,
    now: Mono,
}

impl Scene {
    fn new(congestion: Congestion) -> Scene {
        let now = Mono(0);
        let honest = Caller::new(SocketAddr::from(([10, 0, 1, 1], 1_000)), now);
        Scene { host: Host::new(congestion), honest, rogue: Caller::new(rogue_address(0), now), flooded: 0, now }
    }

    fn step(&mut self, deed: Deed, number: u8, bytes: &[u8]) {
        let (rogue, wire, at) = (&mut self.rogue, u32::from(number % WIRES), usize::from(number));
        match deed {
            Deed::Connect => rogue.connect(self.now),
            Deed::Write => rogue.write(wire, bytes),
            Deed::Ask => rogue.write(wire, &framed(bytes)),
            Deed::Pour => rogue.write(wire, &bytes.repeat(256)),
            Deed::Spread => (0..number.min(WIRES)).for_each(|wire| rogue.write(wire.into(), bytes)),
            Deed::Finish => rogue.client.finish(wire),
            Deed::Reset => rogue.client.reset(wire),
            Deed::Close => rogue.client.close(self.now),
            Deed::Inject => rogue.damage.push_back((0, Damage::Inject(bytes.to_vec()))),
            Deed::Payload => rogue.damage.push_back((0, Damage::Payload(at, bytes.to_vec()))),
            Deed::Header => rogue.damage.push_back((0, Damage::Header(at, bytes.to_vec()))),
            Deed::Cut => rogue.damage.push_back((0, Damage::Cut(at))),
            Deed::Spare => rogue.damage.back_mut().into_iter().for_each(|(spared, _)| *spared = number % 8),
            Deed::Repeat => self.host.receive(rogue.address, rogue.earlier(at), self.now),
            Deed::Datagram => {
                let mut datagram = bytes.to_vec();
                datagram.resize(bytes.len().max(8 * at), 0);
                self.host.receive(rogue.address, &datagram, self.now);
            }
            Deed::Move => rogue.address = rogue_address(number),
            Deed::Deafen => rogue.is_deaf = number % 2 == 1,
            Deed::Flood => {
                for _ in 0..u64::from(number).min(FLOOD_MAX - self.flooded) {
                    self.flooded += 1;
                    let from = SocketAddr::new(rogue.address.ip(), 3_000 + self.flooded as u16);
                    Caller::new(from, self.now).send(&mut self.host, self.now);
                }
            }
            Deed::Wait => self.wait(100 * u64::from(number)),
        }
    }

    /// Exchanges datagrams until none is left, or for [`TRIPS_MAX`] trips.
    fn exchange(&mut self) {
        for _ in 0..TRIPS_MAX {
            self.honest.send(&mut self.host, self.now);
            self.rogue.send(&mut self.host, self.now);
            let sent = self.host.turn(self.now);
            self.now = self.now + Duration::from_millis(1);
            if sent.is_empty() {
                break;
            }
            for (to, datagram) in sent {
                self.honest.hear(to, &datagram, self.now);
                self.rogue.hear(to, &datagram, self.now);
            }
        }
        (0..WIRES).for_each(|wire| drop(self.rogue.client.read(wire.into())));
    }

    /// In steps so short that the honest client's pings keep its connection.
    fn wait(&mut self, ms: u64) {
        let until = self.now.plus_millis(ms);
        while self.now < until {
            self.now = self.now.plus_millis(3_000).min(until);
            self.exchange();
        }
    }

    fn serve_honest(&mut self) {
        let (request, mut answer, mut has_asked) = (framed(&[ECHO; 2_000]), Vec::new(), false);
        let (began, mut pause_ms) = (self.now, 1);
        while answer.len() < request.len() {
            let client = &mut self.honest.client;
            assert!(self.now.since(began).as_secs() < PATIENCE_S, "an honest client waits; lost: {:?}", client.loss());
            if !has_asked && client.open(0) {
                client.write(0, &request);
                has_asked = true;
            }
            self.wait(pause_ms);
            pause_ms = (2 * pause_ms).min(1_000);
            answer.extend(self.honest.client.read(0));
        }
        assert!(answer == request, "an honest client got another answer");
    }
}

fn rogue_address(number: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 2, 1 + number / 4], 2_000 + u16::from(number % 4)))
}
