//! Connects a node to its bucket: implements [`tiering::bucket::Bucket`] for cloud stores and for a directory, and runs
//! the tiering service on threads beside the shards.
//!
//! [`Settings::parse`] validates the node's settings, [`Store::open`] adds the credentials, and [`Host`] runs the
//! service. Only the host's threads ever contact the bucket.

mod settings;

mod cloud;
mod directory;
mod known;
mod store;

mod blocking;
mod host;

#[cfg(test)]
mod tests;

pub use blocking::BlockingService;
pub use host::{Host, ServiceThread};
pub use settings::{Settings, SettingsError, keys};
pub use store::Store;

/// A random number from the kernel.
fn random() -> u64 {
    let mut bytes = [0; 8];
    assert!(getrandom::fill(&mut bytes).is_ok(), "the kernel has random bytes once it has booted");
    u64::from_ne_bytes(bytes)
}
