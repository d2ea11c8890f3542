//! The released members of these types that later releases replaced. Ringlog uses none of them.

use crate::{AppendError, Shortage};

impl AppendError {
    /// The disk has no room. As a constant, it still works in patterns.
    #[doc(hidden)]
    #[deprecated(note = "use `AppendError::Short(Shortage::Room)`")]
    #[expect(non_upper_case_globals, reason = "it stands in for a variant")]
    pub const Full: AppendError = AppendError::Short(Shortage::Room);
}
