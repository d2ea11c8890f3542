//! The state of a simulated world: its clock, machines, network and event queue.

use super::super::{ConnId, FileId, Op, OpCompletion, Token, Waker};
use super::datagrams::Packet;
use super::faults::Chance;
use super::links::Links;
use super::machine::{Covered, Machine};
use super::net::{Net, Waiting};
use super::remote::Segment;
use super::rng::Rng;
use crate::time::Mono;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// TCP's initial and largest retransmission timeout, in nanoseconds.
const RETRANSMIT_NS: u64 = 200_000_000;
const RETRANSMIT_NS_MAX: u64 = 8 * RETRANSMIT_NS;

/// The waker of a simulated driver: a flag that its next park sees.
#[derive(Default)]
pub(super) struct SimWaker(AtomicBool);

impl SimWaker {
    fn is_set(&self) -> bool {
        self.0.load(Ordering::SeqCst)
    }

    fn take(&self) -> bool {
        self.0.swap(false, Ordering::SeqCst)
    }
}

impl Waker for SimWaker {
    fn wake(&self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// The state of one simulated driver.
#[derive(Default)]
pub(super) struct DriverState {
    pub(super) machine: usize,
    pub(super) alive: bool,
    pub(super) ready: Vec<OpCompletion>,
    pub(super) waker: Arc<SimWaker>,
    pub(super) peers: Vec<Arc<dyn Waker>>,
    /// Set while it is parked, with its deadline if it has one.
    pub(super) parked: Option<Option<Mono>>,
}

impl DriverState {
    fn is_idle(&self) -> bool {
        !self.alive || (self.parked.is_some() && self.ready.is_empty() && !self.waker.is_set())
    }
}

struct Pending {
    driver: usize,
    token: Token,
    op: Op,
    covered: Covered,
    fails: Option<i32>,
}

enum Event {
    Op(Pending),
    /// A segment from this connection reaches the other end, or is retransmitted.
    Arrival(ConnId),
    /// A datagram reaches this machine.
    Packet(usize, Packet),
    Net(ConnId),
}

pub(super) struct World {
    pub(super) rng: Rng,
    pub(super) now: Mono,
    pub(super) machines: Vec<Machine>,
    pub(super) links: Links,
    pub(super) net: Net,
    pub(super) drivers: Vec<DriverState>,
    /// A hash of every completion's time, driver, token and result.
    pub(super) trace: u64,
    /// Only the test advances time; parking does not.
    pub(super) is_manual: bool,
    /// Scheduled events, by time and then by scheduling order.
    events: BTreeMap<(Mono, u64), Event>,
    last_event_seq: u64,
}

/// How a process can end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// It is killed.
    Kill,
    /// The power fails.
    PowerCut,
}

impl World {
    pub(super) fn new(seed: u64) -> World {
        World {
            rng: Rng::new(seed),
            now: Mono(0),
            machines: Vec::new(),
            links: Links::default(),
            net: Net::default(),
            drivers: Vec::new(),
            trace: 0xCBF2_9CE4_8422_2325,
            is_manual: false,
            events: BTreeMap::new(),
            last_event_seq: 0,
        }
    }

    /// Adds a machine. Addresses count up from 10.0.0.1.
    pub(super) fn add_machine(&mut self) -> usize {
        let index = self.machines.len();
        let address = u32::from(Ipv4Addr::new(10, 0, 0, 1)) + index as u32;
        self.machines.push(Machine::new(Ipv4Addr::from(address).into()));
        index
    }

    pub(super) fn add_driver(&mut self, machine: usize) -> usize {
        self.machines[machine].is_up = true;
        self.drivers.push(DriverState { machine, alive: true, ..DriverState::default() });
        self.drivers.len() - 1
    }

    pub(super) fn running(&mut self, driver: usize) -> &mut DriverState {
        let state = &mut self.drivers[driver];
        state.parked = None;
        state
    }

    fn schedule(&mut self, at: Mono, event: Event) {
        self.last_event_seq += 1;
        self.events.insert((at, self.last_event_seq), event);
    }

    fn later(&mut self, range: Range<u64>) -> Mono {
        let width = range.end.saturating_sub(range.start).max(1);
        self.now + Duration::from_nanos(range.start + self.rng.below(width))
    }

