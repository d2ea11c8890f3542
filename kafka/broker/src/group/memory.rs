//! The memory limit for the metadata of the members of all groups. Metadata stays in memory as long as its member does,
//! and neither `group.max.size` nor the limit per member bounds the total.

use super::limits::{
    MEMBER_OVERHEAD_BYTES, OVERSIZED_NAMES_BYTES_MAX, OVERSIZED_NAMES_DIVISOR, REGULAR_NAME_BYTES_MAX,
};
pub(crate) use crate::memory::Charge;
use crate::memory::Pool;

/// The memory that members use, and its limit.
#[derive(Debug)]
pub(crate) struct MemberMemory {
    pub(crate) pool: Pool,
}

impl MemberMemory {
    /// Creates a pool with a limit of `max` bytes.
    pub(crate) fn new(max: usize) -> Self {
        MemberMemory { pool: Pool::new(max) }
    }

    /// The bytes in use.
    pub(crate) fn used(&self) -> usize {
        self.pool.used()
    }

    /// Whether a member may use `bytes` in place of its current charge, the memory that it counts against the limit now
    /// (`None` for a new member). A member may always shrink, and the only member may exceed the limit.
    pub(crate) fn has_room_for(&self, bytes: usize, current: Option<&Charge>) -> bool {
        let before = current.map_or(0, Charge::bytes);
        self.used() <= before || self.pool.has_room((bytes + MEMBER_OVERHEAD_BYTES).saturating_sub(before))
    }

    /// Charges a member with `bytes` and its overhead, until the result is dropped. This succeeds even beyond the
    /// limit.
    pub(crate) fn charge(&self, bytes: usize) -> Charge {
        self.pool.charge(bytes + MEMBER_OVERHEAD_BYTES)
    }
}

/// The memory budget for oversized strings that outlive their clients: group ids, protocol types or transactional ids.
/// Strings of up to 512 bytes do not count against it, so a client that exhausts this budget does not affect clients
/// with names of regular size.
#[derive(Debug)]
pub(crate) struct OversizedNameBudget(MemberMemory);

impl Default for OversizedNameBudget {
    fn default() -> Self {
        OversizedNameBudget(MemberMemory::new(OVERSIZED_NAMES_BYTES_MAX))
    }
}

impl OversizedNameBudget {
    /// The budget for a coordinator whose shard has `share_bytes` of a memory limit.
    pub(crate) fn for_limit(share_bytes: usize) -> Self {
        OversizedNameBudget(MemberMemory::new((share_bytes / OVERSIZED_NAMES_DIVISOR).min(OVERSIZED_NAMES_BYTES_MAX)))
    }

    pub(crate) fn has_room_for(&self, id: &str) -> bool {
        id.len() <= REGULAR_NAME_BYTES_MAX || self.0.has_room_for(id.len(), None)
    }

    /// An id that is loaded from the log is charged even beyond the budget.
    pub(crate) fn charge(&self, id: &str) -> Charge {
        if id.len() <= REGULAR_NAME_BYTES_MAX { Charge::default() } else { self.0.charge(id.len()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn charges_are_released_on_drop_and_clones_count() {
        let memory = MemberMemory::new(10 * MEMBER_OVERHEAD_BYTES);
        let one = memory.charge(100);
        assert_eq!(memory.used(), MEMBER_OVERHEAD_BYTES + 100);
        let copy = one.clone();
        assert_eq!(memory.used(), 2 * (MEMBER_OVERHEAD_BYTES + 100));
        drop((one, copy, Charge::default()));
        assert_eq!(memory.used(), 0);
    }

    #[test]
    fn a_member_fits_if_it_shrinks_is_alone_or_stays_within_the_limit() {
        let memory = MemberMemory::new(10_000);
        assert!(memory.has_room_for(50_000, None), "the only one, whatever it says");
        let large = memory.charge(9_000);
        assert!(!memory.has_room_for(1_000, None));
        assert!(memory.has_room_for(8_999, Some(&large)), "less than before");
        assert!(memory.has_room_for(20_000, Some(&large)), "still the only one");
        let small = memory.charge(10);
        assert!(!memory.has_room_for(20_000, Some(&large)));
        assert!(!memory.has_room_for(2_000, Some(&small)) && memory.has_room_for(10, Some(&small)));
    }

    #[test]
    fn the_memory_warning_is_logged_once_per_minute() {
        let memory = MemberMemory::new(0);
        assert_eq!([5, 6, 60_004, 60_005].map(|now| memory.pool.should_warn(now)), [true, false, false, true]);
    }
}
