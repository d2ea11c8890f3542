//! Fuzzes the QUIC transport of two shards with scripted clients: garbage in streams, invalid frames, corrupt
//! handshakes, floods, silence, and truncated, repeated or forged datagrams. TLS is the simulator's stand-in, so a
//! corrupted packet can be sealed again and is parsed to its end.
//!
//! After the script, both an existing and a new well-behaved client must be served. After a stop, every stream must
//! have been reported as closed, and all memory and slots must be released.
//!
//! ```text
//!  script   controller (1) | step…          step   action (1) | number (1) | length (1) | bytes
//! ```

mod host;
mod peer;

use engine::time::Mono;
use host::{ECHO, Host, LARGE, REJECT, SILENT, framed};
use peer::{Corruption, Peer};
use std::net::SocketAddr;
use std::time::Duration;
use transport_quic::congestion::Congestion;

/// Both shards with their budgets, windows and the handshakes of [`FLOOD_MAX`], and the clients.
pub const MEMORY_BYTES_MAX: usize = 24 << 20;

/// The limit on a script's steps. Later bytes are ignored.
const STEPS_MAX: usize = 48;

/// The limit on Initial datagrams in a script's floods. It is enough to make a shard send a Retry.
const FLOOD_MAX: u64 = 96;

/// The limit on round trips after a step.
const TRIPS_MAX: usize = 12;

/// Streams that a script can name: more than a connection may have.
const STREAMS: u8 = 70;

/// The well-behaved client's timeout, in seconds. A misbehaving client holds memory for a while before the transport
/// reclaims it.
const TIMEOUT_S: u64 = 60;

/// What a step does with its number and its bytes.
#[derive(Clone, Copy, Debug)]
enum Action {
    /// The misbehaving client silently abandons its connection, and opens another.
    Connect,
    /// Writes the bytes unchanged to the stream with that number.
    Write,
    /// Writes the bytes as a frame.
    Request,
    /// Writes the bytes 256 times.
    WriteRepeated,
    /// Writes the bytes to this many streams.
    WriteToMany,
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
    Truncate,
    /// Delays the most recently queued corruption by this many datagrams.
    Defer,
    /// Resends an earlier datagram, intact.
    Repeat,
    /// The bytes are a datagram, padded to eight times the number.
    Datagram,
    /// The client moves to another address.
    Migrate,
    /// The misbehaving client receives nothing if the number is odd.
    DropIncoming,
    /// Sends this many Initial datagrams, each from a different port.
    Flood,
    /// Waits for this many tenths of a second.
    Wait,
}

#[rustfmt::skip]
const ACTIONS: [Action; 19] = {
    use Action::*;
    [
        Connect, Write, Request, WriteRepeated, WriteToMany, Finish, Reset, Close, Inject, Payload, Header, Truncate,
        Defer, Repeat, Datagram, Migrate, DropIncoming, Flood, Wait,
    ]
};

/// Runs a script.
pub fn script(data: &[u8]) {
    let Some((controller, mut rest)) = data.split_first() else { return };
    let mut scenario = Scenario::new(if controller % 2 == 0 { Congestion::Rate } else { Congestion::Cubic });
    scenario.check_served();
    for _ in 0..STEPS_MAX {
        let Some((&[action, number, len], tail)) = rest.split_first_chunk() else { break };
        let bytes;
        (bytes, rest) = tail.split_at(usize::from(len).min(tail.len()));
        scenario.step(ACTIONS[usize::from(action) % ACTIONS.len()], number, bytes);
        scenario.exchange();
    }
    scenario.check_served();
    scenario.well_behaved.connect(scenario.now);
    scenario.check_served();
    scenario.host.stop(scenario.now);
}

