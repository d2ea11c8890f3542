//! A load generator for any Kafka broker, and the comparison that runs ours, Kafka and others on the same CPUs.
//!
//! The generator: [`frames`] encodes requests once, [`load`] drives connections, [`stats`] counts; [`append`]
//! drives our engine without a broker, [`streams`] our QUIC transport,
//! [`compaction`] watches a log get small, [`members`] are groups that join, leave and
//! live, [`transactors`] commit transactions, [`wan`] copies over a long line, [`secured`] measures TLS, rules and quotas,
//! [`queues`] compares work queues.
//! The comparison: [`scenario`] has workloads and their [`goal`]s as data, [`peers`]
//! starts and measures processes, [`measure`] carries a scenario out, [`compare`] decides what runs when ([`drivers`], [`builds`]: between our own), [`results`] keeps
//! it, [`estimate`] says how far it can be trusted, [`report`] tells it. [`machine`] and [`disk`] know the host,
//! and [`placement`] divides its CPUs.
//! [`timing`] has the limits on elapsed time, which tests do not assert.

pub mod frames;

pub mod stats;
mod warm_up;

pub mod load;

pub mod append;
pub mod compaction;
pub mod members;
pub mod queues;
pub mod secured;
pub mod streams;
pub mod timing;
pub mod transactors;
pub mod wan;

pub mod peers;

pub mod disk;
pub mod machine;
pub mod placement;

pub mod estimate;
pub mod goal;
pub mod scenario;

pub mod measure;

pub mod results;

pub mod builds;
pub mod compare;
pub mod drivers;
mod watchdog;

pub mod report;
