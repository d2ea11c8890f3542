//! `ringlog acls`, and in [`kafka`] `kafka-acls`. The operations are in [`client::admin::acls`].

pub mod kafka;
mod own;
mod rules;

pub use own::{AclsArgs, run};
