//! Ringlog's extension with which brokers report each topic's traffic to the console.
//!
//! It is a DescribeConfigs resource of the private type [`RESOURCE_TYPE`](crate::region::RESOURCE_TYPE). The request's first key is
//! a shard's index. The entry names of the response are the node's shard count, and then a line for each topic with traffic.

use crate::internal::calls::PrivateCall;

/// The name of the resource.
pub const RESOURCE_NAME: &str = PrivateCall::Traffic.name();

/// A topic's counters. They restart with the node, and a replica that moves away takes its share of what was produced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Traffic {
    /// The stored size of what producers have appended.
    pub bytes_in: u64,
    /// Record bytes sent to consumers.
    pub bytes_out: u64,
    /// Records that producers have appended.
    pub records_in: u64,
}

impl Traffic {
    /// Its line.
    pub fn encode(&self, topic: &str) -> String {
        format!("{topic} {} {} {}", self.bytes_in, self.bytes_out, self.records_in)
    }

    /// The inverse of [`Traffic::encode`]. Further fields are ignored.
    pub fn decode(line: &str) -> Option<(&str, Traffic)> {
        let mut fields = line.split(' ');
        let topic = fields.next()?;
        let mut number = || fields.next()?.parse::<u64>().ok();
        Some((topic, Traffic { bytes_in: number()?, bytes_out: number()?, records_in: number()? }))
    }

    /// Adds the counters of another shard.
    pub fn merge(&mut self, other: Traffic) {
        self.bytes_in = self.bytes_in.saturating_add(other.bytes_in);
        self.bytes_out = self.bytes_out.saturating_add(other.bytes_out);
        self.records_in = self.records_in.saturating_add(other.records_in);
    }
}
