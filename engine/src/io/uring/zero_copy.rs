//! Zero-copy sends. They are used only through a physical NIC, because elsewhere the kernel copies anyway, at a higher
//! cost. Each send requests a usage report, and the first report of a copy disables them for the driver.
//!
//! A zero-copy send completes twice: with its result, and with a notification once the kernel has released the buffers.
//! An op is finished when both have arrived for each of its submissions.

use crate::io::kernel::nic::Interfaces;
use io_uring::cqueue;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

/// The smallest send that is worth pinning pages for, in bytes.
const BYTES_MIN: usize = 16 << 10;

/// IORING_SEND_ZC_REPORT_USAGE (Linux 6.2).
pub(super) const REPORT_USAGE: u16 = 1 << 3;
/// IORING_NOTIF_USAGE_ZC_COPIED, in a notification's result.
const COPIED: i32 = i32::MIN;

/// The peers that get zero-copy sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    Nowhere,
    PhysicalNics,
    Everywhere,
}

pub(super) struct ZeroCopy {
    scope: Scope,
    interfaces: Interfaces,
    /// Ops with outstanding notifications, by slot.
    awaited: BTreeMap<u32, Awaited>,
}

#[derive(Default)]
struct Awaited {
    notifications: u32,
    /// The op's result, once it is known.
    result: Option<io::Result<u32>>,
}

impl ZeroCopy {
    pub(super) fn new(supported: bool) -> ZeroCopy {
        let scope = if supported { Scope::PhysicalNics } else { Scope::Nowhere };
        ZeroCopy { scope, interfaces: Interfaces::default(), awaited: BTreeMap::new() }
    }

    /// For tests: treats every peer as being behind a physical NIC.
    pub(super) fn enable_everywhere(&mut self) {
        self.scope = Scope::Everywhere;
    }

    pub(super) fn is_on(&self) -> bool {
        self.scope != Scope::Nowhere
    }

    pub(super) fn disable(&mut self) {
        self.scope = Scope::Nowhere;
    }

    /// Whether a send of `bytes` is large enough for zero-copy.
    pub(super) fn is_worthwhile(&self, bytes: usize) -> bool {
        self.is_on() && bytes >= BYTES_MIN
    }

    /// Whether this connection should use zero-copy sends.
    pub(super) fn applies_to(&mut self, local: Option<SocketAddr>, peer: Option<SocketAddr>) -> bool {
        match (self.scope, local, peer) {
            (Scope::Everywhere, _, _) => true,
            (Scope::PhysicalNics, Some(local), Some(peer)) => self.interfaces.is_over_nic(local, peer),
            _ => false,
        }
    }

    /// Counts an outstanding notification if a CQE of the op in `slot` has `IORING_CQE_F_MORE` set.
    pub(super) fn expect_notification(&mut self, slot: u32, flags: u32) {
        if cqueue::more(flags) {
            self.awaited.entry(slot).or_default().notifications += 1;
        }
    }

    /// Records the final result of the op in `slot`. Returns it unless notifications are outstanding.
    pub(super) fn on_result(&mut self, slot: u32, result: io::Result<u32>) -> Option<io::Result<u32>> {
        match self.awaited.get_mut(&slot) {
            Some(awaited) if awaited.notifications > 0 => {
                awaited.result = Some(result);
                None
            }
            _ => {
                self.awaited.remove(&slot);
                Some(result)
            }
        }
    }

    /// Records a notification. Returns the op's result if nothing else is outstanding.
    pub(super) fn on_notification(&mut self, slot: u32, result: i32) -> Option<io::Result<u32>> {
        if result & COPIED != 0 {
            self.disable();
        }
        let awaited = self.awaited.get_mut(&slot)?;
        awaited.notifications -= 1;
        if awaited.notifications > 0 {
            return None;
        }
        let result = awaited.result.take()?;
        self.awaited.remove(&slot);
        Some(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// IORING_CQE_F_MORE.
    const MORE: u32 = 1 << 1;

    #[test]
    fn an_op_finishes_after_its_result_and_all_notifications() {
        let mut zero_copy = ZeroCopy::new(true);
        assert!(matches!(zero_copy.on_result(1, Ok(5)), Some(Ok(5))), "no notice was announced");
        // Submitted twice, because the first send was partial. The first notification arrives in between.
        zero_copy.expect_notification(1, MORE);
        assert!(zero_copy.on_notification(1, 0).is_none(), "the second start is under way");
        zero_copy.expect_notification(1, MORE);
        assert!(zero_copy.on_result(1, Ok(7)).is_none());
        assert!(matches!(zero_copy.on_notification(1, 0), Some(Ok(7))));
        // The slot can be reused by another op.
        assert!(matches!(zero_copy.on_result(1, Ok(9)), Some(Ok(9))));
    }

    #[test]
    fn a_reported_copy_disables_zero_copy() {
        let mut zero_copy = ZeroCopy::new(true);
        zero_copy.enable_everywhere();
        assert!(zero_copy.is_worthwhile(BYTES_MIN) && !zero_copy.is_worthwhile(BYTES_MIN - 1));
        zero_copy.expect_notification(3, MORE);
        zero_copy.on_notification(3, COPIED);
        assert!(!zero_copy.is_worthwhile(1 << 20) && !zero_copy.applies_to(None, None));
    }
}
