//! The paths and methods of releases 0.1 to 0.3 that later releases renamed. The engine uses none of them.
//!
//! Each `in_*` module is re-exported by the module that had its items.

use crate::log::{AppendError, Shortage};

impl AppendError {
    /// The disk has no room. As a constant, it still works in patterns.
    #[doc(hidden)]
    #[deprecated(note = "use `AppendError::Short(Shortage::Room)`")]
    #[expect(non_upper_case_globals, reason = "it stands in for a variant")]
    pub const Full: AppendError = AppendError::Short(Shortage::Room);
}

mod log_set;

pub(crate) mod in_log {
    pub use crate::log::{CheckpointEntry as FloorEntry, CheckpointFile as FloorFile};
}

#[cfg(feature = "testing")]
pub(crate) mod in_testing {
    pub use crate::log::testing::checkpoint_file as floor_file;
}
