//! One aligned allocation, from the pool, the allocator or `mmap`. Its users track which bytes are initialised.

use super::gauge::Counted;
use super::handover::Handover;
use super::limits::{BLOCK, CLASS_MAX, CLASS_MIN, HUGE_PAGE};
use super::{poison, pool, track};
use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::ptr::NonNull;
use std::sync::OnceLock;

/// Block-aligned memory that goes back to the pool of the thread that drops it.
pub(super) struct Region {
    ptr: NonNull<u8>,
    /// The allocated size in bytes: a size class, or whole blocks above [`CLASS_MAX`].
    size: usize,
    /// Its entry on a gauge, if any.
    counted: OnceLock<Counted>,
    handover: Handover,
}

// SAFETY: a Region is the only owner of its memory, and neither the allocator nor munmap cares which thread frees it.
unsafe impl Send for Region {}
// SAFETY: &Region gives out only the address and the size; who reads or writes there proves it at the access.
unsafe impl Sync for Region {}

impl Region {
    /// Memory of at least `bytes` bytes, with arbitrary content.
    pub(super) fn new(bytes: usize) -> Region {
        let size = size_for(bytes);
        let ptr = pool::take(size).unwrap_or_else(|| allocate(size));
        poison::allow(ptr.as_ptr(), bytes);
        // SAFETY: the memory is at least as large as asked.
        poison::forbid(unsafe { ptr.as_ptr().add(bytes) }, size - bytes);
        Region { ptr, size, counted: OnceLock::new(), handover: Handover::default() }
    }

    /// Counts this memory on `gauge` while it lives, unless it is counted already.
    pub(super) fn count_on(&self, gauge: &super::Gauge) {
        self.counted.get_or_init(|| gauge.count(self.size));
    }

    pub(super) fn ptr(&self) -> NonNull<u8> {
        self.ptr
    }

    pub(super) fn size(&self) -> usize {
        self.size
    }

    pub(super) fn count_send(&self, bytes: usize) {
        self.handover.count_send(bytes);
    }

    pub(super) fn give_pages_to_kernel(&self, send_bytes: usize) -> bool {
        self.handover.give(self.ptr, self.size, send_bytes)
    }
}

impl Drop for Region {
    fn drop(&mut self) {
        // SAFETY: a region that is dropped has no other user.
        let is_reusable = unsafe { self.handover.reclaim(self.ptr, self.size) };
        // Unmapping detaches pages too. Memory of the allocator that cannot be detached is leaked.
        let must_release = if is_reusable { !pool::give(self.ptr, self.size) } else { is_mapped(self.size) };
        if must_release {
            // SAFETY: `ptr` came from `allocate(size)` and the pool did not take it, so this is its only owner.
            unsafe { release(self.ptr, self.size) };
        }
    }
}

/// Maps the pages of the next buffer of `bytes` that this thread will take from its pool.
pub(crate) fn prefault(bytes: usize) {
    // A larger buffer is not pooled, so it would be unmapped again at once.
    let bytes = bytes.min(CLASS_MAX);
    let region = Region::new(bytes);
    for at in (0..bytes).step_by(BLOCK) {
        // SAFETY: the byte is inside the region, which nothing else refers to.
        unsafe { region.ptr.add(at).write_volatile(0) };
    }
}

/// The memory that a buffer of `bytes` takes.
pub(crate) fn size_for(bytes: usize) -> usize {
    if bytes <= CLASS_MAX { bytes.max(CLASS_MIN).next_power_of_two() } else { bytes.next_multiple_of(BLOCK) }
}

/// The kernel's page size: 4 KiB on x86-64, and 4, 16 or 64 KiB on arm64.
pub(crate) fn page_bytes() -> usize {
    // SAFETY: a call without pointers, which cannot fail for this name.
    unsafe { libc::sysconf(libc::_SC_PAGESIZE) as usize }
}

fn layout(size: usize) -> Layout {
    #[expect(
        clippy::expect_used,
        reason = "both alignments are powers of two and size_for's callers hold slices, which end at isize::MAX"
    )]
    Layout::from_size_align(size, if size >= HUGE_PAGE { HUGE_PAGE } else { BLOCK })
        .expect("a size class is a valid layout")
}

