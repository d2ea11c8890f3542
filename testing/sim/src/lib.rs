//! The simulator: Ringlog's own code on a disk, a network and a clock that misbehave, from one seed.
//!
//! Three levels: [`nodes`] is several nodes, [`cluster`] one with clients of every kind, [`logs`] one shard's logs by
//! themselves, driven harder than any client could. A seed says everything about a run of each. [`campaign`] runs many,
//! [`planted`] examines whether they would notice, [`reach`] whether they came everywhere. [`quic`] is QUIC that a seed repeats.

pub mod campaign;
pub mod cluster;
pub mod logs;
pub mod nodes;
pub mod planted;
pub mod quic;
pub mod reach;
