//! The `glommio` driver: io_uring through glommio 0.9, a thread-per-core executor for direct I/O.
//!
//! ```text
//!  submit ─ sockets, reads, writes, syncs ─▶ queue ── tasks ─▶ executor ─▶ reap
//!         ─ paths, lengths, space ────────▶ disk threads ─── adopt files ─▶ reap
//!         ─ timers ─▶ a table here; park runs the executor until the earliest at most
//! ```
//! glommio's ops need its executor, which runs only inside park and reap, where each op becomes a task. A reap that
//! does not follow a park runs the executor for one iteration, which submits and completes I/O.
//!
//! glommio's limitations, and the workarounds:
//! * It reads and writes files through its own buffers: one copy each way.
//! * It has no synchronous write: a write followed by a flush.
//! * It lacks vectored sends, receives into uninitialized memory, and accepts on a shared listener: non-blocking system
//!   calls, once its stream reports readiness.
//! * It lacks GSO, GRO and control messages: non-blocking system calls too. A send on a full socket is retried after a
//!   millisecond.
//! * It cannot adopt a direct file or open one with O_EXCL: a disk thread opens it, and glommio reopens
//!   `/proc/self/fd/N`.
//! * An empty file misleads its test for polled I/O: a temporary file is opened first.
//! * It allocates space only from byte 0, and truncates on a thread anyway: a disk thread does both.
//! * It hides its three rings, which must register the lock files: they are found by descriptor, see `kernel/rings.rs`.
//!
//! The executor may sleep despite a ready task if its preemption timer expires at that moment, so that timer is set to
//! a day.
//!
//! glommio panics on an unexpected ring error, which ends the process.

mod files;
mod shared;
mod signal;
mod sockets;

use super::kernel::disk_client::{CompletedJob, DiskClient};
use super::kernel::driver::{Common, KernelDriver};
use super::kernel::{clock, rings, socket};
use super::limits::{DROP_TIMEOUT_MS, RING_ENTRIES};
use super::uring::{UringRefused, setup};
use super::{Caps, ConnId, DetachedConn, ListenerId, Op, Token, UdpId};
use crate::mem::BLOCK;
use glommio::timer::Timer;
use glommio::{GlommioError, LocalExecutor, LocalExecutorBuilder, Placement};
use io_uring::opcode;
use shared::{Shared, Start};
use signal::Signal;
use sockets::Udp;
use std::future::poll_fn;
use std::io;
use std::mem::ManuallyDrop;
use std::net::{TcpListener, UdpSocket};
use std::os::fd::RawFd;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

/// The executor's registered memory, in bytes. It counts against the locked-memory limit, which is often 8 MiB for all
/// shards together; what does not fit is allocated.
const REGISTERED_BYTES: usize = 1 << 20;

/// The number of rings of an executor.
const RINGS: usize = 3;

/// The executor's preemption interval. The tasks are short, and a preemption before the first has run makes the
/// executor sleep despite ready tasks, so it must never happen.
const PREEMPT: Duration = Duration::from_secs(24 * 3600);

/// The longest park while more ops are in flight than a ring has entries. That many completions also preempt the tasks,
/// so the executor may sleep despite ready ones.
const OVERLOADED_PARK: Duration = Duration::from_millis(5);

/// The opcodes that glommio needs. It aborts the process if one is missing, so they are probed first.
const NEEDED: &[(u8, &str)] = &[
    (opcode::ReadFixed::CODE, "read_fixed"),
    (opcode::WriteFixed::CODE, "write_fixed"),
    (opcode::PollAdd::CODE, "poll_add"),
    (opcode::RecvMsg::CODE, "recvmsg"),
    (opcode::Timeout::CODE, "timeout"),
    (opcode::TimeoutRemove::CODE, "timeout_remove"),
    (opcode::LinkTimeout::CODE, "link_timeout"),
    (opcode::Connect::CODE, "connect"),
    (opcode::Fallocate::CODE, "fallocate"),
    (opcode::OpenAt::CODE, "openat"),
    (opcode::Close::CODE, "close"),
    (opcode::Statx::CODE, "statx"),
    (opcode::Write::CODE, "write"),
    (opcode::Send::CODE, "send"),
];

/// One shard's driver over a glommio executor. Create it on the thread that uses it.
pub struct GlommioDriver {
    common: Common,
    /// Leaked by [`Drop`] if the kernel still holds buffers.
    executor: ManuallyDrop<LocalExecutor>,
    shared: Rc<Shared>,
    /// Work that waits for the executor to run.
    starts: Vec<Start>,
    /// Wakes its poller in the executor's next iteration: see [`next_iteration`].
    next_iteration: Pin<Box<dyn Future<Output = ()>>>,
    /// The preceding park ran the executor, so the next reap need not.
    has_just_run: bool,
    /// The executor's rings, if they were found.
    rings: Vec<RawFd>,
    /// The entries per ring.
    entries: usize,
    disk_client: DiskClient,
    signal: Arc<Signal>,
}

