//! Rewrites batches for clients that cannot use them as they are stored.

pub(crate) mod convert;
pub(crate) mod recompress;