    fn complete(&mut self, driver: usize, done: OpCompletion) {
        let result = match &done.result {
            Ok(count) => u64::from(*count),
            Err(error) => 1 << 32 | error.raw_os_error().unwrap_or(0) as u64,
        };
        for word in [self.now.0, driver as u64, done.token.0, result] {
            self.trace = (self.trace ^ word).wrapping_mul(0x0000_0100_0000_01B3).rotate_left(23);
        }

        let machine = self.drivers[driver].machine;
        let ends = self.machines[machine].count(&done.op);
        if self.drivers[driver].alive {
            self.drivers[driver].ready.push(done);
        }
        if let Some(end) = ends {
            self.end(machine, end);
        }
    }

    pub(super) fn submit(&mut self, driver: usize, token: Token, op: Op) {
        if !self.running(driver).alive {
            return;
        }

        let machine = self.drivers[driver].machine;
        let fails = self.machines[machine].faults.inject(&op, &mut self.rng);
        match op {
            Op::Timer { at } => {
                let at = at.max(self.now);
                self.schedule(at, Event::Op(Pending { driver, token, op, covered: Covered::Nothing, fails: None }));
            }
            Op::Accept { .. } | Op::Recv { .. } | Op::Send { .. } if fails.is_none() => {
                self.submit_net(Waiting { driver, token, op });
            }
            Op::Connect { .. } if fails.is_none() => {
                self.schedule_connect(Pending { driver, token, op, covered: Covered::Nothing, fails })
            }
            Op::Shutdown { conn } => {
                let state = self.net.conn(conn);
                state.node_closed = true;
                // A shutdown completes pending operations locally, so it must not wait for a step that is scheduled for
                // the end of a network partition.
                if state.to_node_held.max(state.to_peer_held) > self.now {
                    state.is_step_scheduled = false;
                }
                self.schedule_step(conn);
                self.transmit(conn);
                self.complete(driver, OpCompletion { token, result: Ok(0), op });
            }
            Op::CloseConn { conn } => {
                self.net.close(conn);
                self.transmit(conn);
                self.net.remove_if_closed(conn);
                self.complete(driver, OpCompletion { token, result: Ok(0), op });
            }
            Op::UdpBind { mut address } => {
                let id = self.net.datagrams.bind(machine, driver, &mut address);
                self.complete(driver, OpCompletion { token, result: Ok(id), op: Op::UdpBind { address } });
            }
            Op::UdpRecv { socket, .. } if fails.is_none() => {
                let done = self.net.datagrams.recv(socket, Waiting { driver, token, op }, &mut self.rng);
                done.into_iter().for_each(|(driver, done)| self.complete(driver, done));
            }
            Op::UdpSend { .. } if fails.is_none() => {
                let (packets, bytes) = self.net.datagrams.packets(&op, self.machines[machine].address);
                packets.into_iter().for_each(|packet| self.dispatch(machine, packet));
                self.complete(driver, OpCompletion { token, result: Ok(bytes as u32), op });
            }
            Op::UdpClose { socket } => {
                self.net.datagrams.close(socket);
                self.complete(driver, OpCompletion { token, result: Ok(0), op });
            }
            Op::Wake(shard) => {
                if let Some(peer) = self.drivers[driver].peers.get(usize::from(shard.0)) {
                    peer.wake();
                }
                self.complete(driver, OpCompletion { token, result: Ok(0), op });
            }
            Op::Cancel(other) => {
                self.cancel(driver, other);
                self.complete(driver, OpCompletion { token, result: Ok(0), op });
            }
            op => self.submit_disk(driver, token, op, &[], fails),
        }
    }

    /// A flush of `file` and `others`. It covers no further file, though a real one would.
    pub(super) fn submit_shared_sync(&mut self, driver: usize, token: Token, file: FileId, others: &[FileId]) {
        if self.running(driver).alive {
            let op = Op::SyncData { file };
            let fails = self.machines[self.drivers[driver].machine].faults.inject(&op, &mut self.rng);
            self.submit_disk(driver, token, op, others, fails);
        }
    }

    fn submit_net(&mut self, waiting: Waiting) {
        match waiting.op {
            Op::Accept { listener, .. } => {
                self.net.accept(waiting, listener);
                self.match_accepts();
            }
            Op::Recv { conn, .. } => {
                self.net.recv(conn, waiting);
                self.schedule_step(conn);
            }
            Op::Send { conn, .. } => {
                self.net.send(conn, waiting);
                self.schedule_step(conn);
            }
            _ => unreachable!("the caller passes socket ops only"),
        }
    }

    pub(super) fn match_accepts(&mut self) {
        for (driver, done) in self.net.match_accepts() {
            self.complete(driver, done);
        }
    }

