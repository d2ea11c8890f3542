//! One bit per sender that marks its ring as possibly non-empty, so that a receiver need not scan the rings of all
//! shards.
//!
//! ```text
//!  sender                         receiver
//!  push                           take the bits
//!  set its bit                    pop from those rings until they are empty
//! ```
//! Both sides change the word in one atomic step. Either the receiver takes the bit after it was set, and then sees the push, or the
//! bit stays set for its next check.

use crate::sync::{AtomicUsize, Ordering};
use crossbeam_utils::CachePadded;

const WORD_BITS: usize = usize::BITS as usize;

/// The bits of one receiver.
pub(super) struct ReadyBits(Box<[CachePadded<AtomicUsize>]>);

impl ReadyBits {
    pub(super) fn new(senders: usize) -> ReadyBits {
        ReadyBits((0..senders.div_ceil(WORD_BITS)).map(|_| CachePadded::new(AtomicUsize::new(0))).collect())
    }

    /// Makes everything that `sender` has pushed visible to the receiver's next [`ReadyBits::take`].
    pub(super) fn set(&self, sender: usize) {
        self.0[sender / WORD_BITS].fetch_or(1 << (sender % WORD_BITS), Ordering::Release);
    }

    /// May be outdated, so a sender that relies on it still has to call [`ReadyBits::set`] in the end.
    pub(super) fn seems_set(&self, sender: usize) -> bool {
        self.0[sender / WORD_BITS].load(Ordering::Relaxed) & 1 << (sender % WORD_BITS) != 0
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|word| word.load(Ordering::Relaxed) == 0)
    }

    /// Clears all bits, and calls `ready` with each sender whose bit was set, in ascending order.
    pub(super) fn take(&self, mut ready: impl FnMut(usize)) {
        for (index, word) in self.0.iter().enumerate().filter(|(_, word)| word.load(Ordering::Relaxed) != 0) {
            let mut bits = word.swap(0, Ordering::Acquire);
            while bits != 0 {
                ready(index * WORD_BITS + bits.trailing_zeros() as usize);
                bits &= bits - 1;
            }
        }
    }
}
