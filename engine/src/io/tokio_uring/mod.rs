//! The `tokio-uring` driver: io_uring through tokio-uring 0.5, for applications that use tokio, and for comparison.
//!
//! ```text
//!  submit ─ sockets, reads, writes ────────▶ queue ── futures ─▶ runtime ─▶ reap
//!         ─ paths, flushes, allocation ───▶ thread pools ─────────────────▶ reap
//!         ─ timers ─▶ a table here; park runs the runtime until the earliest at most
//! ```
//! tokio-uring's ops need its runtime, which runs only inside park and reap. The runtime waits in epoll, for the ring
//! and for the wake-up eventfd. It submits only before it waits, and reads completions only once the ring is readable.
//! A reap that does not follow a park therefore submits a no-op and waits for it.
//!
//! tokio-uring's limitations, and the workarounds:
//! * It lacks vectored sends and receives into part of a buffer: raw SQEs through its `UnsubmittedOneshot`.
//! * It lacks buffer rings: IORING_OP_PROVIDE_BUFFERS for each buffer.
//! * It hides an op's user data: cancellation by descriptor (Linux 5.19), after which the other ops are resubmitted.
//! * It hides its ring, which must register the lock files: the ring is found by descriptor, see `kernel/rings.rs`.
//!
//! tokio-uring panics if the kernel has no memory for a request, which ends the process.

mod entry;
mod in_flight;
mod operation;
mod provided;
mod wakeup;

use super::kernel::disk_client::DiskClient;
use super::kernel::driver::{Common, KernelDriver};
use super::kernel::files::Files;
use super::kernel::ring_op::{Flush, RingOp, Scratch};
use super::kernel::ring_sockets::RingSockets;
use super::kernel::wake::EventWaker;
use super::kernel::{clock, rings, socket};
use super::limits::{DROP_TIMEOUT_MS, RING_ENTRIES};
use super::uring::{UringRefused, setup};
use super::{Caps, ConnId, DetachedConn, DetachedSocket, ListenerId, Op, Token, UdpId};
use crate::mem::BLOCK;
use in_flight::{Finished, InFlight, Until};
use std::future::poll_fn;
use std::io;
use std::mem::ManuallyDrop;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio_uring::Runtime;

/// One shard's driver over a tokio-uring runtime. Create it on the thread that uses it.
pub struct TokioUringDriver {
    common: Common,
    /// Leaked by [`Drop`] if the kernel still holds buffers.
    runtime: ManuallyDrop<Runtime>,
    in_flight: ManuallyDrop<InFlight>,
    /// The preceding park ran the runtime, so the next reap need not.
    has_just_run: bool,
    /// The runtime's ring, if it was found.
    ring: Option<RawFd>,
    files: Files,
    sockets: RingSockets,
    disk_client: DiskClient,
    /// A free list, to avoid an allocation per op.
    #[expect(clippy::vec_box, reason = "the box keeps the address stable while the kernel uses it")]
    scratches: Vec<Box<Scratch>>,
}

impl TokioUringDriver {
    /// Creates a driver for the calling thread.
    pub fn new() -> Result<TokioUringDriver, UringRefused> {
        setup::require(&[(io_uring::opcode::Socket::CODE, "cancel by descriptor (Linux 5.19)")])?;
        let ((runtime, entries), mut rings) = rings::create_and_find(1, runtime)?;
        let ring = rings.pop();
        let waker = Arc::new(EventWaker::new(libc::EFD_NONBLOCK).map_err(UringRefused::Other)?);
        let in_flight = runtime.block_on(async { InFlight::new(&waker) }).map_err(UringRefused::Other)?;
        let caps = Caps { name: "tokio-uring", direct: true, block: BLOCK as u32, notes: notes(entries, ring) };
        Ok(TokioUringDriver {
            common: Common::new(caps, Arc::<EventWaker>::clone(&waker)),
            runtime: ManuallyDrop::new(runtime),
            in_flight: ManuallyDrop::new(in_flight),
            has_just_run: false,
            ring,
            files: Files::new(),
            sockets: RingSockets::new(),
            disk_client: DiskClient::start(waker).map_err(UringRefused::Other)?,
            scratches: Vec::new(),
        })
    }