/// A script for each kind of step and for each frame type (RFC 9000, section 19), alternating congestion controllers.
#[must_use]
pub fn scripts() -> Vec<Vec<u8>> {
    use Action::*;
    type Step = (Action, u8, &'static [u8]);
    let request: Step = (Request, 0, &[ECHO, 1, 2, 3]);
    let large: &[u8] = &[0, 0, 0, 1, LARGE];
    let mut scripts: Vec<Vec<Step>> = vec![
        vec![
            request,
            (Request, 1, &[LARGE]),
            (Request, 1, &[SILENT]),
            (Finish, 1, b""),
            (Request, 0, &[REJECT]),
            (Close, 0, b""),
        ],
        vec![(Write, 0, b"GET / HTTP/1.1\r\n"), (Write, 1, &[0, 0, 0, 9, 1]), (Finish, 1, b""), (Reset, 0, b"")],
        vec![
            (WriteToMany, STREAMS, &[0, 1, 0, 0, 1]),
            (WriteRepeated, 3, &[7; 200]),
            (Wait, 255, b""),
            (Wait, 255, b""),
        ],
        vec![(DropIncoming, 1, b""), (WriteToMany, 20, large), (Wait, 120, b""), (DropIncoming, 0, b"")],
        vec![
            (Truncate, 20, b""),
            request,
            request,
            (Repeat, 1, b""),
            (Migrate, 5, b""),
            request,
            (Repeat, 2, b""),
            (Migrate, 6, b""),
            request,
        ],
        vec![(Payload, 12, &[0xFF]), (Connect, 0, b""), (Header, 1, &[9]), (Connect, 0, b""), (Wait, 20, b"")],
        vec![(Payload, 0, &[1]), (Defer, 1, b""), (Connect, 0, b""), request],
        vec![(Datagram, 150, &[0xC0, 0, 0, 0, 1, 8]), (Datagram, 150, &[0xC0, 7]), (Datagram, 8, &[0x40, 1])],
        vec![(Flood, 255, b""), (Connect, 0, b""), request, (Wait, 110, b"")],
    ];
    let frames: [&[u8]; 18] = [
        &[0x02, 3, 0, 1, 0, 0, 0],                   // ACK with a gap
        &[0x03, 2, 9, 0, 1, 1, 0, 5],                // ACK with counts of ECN
        &[0x04, 0, 1, 20],                           // RESET_STREAM
        &[0x05, 4, 1],                               // STOP_SENDING
        &[0x06, 9, 2, 0, 0],                         // CRYPTO
        &[0x07, 1, 1],                               // NEW_TOKEN
        &[0x0E, 4, 0x80, 1, 0, 0, 1, 7],             // STREAM after a gap
        &[0x0B, 0x40, 252, 5, 0, 0, 0, 1, ECHO],     // STREAM: all of the last stream
        &[0x10, 63, 0x11, 0, 63, 0x12, 9],           // MAX_DATA, MAX_STREAM_DATA, MAX_STREAMS
        &[0x14, 1, 0x15, 0, 1, 0x16, 1],             // DATA_BLOCKED, STREAM_DATA_BLOCKED, STREAMS_BLOCKED
        b"\x18\x05\x02\x08an id...a token to reset", // NEW_CONNECTION_ID
        &[0x19, 2],                                  // RETIRE_CONNECTION_ID
        b"\x1A12345678\x1B12345678",                 // PATH_CHALLENGE, PATH_RESPONSE
        &[0x1C, 1, 0, 1, b'x'],                      // CONNECTION_CLOSE
        &[0x1D, 1, 0],                               // CONNECTION_CLOSE of the application
        &[0x1E],                                     // HANDSHAKE_DONE
        &[0x31, 1, 0],                               // DATAGRAM
        &[0x40, 0xAF, 1, 9, 0x50, 0, 2, 0x1F],       // ACK_FREQUENCY, IMMEDIATE_ACK
    ];
    scripts.extend(frames.map(|frames| vec![request, (Inject, 0, frames), request, (Request, 1, &[LARGE])]));
    let encoded = |(action, number, bytes): Step| [&[action as u8, number, bytes.len() as u8], bytes].concat();
    let whole = |(at, steps): (u8, Vec<Step>)| [at].into_iter().chain(steps.into_iter().flat_map(encoded)).collect();
    (0..).zip(scripts).map(whole).collect()
}

struct Scenario {
    host: Host,
    well_behaved: Peer,
    misbehaving: Peer,
    /// The number of Initial datagrams that floods have sent.
    flooded: u64,
    now: Mono,
}

impl Scenario {
    fn new(congestion: Congestion) -> Scenario {
        let now = Mono(0);
        let well_behaved = Peer::new(SocketAddr::from(([10, 0, 1, 1], 1_000)), now);
        Scenario {
            host: Host::new(congestion),
            well_behaved,
            misbehaving: Peer::new(misbehaving_address(0), now),
            flooded: 0,
            now,
        }
    }

    fn step(&mut self, action: Action, number: u8, bytes: &[u8]) {
        let (misbehaving, stream, at) = (&mut self.misbehaving, u32::from(number % STREAMS), usize::from(number));
        match action {
            Action::Connect => misbehaving.connect(self.now),
            Action::Write => misbehaving.write(stream, bytes),
            Action::Request => misbehaving.write(stream, &framed(bytes)),
            Action::WriteRepeated => misbehaving.write(stream, &bytes.repeat(256)),
            Action::WriteToMany => (0..number.min(STREAMS)).for_each(|stream| misbehaving.write(stream.into(), bytes)),
            Action::Finish => misbehaving.client.finish(stream),
            Action::Reset => misbehaving.client.reset(stream),
            Action::Close => misbehaving.client.close(self.now),
            Action::Inject => misbehaving.corruptions.push_back((0, Corruption::Inject(bytes.to_vec()))),
            Action::Payload => misbehaving.corruptions.push_back((0, Corruption::Payload(at, bytes.to_vec()))),
            Action::Header => misbehaving.corruptions.push_back((0, Corruption::Header(at, bytes.to_vec()))),
            Action::Truncate => misbehaving.corruptions.push_back((0, Corruption::Truncate(at))),
            Action::Defer => {
                misbehaving.corruptions.back_mut().into_iter().for_each(|(to_skip, _)| *to_skip = number % 8)
            }
            Action::Repeat => self.host.receive(misbehaving.address, misbehaving.earlier(at), self.now),
            Action::Datagram => {
                let mut datagram = bytes.to_vec();
                datagram.resize(bytes.len().max(8 * at), 0);
                self.host.receive(misbehaving.address, &datagram, self.now);
            }
            Action::Migrate => misbehaving.address = misbehaving_address(number),
            Action::DropIncoming => misbehaving.drops_incoming = number % 2 == 1,
            Action::Flood => {
                for _ in 0..u64::from(number).min(FLOOD_MAX - self.flooded) {
                    self.flooded += 1;
                    let from = SocketAddr::new(misbehaving.address.ip(), 3_000 + self.flooded as u16);
                    Peer::new(from, self.now).send(&mut self.host, self.now);
                }
            }
            Action::Wait => self.wait(100 * u64::from(number)),
        }
    }

    /// Exchanges datagrams until none is left, or for [`TRIPS_MAX`] trips.
    fn exchange(&mut self) {
        for _ in 0..TRIPS_MAX {
            self.well_behaved.send(&mut self.host, self.now);
            self.misbehaving.send(&mut self.host, self.now);
            let sent = self.host.turn(self.now);
            self.now = self.now + Duration::from_millis(1);
            if sent.is_empty() {
                break;
            }
            for (to, datagram) in sent {
                self.well_behaved.receive(to, &datagram, self.now);
                self.misbehaving.receive(to, &datagram, self.now);
            }
        }
        (0..STREAMS).for_each(|stream| drop(self.misbehaving.client.read(stream.into())));
    }

    /// Advances time in steps short enough for the well-behaved client's pings to keep its connection alive.
    fn wait(&mut self, ms: u64) {
        let until = self.now.plus_millis(ms);
        while self.now < until {
            self.now = self.now.plus_millis(3_000).min(until);
            self.exchange();
        }
    }

    fn check_served(&mut self) {
        let (request, mut response, mut has_sent) = (framed(&[ECHO; 2_000]), Vec::new(), false);
        let (began, mut pause_ms) = (self.now, 1);
        while response.len() < request.len() {
            let client = &mut self.well_behaved.client;
            assert!(
                self.now.since(began).as_secs() < TIMEOUT_S,
                "a well-behaved client timed out; loss: {:?}",
                client.loss()
            );
            if !has_sent && client.open(0) {
                client.write(0, &request);
                has_sent = true;
            }
            self.wait(pause_ms);
            pause_ms = (2 * pause_ms).min(1_000);
            response.extend(self.well_behaved.client.read(0));
        }
        assert!(response == request, "a well-behaved client got the wrong response");
    }
}

fn misbehaving_address(number: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 2, 1 + number / 4], 2_000 + u16::from(number % 4)))
}
