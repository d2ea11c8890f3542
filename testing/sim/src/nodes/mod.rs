//! A cluster of three or five whole nodes with its clients and its misfortunes, in one thread, from one seed.
//!
//! `plan` is what a seed comes to, `truth` what must be true, `run` the loop. `node` is one machine with its process and `scene` all of
//! them. Clients and faults are scripts in virtual time, each played by an `actor`: `producer`, `consumer`, `committer`, `transactor`
//! with its `ledger`, `operator`, `guest`, `nemesis`, and `story`, which starts the others and ends the run. `disasters` destroy
//! copies of committed records, and `sickness` checks that writes go on around a sick node. `slowness` does the same
//! when all disks or `dns` are slow. Both find leaders through a `router`.
//! `last_copy` leaves one replica with records that the others lack. `metadata_loss` damages a metadata log, or loses the quorum and recovers it.
//! `unlinking` deletes files that are in use.

mod actor;
mod committer;
mod consumer;
mod disasters;
mod dns;
mod guest;
#[cfg(test)]
mod idle_tests;
mod last_copy;
mod ledger;
mod metadata_loss;
mod nemesis;
mod node;
mod operator;
mod plan;
mod producer;
mod regions;
#[cfg(test)]
mod repair_tests;
#[cfg(test)]
mod replica_tests;
mod router;
mod run;
mod scene;
mod sickness;
mod slowness;
mod story;
mod transactor;
mod truth;
mod unlinking;
#[cfg(test)]
mod wan_tests;

pub use plan::{Feature, Links, Plan};
pub use run::{print_events, run};
