//! The `uring` driver: one io_uring for a shard's files and sockets, and the default where the kernel allows it.
//!
//! ```text
//!  submit ─ sockets, reads, direct writes ─────────────▶ queue ─▶ kernel ─▶ reap
//!         ─ what blocks, or is slower in the ring ─────▶ thread pools ────▶ reap
//!         ─ timers ─▶ a table here; the wait in park ends in time for the earliest
//! ```
//! `route` decides between the ring and the threads. Accepts are single-shot, not multishot, so that a shard can stop
//! accepting connections by not submitting another.

mod bufring;
mod entry;
mod kernel;
mod queue;
mod route;
mod send;
pub(super) mod setup;
mod teardown;
mod zero_copy;

pub use kernel::Kernel;
pub use setup::{Ring, UringRefused};

use super::kernel::disk_client::DiskClient;
use super::kernel::driver::{Common, KernelDriver};
use super::kernel::files::Files;
use super::kernel::ring_op::{self, Flush, RingOp, Scratch, Step};
use super::kernel::ring_sockets::RingSockets;
use super::kernel::slots::Slots;
use super::kernel::splice::Splicer;
use super::kernel::wake::EventWaker;
use super::kernel::{fs, rings, socket};
use super::limits::{BURST_COMPLETIONS_MIN, RECV_BUFFER_BYTES};
use super::{Caps, ConnId, DetachedConn, DetachedSocket, FileId, ListenerId, Op, RecvInto, Token, UdpId};
use crate::mem::{BLOCK, Buf};
use bufring::BufRing;
use io_uring::{cqueue, opcode, types};
use kernel::Ops;
use queue::{Completion, Queue};
use route::Route;
use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;
use std::time::Duration;
use zero_copy::ZeroCopy;

/// The `user_data` of the eventfd read. That of an op is its slot in `ring_ops`.
const WAKE: u64 = u64::MAX;
/// The `user_data` of cancellations, whose completions are ignored.
const CANCEL: u64 = u64::MAX - 1;

/// A read of at least this size is submitted at once, with its own `io_uring_enter`, instead of with the next batch.
const EAGER_READ_BYTES_MIN: usize = 256 << 10;

/// One shard's driver over its own ring. Create it on the thread that uses it, because the ring has a single issuer.
pub struct UringDriver {
    common: Common,
    /// Declared before the ops and buffers that the kernel uses, so that it is dropped before them.
    queue: Queue,
    ring_ops: Slots<RingOp>,
    /// A free list, to avoid an allocation per op.
    #[expect(clippy::vec_box, reason = "the box keeps the address stable while the kernel uses it")]
    scratches: Vec<Box<Scratch>>,
    /// `None` on kernels before 5.19, where each pending receive needs its own buffer.
    bufring: Option<BufRing>,
    files: Files,
    sockets: RingSockets,
    disk_client: DiskClient,
    waker: Arc<EventWaker>,
    /// The destination of the eventfd read.
    wake_count: Box<u64>,
    /// Whether the eventfd read is in flight.
    wake_armed: bool,
    zero_copy: ZeroCopy,
    splicer: Splicer,
    completions: Vec<Completion>,
}

impl UringDriver {
    /// Creates a driver for the calling thread.
    pub fn new() -> Result<UringDriver, UringRefused> {
        UringDriver::for_kernel(Kernel::RUNNING)
    }

    /// As [`UringDriver::new`], without the features that are newer than `kernel`.
    pub fn for_kernel(kernel: Kernel) -> Result<UringDriver, UringRefused> {
        let ring = Ring::reserve_for_kernel(kernel, 1)?.pop().ok_or(UringRefused::Absent)?;
        UringDriver::build(ring, kernel)
    }

    /// Creates a driver for the calling thread over a reserved ring.
    pub fn from_ring(ring: Ring) -> Result<UringDriver, UringRefused> {
        UringDriver::build(ring, Kernel::RUNNING)
    }

