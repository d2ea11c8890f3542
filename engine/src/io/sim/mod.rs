//! The `sim` driver: a deterministic, single-threaded simulation from one seed. Its virtual clock advances only when
//! every driver is parked, its disks lose unsynced data, its network splits streams at random, and it injects faults.
//!
//! A world has one or more machines, each with its own disk, wall clock and ports, and links between them. Drivers
//! share the world, and tests use it to inspect state, crash machines and act as external clients. It uses no real time
//! and no real sockets.

mod allowed;
mod datagrams;
mod disk;
mod faults;
mod file;
mod links;
mod machine;
mod names;
mod net;
mod remote;
mod rng;
mod world;

pub use allowed::Seen;
pub use faults::{Chance, OpKind, SimFaults};
pub use links::SimLink;
pub use rng::Rng;

use super::{Caps, ConnId, DetachedConn, DetachedSocket, Driver, FileId, ListenerId, Op, OpCompletion, Token, Waker};
use crate::mem::BLOCK;
use crate::time::{Mono, Wall};
use std::cell::{Ref, RefCell, RefMut};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
pub use world::End;

use machine::Machine;
use world::World;

/// The wall clock of every world at its start: 14 November 2023, 22:13:20 UTC.
const WALL_START_MS: i64 = 1_700_000_000_000;

fn errno(code: i32) -> io::Error {
    io::Error::from_raw_os_error(code)
}

/// A handle to one machine of a simulated world. Disk, wall clock, fault and process methods apply to that machine;
/// virtual time is shared. Clones refer to the same machine.
#[derive(Clone)]
pub struct SimWorld {
    world: Rc<RefCell<World>>,
    machine: usize,
}

impl SimWorld {
    /// Creates a world of one machine with an empty disk. Its behaviour depends only on `seed` and the calls made.
    pub fn new(seed: u64) -> SimWorld {
        let mut world = World::new(seed);
        let machine = world.add_machine();
        SimWorld { world: Rc::new(RefCell::new(world)), machine }
    }

    /// Adds a machine to the same world.
    pub fn add_machine(&self) -> SimWorld {
        let machine = self.world.borrow_mut().add_machine();
        SimWorld { world: Rc::clone(&self.world), machine }
    }

    /// This machine's IP address. It also reaches itself at 127.0.0.1.
    pub fn address(&self) -> IpAddr {
        self.this_machine().address
    }

    /// Changes the link from this machine to `other`, in that direction only.
    pub fn link(&self, other: &SimWorld, change: impl FnOnce(&mut SimLink)) {
        assert!(Rc::ptr_eq(&self.world, &other.world), "no way leads to another world");
        change(self.world.borrow_mut().links.link(self.machine, other.machine));
    }

    /// Makes all traffic from the machines `from` to the machines `to` share this bandwidth. Datagrams that would queue
    /// for longer than `buffer` are dropped. Connections have a fixed window instead of congestion control, and lose
    /// nothing.
    pub fn limit_bandwidth(&self, from: &[SimWorld], to: &[SimWorld], bytes_per_s: u64, buffer: std::time::Duration) {
        assert!(bytes_per_s > 0, "a link without bandwidth is cut");
        let [from, to] = [from, to].map(|side| side.iter().map(|it| it.machine).collect());
        let bottleneck = links::Bottleneck { from, to, bytes_per_s, buffer, busy_until: self.now() };
        self.world.borrow_mut().links.bottlenecks.push(bottleneck);
    }

