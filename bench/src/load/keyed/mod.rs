//! Keyed producers and consumers, the usual load of the OpenMessaging Benchmark.
//!
//! Unlike the rest of the generator, these batch and fetch as the Java clients do. Each client has a connection to each
//! leader, and its requests span partitions. [`producer`] and [`consumer`] are the state of one connection, without
//! I/O. A record's value starts with the time at which it was due, so any thread can tell its end-to-end latency.

mod consumer;
mod producer;

use super::clock::Schedule;
use super::outbox::Outbox;
use super::plan::{LoadError, Options, Window};
use super::socket::Socket;
use super::threads::{self, Tally, Worker};
use super::{STALL_S, send_request};
use crate::frames::{self, ResponseError};
use crate::stats::Stats;
use consumer::Consumer;
use mio::{Events, Poll, Token};
use producer::{Producer, Record};
use protocol::ErrorCode;
use protocol::client::Incoming;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{ErrorKind, Read};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// The smallest value: it holds the time at which the record was due.
pub const RECORD_BYTES_MIN: usize = size_of::<u64>();

/// Distinct keys, which each producer uses in turn.
const KEYS: u32 = 10_000;

/// The most bytes of one read.
const READ_BYTES_MAX: usize = 256 * 1024;

/// The pause before a setup request is repeated.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// One run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// An existing topic that nothing else writes to. Consumers start at its end.
    pub topic: String,
    /// The leader of each partition; at least one.
    pub leaders: Vec<SocketAddr>,
    /// Idempotent producers, each of which writes to all partitions.
    pub producers: usize,
    /// Consumers, each of which reads a range of the partitions.
    pub consumers: usize,
    /// The size of a record's value, at least [`RECORD_BYTES_MIN`].
    pub record_bytes: usize,
    /// The rate of all producers together.
    pub records_per_s: f64,
    /// The measurement window. Its limits on requests apply to delivered records.
    pub window: Window,
}

/// Runs a plan; `on_begin` is called when the warm-up is over.
///
/// In the result, `writes` counts Produce requests, each with the latency of its oldest record. `delivered` counts
/// records.
pub fn run(plan: &Plan, options: &Options, on_begin: impl FnMut()) -> Result<Stats, LoadError> {
    let count = options.threads.min(plan.producers.max(plan.consumers)).max(1);
    let share = |clients: usize, thread: usize| (thread..clients).step_by(count).collect::<Vec<usize>>();
    let workers = (0..count)
        .map(|thread| Clients::connect(plan, options, share(plan.producers, thread), &share(plan.consumers, thread)));
    threads::run(workers.collect::<Result<_, _>>()?, plan.window, options, on_begin, || false)
}

/// The producers and consumers of one thread.
struct Clients<'a> {
    conns: Vec<Conn<'a>>,
    routes: Vec<Routes>,
    schedule: Schedule,
    tally: Tally,
    buffer: Box<[u8]>,
}

/// Where one producer's records go.
struct Routes {
    next_key: u32,
    /// An index into the connections, for each partition.
    conns: Vec<usize>,
}

struct Conn<'a> {
    socket: Socket,
    outbox: Outbox,
    incoming: Incoming,
    role: Role<'a>,
}

