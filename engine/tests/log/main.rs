//! The log engine over every driver, and its crashes over the simulated disk. One binary, because linking costs more
//! than running.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on fails")]

mod adopted;
mod backups;
mod catch_up;
mod compaction;
mod crash;
mod creation;
mod devices;
mod embedded;
mod ends;
mod faults;
mod follower;
mod journal;
mod leases;
mod life;
mod names;
mod read_path;
mod recorder;
mod repair;
mod replacement;
mod rig;
mod rot;
mod scrub;
mod settings;
mod shortage;
mod stopping;
mod times;
mod write_path;
