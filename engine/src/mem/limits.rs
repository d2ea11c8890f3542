//! The limits of the buffer pool, and how they relate.

/// Alignment of every buffer and the unit of direct I/O, in bytes: a multiple of any device's sector. A page may be larger.
pub const BLOCK: usize = 4096;

/// Smallest size class, in bytes.
pub(super) const CLASS_MIN: usize = BLOCK;

/// The largest size class, in bytes. Larger buffers get their own mapping, which is unmapped on drop.
pub(super) const CLASS_MAX: usize = 4 << 20;

/// How many size classes there are: powers of two from [`CLASS_MIN`] to [`CLASS_MAX`].
pub(super) const CLASSES: usize = (CLASS_MAX / CLASS_MIN).trailing_zeros() as usize + 1;

/// Most idle memory that one thread keeps, in bytes.
pub(super) const POOL_BYTES_MAX: usize = 16 << 20;

/// Allocations of at least this many bytes are aligned to a huge page, and use transparent huge pages.
pub(super) const HUGE_PAGE: usize = 2 << 20;

/// How many times a buffer of small pages is copied into sockets before its pages are given to the kernel.
pub(super) const SENDS_BEFORE_HANDOVER: usize = 3;

/// A buffer of huge pages is given to the kernel once `1 / HUGE_HANDOVER_DIVISOR` of its size is sent.
pub(super) const HUGE_HANDOVER_DIVISOR: usize = 8;

const _: () = assert!(CLASS_MIN << (CLASSES - 1) == CLASS_MAX, "the classes must end exactly at CLASS_MAX");
const _: () = assert!(CLASS_MAX <= POOL_BYTES_MAX, "a freed buffer of the largest class must fit an empty pool");
const _: () = assert!(HUGE_PAGE.is_power_of_two() && HUGE_PAGE.is_multiple_of(BLOCK), "alignments must nest");