    fn build(ring: Ring, kernel: Kernel) -> Result<UringDriver, UringRefused> {
        let setup::EnabledRing { ring, probe, mut notes } = setup::enable(ring)?;
        let probe = Ops::new(probe, kernel);

        let registered = match kernel {
            Kernel::V5_11 => Err(io::Error::from_raw_os_error(libc::EINVAL)),
            Kernel::V5_19 | Kernel::RUNNING => BufRing::register(&ring),
        };
        let bufring = match registered {
            Ok(bufring) => Some(bufring),
            Err(error) => {
                notes.push(format!("no buffer ring ({error}): connections hold a buffer while they wait"));
                None
            }
        };

        let sends_zero_copy = probe.is_supported(opcode::SendMsgZc::CODE);
        if sends_zero_copy {
            notes.push("zero-copy sends of 16 KiB and more to network cards".to_owned());
        }

        let waker = Arc::new(EventWaker::new(0).map_err(UringRefused::Other)?);
        let disk_client = DiskClient::start(Arc::<EventWaker>::clone(&waker)).map_err(UringRefused::Other)?;
        // Limit the io-wq workers for disk I/O (Linux 5.15 and later). The 0 keeps the default limit for sockets, which
        // rarely need a worker.
        let _ = ring.submitter().register_iowq_max_workers(&mut [disk_client.workers_per_ring(), 0]);

        let caps = Caps { name: "uring", direct: true, block: BLOCK as u32, notes };
        let mut driver = UringDriver {
            common: Common::new(caps, Arc::<EventWaker>::clone(&waker)),
            queue: Queue::new(ring, kernel),
            ring_ops: Slots::new(),
            scratches: Vec::new(),
            bufring,
            files: Files::new(),
            sockets: RingSockets::new(),
            disk_client,
            waker,
            wake_count: Box::new(0),
            wake_armed: false,
            zero_copy: ZeroCopy::new(sends_zero_copy),
            splicer: Splicer::default(),
            completions: Vec::new(),
        };
        driver.arm_wake();
        Ok(driver)
    }

    /// For tests: uses zero-copy sends to every peer, until the kernel reports that it copied.
    pub fn zero_copy_everywhere(&mut self) {
        self.zero_copy.enable_everywhere();
    }

    fn arm_wake(&mut self) {
        let counter = (&raw mut *self.wake_count).cast();
        let entry = opcode::Read::new(types::Fd(self.waker.fd()), counter, 8).build().user_data(WAKE);
        // SAFETY: the counter is boxed; Drop waits for this read or leaks the box.
        unsafe { self.queue.push(entry) };
        self.wake_armed = true;
    }

    fn submit_op(&mut self, token: Token, op: Op, fd: RawFd) {
        self.submit_op_with(token, op, fd, false);
    }

    fn submit_op_with(&mut self, token: Token, op: Op, fd: RawFd, zero_copy: bool) {
        let mut ring_op = self.new_ring_op(token, op, fd);
        (ring_op.zero_copy, ring_op.flush) = (zero_copy, Flush::of(&ring_op.op, &self.files));
        self.insert_and_submit(ring_op);
    }

    fn new_ring_op(&mut self, token: Token, op: Op, fd: RawFd) -> RingOp {
        RingOp::new(token, op, fd, self.scratches.pop().unwrap_or_else(Scratch::new))
    }

    fn insert_and_submit(&mut self, ring_op: RingOp) {
        let slot = self.ring_ops.insert(ring_op);
        self.queue_sqe(slot);
    }

    fn start_connect(&mut self, token: Token, op: Op, to: SocketAddr) {
        match socket::stream(to) {
            Ok(socket) => {
                let mut ring_op = self.new_ring_op(token, op, socket.as_raw_fd());
                ring_op.socket = Some(socket);
                self.insert_and_submit(ring_op);
            }
            Err(error) => self.common.complete(token, Err(error), op),
        }
    }

    /// Queues the SQE that starts or continues the op in `slot`.
    fn queue_sqe(&mut self, slot: u32) {
        if let Some(ring_op) = self.ring_ops.get_mut(slot) {
            let entry = entry::of(ring_op.fd, ring_op.call()).user_data(u64::from(slot));
            // SAFETY: the entry points to the op's buffers and scratch memory, which leave `ring_ops` only when this
            // entry completes. Drop waits for that or leaks them.
            unsafe { self.queue.push(entry) };
        }
    }

    fn start_disk(&mut self, token: Token, op: Op) {
        let uses_ring = |file: &FileId| match route::of(&op, &self.files) {
            Route::Ring => true,
            // Without a free thread, the write goes to the ring. With several log directories it waits instead, because
            // a hung disk would occupy the kernel workers that the other disks need.
            Route::ThreadIfFree => {
                !self.disk_client.serves_several_dirs() && !self.disk_client.has_free_thread(self.files.pool_id(*file))
            }
            Route::Thread => false,
        };
        let Some(file) = fs::file_of(&op).filter(uses_ring) else {
            return self.disk_client.submit(token, op, &mut self.files);
        };

        // The block layer holds back (plugs) disk requests until the kernel has issued all SQEs of a submission, and
        // large sends are slow to issue.
        let is_eager = matches!(&op, Op::Read { buf, .. } if buf.capacity() >= EAGER_READ_BYTES_MIN);
        self.submit_op(token, op, self.files.fd(file));
        if is_eager {
            self.queue.submit();
        }
    }

    /// Cancels a socket op. Disk ops always run to completion.
    fn cancel_slot(&mut self, slot: u32) {
        let Some(ring_op) = self.ring_ops.get_mut(slot) else { return };
        if ring_op::is_cancellable(&ring_op.op) {
            ring_op.cancelled = true;
            let entry = opcode::AsyncCancel::new(u64::from(slot)).build().user_data(CANCEL);
            // SAFETY: the entry points to nothing.
            unsafe { self.queue.push(entry) };
        }
    }

