//! Tests the server's state machine with handwritten bytes. testing/clients/test_zookeeper.py uses real clients.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod bounds;
mod reads;
mod rig;
mod watches;
