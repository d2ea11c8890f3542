//! Every message in every version: round trips, a second implementation, hostile bytes, the version table.
//!
//! These cover the versions that no client test uses. Unit tests of the reader, the writer and the headers are next to
//! their code.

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
