//! The names of release 0.3 that have been replaced. The binary uses none of them.

#[doc(hidden)]
#[deprecated(note = "use `ClientRoutes`")]
pub type Ways = crate::ClientRoutes;

#[doc(hidden)]
#[deprecated(note = "use `UserRoute`")]
pub type Guests = crate::UserRoute;