    fn this_machine(&self) -> Ref<'_, Machine> {
        Ref::map(self.world.borrow(), |world| &world.machines[self.machine])
    }

    fn this_machine_mut(&self) -> RefMut<'_, Machine> {
        RefMut::map(self.world.borrow_mut(), |world| &mut world.machines[self.machine])
    }

    /// Creates a driver on this machine. Each shard needs one.
    pub fn driver(&self) -> SimDriver {
        let index = self.world.borrow_mut().add_driver(self.machine);
        let caps = Caps { name: "sim", direct: true, block: BLOCK as u32, notes: Vec::new() };
        SimDriver { world: self.clone(), index, caps }
    }

    /// Changes the fault plan.
    pub fn faults(&self, change: impl FnOnce(&mut SimFaults)) {
        change(&mut self.this_machine_mut().faults);
    }

    /// Cuts the power. All drivers stop permanently, and unsynced sectors and directory entries survive at random.
    /// Continue with [`SimWorld::restart`].
    pub fn crash(&self) {
        self.world.borrow_mut().end(self.machine, End::PowerCut);
    }

    /// Kills the process. All drivers stop permanently, pending writes are torn, and the page cache survives.
    pub fn kill(&self) {
        self.world.borrow_mut().end(self.machine, End::Kill);
    }

    /// A new driver over the surviving disk, after a crash.
    pub fn restart(&self) -> SimDriver {
        self.driver()
    }

    /// Virtual time.
    pub fn now(&self) -> Mono {
        self.world.borrow().now
    }

    /// Advances time, even if drivers are not parked.
    pub fn advance(&self, by: Duration) {
        let mut world = self.world.borrow_mut();
        let target = world.now + by;
        world.advance_to(target);
    }

    /// Switches to a manual clock: only [`SimWorld::advance`] and [`SimWorld::advance_to`] move it, not parking.
    pub fn take_the_clock(&self) {
        self.world.borrow_mut().is_manual = true;
    }

    /// Whether `driver` has completions, was woken, or has reached its deadline.
    pub fn is_awake(&self, driver: usize) -> bool {
        self.world.borrow().is_awake(driver)
    }

    /// For a paused process: its drivers count as awake, and [`SimWorld::next_time`] ignores their deadlines.
    pub fn forget_deadlines(&self) {
        let drivers = &mut self.world.borrow_mut().drivers;
        drivers.iter_mut().filter(|driver| driver.machine == self.machine).for_each(|driver| driver.parked = None);
    }

    /// Whether the process of `driver` is still running.
    pub fn is_alive(&self, driver: usize) -> bool {
        self.world.borrow().drivers[driver].alive
    }

    /// How the last process ended.
    pub fn last_end(&self) -> Option<End> {
        self.this_machine().last_end
    }

    /// The wall clock, in milliseconds since 1970.
    pub fn wall_ms(&self) -> i64 {
        WALL_START_MS + self.this_machine().wall_ms(self.now())
    }

    /// Bytes of the disk that are in use.
    pub fn used_bytes(&self) -> u64 {
        self.this_machine().disk.used()
    }

    /// The time of the next scheduled event or parked driver's deadline.
    pub fn next_time(&self) -> Option<Mono> {
        self.world.borrow().next_time()
    }

    /// Advances time to `target`.
    pub fn advance_to(&self, target: Mono) {
        self.world.borrow_mut().advance_to(target);
    }

    /// Schedules the process to end at the `nth` completion from now.
    pub fn end_after(&self, nth: u64, end: End) {
        let mut this_machine = self.this_machine_mut();
        let at = this_machine.completions + nth;
        this_machine.ends_at = Some((at, end));
    }

    /// Schedules the process to end at the `nth` rename or removal from now, such as in the middle of replacing a
    /// segment.
    pub fn end_after_names(&self, nth: u64, end: End) {
        self.this_machine_mut().ends_after_dir_changes = Some((nth, end));
    }

    /// Cancels what [`SimWorld::end_after`] and [`SimWorld::end_after_names`] scheduled. Returns false if nothing is
    /// scheduled, for example because the process has already ended.
    pub fn end_not(&self) -> bool {
        let mut this_machine = self.this_machine_mut();
        let planned = (this_machine.ends_at.take(), this_machine.ends_after_dir_changes.take());
        planned.0.is_some() || planned.1.is_some()
    }

    /// The number of operations that have completed on this machine.
    pub fn completions(&self) -> u64 {
        self.this_machine().completions
    }

    /// Steps the wall clock forward or back.
    pub fn jump_wall(&self, by_ms: i64) {
        self.this_machine_mut().wall_ahead_ms += by_ms;
    }

    /// Lets the wall clock run fast or slow from here on, in parts per million.
    pub fn drift_wall(&self, ppm: i64) {
        let now = self.now();
        let mut this_machine = self.this_machine_mut();
        let before = this_machine.wall_ms(now);
        this_machine.wall_drift_ppm = ppm;
        let after = this_machine.wall_ms(now);
        this_machine.wall_ahead_ms += before - after;
    }

    /// How often each random fault has occurred.
    pub fn struck(&self) -> Vec<(Chance, u64)> {
        self.this_machine().faults.struck.iter().map(|(chance, count)| (*chance, *count)).collect()
    }

    /// Exempts paths that contain one of `parts` from random corruption.
    pub fn spare(&self, parts: &[&'static str]) {
        self.this_machine_mut().spared = parts.to_vec();
    }

    /// Files with silent corruption or a latent sector error.
    pub fn damaged(&self) -> Vec<PathBuf> {
        let this_machine = self.this_machine();
        if this_machine.damaged.is_empty() { Vec::new() } else { this_machine.disk.paths_of(&this_machine.damaged) }
    }

    /// Files whose flush has failed since the last call.
    pub fn take_unflushed(&self) -> Vec<PathBuf> {
        std::mem::take(&mut self.this_machine_mut().unflushed)
    }

    /// Replaces the disk with an empty one. No process may be running.
    pub fn wipe(&self) {
        self.this_machine_mut().disk.wipe();
    }

    /// The connections that have had new data for their peer, or were closed or reset, since the last call, by
    /// [`SimPeer::id`].
    pub fn take_touched(&self) -> Vec<ConnId> {
        self.world.borrow_mut().net.take_touched()
    }

    /// A hash of all completions so far. The same seed and calls give the same hash.
    pub fn trace(&self) -> u64 {
        self.world.borrow().trace
    }

    /// Every file with its current length, sorted by path.
    pub fn fs_list(&self) -> Vec<(PathBuf, u64)> {
        self.this_machine().disk.tree()
    }

    /// A file's current content, including unsynced writes.
    pub fn read_file(&self, path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
        let mut this_machine = self.this_machine_mut();
        let node = this_machine.disk.names.find(path.as_ref())?;
        if this_machine.disk.names.is_dir(node) {
            return Err(errno(libc::EISDIR));
        }
        let len = this_machine.disk.len(node) as usize;
        this_machine.disk.read(node, 0, len)
    }

    /// Creates a durable file with this content, and its parent directories.
    pub fn write_file(&self, path: impl AsRef<Path>, bytes: &[u8]) -> io::Result<()> {
        self.this_machine_mut().disk.create_durable(path.as_ref(), bytes)
    }

    /// Bit rot: flips a bit of byte `at` of a file.
    pub fn flip_bit(&self, path: impl AsRef<Path>, at: u64, bit: u8) -> io::Result<()> {
        self.this_machine_mut().disk.flip_bit(path.as_ref(), at, bit)
    }

    /// Removes a file durably, bypassing the drivers.
    pub fn remove_file(&self, path: impl AsRef<Path>) -> io::Result<()> {
        let mut this_machine = self.this_machine_mut();
        this_machine.disk.unlink(path.as_ref())?;
        this_machine.disk.names.sync_all();
        Ok(())
    }

    /// Moves a directory to `to`, on another file system, and leaves a symbolic link in its place.
    pub fn link_folder(&self, path: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
        self.this_machine_mut().disk.link_dir(path.as_ref(), to.as_ref())
    }

    /// Connects to a listener as an external client. Fails with ECONNREFUSED if it is closed.
    pub fn connect(&self, listener: ListenerId) -> io::Result<SimPeer> {
        let mut world = self.world.borrow_mut();
        let conn = world.net.connect(listener).ok_or_else(|| errno(libc::ECONNREFUSED))?;
        world.match_accepts();
        Ok(SimPeer { world: self.clone(), conn })
    }
}

