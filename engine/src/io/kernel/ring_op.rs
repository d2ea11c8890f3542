//! An op in flight in an io_uring: the request that starts or continues it, and what each completion means. Each driver
//! converts requests to SQEs itself, because they use different crates.
//!
//! The [`RingOp`] owns everything that the kernel reads or writes: the buffers in its op, and the iovecs and message
//! header in its boxed [`Scratch`]. It is dropped only after the kernel has completed its last SQE.

use super::datagrams::{self, MessageHeader};
use super::files::Files;
use super::{count, fs, socket, vectors};
use crate::io::limits::RECV_BUFFER_BYTES;
use crate::io::{Op, RecvInto, Token, flush_failed};
use crate::mem::{Buf, Slice};
use socket2::SockAddr;
use std::cell::Cell;
use std::io;
use std::os::fd::{OwnedFd, RawFd};

thread_local! {
    /// How many provided buffers this thread's ring has filled.
    static BUFFERS_FILLED: Cell<u64> = const { Cell::new(0) };
}

/// The memory that an SQE points to, besides buffers. It is boxed, so that it does not move.
pub(in crate::io) struct Scratch {
    iovecs: Vec<libc::iovec>,
    message: libc::msghdr,
    /// The destination of a connect.
    address: Option<SockAddr>,
    /// The message header of a UDP op.
    message_header: Option<Box<MessageHeader>>,
}

impl Scratch {
    pub(in crate::io) fn new() -> Box<Scratch> {
        let message = socket::message(&mut []);
        Box::new(Scratch { iovecs: Vec::new(), message, address: None, message_header: None })
    }

    fn message_header(&mut self) -> &mut MessageHeader {
        self.message_header.get_or_insert_with(MessageHeader::new)
    }
}

/// An op that the ring is performing.
pub(in crate::io) struct RingOp {
    pub(in crate::io) token: Token,
    pub(in crate::io) op: Op,
    /// The descriptor of its file or socket.
    pub(in crate::io) fd: RawFd,
    /// Bytes transferred so far.
    pub(in crate::io) transferred: usize,
    /// It has been cancelled, and is not resubmitted.
    pub(in crate::io) cancelled: bool,
    /// It is a zero-copy send.
    pub(in crate::io) zero_copy: bool,
    /// It is a send that the driver splices itself. Its SQEs only poll the socket.
    pub(in crate::io) splices: bool,
    /// It is a UDP send that uses GSO.
    pub(in crate::io) uses_gso: bool,
    /// How an [`Op::WriteSynced`] is flushed.
    pub(in crate::io) flush: Flush,
    /// The socket of a connect.
    pub(in crate::io) socket: Option<OwnedFd>,
    pub(in crate::io) scratch: Box<Scratch>,
    /// The value of [`BUFFERS_FILLED`] when this receive last failed with ENOBUFS.
    starved_at: Option<u64>,
}

/// Whether `op` is a socket op that can wait indefinitely, and so can be cancelled.
pub(in crate::io) fn is_cancellable(op: &Op) -> bool {
    matches!(
        op,
        Op::Accept { .. }
            | Op::Connect { .. }
            | Op::Recv { .. }
            | Op::Send { .. }
            | Op::UdpRecv { .. }
            | Op::UdpSend { .. }
    )
}

/// How a synchronous write is flushed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::io) enum Flush {
    /// By the write itself, with RWF_DSYNC.
    InWrite,
    /// By an fdatasync after the write, because the file system is not known to honour RWF_DSYNC.
    AfterWrite,
    /// The write has completed, and its fdatasync is in flight.
    InProgress,
}

impl Flush {
    /// Chooses how `op` is flushed.
    pub(in crate::io) fn of(op: &Op, files: &Files) -> Flush {
        match op {
            Op::WriteSynced { file, .. } if !files.supports_dsync(*file) => Flush::AfterWrite,
            _ => Flush::InWrite,
        }
    }
}

/// A request for the kernel on an op's descriptor. Its pointers are valid while the [`RingOp`] lives.
#[derive(Clone, Copy)]
pub(in crate::io) enum Call {
    Read {
        into: *mut u8,
        len: u32,
        at: u64,
    },
    WriteV {
        vectors: *const libc::iovec,
        count: u32,
        at: u64,
        /// RWF_DSYNC or nothing.
        flags: i32,
    },
    /// fdatasync.
    SyncData,
    /// An accept with SOCK_CLOEXEC, which does not request the peer's address.
    Accept,
    Connect {
        to: *const libc::sockaddr,
        len: libc::socklen_t,
    },
    /// A receive into a provided buffer.
    RecvAny,
    Recv {
        into: *mut u8,
        len: u32,
        /// MSG_WAITALL or nothing.
        flags: i32,
    },
    Send {
        message: *const libc::msghdr,
        flags: u32,
        /// Whether to use a zero-copy send.
        zero_copy: bool,
    },
    RecvMessage {
        message: *mut libc::msghdr,
    },
}

