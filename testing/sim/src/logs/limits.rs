//! Bounds of a run.

/// The default number of steps in a run.
pub const STEPS_DEFAULT: u64 = 400;

/// The most logs that exist at once.
pub(crate) const LOGS_MAX: usize = 4;

/// A wait that takes more turns is stuck. No recovery here comes close.
pub(crate) const TURNS_MAX: usize = 2_000_000;

/// Virtual time a clean stop may take, in milliseconds.
pub(crate) const SHUTDOWN_MS: u64 = 60_000;

/// The highest size limit of a read. Its first batch may exceed it.
pub(crate) const READ_BYTES_MAX: u64 = 40_000;

/// The most turns that a recovery gets before another crash interrupts it.
pub(crate) const RECOVERY_TURNS_MAX: u64 = 80;