    /// Which machine is at `ip`, as the machine `from` sees it.
    fn machine_at(&self, from: usize, ip: IpAddr) -> Option<usize> {
        let ip = ip.to_canonical();
        let is_own = ip.is_loopback() || ip.is_unspecified();
        if is_own { Some(from) } else { self.machines.iter().position(|machine| machine.address == ip) }
    }

    /// The arrival time of a segment that is sent now, including retransmissions.
    fn arrival(&mut self, from: usize, to: usize) -> Mono {
        let link = self.links.link(from, to).clone();
        let (mut at, mut wait) = (self.later(link.latency_ns.clone()), RETRANSMIT_NS);
        while wait <= RETRANSMIT_NS_MAX && link.loses(&mut self.rng) {
            at = at + Duration::from_nanos(wait);
            wait *= 2;
        }
        at
    }

    /// Whether `b` is up, and reachable from `a` in both directions.
    fn is_reachable(&mut self, a: usize, b: usize) -> bool {
        self.machines[b].is_up && !self.links.link(a, b).is_cut && !self.links.link(b, a).is_cut
    }

    /// Schedules a connect's completion: after a round trip, or at its deadline.
    fn schedule_connect(&mut self, mut pending: Pending) {
        let Op::Connect { to, until, .. } = pending.op else { unreachable!("only connects call") };
        let from = self.drivers[pending.driver].machine;
        let replied_at = match self.machine_at(from, to.ip()) {
            Some(to) => {
                let there = self.arrival(from, to);
                there + self.arrival(to, from).since(self.now)
            }
            None => {
                pending.fails = Some(libc::EHOSTUNREACH);
                self.arrival(from, from)
            }
        };
        if until < replied_at {
            pending.fails = Some(libc::ETIMEDOUT);
        }
        self.schedule(replied_at.min(until).max(self.now), Event::Op(pending));
    }

    /// Completes a connect whose round trip has passed; `None` if the SYN must be retransmitted.
    fn connect(&mut self, pending: &mut Pending) -> Option<io::Result<u32>> {
        let Op::Connect { to, local, .. } = &mut pending.op else { unreachable!("only connects come here") };
        let from = self.drivers[pending.driver].machine;
        let machine = self.machine_at(from, to.ip())?;
        if !self.is_reachable(from, machine) || self.links.link(from, machine).blocks_calls {
            return None;
        }
        let ip = if machine == from { to.ip() } else { self.machines[from].address };
        Some(self.net.connect_to((machine, *to), (from, ip)).map(|(conn, address)| {
            *local = Some(address);
            conn.0
        }))
    }

    /// Sends a datagram. It has its own latency, and may be lost or duplicated.
    fn dispatch(&mut self, from: usize, packet: Packet) {
        let Some(to) = self.machine_at(from, packet.to.ip()) else { return };
        let link = self.links.link(from, to).clone();
        let is_lost = self.machines[from].faults.draw(Chance::PacketLoss, &mut self.rng) || link.loses(&mut self.rng);
        let (client, server) = if packet.is_reply() { (to, from) } else { (from, to) };
        if is_lost || link.is_cut || self.links.link(client, server).blocks_calls {
            return;
        }

        let queued = match self.links.bottleneck(from, to) {
            Some(bottleneck) if bottleneck.is_full(self.now) => return,
            Some(bottleneck) => bottleneck.enqueue(packet.bytes.len(), self.now),
            None => Duration::ZERO,
        };
        if link.duplicates(&mut self.rng) {
            let at = self.later(link.latency_ns.clone()) + queued;
            self.schedule(at, Event::Packet(to, packet.clone()));
        }
        let at = self.later(link.latency_ns) + queued;
        self.schedule(at, Event::Packet(to, packet));
    }

    /// Transmits the pending TCP segments of `conn`, if its other end is on a simulated node.
    fn transmit(&mut self, conn: ConnId) {
        let Some((from, to)) = self.net.machines_of(conn) else { return };
        while let Some(mut segment) = self.net.next_segment(conn) {
            let mut queued = Duration::ZERO;
            if let Segment::Bytes(bytes) = &mut segment {
                self.links.link(from, to).garble(bytes, &mut self.rng);
                queued = self.links.bottleneck(from, to).map_or(queued, |it| it.enqueue(bytes.len(), self.now));
            }
            let at = self.arrival(from, to) + queued;
            let Some(arrives) = self.net.transmit(conn, segment, at) else { return };
            self.schedule(arrives, Event::Arrival(conn));
            // The send buffer has space again.
            self.schedule_step(conn);
        }
    }

