//! A cluster of three or five whole nodes with its clients and its misfortunes, in one thread, from one seed.
//!
//! `plan` is what a seed comes to, `truth` what must be true, `run` the loop. `node` is one machine with its process and `scene` all of
//! them. Clients and faults are scripts in virtual time, each played by an `actor`: `producer`, `consumer`, `committer`, `transactor`
//! with its `ledger`, `operator`, `guest`, `nemesis`, and `story`, which starts the others and ends the run.

mod actor;
mod committer;
mod consumer;
mod guest;
mod ledger;
mod nemesis;
mod node;
mod operator;
mod plan;
mod producer;
mod regions;
mod run;
mod scene;
mod story;
mod transactor;
mod truth;

pub use plan::{Feature, Links, Plan};
pub use run::{print_events, run};
