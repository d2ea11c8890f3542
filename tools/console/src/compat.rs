//! Released names that have been replaced. The binary uses none of them.

#[doc(hidden)]
#[deprecated(note = "use `ClientRoutes`")]
pub type Ways = crate::ClientRoutes;

#[doc(hidden)]
#[deprecated(note = "use `UserRoute`")]
pub type Guests = crate::UserRoute;

#[doc(hidden)]
#[deprecated(note = "use `LogDirSummary`")]
pub use crate::LogDirSummary as Folder;

#[doc(hidden)]
#[deprecated(note = "use `LagRules`")]
pub use crate::LagRules as Judging;

pub(crate) mod in_exposition {
    #[deprecated(note = "use `MetricValue`")]
    pub use crate::exposition::MetricValue as Shown;
}
