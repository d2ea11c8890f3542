//! Every message in every version: round trips, a second implementation, hostile bytes, the version table.
//!
//! What would break without it: a client of some version that nobody tried by hand. Unit tests of reader, writer and
//! headers stand beside their code.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod bounded;
mod codec;
mod counting;
mod flat_produce;
mod message_sets;
mod oracle;
mod round_trip;
mod sample;
mod samples;
mod versions;
