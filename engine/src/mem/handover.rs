//! Decides when a buffer's pages are given to the kernel for a send without a copy, and replaces them afterwards.
//!
//! The kernel may read such pages at any later time, so they are unmapped when the buffer is freed, and its next user
//! faults in new ones. That costs a fraction of a copy with huge pages, and about three copies without. A buffer is
//! therefore copied until its sends have cost about as much.

use super::limits::{BLOCK, HUGE_HANDOVER_DIVISOR, HUGE_PAGE, SENDS_BEFORE_HANDOVER};
use super::region::page_bytes;
use std::ptr::NonNull;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

static HAS_HUGE_PAGES: LazyLock<bool> = LazyLock::new(|| {
    let mode = std::fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled");
    // SAFETY: a call without pointers.
    mode.is_ok_and(|mode| !mode.contains("[never]"))
        && unsafe { libc::prctl(libc::PR_GET_THP_DISABLE, 0, 0, 0, 0) } != 1
});

/// The state of one allocation. Relaxed ordering suffices: the `Arc` that shares the allocation orders every access
/// before its drop.
#[derive(Default)]
pub(super) struct Handover {
    /// In blocks, to keep a buffer small. If it wraps, a few more sends are copied.
    sent_blocks: AtomicU32,
    is_given: AtomicBool,
}

impl Handover {
    pub(super) fn count_send(&self, bytes: usize) {
        self.sent_blocks.fetch_add((bytes / BLOCK) as u32, Ordering::Relaxed);
    }

    /// Gives up the `size` bytes at `ptr`, if that is worthwhile for a send of `send_bytes`. Returns whether they are
    /// given up.
    pub(super) fn give(&self, ptr: NonNull<u8>, size: usize, send_bytes: usize) -> bool {
        let sent_bytes = self.sent_blocks.load(Ordering::Relaxed) as usize * BLOCK;
        let is_worthwhile = match size >= HUGE_PAGE && *HAS_HUGE_PAGES {
            true => sent_bytes + send_bytes >= size / HUGE_HANDOVER_DIVISOR,
            false => sent_bytes >= size * SENDS_BEFORE_HANDOVER,
        };
        // A page that is larger than a block may also belong to a neighbour, which would go on writing to it.
        if is_worthwhile && (ptr.as_ptr().addr() | size).is_multiple_of(page_bytes()) {
            self.is_given.store(true, Ordering::Relaxed);
        }
        self.is_given.load(Ordering::Relaxed)
    }

    /// Detaches the pages that were given up from their addresses. Returns false if that failed, as it does for locked
    /// memory. The allocation must then be neither reused nor returned to the allocator.
    ///
    /// # Safety
    /// `ptr` and `size` are those of [`Handover::give`], and the caller is the allocation's last user.
    pub(super) unsafe fn reclaim(&mut self, ptr: NonNull<u8>, size: usize) -> bool {
        // SAFETY: the range is whole pages of private memory, whose content nothing in this process needs any more.
        !*self.is_given.get_mut() || unsafe { libc::madvise(ptr.as_ptr().cast(), size, libc::MADV_DONTNEED) } == 0
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Buf, Slice, trim};
    use super::*;

    #[test]
    #[cfg_attr(miri, ignore = "miri has no madvise")]
    fn small_pages_are_given_up_after_a_few_sends_and_then_replaced() {
        const SIZE: usize = 1 << 20;
        trim();
        let slice = Slice::copy_of(&vec![7; SIZE]);
        for _ in 0..SENDS_BEFORE_HANDOVER {
            assert!(!slice.give_pages_to_kernel());
            slice.count_send();
        }
        let address = slice.as_ptr();
        assert_eq!(slice.give_pages_to_kernel(), address.addr().is_multiple_of(page_bytes()));

        // The next buffer has the same address, and starts its own count.
        drop(slice);
        let next = Buf::with_capacity(SIZE).freeze();
        assert_eq!((next.as_ptr(), next.give_pages_to_kernel()), (address, false));
    }

    #[test]
    fn the_memory_of_a_vector_is_never_given_up() {
        let slice = Slice::from(vec![7; 8192]);
        (0..10).for_each(|_| slice.count_send());
        assert!(!slice.give_pages_to_kernel());
    }
}
