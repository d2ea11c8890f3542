//! The log engine over every driver, and its crashes over the simulated disk. One binary, because linking costs more
//! than running.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on fails")]

mod adopted;
mod backups;
mod basics;
mod catch_up;
mod compaction;
mod corruption;
mod crash;
mod creation;
mod devices;
mod embedded;
mod faults;
mod follower;
mod journal;
mod leases;
mod log_bounds;
mod name_reuse;
mod read_cache;
mod read_path;
mod recorder;
mod repair;
mod rig;
mod scrub;
mod settings;
mod shortage;
mod shutdown;
mod strays;
mod swaps;
mod tiered;
mod timestamps;
mod write_back;
mod write_path;
