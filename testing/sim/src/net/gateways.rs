//! The clients' QUIC transport. Each gateway has one connection to the node at a time, and each stream of it carries
//! one client's Kafka connection. These gateways belong to the simulator and forward bytes unchanged; the `gateway`
//! crate is not run here.

mod socket;

use crate::checks::Violation;
use crate::cluster::process::{NEVER, PORT};
use crate::plan::{Feature, Plan, pick};
use crate::quic::{Client, Tuning};
use engine::io::ConnId;
use engine::io::sim::{Rng, SimWorld};
use engine::time::Mono;
use quinn_proto::{ConnectionError, TransportErrorCode};
use socket::Socket;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::rc::Rc;

/// The first stream id. The ids of the world's own connections stay below it.
const FIRST_STREAM_ID: u32 = 1 << 31;

/// The idle timeout. It is well below a client's request timeout, so the client learns of a dead connection before it
/// blames the node.
const IDLE_TIMEOUT_MS: u32 = 10_000;

/// How long a stream stays open after its client has left, in milliseconds.
const LINGER_MS: u64 = 3_000;

/// All gateways of a run; none if it has no QUIC.
///
/// Calling order: [`Gateways::turn`] whenever a client has acted or time has passed, and at [`Gateways::due`] at the
/// latest.
pub(crate) struct Gateways {
    all: Vec<Rc<RefCell<Gateway>>>,
    /// How many of every four client connections use QUIC.
    quarters: u64,
    next_stream_id: Cell<u32>,
}

/// A client's end of its stream.
pub(crate) struct Stream {
    gateway: Rc<RefCell<Gateway>>,
    /// Data that has arrived stays readable after the gateway has opened another connection.
    connection: Rc<RefCell<Client>>,
    stream_id: u32,
}

struct Gateway {
    world: SimWorld,
    socket: Socket,
    tuning: Tuning,
    rng: Rng,
    connection: Option<Rc<RefCell<Client>>>,
    /// The streams without a client, and when they are reset.
    abandoned: VecDeque<(Mono, u32)>,
    moves_at: Mono,
    closes_at: Mono,
    /// Event counts by name.
    counts: BTreeMap<&'static str, u64>,
}

impl Gateways {
    /// Creates the gateways, each on machines of its own.
    pub(crate) fn new(plan: &Plan, node: &SimWorld) -> Gateways {
        let mut rng = plan.rng("gateways");
        let count = if plan.has(Feature::Quic) { 1 + rng.below(3) } else { 0 };
        let all = (0..count).map(|number| Rc::new(RefCell::new(Gateway::new(plan, node, number)))).collect();
        Gateways { all, quarters: pick(&mut rng, &[1, 2, 4]), next_stream_id: Cell::new(FIRST_STREAM_ID) }
    }

    /// The gateway for a client's next connection; `None` for TCP. Draws no random number in a run without QUIC.
    pub(crate) fn choose(&self, rng: &mut Rng) -> Option<usize> {
        (!self.all.is_empty() && rng.below(4) < self.quarters).then(|| rng.below(self.all.len() as u64) as usize)
    }

    /// Opens a stream. Returns `None` during the gateway's handshake, so that no request waits for a later process of
    /// the node.
    pub(crate) fn open(&self, gateway: usize) -> Option<Stream> {
        let gateway = Rc::clone(&self.all[gateway]);
        let connection = gateway.borrow_mut().connect();
        let stream_id = self.next_stream_id.replace(self.next_stream_id.get() + 1);
        let is_open = connection.borrow_mut().open(stream_id);
        is_open.then(|| Stream { gateway, connection, stream_id })
    }

    pub(crate) fn due(&self) -> Mono {
        self.all.iter().map(|gateway| gateway.borrow().due()).min().unwrap_or(NEVER)
    }

    /// Receives and sends datagrams. Adds the streams that have new data or have closed to `touched`.
    pub(crate) fn turn(&self, touched: &mut Vec<ConnId>) -> Result<(), Violation> {
        self.all.iter().try_for_each(|gateway| gateway.borrow_mut().turn(touched))
    }

    /// Ends all faults.
    pub(crate) fn end_faults(&self) {
        for mut gateway in self.all.iter().map(|gateway| gateway.borrow_mut()) {
            (gateway.moves_at, gateway.closes_at) = (NEVER, NEVER);
            gateway.socket.end_faults();
        }
    }

    /// Adds the gateways' event counts to a run's faults.
    pub(crate) fn count(&self, faults: &mut BTreeMap<String, u64>) {
        for gateway in self.all.iter().map(|gateway| gateway.borrow()) {
            for (name, count) in gateway.counts.iter().chain(&gateway.socket.counts) {
                *faults.entry((*name).to_owned()).or_default() += count;
            }
        }
    }
}