    fn take_completions(&mut self) {
        let mut completions = std::mem::take(&mut self.completions);
        self.queue.drain(&mut completions);
        for (user_data, result, flags) in completions.drain(..) {
            match user_data {
                CANCEL => {}
                WAKE => {
                    self.waker.clear();
                    self.arm_wake();
                }
                slot => self.handle_completion(slot as u32, result, flags),
            }
        }
        self.completions = completions;
    }

    /// Handles a CQE of the op in `slot`.
    fn handle_completion(&mut self, slot: u32, result: i32, flags: u32) {
        // A zero-copy send is finished only when its notification has released the buffers.
        if cqueue::notif(flags) {
            if let Some(result) = self.zero_copy.on_notification(slot, result) {
                self.finish(slot, result);
            }
            return;
        }

        self.zero_copy.expect_notification(slot, flags);
        let (count, is_burst) =
            (usize::try_from(result).unwrap_or(0), self.common.ready.len() >= BURST_COMPLETIONS_MIN);
        let provided = self.bufring.as_mut().and_then(|ring| ring.take(flags, count, is_burst));

        let Some(ring_op) = self.ring_ops.get_mut(slot) else { unreachable!("a slot is kept until its completion") };
        if ring_op.splices {
            return self.continue_splice(slot, result);
        }
        match ring_op.step(result, provided) {
            Step::Finished(result) => {
                if let Some(result) = self.zero_copy.on_result(slot, result) {
                    self.finish(slot, result);
                }
            }
            Step::DirectIoRejected => {
                self.common.caps.direct = false;
                self.queue_sqe(slot);
            }
            Step::ZeroCopyRejected => {
                self.zero_copy.disable();
                self.queue_sqe(slot);
            }
            Step::Again => self.queue_sqe(slot),
            Step::NoWorker => {
                let Some(RingOp { token, op, .. }) = self.ring_ops.remove(slot) else { return };
                self.disk_client.submit(token, op, &mut self.files);
            }
        }
    }

    fn finish(&mut self, slot: u32, result: io::Result<u32>) {
        let Some(mut ring_op) = self.ring_ops.remove(slot) else { return };
        let result = self.sockets.end(&mut ring_op, result);
        let RingOp { token, op, scratch, .. } = ring_op;
        self.scratches.push(scratch);
        self.common.complete(token, result, op);
    }
}

impl KernelDriver for UringDriver {
    fn common(&self) -> &Common {
        &self.common
    }

    fn common_mut(&mut self) -> &mut Common {
        &mut self.common
    }

    fn start(&mut self, token: Token, mut op: Op) {
        match op {
            Op::Recv { conn, into: RecvInto::Any } if self.bufring.is_none() => {
                let into = RecvInto::Buf(Buf::with_capacity(RECV_BUFFER_BYTES));
                self.start(token, Op::Recv { conn, into });
            }
            _ if self.sockets.is_immediate(&op) => {
                let result = self.sockets.perform(&mut op);
                self.common.complete(token, result, op);
            }
            Op::Accept { .. } | Op::Recv { .. } | Op::UdpRecv { .. } | Op::UdpSend { .. } => {
                let fd = self.sockets.begin(&op);
                self.submit_op(token, op, fd);
            }
            Op::Connect { to, .. } => self.start_connect(token, op, to),
            Op::Send { .. } => self.start_send(token, op),
            disk => self.start_disk(token, disk),
        }
    }

    fn cancel_op(&mut self, token: Token) {
        let ours = |slot: &u32| self.ring_ops.get(*slot).is_some_and(|ring_op| ring_op.token == token);
        let slot = self.ring_ops.ids().find(ours);
        if let Some(slot) = slot {
            self.cancel_slot(slot);
        }
    }

    fn collect(&mut self) {
        self.queue.submit();
        self.take_completions();
        let Common { caps, ready, .. } = &mut self.common;
        self.disk_client.reap(&mut self.files, &mut caps.direct, ready);
    }

    fn wait(&mut self, limit: Option<Duration>) {
        self.disk_client.dispatch();
        self.queue.wait(limit);
    }

    fn expect_overwrites(&mut self, file: FileId) {
        self.files.expect_overwrites(file);
    }

    fn submit_shared_sync(&mut self, token: Token, files: &[FileId]) -> bool {
        self.disk_client.submit_shared_sync(token, files, &self.files)
    }

    fn hold(&mut self, files: &[Arc<std::fs::File>]) -> io::Result<()> {
        // A ring outlives a killed process until its last op has ended, and its registered files live as long.
        rings::hold(self.queue.ring().as_raw_fd(), files)
    }

    fn copied_bytes(&self) -> u64 {
        self.bufring.as_ref().map_or(0, BufRing::copied_bytes)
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