    fn submit_op(&mut self, token: Token, op: Op, fd: RawFd) {
        let mut ring_op = self.new_ring_op(token, op, fd);
        ring_op.flush = Flush::of(&ring_op.op, &self.files);
        self.in_flight.queue(Box::new(ring_op));
    }

    fn new_ring_op(&mut self, token: Token, op: Op, fd: RawFd) -> RingOp {
        RingOp::new(token, op, fd, self.scratches.pop().unwrap_or_else(Scratch::new))
    }

    fn start_connect(&mut self, token: Token, op: Op, to: SocketAddr) {
        match socket::stream(to) {
            Ok(socket) => {
                let mut ring_op = self.new_ring_op(token, op, socket.as_raw_fd());
                ring_op.socket = Some(socket);
                self.in_flight.queue(Box::new(ring_op));
            }
            Err(error) => self.common.complete(token, Err(error), op),
        }
    }

    fn start_disk(&mut self, token: Token, op: Op) {
        match &op {
            Op::Read { file, .. } | Op::WriteV { file, .. } | Op::WriteSynced { file, .. } => {
                let fd = self.files.fd(*file);
                self.submit_op(token, op, fd);
            }
            _ => self.disk_client.submit(token, op, &mut self.files),
        }
    }

    /// Runs the runtime until everything queued is submitted.
    fn run_once(&mut self) {
        let (in_flight, mut until) = (&mut self.in_flight, Until::Submitted(None));
        self.runtime.block_on(poll_fn(|cx| in_flight.poll(cx, &mut until)));
    }

    /// Runs the runtime until a completion, a wake-up or `limit`. Returns whether it had to wait.
    fn run_until_event(&mut self, limit: Option<Duration>) -> bool {
        let (in_flight, mut polls) = (&mut self.in_flight, 0);
        self.runtime.block_on(async {
            let mut limit = pin!(limit.map(tokio::time::sleep));
            let mut until = Until::Event(limit.as_mut().as_pin_mut());
            poll_fn(|cx| {
                polls += 1;
                in_flight.poll(cx, &mut until)
            })
            .await;
        });
        polls > 1
    }

    fn take_finished(&mut self) {
        let mut finished_ops = std::mem::take(&mut self.in_flight.finished_ops);
        for Finished { ring_op, result } in finished_ops.drain(..) {
            let mut ring_op = *ring_op;
            let result = self.sockets.end(&mut ring_op, result);
            let RingOp { token, op, scratch, .. } = ring_op;
            self.scratches.push(scratch);
            self.common.complete(token, result, op);
        }
        self.in_flight.finished_ops = finished_ops;
        for ring_op in self.in_flight.unstarted.drain(..) {
            self.disk_client.submit(ring_op.token, ring_op.op, &mut self.files);
        }
        self.common.caps.direct &= !self.in_flight.is_direct_io_rejected;
    }
}

/// Creates the runtime, and returns it with the number of ring entries, which is halved on ENOMEM.
fn runtime() -> Result<(Runtime, u32), UringRefused> {
    let mut ring = tokio_uring::uring_builder();
    // Deferred task work would need waits in the ring, and the runtime waits in epoll.
    ring.dontfork().setup_single_issuer().setup_coop_taskrun().setup_submit_all().setup_clamp();
    let mut entries = *RING_ENTRIES.end();
    loop {
        let mut builder = tokio_uring::builder();
        builder.entries(entries).uring_builder(ring.setup_cqsize(entries * 4));
        match Runtime::new(&builder) {
            Ok(runtime) => return Ok((runtime, entries)),
            Err(error) if error.raw_os_error() == Some(libc::ENOMEM) && entries > *RING_ENTRIES.start() => entries /= 2,
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {
                return Err(UringRefused::TooOld("single issuer (Linux 6.0)"));
            }
            Err(error) => return Err(setup::refusal(error, entries)),
        }
    }
}

fn notes(entries: u32, ring: Option<RawFd>) -> Vec<String> {
    let mut notes = vec![
        format!("tokio-uring 0.5, {entries} entries, cooperative task work"),
        "threads for paths, flushes and allocation".to_owned(),
        "timers by the millisecond".to_owned(),
    ];
    if ring.is_none() {
        notes.push("its ring was not found: after a kill, its last writes may end under the next start".to_owned());
    }
    notes
}