enum Role<'a> {
    Producer(Producer<'a>),
    Consumer(Consumer<'a>),
}

impl<'a> Clients<'a> {
    /// Connects the producers and consumers with these numbers.
    fn connect(
        plan: &'a Plan,
        options: &Options,
        producers: Vec<usize>,
        consumers: &[usize],
    ) -> Result<(Poll, Clients<'a>), LoadError> {
        let brokers: Vec<SocketAddr> = BTreeSet::from_iter(plan.leaders.iter().copied()).into_iter().collect();
        let (mut roles, mut routes) = (Vec::new(), Vec::new());
        for number in &producers {
            let id = setup_request(brokers[0], &frames::init_producer_id()?, frames::producer_id)?;
            let conns = plan.leaders.iter().map(|leader| roles.len() + brokers.partition_point(|it| it < leader));
            routes.push(Routes { next_key: (number * KEYS as usize / plan.producers) as u32, conns: conns.collect() });
            roles.extend(
                brokers.iter().map(|it| (*it, Role::Producer(Producer::new(&plan.topic, id, plan.record_bytes)))),
            );
        }
        for &number in consumers {
            for (leader, offsets) in end_offsets(plan, number)? {
                roles.push((leader, Role::Consumer(Consumer::new(&plan.topic, offsets))));
            }
        }

        let (poll, mut conns) = (Poll::new()?, Vec::new());
        for (conn, (address, role)) in roles.into_iter().enumerate() {
            let failed = |error| LoadError::Socket { conn, error };
            let socket = Socket::connect(address, &options.protection).map_err(failed)?;
            socket.register(&poll, Token(conn)).map_err(failed)?;
            conns.push(Conn { socket, outbox: Outbox::default(), incoming: Incoming::default(), role });
        }

        let schedule = Schedule::new(plan.records_per_s, plan.producers, producers);
        Ok((poll, Clients { conns, routes, schedule, tally: Tally::new(), buffer: vec![0; READ_BYTES_MAX].into() }))
    }

    /// Handles every response that has arrived on a connection.
    fn receive(&mut self, conn: usize, begin: Instant) -> Result<(), LoadError> {
        let Conn { socket, incoming, role, .. } = &mut self.conns[conn];
        let failed = |error| LoadError::Socket { conn, error };
        loop {
            let mut bytes = match socket.read(&mut self.buffer) {
                Ok(0) => return Err(failed(ErrorKind::UnexpectedEof.into())),
                Ok(len) => &self.buffer[..len],
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(failed(error)),
            };
            while let Some(response) =
                incoming.take(&mut bytes).map_err(|error| failed(std::io::Error::other(error)))?
            {
                role.handle_response(&response, begin, &mut self.tally)
                    .map_err(|error| LoadError::Response { conn, error })?;
            }
        }
    }

    /// Sends every request that is ready, `elapsed` after the start of the run.
    fn send(&mut self, elapsed: Duration) -> Result<(), LoadError> {
        for (conn, Conn { socket, outbox, role, .. }) in self.conns.iter_mut().enumerate() {
            while let Some(request) = match role {
                Role::Producer(producer) => producer.poll_request(elapsed, client::time::now_ms())?,
                Role::Consumer(consumer) => consumer.poll_request()?,
            } {
                outbox.push_bytes(&request);
            }
            outbox.flush(socket).map_err(|error| LoadError::Socket { conn, error })?;
        }
        Ok(())
    }
}

impl Worker for Clients<'_> {
    fn start(&mut self, _now: Instant) -> Result<(), LoadError> {
        self.send(Duration::ZERO)
    }

    fn next_due(&self) -> Option<Duration> {
        let lingering = self.conns.iter().filter_map(|conn| match &conn.role {
            Role::Producer(producer) => producer.ready_at(),
            Role::Consumer(_) => None,
        });
        lingering.chain(self.schedule.peek()).min()
    }

    fn turn(&mut self, events: &Events, begin: Instant, now: Instant) -> Result<(), LoadError> {
        events.iter().try_for_each(|event| self.receive(event.token().0, begin))?;

        while let Some((producer, due)) = self.schedule.pop_due(begin, now) {
            let routes = &mut self.routes[producer];
            let key = routes.next_key.to_be_bytes();
            routes.next_key = (routes.next_key + 1) % KEYS;

            let partition = protocol::crc::crc32c(&key) as usize % routes.conns.len();
            if let Role::Producer(producer) = &mut self.conns[routes.conns[partition]].role {
                producer.push(Record { partition: partition as i32, key, due: due - begin });
            }
        }
        self.send(now - begin)
    }

    fn is_finished(&self) -> bool {
        false
    }

    fn tally(&mut self) -> &mut Tally {
        &mut self.tally
    }
}

impl Role<'_> {
    fn handle_response(&mut self, response: &[u8], begin: Instant, tally: &mut Tally) -> Result<(), ResponseError> {
        let now = Instant::now();
        let (elapsed, in_window) = (now - begin, tally.in_window(now));
        match self {
            Role::Producer(producer) => {
                let sent = producer.handle_response(response)?;
                tally.stats.writes.record_response(
                    elapsed.saturating_sub(sent.oldest),
                    sent.bytes,
                    sent.records,
                    in_window,
                );
                Ok(())
            }
            Role::Consumer(consumer) => consumer.handle_response(response, |due, bytes| {
                tally.stats.delivered.record_response(elapsed.saturating_sub(due), bytes, 1, in_window);
                tally.progress(bytes);
            }),
        }
    }
}

/// The end offsets of a consumer's partitions, by leader. Consumers get consecutive partitions, as from the range
/// assignor.
fn end_offsets(plan: &Plan, consumer: usize) -> Result<BTreeMap<SocketAddr, BTreeMap<i32, i64>>, LoadError> {
    let bound = |consumer: usize| consumer * plan.leaders.len() / plan.consumers;
    let mut by_leader = BTreeMap::<_, BTreeMap<_, _>>::new();
    for partition in bound(consumer)..bound(consumer + 1) {
        let (leader, partition) = (plan.leaders[partition], partition as i32);
        let offset = setup_request(leader, &frames::list_end_offset(&plan.topic, partition)?, frames::listed_offset)?;
        by_leader.entry(leader).or_default().insert(partition, offset);
    }
    Ok(by_leader)
}

/// Repeats a request while its error is temporary: a new Kafka broker must first get a block of producer ids.
fn setup_request<T>(
    broker: SocketAddr,
    request: &[u8],
    read: fn(&[u8]) -> Result<T, ResponseError>,
) -> Result<T, LoadError> {
    let failed = |reason: String| LoadError::Setup { broker, reason };
    let is_temporary = |code| {
        ErrorCode::try_from(code).is_ok_and(|code| code.is_retriable() && code != ErrorCode::UnknownTopicOrPartition)
    };

    let begin = Instant::now();
    loop {
        match read(&send_request(broker, request).map_err(|error| failed(error.to_string()))?) {
            Err(ResponseError::Code(code)) if is_temporary(code) && begin.elapsed().as_secs() < STALL_S => {
                std::thread::sleep(RETRY_BACKOFF);
            }
            result => return result.map_err(|error| failed(error.to_string())),
        }
    }
}
