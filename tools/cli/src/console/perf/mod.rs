//! Kafka's three performance tools, built on the console tools' producer and consumer.

pub mod consumer;
pub mod end_to_end;
pub mod producer;

mod config;
mod date_format;
mod payload;
mod sender;
mod stats;