    fn arrive(&mut self, conn: ConnId) {
        let Some((from, to)) = self.net.machines_of(conn) else { return };

        // The client's end has the lower id.
        let (client, server) =
            if self.net.remote_end(conn).is_some_and(|remote| conn.0 < remote.0) { (from, to) } else { (to, from) };
        if !self.is_reachable(from, to) || self.links.link(client, server).blocks_calls {
            let again = self.now + Duration::from_nanos(RETRANSMIT_NS);
            return self.schedule(again, Event::Arrival(conn));
        }
        if let Some(changed) = self.net.arrive(conn) {
            self.schedule_step(changed);
        }
    }

    /// Schedules a step of `conn`, unless one is scheduled.
    pub(super) fn schedule_step(&mut self, conn: ConnId) {
        if self.net.peer_conn(conn).is_none_or(|state| std::mem::replace(&mut state.is_step_scheduled, true)) {
            return;
        }
        let Some(machine) = self.net.machine_of(conn) else { return };
        if self.machines[machine].faults.draw(Chance::Reset, &mut self.rng)
            && let Some(state) = self.net.peer_conn(conn)
        {
            state.reset = true;
        }

        let mut at = self.later(self.machines[machine].faults.net_latency_ns.clone());
        let mut wait = RETRANSMIT_NS;
        while wait <= RETRANSMIT_NS_MAX && self.machines[machine].faults.draw(Chance::PacketLoss, &mut self.rng) {
            at = at + Duration::from_nanos(wait);
            wait *= 2;
        }
        let held = self.net.peer_conn(conn).map_or(Mono(0), |state| state.held_until());
        self.schedule(at.max(held), Event::Net(conn));
    }

    fn cancel(&mut self, driver: usize, token: Token) {
        let interrupted = || Err(io::Error::from(io::ErrorKind::Interrupted));
        if let Some(waiting) = self.net.cancel(driver, token) {
            let (driver, done) = waiting.done(interrupted());
            return self.complete(driver, done);
        }
        let waits = self.events.iter().find_map(|(key, event)| match event {
            Event::Op(Pending { driver: d, token: t, op: Op::Timer { .. } | Op::Connect { .. }, .. })
                if (*d, *t) == (driver, token) =>
            {
                Some(*key)
            }
            _ => None,
        });
        if let Some(Event::Op(waits)) = waits.and_then(|key| self.events.remove(&key)) {
            self.complete(driver, OpCompletion { token, result: interrupted(), op: waits.op });
        }
    }

    fn submit_disk(&mut self, driver: usize, token: Token, op: Op, sharing: &[FileId], fails: Option<i32>) {
        let machine = self.drivers[driver].machine;
        self.machines[machine].check_alignment(&op);
        let covered = self.machines[machine].covers(&op, sharing);
        let is_flush = matches!(op, Op::SyncData { .. } | Op::SyncDir { .. } | Op::WriteSynced { .. });
        let delay_ms = if is_flush { self.machines[machine].faults.flush_delay_ms } else { 0 };
        let at = self.disk_done_at(machine).plus_millis(delay_ms);
        self.schedule(at, Event::Op(Pending { driver, token, op, covered, fails }));
    }

    fn disk_done_at(&mut self, machine: usize) -> Mono {
        let faults = &self.machines[machine].faults;
        let (Range { start, end }, slowness) = (faults.disk_latency_ns.clone(), faults.disk_slowness);
        let stuck_until = faults.disk_stuck_until;
        self.later(start * slowness..end * slowness).max(stuck_until)
    }

    /// Parks `driver`. If all drivers are then idle, time advances to the next event.
    pub(super) fn park(&mut self, driver: usize, until: Option<Mono>) {
        let state = &mut self.drivers[driver];
        if !state.alive || !state.ready.is_empty() || state.waker.take() || until.is_some_and(|at| at <= self.now) {
            state.parked = None;
            return;
        }
        state.parked = Some(until);
        if self.is_manual || !self.drivers.iter().all(DriverState::is_idle) {
            return;
        }
        if let Some(target) = self.next_time() {
            self.advance_to(target);
        }
    }

    /// Advances time to `target`, and runs all events that are due until then.
    pub(super) fn advance_to(&mut self, target: Mono) {
        while let Some(entry) = self.events.first_entry().filter(|entry| entry.key().0 <= target) {
            self.now = self.now.max(entry.key().0);
            let event = entry.remove();
            self.run_event(event);
        }
        self.now = self.now.max(target);
    }