/// What a completion means for its op.
pub(in crate::io) enum Step {
    Finished(io::Result<u32>),
    /// It is incomplete: resubmit it for the remainder.
    Again,
    /// Direct I/O was rejected and has been turned off: resubmit it.
    DirectIoRejected,
    /// The zero-copy send was rejected: resubmit it as an ordinary send.
    ZeroCopyRejected,
    /// The kernel could not start an io-wq worker for a disk op, and did not perform it. Run it in the thread pool.
    NoWorker,
}

/// Caps a length for an SQE. A longer transfer takes several.
fn entry_len(bytes: usize) -> u32 {
    bytes.min(1 << 30) as u32
}

impl RingOp {
    /// Creates the state of an op that starts on `fd`.
    pub(in crate::io) fn new(token: Token, op: Op, fd: RawFd, scratch: Box<Scratch>) -> RingOp {
        RingOp {
            token,
            op,
            fd,
            transferred: 0,
            cancelled: false,
            zero_copy: false,
            splices: false,
            uses_gso: true,
            flush: Flush::InWrite,
            socket: None,
            scratch,
            starved_at: None,
        }
    }

    /// The request for the remainder of the op.
    pub(in crate::io) fn call(&mut self) -> Call {
        match &mut self.op {
            Op::Read { at, buf, .. } => {
                Call::Read { into: buf.spare_ptr(), len: entry_len(buf.spare_len()), at: *at + self.transferred as u64 }
            }
            Op::WriteV { at, bufs, .. } => write(*at, bufs, self.transferred, &mut self.scratch.iovecs, 0),
            Op::WriteSynced { .. } if self.flush == Flush::InProgress => Call::SyncData,
            Op::WriteSynced { at, bufs, .. } => {
                let flags = if self.flush == Flush::InWrite { libc::RWF_DSYNC } else { 0 };
                write(*at, bufs, self.transferred, &mut self.scratch.iovecs, flags)
            }
            Op::Accept { .. } => Call::Accept,
            Op::Connect { to, .. } => {
                let to = self.scratch.address.insert(SockAddr::from(*to));
                Call::Connect { to: to.as_ptr().cast(), len: to.len() }
            }
            Op::Recv { into, .. } => recv(into),
            Op::Send { bufs, .. } => {
                vectors::remaining(bufs, self.transferred, &mut self.scratch.iovecs);
                self.scratch.message = socket::message(&mut self.scratch.iovecs);
                let flags = (libc::MSG_WAITALL | libc::MSG_NOSIGNAL) as u32;
                Call::Send { message: &raw const self.scratch.message, flags, zero_copy: self.zero_copy }
            }
            Op::UdpRecv { buf, .. } => Call::RecvMessage { message: self.scratch.message_header().for_receive(buf) },
            Op::UdpSend { datagrams, bufs, .. } => {
                let message = self.scratch.message_header().for_send(datagrams, bufs, self.transferred, self.uses_gso);
                Call::Send { message, flags: libc::MSG_NOSIGNAL as u32, zero_copy: false }
            }
            other => unreachable!("{other:?} is not an io_uring operation"),
        }
    }

    /// Handles a completion. `result` is the CQE's, and `provided` is the buffer that the kernel chose for a receive
    /// into `Any`.
    pub(in crate::io) fn step(&mut self, result: i32, provided: Option<Buf>) -> Step {
        let step = match result {
            0.. => self.on_progress(result as usize, provided),
            _ => self.on_error(-result),
        };

        match step {
            Step::Again | Step::DirectIoRejected | Step::ZeroCopyRejected if self.cancelled => {
                Step::Finished(Err(io::ErrorKind::Interrupted.into()))
            }
            step => step,
        }
    }

