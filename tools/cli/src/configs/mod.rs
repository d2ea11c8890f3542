//! `ringlog configs`, and in [`kafka`] `kafka-configs`. The operations are in [`client::admin::configs`].

mod grammar;
pub mod kafka;
mod own;

pub use client::admin::configs::names;
pub use own::{ConfigsArgs, run};
pub(crate) use own::{Named, settings_of};