impl KernelDriver for TokioUringDriver {
    fn common(&self) -> &Common {
        &self.common
    }

    fn common_mut(&mut self) -> &mut Common {
        &mut self.common
    }

    fn start(&mut self, token: Token, mut op: Op) {
        self.has_just_run = false;
        match op {
            _ if self.sockets.is_immediate(&op) => {
                let result = self.sockets.perform(&mut op);
                self.common.complete(token, result, op);
            }
            Op::Accept { .. } | Op::Recv { .. } | Op::Send { .. } | Op::UdpRecv { .. } | Op::UdpSend { .. } => {
                let fd = self.sockets.begin(&op);
                self.submit_op(token, op, fd);
            }
            Op::Connect { to, .. } => self.start_connect(token, op, to),
            disk => self.start_disk(token, disk),
        }
    }

    fn cancel_op(&mut self, token: Token) {
        self.has_just_run = false;
        self.in_flight.cancel(token);
    }

    fn collect(&mut self) {
        let has_just_run = std::mem::take(&mut self.has_just_run);
        let has_work = !self.in_flight.is_empty() || !self.in_flight.is_queue_empty();
        if has_work && !has_just_run {
            self.run_once();
        }
        self.take_finished();
        let Common { caps, ready, .. } = &mut self.common;
        self.disk_client.reap(&mut self.files, &mut caps.direct, ready);
    }

    fn has_completions(&self) -> bool {
        !self.in_flight.finished_ops.is_empty() || !self.in_flight.unstarted.is_empty()
    }

    fn wait(&mut self, limit: Option<Duration>) {
        if limit != Some(Duration::ZERO) {
            self.has_just_run = self.run_until_event(limit);
        }
    }

    /// Does nothing if the ring was not found, which the driver's notes report.
    fn hold(&mut self, files: &[Arc<std::fs::File>]) -> io::Result<()> {
        self.ring.map_or(Ok(()), |ring| rings::hold(ring, files))
    }

    fn release_conn(&mut self, conn: ConnId) -> Option<DetachedConn> {
        Some(DetachedConn(DetachedSocket::Kernel(self.sockets.take(conn))))
    }

    fn adopt_conn(&mut self, socket: DetachedConn) -> io::Result<ConnId> {
        self.sockets.adopt_conn(socket)
    }

    fn adopt_listener(&mut self, listener: TcpListener) -> io::Result<ListenerId> {
        self.sockets.adopt_listener(listener)
    }

    fn adopt_datagrams(&mut self, socket: UdpSocket) -> io::Result<UdpId> {
        socket.set_nonblocking(false)?;
        Ok(self.sockets.adopt_datagrams(socket.into()))
    }
}

impl Drop for TokioUringDriver {
    /// Cancels socket ops, and waits for disk ops. If any remain after that, the runtime is leaked with their buffers,
    /// because dropping it would wait without a limit.
    fn drop(&mut self) {
        self.in_flight.cancel_all();
        let deadline = clock::mono().plus_millis(DROP_TIMEOUT_MS);
        while !self.in_flight.is_empty() && clock::mono() < deadline {
            self.in_flight.finished_ops.drain(..).for_each(discard_finished);
            self.run_until_event(Some(Duration::from_millis(10)));
        }
        self.in_flight.finished_ops.drain(..).for_each(discard_finished);
        if !self.in_flight.is_empty() {
            tracing::warn!("the kernel still holds buffers of a dropped driver; their memory is leaked");
            return;
        }
        // SAFETY: neither is used again. `in_flight` is dropped first, because its eventfd is registered with the
        // runtime.
        unsafe {
            ManuallyDrop::drop(&mut self.in_flight);
            ManuallyDrop::drop(&mut self.runtime);
        }
    }
}

/// Discards a finished op. A connection that it accepted is closed.
fn discard_finished(finished: Finished) {
    if let (Op::Accept { .. }, Ok(fd)) = (&finished.ring_op.op, finished.result) {
        // SAFETY: the kernel just gave us this descriptor in the completion.
        drop(unsafe { OwnedFd::from_raw_fd(fd as RawFd) });
    }
}