/// The client's end of a connection, which a test controls.
pub struct SimPeer {
    world: SimWorld,
    conn: ConnId,
}

impl SimPeer {
    /// Sends bytes; they arrive in pieces as time passes.
    pub fn write(&self, bytes: &[u8]) {
        self.change(|conn| conn.wire.extend(bytes));
    }

    /// Takes up to `max` bytes that the node has sent.
    pub fn read(&self, max: usize) -> Vec<u8> {
        let mut world = self.world.world.borrow_mut();
        let Some(conn) = world.net.peer_conn(self.conn) else { return Vec::new() };
        let count = conn.outbox.len().min(max);
        let bytes = net::take_front(&mut conn.outbox, count);
        if count > 0 {
            world.schedule_step(self.conn);
        }
        bytes
    }

    /// Its id, as in [`SimWorld::take_touched`].
    pub fn id(&self) -> ConnId {
        self.conn
    }

    /// Holds back traffic to the node until `to_node`, and traffic from it until `to_peer`.
    pub fn hold(&self, to_node: Mono, to_peer: Mono) {
        self.change(|conn| {
            (conn.to_node_held, conn.to_peer_held) = (to_node, to_peer);
            // The step that is already scheduled may now be too late.
            conn.is_step_scheduled = false;
        });
    }

    /// Closes the sending side. The node reads the data in flight, then EOF.
    pub fn close(&self) {
        self.change(|conn| conn.peer_closed = true);
    }

