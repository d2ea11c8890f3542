//! The processes that a Ringlog controller has refused because another one was running with their `node.id`.
//!
//! They are kept in one cluster-wide broker config, which Kafka and earlier releases store and ignore:
//!
//! ```text
//! BROKER-ID/INCARNATION-ID/HOST:PORT,…       oldest first; the address is empty once the process has stopped trying
//! ```

use crate::Uuid;
use std::fmt;

/// The name of that config.
pub const KEY: &str = crate::internal::state::DUPLICATE_BROKERS;

/// One refused process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Duplicate {
    /// The id that it claims.
    pub broker_id: i32,
    /// Later processes in its log directories are refused too.
    pub incarnation_id: Uuid,
    /// What it advertises, for as long as it tries to register.
    pub address: Option<String>,
}

impl Duplicate {
    /// Reads the config's value. Malformed entries are skipped.
    pub fn parse_list(list: &str) -> Vec<Duplicate> {
        let parse = |entry: &str| {
            let mut fields = entry.splitn(3, '/');
            let (broker_id, incarnation_id) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
            let address = fields.next().filter(|it| !it.is_empty()).map(str::to_owned);
            Some(Duplicate { broker_id, incarnation_id, address })
        };
        list.split(',').filter_map(parse).collect()
    }

    /// A sentence for the operator; `None` once the process has stopped trying.
    pub fn problem(&self) -> Option<String> {
        Some(format!(
            "a second process with node.id={} at {} is refused: stop it, and give it a node.id of its own and new log directories",
            self.broker_id,
            self.address.as_ref()?
        ))
    }
}

impl fmt::Display for Duplicate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.broker_id, self.incarnation_id, self.address.as_deref().unwrap_or_default())
    }
}
