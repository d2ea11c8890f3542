//! What the rings of older kernels cannot do. The kernel says so itself; a driver can be told to take this one for an older one, which
//! is how tests hold every fallback to the same cases as the driver of today.

use io_uring::{Probe, opcode};

/// A kernel as rings know it, by the release that taught it what a driver makes use of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kernel {
    /// 5.11: the oldest that a driver runs on. It waits with a timeout, and has none of what follows.
    V5_11,
    /// 5.19: rings of buffers, cooperative task work.
    V5_19,
    /// Whatever this one can.
    Today,
}

/// Which ops the ring has here.
pub(super) struct Ops {
    probe: Probe,
    kernel: Kernel,
}

impl Ops {
    pub(super) fn new(probe: Probe, kernel: Kernel) -> Ops {
        Ops { probe, kernel }
    }

    pub(super) fn is_supported(&self, code: u8) -> bool {
        // Sends without a copy came with 6.1.
        let is_new = code == opcode::SendMsgZc::CODE;
        self.probe.is_supported(code) && (!is_new || self.kernel == Kernel::Today)
    }
}
