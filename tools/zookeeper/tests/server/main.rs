//! The machine against bytes that are written out here. Real clients meet it in testing/clients/test_zookeeper.py.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod bounds;
mod reads;
mod rig;
mod watches;
