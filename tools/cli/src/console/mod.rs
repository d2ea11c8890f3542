//! Producing and consuming from a terminal: `ringlog produce`, `ringlog consume`, `kafka-console-producer`,
//! `kafka-console-consumer`, `kafka-console-share-consumer`, and the performance tools in [`perf`].

mod check;
mod consumer_keys;
mod csv;
mod decode;
mod deserialize;
mod encode;
mod format;
mod formatter_args;
mod input;
mod internal;
pub(crate) mod interrupt;
mod json;
pub mod kafka_consumer;
pub mod kafka_producer;
pub mod kafka_share_consumer;
mod keys;
mod lines;
pub mod numbers;
mod own;
pub mod perf;
mod reader;
pub mod shape_json;
mod topic_rules;
mod typing;

#[doc(hidden)]
pub use crate::compat::in_console::*;
pub use client::consumer::each_record;
pub use client::producer::for_key;
pub use client::record::ConsumerRecord;
pub use internal::base64;
pub(crate) use json::json_lines;
pub use own::{ConsumeArgs, ProduceArgs, consume, produce};

#[cfg(test)]
fn sample<'a>(key: Option<&'a str>, value: Option<&'a str>) -> ConsumerRecord<'a> {
    let bytes = |text: Option<&'a str>| text.map(|text| text.as_bytes().into());
    ConsumerRecord {
        topic: "t",
        partition: 1,
        offset: 7,
        timestamp_ms: 99,
        key: bytes(key),
        value: bytes(value),
        ..ConsumerRecord::default()
    }
}
