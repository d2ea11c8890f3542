//! Disks that fail, fill up, read wrong bytes or are slow, under the real binary.

#![allow(clippy::expect_used, clippy::unwrap_used, reason = "a broken set-up should fail its test")]

#[path = "../common/mod.rs"]
mod common;

mod disk_shortages;
mod errors;
mod full;
mod internal;
mod no_space;
mod reads;
mod slow;
