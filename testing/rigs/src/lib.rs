//! Real fault injection: runs the `ringlog` binary under load on a real file system, kills it with SIGKILL or cuts off
//! its disk, restarts it, and reads everything back.
//!
//! ```text
//!  producers, consumer ──► ringlog ──► directory, or ext4 / xfs on a loop device
//!        │ what was sent, acknowledged, seen, committed      ▲ SIGKILL, FS_IOC_SHUTDOWN
//!        ▼                                                   │
//!     history ──► check ◄── everything read back after the restart
//! ```
//!
//! A run is a series of trials. A trial is one data directory that goes through a few dozen faults and is then
//! discarded, so that reading it back stays fast. A seed reproduces only the plan: the kernel's timing decides what a
//! fault interrupts. For exactly reproducible runs, use the simulator in `sim`.
//!
//! [`process`], [`node`] and [`ports`] are also the broker launcher of `node`'s tests and of `bench`.

// Other systems get the one error of `engine/build.rs`, also when they build the tests of `node`.
#![cfg(target_os = "linux")]

pub mod check;
pub mod consumer;
pub mod history;
pub mod node;
pub mod partitions;
pub mod ports;
pub mod process;
pub mod producer;
pub mod random;
pub mod read_back;
pub mod record;
pub mod requests;
pub mod run;
pub mod summary;
pub mod sys;
pub mod trial;
pub mod wire;

pub use loopdisk as disk;
