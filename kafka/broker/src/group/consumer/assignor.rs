//! The input and output of a server-side assignor, which is a pure function of the members, the topics and the previous
//! assignment. Kafka has the same two, `uniform` and `range`. Unlike Kafka's, these ignore racks.

use super::partitions::PartitionSet;
use super::{range, uniform};
use protocol::Uuid;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// A server-side assignor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Assignor {
    /// Balances the partition counts, and moves as few partitions as possible.
    Uniform,
    /// Splits each topic into ranges, so that co-partitioned topics stay on the same member.
    Range,
}

impl Assignor {
    /// Kafka's name for the assignor.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    /// The assignor of that name.
    pub(crate) fn named(name: &str) -> Option<Assignor> {
        [Assignor::Uniform, Assignor::Range].into_iter().find(|assignor| assignor.name() == name)
    }

    /// The assignor that a setting names, by its short name or by Kafka's class name.
    pub(crate) fn configured(word: &str) -> Option<Assignor> {
        let class = word.strip_prefix("org.apache.kafka.coordinator.group.assignor.");
        match class {
            Some("UniformAssignor") => Some(Assignor::Uniform),
            Some("RangeAssignor") => Some(Assignor::Range),
            _ => Assignor::named(word),
        }
    }

    /// The partitions of each member, in the order of the members.
    pub(crate) fn assign(self, spec: &Spec) -> Vec<PartitionSet> {
        match self {
            Assignor::Uniform => uniform::assign(spec),
            Assignor::Range => range::assign(spec),
        }
    }
}

/// The input of an assignor.
#[derive(Debug, Default)]
pub(crate) struct Spec {
    /// Sorted by member id.
    pub(crate) members: Vec<SpecMember>,
    /// The partition count of each subscribed topic.
    pub(crate) topics: BTreeMap<Uuid, i32>,
}

/// A member as an assignor sees it.
#[derive(Clone, Debug)]
pub(crate) struct SpecMember {
    /// The key by which the range assignor orders members: the instance id of a static member, which survives a
    /// restart, or else the member id.
    pub(crate) name: Arc<str>,
    /// Whether it is static.
    pub(crate) is_static: bool,
    /// The subscribed topics that exist, sorted. Members with equal subscriptions share one list.
    pub(crate) topics: Rc<[Uuid]>,
    /// Its previous target assignment.
    pub(crate) previous_target: Arc<PartitionSet>,
}
