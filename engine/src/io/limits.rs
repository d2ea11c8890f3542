//! The limits of the drivers.

/// The buffer size of a receive into [`RecvInto::Any`](super::RecvInto::Any), in bytes. A small request wastes most of
/// it, so callers release the buffer soon or copy what they keep. Untouched pages use no physical memory.
pub(super) const RECV_BUFFER_BYTES: usize = 64 << 10;

/// The number of provided buffers per ring. The kernel requires a power of two.
pub(super) const RING_BUFFERS: u16 = 64;

/// The most iovecs in one call: the kernel's UIO_MAXIOV.
pub(super) const IOVECS_MAX: usize = 1024;

/// The maximum number of datagrams in one GSO send: the kernel's UDP_MAX_SEGMENTS.
pub(super) const GSO_SEGMENTS_MAX: usize = 64;

/// The maximum total size of one GSO send, in bytes, which is the maximum UDP payload.
pub(super) const GSO_BYTES_MAX: usize = 65_507;

/// The send and receive buffer size that a UDP socket requests, in bytes. It is meant to absorb a burst on a WAN link.
/// The kernel may grant less (`net.core.rmem_max`).
pub(super) const UDP_SOCKET_BYTES: usize = 4 << 20;

/// The range of submission queue sizes. The largest is tried first and halved on ENOMEM, because rings count against
/// the locked-memory limit (`RLIMIT_MEMLOCK`) since Linux 6.14.
pub(super) const RING_ENTRIES: std::ops::RangeInclusive<u32> = 64..=1024;

/// How long a closed ring may still count against the locked-memory limit, in milliseconds.
pub(super) const RING_TEARDOWN_MS: u64 = 200;

/// How long a dropped io_uring driver waits for the kernel to release its buffers before it leaks them, in
/// milliseconds.
pub(super) const DROP_TIMEOUT_MS: u64 = 1000;

/// The TCP_USER_TIMEOUT of a zero-copy connection after its shutdown, in milliseconds. The kernel holds the send
/// buffers until they are acknowledged or this expires.
pub(super) const ZERO_COPY_LINGER_MS: u32 = 1000;

/// The smallest slice that is spliced into a socket, in bytes. It takes a few more system calls than a copy.
pub(super) const SPLICE_BYTES_MIN: usize = 256 << 10;

/// Slices are copied while a socket's send queue has more than this many bytes. A spliced slice keeps up to two huge
/// pages alive, on no budget, so this bounds what a peer that stops reading can pin.
pub(super) const SPLICE_QUEUE_BYTES_MAX: usize = 2 << 20;

/// The size of a driver's pipe, in bytes: the most that an unprivileged process gets by default.
pub(super) const PIPE_BYTES: i32 = 1 << 20;

/// After this many completions in one reap, small receives are copied out of their buffers. Otherwise a burst from many
/// connections would pin a large buffer for each.
pub(super) const BURST_COMPLETIONS_MIN: usize = 16;

/// The largest receive that is copied after [`BURST_COMPLETIONS_MIN`] completions, in bytes.
pub(super) const BURST_COPY_BYTES_MAX: usize = 4 << 10;

/// The most events per `epoll_wait`.
pub(super) const EVENTS_MAX: usize = 256;

const _: () = assert!(RING_BUFFERS.is_power_of_two(), "the kernel masks the ring index");
const _: () = assert!(RECV_BUFFER_BYTES.is_power_of_two(), "a size class of its own wastes no memory");
