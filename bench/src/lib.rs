//! A load generator for any Kafka broker, and a harness that compares Ringlog with other systems on the same CPUs.
//!
//! In the load generator, [`frames`] encodes requests once, [`load`] drives the connections, and [`stats`] counts the
//! results.
//!
//! [`append`] benchmarks the storage engine, [`streams`] the QUIC transport, [`compaction`] the log cleaner,
//! [`members`] consumer groups, [`transactors`] transactions, [`wan`] replication over a WAN link, [`secured`] TLS,
//! ACLs and quotas, and [`queues`] work queues.
//!
//! In the harness, [`scenario`] defines the workloads and their [`goal`]s, [`peers`] manages broker processes, and
//! [`measure`] runs one scenario. [`compare`] schedules the runs, as [`drivers`] and [`builds`] do for variants of
//! Ringlog. [`results`] stores the outcome, [`estimate`] computes confidence intervals, and [`report`] presents it.
//! [`machine`] and [`disk`] inspect the host, and [`placement`] divides its CPUs.
//!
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
