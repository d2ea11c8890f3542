//! The connections of a [`Plan`]: what each sends, and what it does with a response. The event loop is in [`threads`].

use super::clock::Schedule;
use super::outbox::{Frame, Outbox};
use super::plan::{LoadError, Options, Pace, Plan, ReadMode, Readers, RequestKind, Writers};
use super::reader::{ReadError, Reader, Scratch};
use super::socket::Socket;
use super::threads::{self, Tally, Worker};
use crate::frames::{self, FetchTemplate};
use crate::stats::Stats;
use mio::{Events, Poll, Token};
use std::collections::VecDeque;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The read buffer size for the writers' responses.
const READ_BUFFER_BYTES: usize = 64 * 1024;

/// What one connection does.
enum Role {
    Writer {
        frames: Vec<Frame>,
        /// Which frame is next, and so which partition.
        next: usize,
        /// When each outstanding request was due.
        due: VecDeque<Instant>,
        /// The start of an incomplete response.
        partial: Vec<u8>,
    },
    Reader {
        reader: Box<Reader>,
        partition: usize,
        since: Instant,
    },
}

struct Conn {
    /// Its number among the writers or the readers of all threads.
    number: usize,
    socket: Socket,
    writable: bool,
    outbox: Outbox,
    role: Role,
}

/// The batches of one partition that were sent but not yet delivered.
#[derive(Debug, Default)]
struct Undelivered {
    due: VecDeque<Instant>,
    /// The offset below which everything was delivered.
    below: i64,
}

/// One thread's part of a run.
struct Run<'a> {
    writers: Option<&'a Writers>,
    readers: Option<&'a Readers>,
    conns: Vec<Conn>,
    writer_count: usize,
    readers_left: usize,
    schedule: Option<Schedule>,
    tally: Tally,
    /// Records and bytes of the first writer's batch. Only compressed batches differ, and only in bytes.
    batch: (usize, usize),
    undelivered: Vec<Undelivered>,
    read_buffer: Box<[u8]>,
    scratch: Scratch,
}

/// Runs a plan; `on_begin` is called when the warm-up is over.
pub fn run(plan: &Plan, on_begin: impl FnMut()) -> Result<Stats, LoadError> {
    run_until(plan, on_begin, || false)
}

/// Like [`run`], but also ends once `enough` returns true.
pub fn run_until(plan: &Plan, on_begin: impl FnMut(), enough: impl Fn() -> bool) -> Result<Stats, LoadError> {
    run_with(plan, &Options::default(), on_begin, enough)
}

/// [`run_until`] with options.
pub fn run_with(
    plan: &Plan,
    options: &Options,
    on_begin: impl FnMut(),
    enough: impl Fn() -> bool,
) -> Result<Stats, LoadError> {
    let (writers, batch) = match &plan.writers {
        Some(writers) if writers.kind == RequestKind::Commits => committer_roles(writers)?,
        Some(writers) => writer_roles(writers)?,
        None => (Vec::new(), (0, 0)),
    };
    let readers = plan.readers.as_ref().map(|readers| reader_roles(readers, options)).transpose()?.unwrap_or_default();

    let lanes = lanes(plan);
    let mut shares: Vec<Vec<(usize, Role)>> = (0..options.threads.clamp(1, lanes)).map(|_| Vec::new()).collect();
    for (number, role) in writers.into_iter().enumerate().chain(readers.into_iter().enumerate()) {
        let thread = number % lanes % shares.len();
        shares[thread].push((number, role));
    }

    let workers = shares.into_iter().map(|roles| Run::connect(plan, options, roles, batch));
    threads::run(workers.collect::<Result<_, _>>()?, plan.window, options, on_begin, enough)
}

/// Connections whose numbers are equal modulo this count must be on one thread. That puts a following reader with the
/// writers of its partition, which know when each batch was due.
fn lanes(plan: &Plan) -> usize {
    let writers = plan.writers.as_ref().map_or(0, |writers| writers.connections);
    let lanes = match &plan.readers {
        Some(readers) if readers.mode == ReadMode::Follow => writers.min(readers.partitions as usize),
        Some(readers) => writers.max(readers.connections),
        None => writers,
    };
    lanes.max(1)
}

