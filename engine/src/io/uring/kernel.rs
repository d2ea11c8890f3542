//! The io_uring features of older kernels. Features are probed, but a driver can also be limited to an older release,
//! so that tests cover every fallback.

use io_uring::{Probe, opcode};

/// A kernel release, by the io_uring features that the driver uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kernel {
    /// 5.11: the oldest supported release, and the first in which `io_uring_enter` takes a timeout.
    V5_11,
    /// 5.19: buffer rings and cooperative task work.
    V5_19,
    /// Everything that the running kernel supports.
    Today,
}

impl Kernel {
    /// The running kernel: the driver uses every feature that it supports.
    pub const RUNNING: Kernel = Kernel::Today;
}

/// The supported opcodes.
pub(super) struct Ops {
    probe: Probe,
    kernel: Kernel,
}

impl Ops {
    pub(super) fn new(probe: Probe, kernel: Kernel) -> Ops {
        Ops { probe, kernel }
    }

    pub(super) fn is_supported(&self, code: u8) -> bool {
        // Zero-copy sendmsg was added in Linux 6.1.
        let is_new = code == opcode::SendMsgZc::CODE;
        self.probe.is_supported(code) && (!is_new || self.kernel == Kernel::RUNNING)
    }
}
