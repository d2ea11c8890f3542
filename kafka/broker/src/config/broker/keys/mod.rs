//! The table of all broker keys, with one file per family: all public keys of Kafka 4.4.0 and Ringlog's own. A row
//! gives a key's type, name, default, rule and dynamic update mode, then how Ringlog handles it, and its purpose.
//!
//! The parent module has the lookup functions.

mod authorization;
mod balancing;
mod cleaner;
mod consumer_groups;
mod groups;
mod log;
mod memory;
mod metadata;
mod metrics;
mod network;
mod node;
mod quorum;
mod quotas;
mod relay;
mod replication;
mod sasl;
mod share_groups;
mod streams_groups;
mod tiered;
mod tls;
mod topic_policy;
mod transactions;

use super::{BrokerKey, KeySupport, Scope};
use crate::config::value::{Kind, Rule};

/// All families.
pub(super) const FAMILIES: &[&[BrokerKey]] = &[
    node::KEYS,
    topic_policy::KEYS,
    network::KEYS,
    memory::KEYS,
    replication::KEYS,
    balancing::KEYS,
    quorum::KEYS,
    quotas::KEYS,
    metrics::KEYS,
    log::KEYS,
    cleaner::KEYS,
    metadata::KEYS,
    groups::KEYS,
    consumer_groups::KEYS,
    share_groups::KEYS,
    streams_groups::KEYS,
    transactions::KEYS,
    authorization::KEYS,
    sasl::KEYS,
    tls::KEYS,
    tiered::KEYS,
    relay::KEYS,
];

/// The first half of a row.
struct Row {
    name: &'static str,
    kind: Kind,
    rule: Rule,
    default: Option<&'static str>,
    scope: Scope,
}

impl Row {
    /// It has an effect.
    const fn used(self, about: &'static str) -> BrokerKey {
        self.with_support(KeySupport::Used, about)
    }

    /// It may name these classes, whose work is built in.
    const fn built_in(self, classes: &'static [&'static str], about: &'static str) -> BrokerKey {
        self.with_support(KeySupport::BuiltIn(classes), about)
    }

    /// It is accepted but has no effect, for this reason.
    const fn unused(self, why: &'static str, about: &'static str) -> BrokerKey {
        self.with_support(KeySupport::Notice(why), about)
    }

    /// Any value but the default fails startup, for this reason.
    const fn refused(self, why: &'static str, about: &'static str) -> BrokerKey {
        self.with_support(KeySupport::Refused(why), about)
    }

    const fn with_support(self, fate: KeySupport, about: &'static str) -> BrokerKey {
        let Self { name, kind, rule, default, scope } = self;
        BrokerKey { name, kind, rule, default, scope, fate, about }
    }
}

/// Defines a function for each type, named after it, that begins a row.
macro_rules! types {
    ($($function:ident $kind:ident),*) => {$(
        const fn $function(name: &'static str, default: Option<&'static str>, rule: Rule, scope: Scope) -> Row {
            Row { name, kind: Kind::$kind, rule, default, scope }
        }
    )*};
}

types!(boolean Boolean, string String, int Int, short Short, long Long, double Double, list List, class Class, password Password);