impl Worker for Run<'_> {
    fn start(&mut self, now: Instant) -> Result<(), LoadError> {
        let depth = match self.writers.map(|w| w.pace) {
            Some(Pace::Closed { depth }) => depth,
            Some(Pace::Open { .. }) | None => 0,
        };
        for conn in 0..self.conns.len() {
            let count = if conn < self.writer_count { depth } else { 1 };
            for _ in 0..count {
                self.conns[conn].request(now);
            }
            self.flush(conn)?;
        }
        Ok(())
    }

    fn next_due(&self) -> Option<Duration> {
        self.schedule.as_ref()?.peek()
    }

    fn turn(&mut self, events: &Events, begin: Instant, now: Instant) -> Result<(), LoadError> {
        for event in events {
            self.ready(event.token().0, event.is_writable())?;
        }
        while let Some((conn, due)) = self.schedule.as_mut().and_then(|s| s.pop_due(begin, now)) {
            self.send_due(conn, due)?;
        }
        Ok(())
    }

    fn is_finished(&self) -> bool {
        self.readers.is_some_and(|r| r.mode == ReadMode::Once) && self.readers_left == 0
    }

    fn tally(&mut self) -> &mut Tally {
        &mut self.tally
    }
}

impl<'a> Run<'a> {
    /// `roles` has the writers first, each with its number.
    fn connect(
        plan: &'a Plan,
        options: &Options,
        roles: Vec<(usize, Role)>,
        batch: (usize, usize),
    ) -> Result<(Poll, Run<'a>), LoadError> {
        let poll = Poll::new()?;
        let mut conns = Vec::with_capacity(roles.len());
        for (conn, (number, role)) in roles.into_iter().enumerate() {
            let failed = |error| LoadError::Socket { conn, error };
            let socket = Socket::connect(address(plan, number, &role), &options.protection).map_err(failed)?;
            socket.register(&poll, Token(conn)).map_err(failed)?;
            conns.push(Conn { number, socket, writable: true, outbox: Outbox::default(), role });
        }

        let writer_count = conns.iter().filter(|conn| matches!(conn.role, Role::Writer { .. })).count();
        let schedule = plan.writers.as_ref().and_then(|writers| {
            let Pace::Open { per_s } = writers.pace else { return None };
            Some(Schedule::new(per_s, writers.connections, conns[..writer_count].iter().map(|it| it.number).collect()))
        });

        let partitions = plan.writers.as_ref().map_or(0, |w| usize::try_from(w.partitions).unwrap_or(0));
        let run = Run {
            writers: plan.writers.as_ref(),
            readers: plan.readers.as_ref(),
            readers_left: conns.len() - writer_count,
            conns,
            writer_count,
            schedule,
            tally: Tally::new(),
            batch,
            undelivered: (0..partitions)
                .map(|p| Undelivered { below: options.start_offset(p), ..Undelivered::default() })
                .collect(),
            read_buffer: vec![0; READ_BUFFER_BYTES].into(),
            scratch: Scratch::new(),
        };
        Ok((poll, run))
    }

    fn follows(&self) -> bool {
        self.readers.is_some_and(|r| r.mode == ReadMode::Follow)
    }

    fn flush(&mut self, conn: usize) -> Result<(), LoadError> {
        let c = &mut self.conns[conn];
        if c.writable {
            c.writable = c.outbox.flush(&mut c.socket).map_err(|error| LoadError::Socket { conn, error })?;
        }
        Ok(())
    }

    fn send_due(&mut self, conn: usize, due: Instant) -> Result<(), LoadError> {
        if self.follows() {
            let partition = self.next_partition(conn);
            self.undelivered[partition].due.push_back(due);
        }
        self.conns[conn].request(due);
        self.flush(conn)
    }

    /// The partition that a writer's next request is for.
    fn next_partition(&self, conn: usize) -> usize {
        let (Conn { number, role, .. }, writers) = (&self.conns[conn], self.writers.map_or(0, |w| w.connections));
        match role {
            Role::Writer { frames, next, .. } => number % self.undelivered.len() + (next % frames.len()) * writers,
            Role::Reader { .. } => 0,
        }
    }

