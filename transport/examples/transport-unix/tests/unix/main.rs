//! The example by itself, and plugged into real nodes.
#![expect(clippy::unwrap_used, reason = "a broken setup should fail its test")]

mod cluster;
mod conformance;