    fn run_event(&mut self, event: Event) {
        match event {
            Event::Net(conn) => {
                let (done, more) = self.net.step(conn, self.now, &mut self.rng);
                for (driver, done) in done {
                    self.complete(driver, done);
                }
                if more {
                    self.schedule_step(conn);
                }
                // A receive may have opened the window.
                for end in [Some(conn), self.net.remote_end(conn)].into_iter().flatten() {
                    self.transmit(end);
                }
            }
            Event::Arrival(conn) => self.arrive(conn),
            Event::Packet(machine, packet) => {
                if self.machines[machine].is_up {
                    let done = self.net.datagrams.arrive(machine, packet, &mut self.rng);
                    done.into_iter().for_each(|(driver, done)| self.complete(driver, done));
                }
            }
            Event::Op(Pending { driver, token, op: op @ Op::Timer { .. }, .. }) => {
                self.complete(driver, OpCompletion { token, result: Ok(0), op });
            }
            Event::Op(mut pending @ Pending { op: Op::Connect { .. }, fails: None, .. }) => {
                let Some(result) = self.connect(&mut pending) else { return self.retry_connect(pending) };
                let Pending { driver, token, op, .. } = pending;
                self.complete(driver, OpCompletion { token, result, op });
                self.match_accepts();
            }
            Event::Op(Pending { driver, token, mut op, covered, fails }) => {
                let machine = &mut self.machines[self.drivers[driver].machine];
                let result = match fails {
                    Some(code) => machine.fail(&op, &covered, code, &mut self.rng),
                    None => machine.perform(driver, &mut op, covered, &mut self.rng),
                };
                self.complete(driver, OpCompletion { token, result, op });
            }
        }
    }

    /// Schedules the retransmission of a connect that got no reply.
    fn retry_connect(&mut self, mut pending: Pending) {
        let Op::Connect { until, .. } = pending.op else { unreachable!("only connects call") };
        let again = self.now + Duration::from_nanos(RETRANSMIT_NS);
        if until <= again {
            pending.fails = Some(libc::ETIMEDOUT);
        }
        self.schedule(again.min(until).max(self.now), Event::Op(pending));
    }

    /// Whether `driver` has completions, was woken, or has reached its deadline.
    pub(super) fn is_awake(&self, driver: usize) -> bool {
        let state = &self.drivers[driver];
        let due = state.parked.is_none_or(|until| until.is_some_and(|at| at <= self.now));
        state.alive && (due || !state.ready.is_empty() || state.waker.is_set())
    }

    /// The time of the next scheduled event or parked driver's deadline.
    pub(super) fn next_time(&self) -> Option<Mono> {
        let limits = self.drivers.iter().filter(|state| state.alive).filter_map(|state| state.parked.flatten());
        limits.chain(self.events.first_key_value().map(|(key, _)| key.0)).min()
    }

    /// Ends a machine's process. Pending writes are torn, and the page cache survives unless the power fails.
    pub(super) fn end(&mut self, machine: usize, end: End) {
        self.machines[machine].last_end = Some(end);
        let (drivers, net) = (&self.drivers, &self.net);
        let is_affected = |event: &Event| match event {
            Event::Op(pending) => drivers[pending.driver].machine == machine,
            Event::Net(conn) => net.machine_of(*conn).is_none_or(|its| its == machine),
            Event::Arrival(_) | Event::Packet(..) => false,
        };

        let in_flight: Vec<_> = self.events.extract_if(.., |_, event| is_affected(event)).collect();
        for (_, event) in in_flight {
            if let Event::Op(pending) = event {
                self.machines[machine].tear(&pending.op, &mut self.rng);
            }
        }

        for state in self.drivers.iter_mut().filter(|state| state.machine == machine) {
            state.alive = false;
            state.ready.clear();
        }

        self.machines[machine].close_files(None);
        for conn in self.net.end(machine, end) {
            self.transmit(conn);
            self.net.remove_if_closed(conn);
        }
        if end == End::PowerCut {
            self.machines[machine].is_up = false;
            self.machines[machine].disk.crash(&mut self.rng);
        }
    }

    /// Removes a dropped driver: its pending writes are torn, its files are closed, and it no longer holds up the
    /// clock.
    pub(super) fn leave(&mut self, driver: usize) {
        self.drivers[driver].alive = false;
        let machine = self.drivers[driver].machine;
        let is_affected = |event: &Event| matches!(event, Event::Op(pending) if pending.driver == driver);
        let in_flight: Vec<_> = self.events.extract_if(.., |_, event| is_affected(event)).collect();
        for (_, event) in in_flight {
            if let Event::Op(pending) = event {
                self.machines[machine].tear(&pending.op, &mut self.rng);
            }
        }
        self.machines[machine].close_files(Some(driver));
    }
}
