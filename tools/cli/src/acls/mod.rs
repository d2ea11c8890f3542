//! Access rules: `rules` asks the cluster, `own` is `ringlog acls`, [`kafka`] is `kafka-acls`.

pub mod kafka;
mod own;
mod rules;

pub use own::{AclsArgs, run};
