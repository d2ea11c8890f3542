//! Runs the same cases on `uring`, `tokio-uring`, `glommio`, `posix` and `sim`. If the drivers differ, code that was
//! tested on one behaves differently in production or under the simulator.
//!
//! Where the kernel refuses io_uring, the cases of the ring drivers count as skips.
#![allow(clippy::expect_used, reason = "a test that cannot go on fails")]

mod connecting;
mod datagrams;
mod ends;
mod files;
mod holding;
mod larger_blocks;
mod no_route;
mod refused;
mod rig;
mod silent_peers;
mod sockets;
mod splice;
mod timing;
mod zero_copy;

/// Makes a module for each driver with one test for each case.
macro_rules! on_every_driver {
    ($($case:ident),* $(,)?) => {
        crate::on_every_real_driver!($($case),*);
        mod sim { $(#[test] fn $case() { (0..8).for_each(|seed| super::$case(&mut crate::rig::Rig::sim(seed))); })* }
    };
}

/// As [`on_every_driver`], for cases about the kernel.
macro_rules! on_every_real_driver {
    ($($case:ident),* $(,)?) => {
        crate::on_every_ring!($($case),*);
        mod posix { $(#[test] fn $case() { super::$case(&mut crate::rig::Rig::posix()); })* }
    };
}

/// As [`on_every_driver`], for cases about rings.
macro_rules! on_every_ring {
    ($($case:ident),* $(,)?) => {
        mod uring { $(#[test] fn $case() { crate::rig::Rig::uring().iter_mut().for_each(super::$case); })* }
        mod uring_of_5_11 {
            $(#[test] fn $case() {
                crate::rig::Rig::uring_for_kernel(engine::io::uring::Kernel::V5_11).iter_mut().for_each(super::$case);
            })*
        }
        mod uring_of_5_19 {
            $(#[test] fn $case() {
                crate::rig::Rig::uring_for_kernel(engine::io::uring::Kernel::V5_19).iter_mut().for_each(super::$case);
            })*
        }
        mod tokio_uring { $(#[test] fn $case() { crate::rig::Rig::tokio_uring().iter_mut().for_each(super::$case); })* }
        mod glommio { $(#[test] fn $case() { crate::rig::Rig::glommio().iter_mut().for_each(super::$case); })* }
    };
}
pub(crate) use {on_every_driver, on_every_real_driver, on_every_ring};