impl GlommioDriver {
    /// Creates a driver for the calling thread.
    pub fn new() -> Result<GlommioDriver, UringRefused> {
        setup::require(NEEDED)?;
        let ((executor, entries), rings) = rings::create_and_find(RINGS, executor)?;
        let signal = Arc::new(Signal::default());
        let caps = Caps { name: "glommio", direct: true, block: BLOCK as u32, notes: notes(entries, &rings) };
        Ok(GlommioDriver {
            common: Common::new(caps, Arc::<Signal>::clone(&signal)),
            executor: ManuallyDrop::new(executor),
            shared: Shared::new(),
            starts: Vec::new(),
            next_iteration: Box::pin(next_iteration()),
            has_just_run: false,
            rings,
            entries,
            disk_client: DiskClient::start(Arc::<Signal>::clone(&signal)).map_err(UringRefused::Other)?,
            signal,
        })
    }

    fn start_disk(&mut self, token: Token, op: Op) {
        match &op {
            Op::Read { .. } | Op::WriteV { .. } | Op::WriteSynced { .. } | Op::SyncData { .. } | Op::Close { .. } => {
                self.starts.push(Start::Op(token, op))
            }
            Op::Allocate { file, .. } | Op::SetLen { file, .. } => {
                let fd = self.shared.file(*file).fd();
                self.disk_client.submit_raw(token, op, fd);
            }
            _ => self.disk_client.submit_raw(token, op, -1),
        }
    }

    /// Takes the disk threads' results. A file that they opened must still be adopted by the executor.
    fn take_replies(&mut self) {
        while let Some(CompletedJob { token, op, outcome, .. }) = self.disk_client.next() {
            let direct = &self.shared.devices.direct;
            direct.set(direct.get() && !outcome.is_direct_io_rejected);
            match outcome.opened {
                Some(file) => self.starts.push(Start::Adopt(token, op, file, !outcome.is_direct_io_rejected)),
                None => self.shared.complete(token, outcome.result, op),
            }
        }
    }

    /// Runs the executor for one iteration.
    fn run_once(&mut self) {
        let (shared, starts, next_iteration) =
            (&self.shared, std::mem::take(&mut self.starts), self.next_iteration.as_mut());
        self.executor.run(run_iteration(shared, starts, next_iteration));
    }

    /// Runs the executor until a completion, a wake-up or `limit`. Returns whether it had to wait.
    fn run_until_event(&mut self, limit: Option<Duration>) -> bool {
        let (shared, starts, signal) = (&self.shared, std::mem::take(&mut self.starts), &self.signal);
        let mut polls = 0;
        self.executor.run(async {
            starts.into_iter().for_each(|start| shared.begin(start));
            let mut limit = limit.map(Timer::new);
            poll_fn(|cx| {
                polls += 1;
                *shared.root.borrow_mut() = Some(cx.waker().clone());
                let over = limit.as_mut().is_some_and(|limit| Pin::new(limit).poll(cx).is_ready());
                let happened = signal.take(cx.waker()) || over || !shared.ready.borrow().is_empty();
                if happened { Poll::Ready(()) } else { Poll::Pending }
            })
            .await;
            signal.forget();
            shared.root.take();
        });
        polls > 1
    }
}

