//! The only interface between a shard and the operating system. Every effect is an [`Op`], which is submitted to a
//! [`Driver`] and returns in an [`OpCompletion`]. The op owns its buffers, so the kernel uses them only until it
//! returns. Nothing else on a shard makes system calls.
//!
//! A driver reports its limitations in [`Caps`]. The engine decides by capability, never by driver name.

#[cfg(feature = "glommio")]
pub mod glommio;
pub(crate) mod host;
pub(crate) mod kernel;
mod limits;
#[cfg(feature = "embedded")]
pub(crate) mod overlay;
pub mod posix;
#[cfg(feature = "sim")]
pub mod sim;
#[cfg(feature = "tokio-uring")]
pub mod tokio_uring;
pub mod uring;

#[doc(hidden)]
pub use crate::compat::in_io::*;
pub use host::is_fuse;
pub use kernel::shared_datagrams::{SharedDatagrams, SteeringByte};

use crate::mem::{Buf, Slice};
use crate::time::{Mono, Wall};
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::fd::OwnedFd;
use std::path::PathBuf;

/// Identifies an op until it completes. The top byte is its [`Owner`], and the rest is the owner's payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Token(pub u64);

/// The component that submitted an op, and gets its completion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Owner {
    /// An [`OpFuture`](crate::shard::OpFuture) of a task.
    Task = 1,
    /// The log set (`LogSet`), for its writes and flushes.
    Log = 2,
    /// A transport.
    Net = 3,
    /// The node's event loop.
    Node = 4,
}

impl Token {
    /// Bits that the owner may use.
    pub const PAYLOAD_BITS: u32 = 56;

    /// A token of `owner`. `payload` must fit [`Token::PAYLOAD_BITS`].
    pub fn new(owner: Owner, payload: u64) -> Token {
        assert!(payload >> Token::PAYLOAD_BITS == 0, "token payload {payload:#x} is wider than 56 bits");
        Token((owner as u64) << Token::PAYLOAD_BITS | payload)
    }

    /// The component that gets this op's completion.
    pub fn owner(self) -> Owner {
        match self.0 >> Token::PAYLOAD_BITS {
            1 => Owner::Task,
            2 => Owner::Log,
            3 => Owner::Net,
            4 => Owner::Node,
            other => unreachable!("tokens are made by Token::new only, got owner {other}"),
        }
    }

    /// The payload that the owner stored.
    pub fn payload(self) -> u64 {
        self.0 & ((1 << Token::PAYLOAD_BITS) - 1)
    }
}

/// An open file of one driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FileId(pub u32);

/// A listening socket of one driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ListenerId(pub u32);

/// A connected socket of one driver. Ids are reused after [`Op::CloseConn`] completed, never before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ConnId(pub u32);

/// A datagram socket of one driver. Ids are reused after [`Op::UdpClose`] completed, never before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct UdpId(pub u32);

/// The explicit congestion notification codepoint: the two low bits of the traffic class (RFC 3168).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub enum Ecn {
    /// Not-ECT: the sender does not support ECN.
    #[default]
    NotCapable = 0,
    /// ECT(1): the sender supports ECN.
    Ect1 = 1,
    /// ECT(0): the sender supports ECN.
    Ect0 = 2,
    /// CE: a router has experienced congestion.
    Congested = 3,
}

/// Describes the datagrams of one op. They share both addresses, and are contiguous in its buffers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Datagrams {
    /// The remote address.
    pub peer: SocketAddr,
    /// The local address: the destination of a receive, or the source of a send. For `None`, the kernel chooses.
    pub local: Option<IpAddr>,
    /// The ECN codepoint of all of them.
    pub ecn: Ecn,
    /// The segment size: the length of each datagram. The last may be shorter.
    pub each: usize,
}

/// The minimum buffer size for a UDP receive, in bytes. GRO coalesces at most this much.
pub const DATAGRAM_ROOM: usize = 64 << 10;

/// The maximum number of buffers in one [`Op::UdpSend`].
pub const DATAGRAM_PIECES_MAX: usize = limits::IOVECS_MAX;