    fn on_error(&mut self, code: i32) -> Step {
        // The driver never cancels a disk op, so ECANCELED means that the kernel could not start a worker. A thread can
        // repeat a write from its start, but not a read that has advanced its buffer.
        if code == libc::ECANCELED && !is_cancellable(&self.op) {
            let has_started = self.transferred > 0 && matches!(self.op, Op::Read { .. });
            return if has_started {
                Step::Finished(Err(io::Error::from_raw_os_error(libc::EAGAIN)))
            } else {
                Step::NoWorker
            };
        }

        if self.flush == Flush::InProgress {
            return Step::Finished(Err(flush_failed(io::Error::from_raw_os_error(code))));
        }

        // Called last in a guard below: it turns O_DIRECT off, and returns whether it was on.
        let try_disable_direct = || fs::disable_direct(self.fd).unwrap_or(false);
        match (code, &self.op) {
            (libc::EINTR | libc::EAGAIN, _) => Step::Again,
            (libc::ENOBUFS, &Op::Recv { conn, into: RecvInto::Any }) => {
                // The provided buffers have run out. Earlier completions normally replenish them, so retry. If none was
                // filled since the last ENOBUFS, blocked io-wq workers hold them all, and this receive gets a buffer of
                // its own. A peer can force receives into workers by sending TCP urgent data, which causes spurious
                // wake-ups.
                if self.starved_at.replace(BUFFERS_FILLED.get()) == Some(BUFFERS_FILLED.get()) {
                    self.op = Op::Recv { conn, into: RecvInto::Buf(Buf::with_capacity(RECV_BUFFER_BYTES)) };
                }
                Step::Again
            }
            // That client disconnected while in the backlog; try the next.
            (libc::ECONNABORTED, Op::Accept { .. }) => Step::Again,
            // A cancellation by descriptor was meant for another op.
            (libc::ECANCELED, op) if is_cancellable(op) && !self.cancelled => Step::Again,
            (libc::ECANCELED, _) => Step::Finished(Err(io::ErrorKind::Interrupted.into())),
            // An earlier attempt was interrupted, and the socket connected anyway.
            (libc::EISCONN, Op::Connect { .. }) => Step::Finished(Ok(0)),
            (code, Op::UdpSend { .. }) if self.uses_gso && datagrams::is_gso_error(code) => {
                self.uses_gso = false;
                Step::Again
            }
            // An unknown flag, an unsupported socket, or pages beyond the locked-memory limit.
            (libc::EINVAL | libc::EOPNOTSUPP | libc::ENOMEM | libc::ENOBUFS, Op::Send { .. }) if self.zero_copy => {
                self.zero_copy = false;
                Step::ZeroCopyRejected
            }
            // A direct read cannot continue at an unaligned position, so the previous short read was the end of the
            // file.
            (libc::EINVAL, Op::Read { .. }) if self.transferred > 0 => Step::Finished(Ok(count(self.transferred))),
            // The device's block size is larger than `BLOCK`, or the file system rejects direct I/O only on use.
            (libc::EINVAL, Op::Read { .. } | Op::WriteV { .. } | Op::WriteSynced { .. }) if try_disable_direct() => {
                // With a buffered RWF_DSYNC write, a write error could not be distinguished from a flush error.
                if self.flush == Flush::InWrite && matches!(self.op, Op::WriteSynced { .. }) {
                    self.flush = Flush::AfterWrite;
                }
                Step::DirectIoRejected
            }
            _ => Step::Finished(Err(io::Error::from_raw_os_error(code))),
        }
    }

    fn on_progress(&mut self, bytes: usize, provided: Option<Buf>) -> Step {
        self.transferred += bytes;
        let complete = match &mut self.op {
            Op::Read { buf, .. } => {
                // SAFETY: the kernel wrote `bytes` bytes at the spare pointer that `call` gave it.
                unsafe { buf.advance(bytes) };
                bytes == 0 || buf.spare_len() == 0
            }
            Op::WriteV { bufs, .. } | Op::WriteSynced { bufs, .. }
                if bytes == 0 && vectors::total(bufs) > self.transferred =>
            {
                return Step::Finished(Err(io::ErrorKind::WriteZero.into()));
            }
            Op::WriteV { bufs, .. }
            | Op::WriteSynced { bufs, .. }
            | Op::Send { bufs, .. }
            | Op::UdpSend { bufs, .. } => self.transferred == vectors::total(bufs),
            Op::UdpRecv { buf, datagrams, .. } => {
                // SAFETY: the kernel wrote `bytes` bytes at the spare pointer that `call` gave it.
                unsafe { buf.advance(bytes) };
                *datagrams = self.scratch.message_header().parse_received(bytes).map(Box::new);
                true
            }
            Op::Recv { into, .. } => received(into, bytes, provided),
            _ => true,
        };

        if complete && self.flush == Flush::AfterWrite {
            self.flush = Flush::InProgress;
            return Step::Again;
        }
        if complete { Step::Finished(Ok(count(self.transferred))) } else { Step::Again }
    }
}

fn write(at: u64, bufs: &[Slice], transferred: usize, iovecs: &mut Vec<libc::iovec>, flags: i32) -> Call {
    vectors::remaining(bufs, transferred, iovecs);
    Call::WriteV { vectors: iovecs.as_ptr(), count: iovecs.len() as u32, at: at + transferred as u64, flags }
}

fn recv(into: &mut RecvInto) -> Call {
    match into {
        RecvInto::Any => Call::RecvAny,
        RecvInto::Buf(buf) => Call::Recv { into: buf.spare_ptr(), len: entry_len(buf.spare_len()), flags: 0 },
        RecvInto::Fill(buf) => {
            Call::Recv { into: buf.spare_ptr(), len: entry_len(buf.spare_len()), flags: libc::MSG_WAITALL }
        }
    }
}

/// Records `bytes` received bytes. Returns whether the receive is complete.
fn received(into: &mut RecvInto, bytes: usize, provided: Option<Buf>) -> bool {
    match into {
        RecvInto::Any => {
            if let Some(buf) = provided {
                BUFFERS_FILLED.set(BUFFERS_FILLED.get() + 1);
                *into = RecvInto::Buf(buf);
            }
            true
        }
        RecvInto::Buf(buf) => {
            // SAFETY: the kernel wrote `bytes` bytes at the spare pointer that `recv` gave it.
            unsafe { buf.advance(bytes) };
            true
        }
        RecvInto::Fill(buf) => {
            // SAFETY: as above.
            unsafe { buf.advance(bytes) };
            bytes == 0 || buf.spare_len() == 0
        }
    }
}
