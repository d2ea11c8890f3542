//! The interface under which earlier releases had the simulation of one node.

#![expect(deprecated, reason = "the wrappers use each other")]

pub mod process;

pub use crate::{BatchKey, Feature, Finding, Summary, TopicPartition, Violation};

use crate::campaign::{self, RunFailure, RunStats};
use std::collections::BTreeSet;

/// The fields of a [`crate::Plan`] that apply to one node.
#[deprecated = "use `sim::Plan::of_one_node`"]
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "see the fields of the same names")]
pub struct Plan {
    pub seed: u64,
    pub features: BTreeSet<Feature>,
    pub seconds: u64,
    pub clients: usize,
    pub shards: usize,
}

impl Plan {
    /// The plan of a seed.
    pub fn draw(seed: u64) -> Plan {
        Plan::narrow(crate::Plan::of_one_node(seed))
    }

    /// The same run without a feature.
    pub fn without(&self, feature: Feature) -> Plan {
        Plan { features: &self.features - &[feature].into(), ..*self }
    }

    /// Whether the feature is enabled.
    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    fn narrow(crate::Plan { seed, features, seconds, clients, shards, .. }: crate::Plan) -> Plan {
        Plan { seed, features, seconds, clients, shards: shards.unwrap_or(1) }
    }

    fn widen(&self) -> crate::Plan {
        let Plan { seed, features, seconds, clients, shards } = self.clone();
        crate::Plan { features, seconds, clients, shards: Some(shards), ..crate::Plan::of_one_node(seed) }
    }
}

/// Runs a plan to its end.
#[deprecated = "use `sim::simulate`"]
pub fn run(plan: &Plan, report: &mut dyn FnMut(&str)) -> Result<Summary, Box<Finding>> {
    crate::simulate(&plan.widen(), report)
}

/// Runs a plan; a panic is a finding.
#[deprecated = "use `sim::campaign::run_guarded`"]
pub fn caught_plan(plan: &Plan) -> Result<RunStats, RunFailure> {
    campaign::run_guarded(&plan.widen())
}

/// The smallest plan that fails in the same way.
#[deprecated = "use `sim::campaign::minimize`"]
pub fn shrink(plan: &Plan, report: &dyn Fn(&str)) -> Option<(Plan, RunFailure)> {
    campaign::minimize(&plan.widen(), report).map(|(least, found)| (Plan::narrow(least), found))
}
