//! Memory of a shard: block-aligned buffers that are written by one owner and then shared without copying.
//!
//! * [`Buf`] is unique and writable, taken from a per-thread pool of size classes.
//! * [`Slice`] is a shared, immutable range of a buffer; cloning it is a reference count.
//! * [`Gauge`] counts the memory of the buffers made with it for as long as it lives.
//! * [`Tail`] is an append-only chunk: what was published is frozen and shared as slices while the rest is still being
//!   written by its one owner. A [`Lease`] lends the next bytes of it to a receive.
//!
//! Recycled memory is not zeroed. No type here exposes a byte that was not written through it: every safe accessor ends
//! at `len`, and [`Buf::fill_zero`] pads.
//!
//! A buffer dropped on another thread joins *that* thread's pool. Returning it to its origin would keep the pools
//! balanced, but is not worth the atomics: every path that moves memory between cores (a produce to the partition's
//! shard, a fetch response back) also copies or returns it, and the pool's size limit bounds any imbalance.

mod buf;
mod gauge;
mod handover;
mod limits;
#[cfg(test)]
mod oracle;
mod poison;
mod pool;
mod region;
mod slice;
mod tail;
mod track;

pub use buf::Buf;
pub use gauge::Gauge;
pub use limits::BLOCK;
pub use pool::{pooled_bytes, release_idle, trim};
pub use slice::Slice;
pub use tail::{Lease, Tail};
#[cfg(loom)]
pub use track::scribble;

/// `bytes` rounded up to whole blocks.
pub const fn round_up_to_block(bytes: usize) -> usize {
    bytes.next_multiple_of(BLOCK)
}
pub(crate) use region::{page_bytes, prefault, size_for as allocated_bytes};
