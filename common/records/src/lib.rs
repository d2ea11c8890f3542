//! Kafka's record batch format, with its compression codecs and checksums.
//!
//! Pure: no clock, no I/O, no unsafe. Requests and responses are in `protocol`, which re-exports these modules. [`btree`] is here
//! because this is the lowest crate that its users share.

pub mod batch;
pub mod btree;
pub mod compress;
pub mod crc;