/// Identifies a shard of this process: a thread that runs on one core.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ShardId(pub u16);

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// An existing file, for buffered reads.
    Read,
    /// An existing file, for direct reads in whole blocks.
    ReadDirect,
    /// An existing or new file, for buffered writes.
    Write,
    /// An existing or new file, for direct writes in whole blocks. If the file system lacks direct I/O, the file uses
    /// buffered I/O and [`Caps::direct`] is cleared.
    WriteDirect,
    /// A file that must not exist yet, otherwise as [`OpenMode::WriteDirect`].
    CreateDirect,
}

/// One entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    /// The file name, without the directory.
    pub name: String,
    /// Whether it is a directory, or a symbolic link to one.
    pub is_dir: bool,
    /// Whether it is a symbolic link. The other fields then describe its target; a dangling link counts as an empty
    /// file.
    pub is_link: bool,
    /// Size in bytes for a file.
    pub len: u64,
}

/// Where received bytes go.
#[derive(Debug)]
pub enum RecvInto {
    /// The driver picks a pooled buffer only when data arrives, so that idle connections hold no memory. On completion
    /// this is [`RecvInto::Buf`] with the data.
    Any,
    /// Into the spare capacity of this buffer. Completes when that is full or the peer has closed. The result counts
    /// only the new bytes.
    Fill(Buf),
    /// As `Fill`, but completes as soon as any data arrives.
    Buf(Buf),
}

/// One I/O operation.
#[expect(missing_docs, reason = "the sentence at each variant explains its fields")]
#[derive(Debug)]
pub enum Op {
    /// Opens `path`; the result is the [`FileId`], `len` is filled with the file's size in bytes.
    Open { path: PathBuf, mode: OpenMode, len: u64 },
    /// Closes a file. It reports no error; use [`Op::SyncData`] for durability.
    Close { file: FileId },
    /// Fills the spare capacity of `buf` from position `at`. The result is the byte count, which is short only at the
    /// end of the file. For a file opened for direct I/O, `at` and the capacity must be multiples of the block size. If
    /// the device needs larger blocks, the read falls back to buffered I/O.
    Read { file: FileId, at: u64, buf: Buf },
    /// Opens, reads and closes a small file in one op, because start-up reads thousands. A file above `max` bytes fails
    /// with `FileTooLarge`.
    ReadSmall { path: PathBuf, max: u64, bytes: Vec<u8> },
    /// Writes all `bufs`, in order, from byte `at`. For direct I/O, the address and the length of every slice must be
    /// multiples of the block size. The result is the full byte count: a driver finishes short writes itself or fails.
    WriteV { file: FileId, at: u64, bufs: Vec<Slice> },
    /// As [`Op::WriteV`], but completes only once these bytes are durable. It does not make other writes to the file
    /// durable.
    WriteSynced { file: FileId, at: u64, bufs: Vec<Slice> },
    /// fdatasync: makes all writes to `file` that completed before this op was submitted durable. Like every failed
    /// flush, it fails with [`FlushFailed`].
    SyncData { file: FileId },
    /// fallocate: reserves `at..at + len`, extending the file with zeros if needed. EOPNOTSUPP if the file system lacks
    /// it.
    Allocate { file: FileId, at: u64, len: u64 },
    /// Truncates or extends the file to `len` bytes.
    SetLen { file: FileId, len: u64 },
    /// Renames within one file system, replacing `to`.
    Rename { from: PathBuf, to: PathBuf },
    /// Renames a file, or fails with `AlreadyExists` if `to` exists. The result is 1 if the file may have another hard
    /// link or be open elsewhere, and 0 otherwise.
    RenameNew { from: PathBuf, to: PathBuf },
    /// Removes a file. The blocks of a large file may be freed gradually, unless the disk is nearly full.
    Unlink { path: PathBuf },
    /// Creates a directory, unless it exists. Its parent must exist.
    MakeDir { path: PathBuf },
    /// Removes an empty directory. For a symbolic link to a directory, it removes only the link.
    RemoveDir { path: PathBuf },
    /// Makes creations, renames and removals in a directory durable.
    SyncDir { path: PathBuf },
    /// Lists a directory into `entries`, sorted by name.
    List { path: PathBuf, entries: Vec<DirEntry> },
    /// Fills in the available (`free`) and `total` bytes of the file system that holds `path`.
    FreeSpace { path: PathBuf, free: u64, total: u64 },
    /// Accepts one connection; the result is the [`ConnId`]. `peer` and `local` are filled with its addresses.
    Accept { listener: ListenerId, peer: Option<SocketAddr>, local: Option<SocketAddr> },
    /// Connects to `to`; the result is the [`ConnId`], and `local` is filled with the local address. It fails with the
    /// system's error, such as ECONNREFUSED or EHOSTUNREACH, or with ETIMEDOUT at `until`.
    Connect { to: SocketAddr, until: Mono, local: Option<SocketAddr> },
    /// Receives bytes; the result is their count, or 0 at EOF. A connection has one receive at a time.
    /// [`RecvInto::Any`] may still be `Any` if no byte arrived.
    Recv { conn: ConnId, into: RecvInto },
    /// Sends all `bufs` in order, and completes once the kernel has accepted everything; the result is the full byte
    /// count. A connection has one send at a time.
    Send { conn: ConnId, bufs: Vec<Slice> },
    /// Shuts down both directions: pending receives complete with 0, and pending sends fail.
    Shutdown { conn: ConnId },
    /// Closes the socket. No other op may be pending on it.
    CloseConn { conn: ConnId },
    /// Binds a UDP socket, and updates `address` with the assigned port; the result is the [`UdpId`]. Several shards
    /// can bind the same address, and then share its traffic.
    UdpBind { address: SocketAddr },
    /// Receives datagrams of one peer into the spare capacity of `buf`, which is at least [`DATAGRAM_ROOM`]. The result
    /// is the byte count, and `datagrams` describes them. A socket may have several pending receives.
    UdpRecv { socket: UdpId, buf: Buf, datagrams: Option<Box<Datagrams>> },
    /// Sends `bufs`, at most [`DATAGRAM_PIECES_MAX`], split into datagrams; the result is the byte count. A datagram
    /// that exceeds the MTU fails with EMSGSIZE, and the later ones are not sent.
    UdpSend { socket: UdpId, datagrams: Box<Datagrams>, bufs: Vec<Slice> },
    /// Closes a UDP socket. No other op may be pending on it.
    UdpClose { socket: UdpId },
    /// Completes at `at` or soon after.
    Timer { at: Mono },
    /// Wakes another shard from [`Driver::park`].
    Wake(ShardId),
    /// Cancels the op with this token, which then completes with [`io::ErrorKind::Interrupted`] or its normal result.
    /// An interrupted receive keeps the bytes that it had received. The cancellation itself always completes with 0.
    Cancel(Token),
}

