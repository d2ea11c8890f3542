//! Producing and consuming from a terminal: `ringlog produce`, `ringlog consume`, `kafka-console-producer`,
//! `kafka-console-consumer`, and the performance tools in [`perf`].

mod assign;
mod classic;
mod consume;
mod consumer_keys;
mod csv;
mod decode;
mod decoded;
mod deserialize;
mod format;
mod heartbeat;
mod internal;
pub(crate) mod interrupt;
mod json;
pub mod kafka_consumer;
pub mod kafka_producer;
mod keys;
mod lines;
mod member;
mod numbers;
mod own;
mod partition;
pub mod perf;
mod producer;
mod reader;
mod record;
mod typing;

pub use internal::base64;
pub use partition::for_key;
pub use record::Consumed;

pub use own::{ConsumeArgs, ProduceArgs, consume, produce};

use crate::client::Fetched;
use crate::failure::Failure;

/// Hands the records of what was fetched from offset `from` on to `take`; the offset to go on at.
pub fn each_record(fetched: Fetched, from: i64, mut take: impl FnMut(&Consumed<'_>)) -> Result<i64, Failure> {
    if let Some(error) = fetched.error {
        return Err(error.into());
    }
    let wrong = |error: decode::EachError<Failure>| Failure::failed(error.to_string());
    let mut chunk = decode::Chunk::open(fetched, from).map_err(|error| wrong(error.into()))?;
    let each = chunk.each(|record| {
        take(record);
        Ok(decode::Flow::Go)
    });
    each.map_err(wrong)?;
    Ok(chunk.next())
}
