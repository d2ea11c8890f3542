//! Items that are public only because other crates of Ringlog need them.
//!
//! **Unsupported.** Anything here may change or disappear in any release.

pub use crate::histogram::LatencyHistogram;
pub use crate::io::kernel::pool::DiskThreads;
pub use crate::log::internal::*;