/// The completion of an op, which returns the op and its buffers.
#[derive(Debug)]
pub struct OpCompletion {
    /// As given to [`Driver::submit`].
    pub token: Token,
    /// The result that the [`Op`] documents, or the kernel's error.
    pub result: io::Result<u32>,
    /// The op, with its buffers and its output fields filled in.
    pub op: Op,
}

/// A failed flush (fsync or fdatasync). It has its own type because the errno is irrelevant: even after ENOSPC, the
/// data that the flush covered may be lost, and a later flush would not report that.
#[derive(Debug, thiserror::Error)]
#[error("flush failed: {0}")]
pub struct FlushFailed(#[source] io::Error);

/// Wraps the `error` of a failed flush.
pub(crate) fn flush_failed(error: io::Error) -> io::Error {
    io::Error::other(FlushFailed(error))
}

/// Whether `error` is a [`FlushFailed`].
pub(crate) fn is_flush_failure(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<FlushFailed>())
}

/// A connected socket in transit between shards: released by one driver, to be adopted by another of the same kind.
#[derive(Debug)]
pub struct DetachedConn(pub(in crate::io) DetachedSocket);

/// The socket inside a [`DetachedConn`].
#[derive(Debug)]
pub(in crate::io) enum DetachedSocket {
    /// A real socket, which closes when dropped.
    Kernel(OwnedFd),
    /// A simulated socket.
    #[cfg_attr(not(feature = "sim"), expect(dead_code))]
    Sim(ConnId),
}

