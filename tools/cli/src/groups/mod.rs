//! `ringlog groups`, and in [`kafka`] Kafka's group tools. The operations are in [`client::admin::groups`].

pub mod kafka;
mod own;
mod print;
mod status;
pub(crate) mod table;

pub use client::admin::groups::change::commit;
pub use client::admin::groups::read::assigned;
pub use client::lag::verdict::with_lags;
pub use own::{GroupsArgs, run};
