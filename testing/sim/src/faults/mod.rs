//! Faults. Those of the `nemesis` overlap, and destroy nothing that was flushed. `single_node` damages the only copy of
//! a log. `story` injects the others one at a time into a healthy cluster.

pub(crate) mod bucket;
pub(crate) mod clocks;
pub(crate) mod copies;
pub(crate) mod disasters;
pub(crate) mod growth;
pub(crate) mod last_copy;
pub(crate) mod metadata_loss;
pub(crate) mod mistakes;
pub(crate) mod nemesis;
pub(crate) mod recovery;
pub(crate) mod sickness;
pub(crate) mod single_node;
pub(crate) mod slowness;
pub(crate) mod unlinking;