    fn ready(&mut self, conn: usize, writable: bool) -> Result<(), LoadError> {
        self.conns[conn].writable |= writable;
        match self.conns[conn].role {
            Role::Writer { .. } => self.read_responses(conn)?,
            Role::Reader { .. } => self.read_fetches(conn)?,
        }
        self.flush(conn)
    }

    fn read_responses(&mut self, conn: usize) -> Result<(), LoadError> {
        let mut buffer = std::mem::take(&mut self.read_buffer);
        loop {
            match self.conns[conn].socket.read(&mut buffer) {
                Ok(0) => return Err(LoadError::Socket { conn, error: io::ErrorKind::UnexpectedEof.into() }),
                Ok(n) => {
                    self.handle_responses(conn, &buffer[..n])?;
                    // A short plaintext read has drained the socket, and epoll reports when more arrives.
                    if n < buffer.len() && !self.conns[conn].socket.is_tls() {
                        break;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(LoadError::Socket { conn, error }),
            }
        }
        self.read_buffer = buffer;
        Ok(())
    }

    /// Handles every complete response in `received`, and buffers the rest.
    fn handle_responses(&mut self, conn: usize, received: &[u8]) -> Result<(), LoadError> {
        let now = Instant::now();
        let kind = self.writers.map_or(RequestKind::Batches, |w| w.kind);
        let Role::Writer { partial, .. } = &mut self.conns[conn].role else { return Ok(()) };
        let mut joined = std::mem::take(partial);
        let bytes: &[u8] = if joined.is_empty() {
            received
        } else {
            joined.extend_from_slice(received);
            &joined
        };
        let mut at = 0;
        while let Some(prefix) = bytes[at..].first_chunk::<4>() {
            let len = u32::from_be_bytes(*prefix) as usize;
            let Some(response) = bytes.get(at + 4..at + 4 + len) else { break };
            let checked = match kind {
                RequestKind::Batches | RequestKind::Json(_) => frames::produced(response).map(|_| ()),
                RequestKind::Commits => frames::committed(response),
            };
            checked.map_err(|error| LoadError::Response { conn, error })?;
            self.produced(conn, now);
            at += 4 + len;
        }
        if at < bytes.len() {
            let incomplete = bytes[at..].to_vec();
            if let Role::Writer { partial, .. } = &mut self.conns[conn].role {
                *partial = incomplete;
            }
        }
        Ok(())
    }

    fn produced(&mut self, conn: usize, now: Instant) {
        let Role::Writer { due, frames, .. } = &mut self.conns[conn].role else { return };
        let latency = now.saturating_duration_since(due.pop_front().unwrap_or(now));
        let (records, bytes) = (self.batch.0, frames[0].batch.len());
        self.tally.stats.writes.record_response(latency, bytes, records, self.tally.in_window(now));
        self.tally.progress(bytes);
        if matches!(self.writers.map(|w| w.pace), Some(Pace::Closed { .. })) {
            self.conns[conn].request(now);
        }
    }

    fn read_fetches(&mut self, conn: usize) -> Result<(), LoadError> {
        loop {
            let c = &mut self.conns[conn];
            let Role::Reader { reader, partition, since } = &mut c.role else { return Ok(()) };
            let got = reader.receive(&mut c.socket, &mut self.scratch).map_err(|error| match error {
                ReadError::Socket(error) => LoadError::Socket { conn, error },
                ReadError::Response(error) => LoadError::Response { conn, error },
            })?;
            let Some(got) = got else { return Ok(()) };
            let now = Instant::now();
            let (since, partition) = (std::mem::replace(since, now), *partition);
            let mode = self.readers.map_or(ReadMode::Repeat, |r| r.mode);
            let at_end = got.next.is_none_or(|next| next >= got.high_watermark);
            let next = got.next.unwrap_or(reader.offset);
            reader.offset = if at_end && mode == ReadMode::Repeat { 0 } else { next };
            self.tally.progress(got.bytes);
            if mode == ReadMode::Follow {
                self.deliver(partition, next, now);
            } else {
                let at = self.tally.in_window(now);
                self.tally.stats.reads.record_response(now.saturating_duration_since(since), got.bytes, 0, at);
            }
            if at_end && mode == ReadMode::Once {
                self.readers_left -= 1;
                return Ok(());
            }
            self.conns[conn].request(now);
            self.flush(conn)?;
        }
    }

    /// Records the end-to-end latency of the batches below offset `next`.
    fn deliver(&mut self, partition: usize, next: i64, now: Instant) {
        let (records, bytes) = self.batch;
        let at = self.tally.in_window(now);
        let log = &mut self.undelivered[partition];
        while log.below < next {
            log.below += records as i64;
            if let Some(due) = log.due.pop_front() {
                self.tally.stats.delivered.record_response(now.saturating_duration_since(due), bytes, records, at);
            }
        }
    }
}

impl Conn {
    /// Queues the next request.
    fn request(&mut self, at: Instant) {
        match &mut self.role {
            Role::Writer { frames, next, due, .. } => {
                due.push_back(at);
                self.outbox.push(&frames[*next % frames.len()]);
                *next += 1;
            }
            Role::Reader { reader, since, .. } => {
                *since = at;
                self.outbox.push_bytes(reader.request());
            }
        }
    }
}

/// The writing connections, and the record count and size of a batch.
fn writer_roles(writers: &Writers) -> Result<(Vec<Role>, (usize, usize)), LoadError> {
    let now_ms = client::time::now_ms();
    let batches = match writers.kind {
        RequestKind::Json(codec) => {
            let seeds = 0..writers.connections.max(1) as u64;
            seeds.map(|seed| frames::json_batch(writers.batch_bytes, codec, seed, now_ms)).collect()
        }
        _ => vec![frames::batch(writers.batch_bytes, writers.record_bytes, now_ms)],
    };
    let sizes = (batches[0].1, batches[0].0.len());
    let batches: Vec<Arc<[u8]>> = batches.into_iter().map(|(batch, _)| batch.into()).collect();

    let role = |conn: usize| -> Result<Role, LoadError> {
        let batch = &batches[conn % batches.len()];
        let mut frames = Vec::new();
        for partition in (0..writers.partitions).skip(conn % writers.partitions as usize).step_by(writers.connections) {
            let head = frames::produce_head(&writers.topic, partition, writers.acks, batch)?;
            frames.push(Frame { head: head.into(), batch: Arc::clone(batch) });
        }
        Ok(Role::Writer { frames, next: 0, due: VecDeque::new(), partial: Vec::new() })
    };
    Ok(((0..writers.connections).map(role).collect::<Result<_, _>>()?, sizes))
}

/// The committing connections; a commit counts as one record of no bytes.
fn committer_roles(writers: &Writers) -> Result<(Vec<Role>, (usize, usize)), LoadError> {
    let role = |conn: usize| -> Result<Role, LoadError> {
        let partition = i32::try_from(conn).unwrap_or(0) % writers.partitions.max(1);
        let head = frames::commit(&RequestKind::group(conn), &writers.topic, partition, 1_000_000)?;
        let frame = Frame { head: head.into(), batch: [].into() };
        Ok(Role::Writer { frames: vec![frame], next: 0, due: VecDeque::new(), partial: Vec::new() })
    };
    let roles = (0..writers.connections).map(role).collect::<Result<_, _>>()?;
    Ok((roles, (1, 0)))
}

fn reader_roles(readers: &Readers, options: &Options) -> Result<Vec<Role>, LoadError> {
    let partitions = usize::try_from(readers.partitions).unwrap_or(1).max(1);
    let role = |conn: usize| -> Result<Role, LoadError> {
        let partition = conn % partitions;
        let index = i32::try_from(partition).unwrap_or(0);
        let template = FetchTemplate::new(&readers.topic, index, readers.max_bytes, 500)?;
        let mut reader = Box::new(Reader::new(template));
        reader.offset = options.start_offset(partition);
        Ok(Role::Reader { reader, partition, since: Instant::now() })
    };
    (0..readers.connections).map(role).collect()
}

fn address(plan: &Plan, number: usize, role: &Role) -> SocketAddr {
    let leaders = plan.writers.as_ref().map_or(&[][..], |w| &w.leaders);
    let follows = plan.readers.as_ref().is_some_and(|r| r.mode == ReadMode::Follow);
    let leader = match role {
        Role::Writer { .. } => leaders.get(number % leaders.len().max(1)),
        Role::Reader { partition, .. } => leaders.get(*partition).filter(|_| follows),
    };
    *leader.unwrap_or(&plan.address)
}
