//! The provided-buffer ring. A buffer belongs to no connection until data arrives, so idle connections hold none.

use crate::io::limits::{BURST_COPY_BYTES_MAX, RECV_BUFFER_BYTES, RING_BUFFERS};
use crate::mem::{BLOCK, Buf, page_bytes};
use io_uring::types::BufRingEntry;
use io_uring::{IoUring, cqueue};
use std::io;
use std::mem::size_of;
use std::sync::atomic::{AtomicU16, Ordering};

/// The id of the only buffer group that the driver registers.
pub(super) const GROUP: u16 = 0;

/// The buffers that are provided to the kernel.
pub(super) struct BufRing {
    /// The ring entries that the kernel reads. They must stay allocated while they are registered.
    entries: Entries,
    /// The buffers, indexed by buffer id.
    bufs: Vec<Buf>,
    tail: u16,
    /// The total of bytes copied out of receive buffers.
    copied: u64,
}

impl BufRing {
    /// Registers a ring with one buffer. EINVAL on kernels before 5.19.
    pub(super) fn register(ring: &IoUring) -> io::Result<BufRing> {
        let mut entries = Entries::new(page_bytes());
        let address = entries.as_mut_ptr() as u64;
        // SAFETY: the memory holds RING_BUFFERS entries, is page-aligned, and lives in the BufRing, which the driver
        // keeps (or leaks) until the ring is gone.
        unsafe { ring.submitter().register_buf_ring_with_flags(address, RING_BUFFERS, GROUP, 0)? };
        let mut this = BufRing { entries, bufs: Vec::with_capacity(RING_BUFFERS.into()), tail: 0, copied: 0 };
        this.grow();
        Ok(this)
    }

    /// Adds one buffer unless the ring is full. Buffers are added one per receive instead of up front, because with
    /// huge pages even an unused buffer is resident and has to be zeroed.
    fn grow(&mut self) {
        let id = self.bufs.len() as u16;
        if id < RING_BUFFERS {
            self.bufs.push(Buf::with_capacity(RECV_BUFFER_BYTES));
            self.provide(id);
        }
    }

    /// The total of bytes copied out of receive buffers.
    pub(super) fn copied_bytes(&self) -> u64 {
        self.copied
    }

    /// Returns buffer `id` to the kernel.
    fn provide(&mut self, id: u16) {
        let index = usize::from(self.tail & (RING_BUFFERS - 1));
        let buf = &mut self.bufs[usize::from(id)];
        let base = self.entries.as_mut_ptr();
        self.tail = self.tail.wrapping_add(1);
        // SAFETY: `index` is inside the RING_BUFFERS entries; the kernel does not read an entry before the tail passes
        // it. The tail lies in the unused bytes of the first entry, which setting address, length and id leaves alone.
        unsafe {
            let entry = &mut *base.add(index);
            entry.set_addr(buf.spare_ptr() as u64);
            entry.set_len(buf.spare_len() as u32);
            entry.set_bid(id);
            AtomicU16::from_ptr(BufRingEntry::tail(base).cast_mut()).store(self.tail, Ordering::Release);
        }
    }

    /// Takes the buffer into which the kernel received `count` bytes, and provides a new one. `None` if the completion
    /// had no buffer or no data. If `is_burst`, a small receive is copied out and its buffer reused.
    pub(super) fn take(&mut self, flags: u32, count: usize, is_burst: bool) -> Option<Buf> {
        let id = cqueue::buffer_select(flags)?;
        let buf = &mut self.bufs[usize::from(id)];
        // SAFETY: the kernel reported in this completion that it wrote `count` bytes at the buffer's spare pointer.
        unsafe { buf.advance(count) };
        let taken = match count {
            0 => None,
            1..=BURST_COPY_BYTES_MAX if is_burst => {
                self.copied += count as u64;
                let mut small = Buf::with_capacity(count);
                small.extend_from_slice(buf.as_slice());
                Some(small)
            }
            _ => Some(std::mem::replace(buf, Buf::with_capacity(RECV_BUFFER_BYTES))),
        };
        buf.clear();
        self.provide(id);
        self.grow();
        taken
    }
}

/// [`RING_BUFFERS`] zeroed entries, page-aligned as the kernel requires. A [`Buf`] is only aligned to [`BLOCK`], which
/// may be smaller than a page.
struct Entries {
    memory: Buf,
    /// Where the page starts in `memory`.
    start: usize,
}

impl Entries {
    const BYTES: usize = RING_BUFFERS as usize * size_of::<BufRingEntry>();

    fn new(page_bytes: usize) -> Entries {
        let bytes = page_bytes.saturating_sub(BLOCK) + Self::BYTES;
        let mut memory = Buf::with_capacity(bytes);
        memory.fill_zero(bytes);

        let address = memory.as_slice().as_ptr().addr();
        Entries { memory, start: address.next_multiple_of(page_bytes) - address }
    }

    fn as_mut_ptr(&mut self) -> *mut BufRingEntry {
        self.memory.as_mut_slice()[self.start..][..Self::BYTES].as_mut_ptr().cast()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_start_a_page_of_any_size() {
        for page_bytes in [4 << 10, 16 << 10, 64 << 10] {
            // Test several allocations, because one may be aligned by chance.
            for mut entries in Vec::from_iter((0..16).map(|_| Entries::new(page_bytes))) {
                assert_eq!(entries.as_mut_ptr().addr() % page_bytes, 0);
            }
        }
    }
}