/// A driver's capabilities, probed at start-up.
#[derive(Clone, Debug, Default)]
pub struct Caps {
    /// The driver's display name, such as `uring`.
    pub name: &'static str,
    /// O_DIRECT works in the log directories.
    pub direct: bool,
    /// The block size for direct writes, in bytes. It is a power of two up to 4096.
    pub block: u32,
    /// Descriptions of the driver's features and fallbacks, for the start-up banner.
    pub notes: Vec<String>,
}

/// Wakes a parked driver from another thread.
pub trait Waker: Send + Sync {
    /// Makes the driver's current or next park return soon. Cheap when repeated.
    fn wake(&self);
}

/// Performs the I/O of one shard. A driver belongs to one thread.
pub trait Driver {
    /// Starts `op`. Never blocks and never fails: errors come back in the [`OpCompletion`].
    fn submit(&mut self, token: Token, op: Op);
    /// Submits pending ops to the kernel, moves all completions to `out`, and returns their number. Does not block.
    fn reap(&mut self, out: &mut Vec<OpCompletion>) -> usize;
    /// Waits until something completes, a waker fires, or `until` passes (`None`: no limit).
    fn park(&mut self, until: Option<Mono>);
    /// Has no effect, and is never called.
    fn defer_wakeups(&mut self, until: Option<Mono>) {
        let _ = until;
    }
    /// A hint that all further synchronous writes to `file` overwrite blocks that were written before.
    fn expect_overwrites(&mut self, file: FileId) {
        let _ = file;
    }
    /// Starts one flush that has the effect of [`Op::SyncData`] on each of `files`, and completes as that op for the first.
    /// They may be closed meanwhile. Returns false, and starts nothing, if they cannot share a flush.
    ///
    /// After [`FlushFailed`], any of them may have lost data. After any other error, each needs a flush of its own.
    fn submit_shared_sync(&mut self, token: Token, files: &[FileId]) -> bool {
        let _ = (token, files);
        false
    }
    /// Monotonic time.
    fn now(&self) -> Mono;
    /// Wall-clock time.
    fn wall(&self) -> Wall;
    /// A random number: seeded in the simulator, from the kernel otherwise.
    fn random(&mut self) -> u64;
    /// The driver's capabilities.
    fn caps(&self) -> &Caps;
    /// A waker for this driver, to be given to the other shards.
    fn waker(&self) -> std::sync::Arc<dyn Waker>;
    /// Sets the wakers of all shards, indexed by [`ShardId`], which [`Op::Wake`] uses. It is called once at startup.
    fn set_peers(&mut self, peers: Vec<std::sync::Arc<dyn Waker>>);
    /// Keeps `files` open while the kernel may still perform this driver's ops, even after the process is killed. A
    /// lock on one of them is therefore released only after the last write, so the next process can wait for it. It is
    /// called once at startup, on the driver's thread. A driver whose ops end with the process does nothing.
    fn hold(&mut self, files: &[std::sync::Arc<std::fs::File>]) -> io::Result<()> {
        let _ = files;
        Ok(())
    }
    /// Connection migration: whether a connection can move to another driver of this kind.
    fn hands_over(&self) -> bool {
        false
    }
    /// Detaches a connection without pending ops, and frees its id. A driver that does not support migration keeps it,
    /// and returns `None`.
    fn release_conn(&mut self, conn: ConnId) -> Option<DetachedConn> {
        let _ = conn;
        None
    }
    /// Takes over a connection that another driver of this kind released.
    fn adopt_conn(&mut self, socket: DetachedConn) -> io::Result<ConnId> {
        drop(socket);
        Err(io::ErrorKind::Unsupported.into())
    }
    /// The bytes that the driver has copied between ops' buffers and its own.
    fn copied_bytes(&self) -> u64 {
        0
    }
    /// Takes over a listening socket that was bound at boot.
    fn adopt_listener(&mut self, listener: std::net::TcpListener) -> io::Result<ListenerId>;
    /// Takes over a datagram socket of [`SharedDatagrams`].
    fn adopt_datagrams(&mut self, socket: UdpSocket) -> io::Result<UdpId> {
        drop(socket);
        Err(io::ErrorKind::Unsupported.into())
    }
}