    /// Resets the connection.
    pub fn reset(&self) {
        self.change(|conn| conn.reset = true);
    }

    /// Whether the node has closed or shut down its side, or the connection was reset.
    pub fn is_closed(&self) -> bool {
        let mut world = self.world.world.borrow_mut();
        world.net.peer_conn(self.conn).is_none_or(|conn| conn.node_closed || conn.reset)
    }

    fn change(&self, change: impl FnOnce(&mut net::Conn)) {
        let mut world = self.world.world.borrow_mut();
        if let Some(conn) = world.net.peer_conn(self.conn) {
            change(conn);
        }
        world.schedule_step(self.conn);
    }
}

impl Drop for SimPeer {
    /// The peer vanishes without notifying the node, unless [`SimPeer::close`] or [`SimPeer::reset`] was called.
    fn drop(&mut self) {
        if let Ok(mut world) = self.world.world.try_borrow_mut() {
            world.net.forget_peer(self.conn);
        }
    }
}

/// One shard's driver in a [`SimWorld`].
///
/// [`Driver::park`] never blocks. It advances time if every driver of the world is parked and idle, so any number of
/// shards can take turns on one thread, each ending its turn with a park.
pub struct SimDriver {
    world: SimWorld,
    index: usize,
    caps: Caps,
}

impl SimDriver {
    /// Its number in the world, as in [`SimWorld::is_awake`].
    pub fn number(&self) -> usize {
        self.index
    }

    /// The world this driver acts on.
    pub fn world(&self) -> SimWorld {
        self.world.clone()
    }

    /// A listening socket of the simulated network.
    pub fn listen(&mut self, address: SocketAddr) -> ListenerId {
        self.world.world.borrow_mut().net.listen(self.world.machine, self.index, address)
    }
}

impl Drop for SimDriver {
    fn drop(&mut self) {
        self.world.world.borrow_mut().leave(self.index);
    }
}

impl Driver for SimDriver {
    fn submit(&mut self, token: Token, op: Op) {
        self.world.world.borrow_mut().submit(self.index, token, op);
    }

    fn reap(&mut self, out: &mut Vec<OpCompletion>) -> usize {
        let mut world = self.world.world.borrow_mut();
        let ready = &mut world.running(self.index).ready;
        let count = ready.len();
        out.append(ready);
        count
    }

    fn park(&mut self, until: Option<Mono>) {
        self.world.world.borrow_mut().park(self.index, until);
    }

    fn submit_shared_sync(&mut self, token: Token, files: &[FileId]) -> bool {
        let Some((file, others)) = files.split_first().filter(|_| self.caps.direct) else { return false };
        self.world.world.borrow_mut().submit_shared_sync(self.index, token, *file, others);
        true
    }

    fn now(&self) -> Mono {
        self.world.now()
    }

    fn wall(&self) -> Wall {
        Wall(self.world.wall_ms())
    }

    fn random(&mut self) -> u64 {
        self.world.world.borrow_mut().rng.next_u64()
    }

    fn caps(&self) -> &Caps {
        &self.caps
    }

    fn waker(&self) -> Arc<dyn Waker> {
        let world = self.world.world.borrow();
        Arc::<world::SimWaker>::clone(&world.drivers[self.index].waker)
    }

    fn set_peers(&mut self, peers: Vec<Arc<dyn Waker>>) {
        self.world.world.borrow_mut().drivers[self.index].peers = peers;
    }

    fn hands_over(&self) -> bool {
        true
    }

    fn release_conn(&mut self, conn: ConnId) -> Option<DetachedConn> {
        // A process that has ended in this turn has no connections any more.
        if self.world.is_alive(self.index) {
            self.world.world.borrow_mut().net.assert_idle(conn);
        }
        Some(DetachedConn(DetachedSocket::Sim(conn)))
    }

    /// The world owns all sockets. A socket's driver is the one whose op waits on it.
    fn adopt_conn(&mut self, socket: DetachedConn) -> io::Result<ConnId> {
        let DetachedSocket::Sim(conn) = socket.0 else { return Err(io::ErrorKind::Unsupported.into()) };
        self.world.world.borrow_mut().running(self.index);
        Ok(conn)
    }

    /// Listens at the same address in the simulated network; the real socket is closed.
    fn adopt_listener(&mut self, listener: std::net::TcpListener) -> io::Result<ListenerId> {
        Ok(self.listen(listener.local_addr()?))
    }
}
