//! A client of any registry with Confluent's REST API, and a codec for the records that name its schemas. Every call blocks.
//!
//! The commands and the console share both. The crate is internal to Ringlog, and its interface can change in any release.

mod client;
mod codec;
mod error;
mod http;
mod remedy;
mod restricted;
pub mod subject;

pub use client::{Client, Definition, Reference, Transport, Verdict, Version, VersionSelector, escape};
pub use codec::{Codec, Decoded, Encoder, Undecoded};
pub use error::Error;
pub use remedy::Remedy;
pub use restricted::restrict;
