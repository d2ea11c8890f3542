//! Tests of the service through its requests, against a bucket with scripted faults and in virtual time.

mod audit;
mod contracts;
mod formats;
mod history;
mod journal;
mod journal_windows;
mod past;
mod reads;
mod relay;
mod restore;
mod restore_points;
mod retention;
mod rig;
mod sharing;
mod world;
mod writes;
