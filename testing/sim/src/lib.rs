//! The deterministic simulator. It runs Ringlog's own code on a faulty disk, network and clock, in one thread, from one
//! seed.
//!
//! [`simulate`] runs a [`Plan`] for a single node, a cluster, or two regions. `run` is the event loop, `node` is one
//! machine with its process, and `scene` is the state that a run shares. `clients` and `faults` are async scripts in
//! virtual time, each run by an `actor`; `story` starts them and ends the run. `bucket` is the object store of tiered
//! runs. `checks` has the invariants.
//!
//! [`logs`] drives one shard's logs directly, harder than any client could. [`campaign`] runs many seeds, [`planted`]
//! tests whether they would detect a bug, and [`reach`] whether they cover rare states. [`quic`] is deterministic QUIC.
//! [`host`] runs one node for a caller that scripts its own requests.

mod actor;
mod bucket;
pub mod campaign;
mod checks;
mod clients;
pub mod cluster;
mod faults;
pub mod host;
pub mod logs;
mod net;
mod node;
pub mod nodes;
mod plan;
pub mod planted;
pub mod quic;
pub mod reach;
mod regions;
mod run;
mod scenarios;
mod scene;
mod story;

pub use checks::{BatchKey, TopicPartition, Violation};
pub use plan::{Feature, Links, Plan};
pub use run::{Finding, Summary, print_events, simulate};
