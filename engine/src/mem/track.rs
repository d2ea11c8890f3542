//! Race detection for buffer memory under loom. Each byte is shadowed by a loom cell, so that unsynchronised accesses
//! from two threads are reported. In other builds these functions are empty.
//!
//! An access is recorded when its reference is created, not for the reference's lifetime. A byte is tracked from its
//! first write on, even while its memory is pooled, so that the next user's writes are checked against earlier reads.

#[cfg(loom)]
pub(super) use cells::{reading, released, writing};

#[cfg(loom)]
pub use cells::scribble;

#[cfg(not(loom))]
#[inline(always)]
pub(super) fn reading(_: *const u8, _: usize) {}

#[cfg(not(loom))]
#[inline(always)]
pub(super) fn writing(_: *const u8, _: usize) {}

#[cfg(not(loom))]
#[inline(always)]
pub(super) fn released(_: *const u8, _: usize) {}

#[cfg(loom)]
mod cells {
    use loom::cell::UnsafeCell;
    use std::cell::RefCell;
    use std::collections::BTreeMap;

    thread_local! {
        /// By address. All threads of a model run on one thread of the system, and each model on its own.
        static CELLS: RefCell<BTreeMap<usize, UnsafeCell<()>>> = const { RefCell::new(BTreeMap::new()) };
    }

    /// `len` bytes at `at` are read.
    pub(in crate::mem) fn reading(at: *const u8, len: usize) {
        CELLS.with_borrow(|cells| cells.range(at.addr()..at.addr() + len).for_each(|(_, cell)| cell.with(|_| ())));
    }

    /// `len` bytes at `at` are written.
    pub(in crate::mem) fn writing(at: *const u8, len: usize) {
        CELLS.with_borrow_mut(|cells| {
            for address in at.addr()..at.addr() + len {
                cells.entry(address).or_insert_with(|| UnsafeCell::new(())).with_mut(|_| ());
            }
        });
    }

    /// `len` bytes at `at` are the system's again.
    pub(in crate::mem) fn released(at: *const u8, len: usize) {
        writing_known(at, len);
        CELLS.with_borrow_mut(|cells| {
            let mut kept = cells.split_off(&at.addr());
            cells.append(&mut kept.split_off(&(at.addr() + len)));
        });
    }

    /// To free memory is to write to all of it.
    fn writing_known(at: *const u8, len: usize) {
        CELLS.with_borrow(|cells| cells.range(at.addr()..at.addr() + len).for_each(|(_, cell)| cell.with_mut(|_| ())));
    }

    /// Records a write to shared bytes. A test uses it to verify that the race is detected.
    pub fn scribble(slice: &[u8]) {
        writing(slice.as_ptr(), slice.len());
    }
}