impl Gateway {
    fn new(plan: &Plan, node: &SimWorld, number: u64) -> Gateway {
        let mut rng = plan.rng(&format!("gateway {number}"));
        let window_bytes = pick(&mut rng, &[16 << 10, 1 << 20]);
        let mut first = |feature, within_ms| {
            let at = Mono(0).plus_millis(1_000 + rng.below(within_ms));
            if plan.has(feature) { at } else { NEVER }
        };
        Gateway {
            moves_at: first(Feature::AddressChanges, 2_000),
            closes_at: first(Feature::Resets, 20_000),
            world: node.clone(),
            socket: Socket::new(plan, node, Rng::new(rng.next_u64())),
            tuning: Tuning { congestion: plan.congestion(), window_bytes, silence_ms: IDLE_TIMEOUT_MS },
            rng,
            connection: None,
            abandoned: VecDeque::new(),
            counts: BTreeMap::new(),
        }
    }

    fn connect(&mut self) -> Rc<RefCell<Client>> {
        let node = SocketAddr::new(self.world.address(), PORT);
        let new = || Rc::new(RefCell::new(Client::connect(node, self.tuning, self.rng.next_u64(), self.world.now())));
        Rc::clone(self.connection.get_or_insert_with(new))
    }

    fn due(&self) -> Mono {
        let Some(connection) = &self.connection else { return NEVER };
        let reset_at = self.abandoned.front().map_or(NEVER, |(at, _)| *at);
        connection.borrow().due().unwrap_or(NEVER).min(reset_at).min(self.moves_at).min(self.closes_at)
    }

    fn turn(&mut self, touched: &mut Vec<ConnId>) -> Result<(), Violation> {
        let (now, arrived) = (self.world.now(), self.socket.receive());
        if arrived.is_empty() && now < self.due() {
            return Ok(());
        }
        let Some(connection) = self.connection.clone() else { return Ok(()) };
        let mut connection = connection.borrow_mut();
        arrived.iter().for_each(|datagram| connection.receive(datagram, now));
        while let Some((_, stream_id)) = self.abandoned.pop_front_if(|(at, _)| *at <= now) {
            connection.reset(stream_id);
        }
        self.inject_faults(&mut connection, now);
        connection.turn(now).into_iter().for_each(|datagram| self.socket.send(datagram));
        touched.extend(connection.take_touched().into_iter().map(ConnId));
        if let Some(loss) = connection.loss() {
            *self.counts.entry(name_of(loss)?).or_default() += 1;
            self.connection = None;
        }
        Ok(())
    }

    fn inject_faults(&mut self, connection: &mut Client, now: Mono) {
        if self.moves_at <= now {
            self.moves_at = now.plus_millis(1 + self.rng.below(5_000));
            self.socket.change_address();
            // Otherwise a NAT has changed the address, and the client does not know.
            if self.rng.coin() {
                connection.moved();
            }
        }
        if self.closes_at <= now {
            self.closes_at = now.plus_millis(1 + self.rng.below(30_000));
            connection.close(now);
        }
    }
}

/// Names the reason for which a connection ended. No network fault excuses a protocol violation by either side.
fn name_of(loss: &ConnectionError) -> Result<&'static str, Violation> {
    // A node that is stopping sends these during a handshake.
    let refusals = [TransportErrorCode::CONNECTION_REFUSED, TransportErrorCode::APPLICATION_ERROR];
    match loss {
        ConnectionError::Reset => Ok("QuicReset"),
        ConnectionError::TimedOut => Ok("QuicTimeout"),
        ConnectionError::LocallyClosed | ConnectionError::ApplicationClosed(_) => Ok("QuicClose"),
        ConnectionError::ConnectionClosed(close) if refusals.contains(&close.error_code) => Ok("QuicRefusal"),
        _ => {
            Err(Violation::MalformedResponse { who: "a gateway".to_owned(), what: "a packet", error: loss.to_string() })
        }
    }
}

impl Stream {
    pub(crate) fn id(&self) -> ConnId {
        ConnId(self.stream_id)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.connection.borrow().is_closed(self.stream_id)
    }

    pub(crate) fn write(&self, bytes: &[u8]) {
        self.connection.borrow_mut().write(self.stream_id, bytes);
    }

    pub(crate) fn read(&self) -> Vec<u8> {
        self.connection.borrow_mut().read(self.stream_id)
    }

    pub(crate) fn close(&self) {
        self.connection.borrow_mut().finish(self.stream_id);
    }

    pub(crate) fn reset(&self) {
        self.connection.borrow_mut().reset(self.stream_id);
    }

    /// Drops all datagrams of its gateway until these times, towards the node and from it.
    pub(crate) fn hold(&self, to_node: Mono, to_peer: Mono) {
        self.gateway.borrow_mut().socket.held = (to_node, to_peer);
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let mut gateway = self.gateway.borrow_mut();
        let at = gateway.world.now().plus_millis(LINGER_MS);
        gateway.abandoned.push_back((at, self.stream_id));
    }
}