/// Spawns `starts` and yields for one iteration. The executor polls its rings between the two polls of this future.
async fn run_iteration(shared: &Rc<Shared>, starts: Vec<Start>, mut next_iteration: Pin<&mut dyn Future<Output = ()>>) {
    starts.into_iter().for_each(|start| shared.begin(start));
    let mut was_polled = false;
    poll_fn(|cx| {
        let done = std::mem::replace(&mut was_polled, true) || next_iteration.as_mut().poll(cx).is_ready();
        if done { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

/// Never completes, and is woken in every iteration: a channel whose other end never connects. It is the only thing
/// that the executor checks in each iteration without a system call. A task that merely yields runs again before the
/// rings are polled.
async fn next_iteration() {
    let (sender, other_end) = glommio::channels::shared_channel::new_bounded::<()>(1);
    sender.connect().await;
    drop(other_end);
}

/// Creates the executor, and returns it with the number of entries per ring, which is halved on ENOMEM.
fn executor() -> Result<(LocalExecutor, usize), UringRefused> {
    let mut entries = *RING_ENTRIES.end();
    loop {
        let builder = LocalExecutorBuilder::new(Placement::Unbound).io_memory(REGISTERED_BYTES).preempt_timer(PREEMPT);
        match builder.ring_depth(entries as usize).make() {
            Ok(executor) => return Ok((executor, entries as usize)),
            Err(GlommioError::IoError(error)) => match error.raw_os_error() {
                Some(libc::ENOMEM) if entries > *RING_ENTRIES.start() => entries /= 2,
                _ => return Err(setup::refusal(error, entries)),
            },
            Err(other) => return Err(UringRefused::Other(io::Error::other(other.to_string()))),
        }
    }
}

fn notes(entries: usize, rings: &[RawFd]) -> Vec<String> {
    let mut notes = vec![
        format!("glommio 0.9, {RINGS} rings of {entries} entries"),
        "file bytes are copied through its buffers".to_owned(),
        "accept, vectored sends and long receives by system call".to_owned(),
        "threads for paths, lengths and space".to_owned(),
    ];
    if rings.is_empty() {
        notes.push("its rings were not found: after a kill, its last writes may end under the next start".to_owned());
    }
    notes
}

impl KernelDriver for GlommioDriver {
    fn common(&self) -> &Common {
        &self.common
    }

    fn common_mut(&mut self) -> &mut Common {
        &mut self.common
    }

    fn start(&mut self, token: Token, op: Op) {
        self.has_just_run = false;
        match op {
            Op::Recv { conn, .. } => {
                let receiving = self.shared.conn(conn).receiving.replace(true);
                assert!(!receiving, "one receive at a time on a connection");
                self.starts.push(Start::Op(token, op));
            }
            Op::Send { conn, .. } => {
                let sending = self.shared.conn(conn).sending.replace(true);
                assert!(!sending, "one send at a time on a connection");
                self.starts.push(Start::Op(token, op));
            }
            Op::UdpRecv { socket, .. } | Op::UdpSend { socket, .. } => {
                self.shared.udp(socket).pending.update(|pending| pending + 1);
                self.starts.push(Start::Op(token, op));
            }
            Op::UdpBind { mut address } => {
                let result = self.shared.udp_bind(&mut address);
                self.common.complete(token, result, Op::UdpBind { address });
            }
            Op::UdpClose { socket } => {
                self.shared.udp_close(socket);
                self.common.complete(token, Ok(0), op);
            }
            Op::Accept { .. } | Op::Connect { .. } => self.starts.push(Start::Op(token, op)),
            Op::Shutdown { conn } => {
                socket::shutdown(self.shared.conn(conn).fd());
                self.common.complete(token, Ok(0), op);
            }
            Op::CloseConn { conn } => {
                self.shared.close_conn(conn);
                self.common.complete(token, Ok(0), op);
            }
            disk => self.start_disk(token, disk),
        }
    }

    fn cancel_op(&mut self, token: Token) {
        self.starts.push(Start::Cancel(token));
    }

    fn collect(&mut self) {
        self.take_replies();
        if !std::mem::take(&mut self.has_just_run) || !self.starts.is_empty() {
            self.run_once();
        }
        self.common.caps.direct = self.shared.devices.direct.get();
        self.common.ready.append(&mut self.shared.ready.borrow_mut());
    }

    fn has_completions(&self) -> bool {
        !self.shared.ready.borrow().is_empty()
    }

    fn wait(&mut self, limit: Option<Duration>) {
        let is_overloaded = self.shared.running.get() >= self.entries;
        let limit =
            if is_overloaded { Some(limit.map_or(OVERLOADED_PARK, |limit| limit.min(OVERLOADED_PARK))) } else { limit };
        if limit != Some(Duration::ZERO) {
            self.has_just_run = self.run_until_event(limit);
        }
    }

    /// Does nothing if the rings were not found, which the driver's notes report.
    fn hold(&mut self, files: &[Arc<std::fs::File>]) -> io::Result<()> {
        self.rings.iter().try_for_each(|ring| rings::hold(*ring, files))
    }

    /// A glommio stream is bound to the executor that created it.
    fn supports_migration(&self) -> bool {
        false
    }

    fn release_conn(&mut self, _: ConnId) -> Option<DetachedConn> {
        None
    }

    fn adopt_conn(&mut self, _: DetachedConn) -> io::Result<ConnId> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The listener is made non-blocking, because the shards that share it race for its connections.
    fn adopt_listener(&mut self, listener: TcpListener) -> io::Result<ListenerId> {
        listener.set_nonblocking(true)?;
        Ok(self.shared.insert_listener(listener))
    }

    fn adopt_datagrams(&mut self, socket: UdpSocket) -> io::Result<UdpId> {
        socket.set_nonblocking(true)?;
        Ok(self.shared.insert_udp(Udp::adopt(socket.into())))
    }
}

impl Drop for GlommioDriver {
    /// Cancels socket ops, and waits for disk ops. If the kernel still holds buffers after that, the executor is
    /// leaked, because dropping it would free memory that the kernel writes to.
    fn drop(&mut self) {
        self.starts.retain(|start| matches!(start, Start::Adopt(..)));
        let shared = Rc::clone(&self.shared);
        self.executor.run(async move { shared.cancel_all() });

        let deadline = clock::mono().plus_millis(DROP_TIMEOUT_MS);
        while (self.shared.running.get() > 0 || !self.starts.is_empty()) && clock::mono() < deadline {
            self.shared.ready.borrow_mut().clear();
            self.run_until_event(Some(Duration::from_millis(10)));
        }

        if self.shared.running.get() > 0 {
            tracing::warn!("the kernel still holds buffers of a dropped driver; their memory is leaked");
            return;
        }

        let shared = Rc::clone(&self.shared);
        self.executor.run(async move { shared.clear() });
        // Closing is an op too, which the executor submits in its next iteration.
        self.run_once();
        // SAFETY: it is not used again.
        unsafe { ManuallyDrop::drop(&mut self.executor) };
    }
}