/// Whether an allocation of `size` uses `mmap`. Miri cannot unmap part of a mapping, so it always uses the allocator.
const fn is_mapped(size: usize) -> bool {
    size >= HUGE_PAGE && !cfg!(miri)
}

fn allocate(size: usize) -> NonNull<u8> {
    if is_mapped(size) {
        return map_huge(size, page_bytes());
    }
    let layout = layout(size);
    // SAFETY: size_for never returns zero.
    let ptr = unsafe { alloc(layout) };
    NonNull::new(ptr).unwrap_or_else(|| handle_alloc_error(layout))
}

/// Gives memory back to the system.
///
/// # Safety
/// `ptr` came from [`allocate`] with this `size` and is no longer in use.
pub(super) unsafe fn release(ptr: NonNull<u8>, size: usize) {
    track::released(ptr.as_ptr(), size);
    poison::allow(ptr.as_ptr(), size);
    if is_mapped(size) {
        // SAFETY: map_huge left exactly the pages of this range mapped, and the caller owns them.
        let rc = unsafe { libc::munmap(ptr.as_ptr().cast(), size) };
        assert!(rc == 0, "munmap of our own mapping failed");
    } else {
        // SAFETY: the caller promises that `allocate` made it, with the same layout.
        unsafe { dealloc(ptr.as_ptr(), layout(size)) };
    }
}

/// Maps `size` bytes on a huge-page boundary, by mapping one extra huge page and unmapping the excess at both ends.
fn map_huge(size: usize, page_bytes: usize) -> NonNull<u8> {
    // munmap fails at an address inside a page, and a page may be larger than a block.
    let size = size.next_multiple_of(page_bytes);
    let span = size + HUGE_PAGE;
    // SAFETY: an anonymous private mapping at an address of the kernel's choice overlaps no existing memory.
    let base = unsafe {
        let (prot, flags) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
        libc::mmap(std::ptr::null_mut(), span, prot, flags, -1, 0)
    };
    if base == libc::MAP_FAILED {
        handle_alloc_error(layout(size));
    }
    let base = base.cast::<u8>();
    let head = base.align_offset(HUGE_PAGE);
    let start = base.wrapping_add(head);
    unmap_part(base, head);
    unmap_part(start.wrapping_add(size), HUGE_PAGE - head);
    // SAFETY: the range is ours and mapped. A refusal costs speed only, so the result does not matter.
    unsafe { libc::madvise(start.cast(), size, libc::MADV_HUGEPAGE) };
    NonNull::new(start).unwrap_or_else(|| handle_alloc_error(layout(size)))
}

fn unmap_part(at: *mut u8, len: usize) {
    if len > 0 {
        // SAFETY: map_huge passes ends of its own fresh mapping that is not shared yet; both are whole pages.
        let rc = unsafe { libc::munmap(at.cast(), len) };
        assert!(rc == 0, "munmap of our own mapping failed");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_classes_and_then_whole_blocks() {
        for (asked, got) in [
            (0, 4096),
            (1, 4096),
            (4097, 8192),
            (1 << 20, 1 << 20),
            (CLASS_MAX, CLASS_MAX),
            (CLASS_MAX + 1, CLASS_MAX + BLOCK),
        ] {
            assert_eq!(size_for(asked), got, "asked for {asked}");
        }
    }

    /// Smaller pages are part of a larger one, so any host can show where the mapping was cut.
    #[test]
    #[cfg_attr(miri, ignore = "miri cannot cut a mapping")]
    fn a_mapping_is_cut_only_between_pages() {
        for page in [16 << 10, 64 << 10].map(|bytes: usize| bytes.max(page_bytes())) {
            let (start, whole_pages) = (map_huge(CLASS_MAX + BLOCK, page), CLASS_MAX + page);
            // SAFETY: an asynchronous msync changes nothing, and fails if a part of the range is not mapped.
            let result = unsafe { libc::msync(start.as_ptr().cast(), whole_pages, libc::MS_ASYNC) };
            assert_eq!(result, 0, "a page of {page} bytes was cut");
            unmap_part(start.as_ptr(), whole_pages);
        }
    }

    #[test]
    fn large_memory_is_huge_page_aligned() {
        for size in [HUGE_PAGE, CLASS_MAX, CLASS_MAX + 5] {
            let region = Region::new(size);
            assert_eq!(region.ptr().as_ptr().addr() % HUGE_PAGE, 0);
        }
    }
}
