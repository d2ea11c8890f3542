//! The text of the call with which the console reads each topic's [`Traffic`].

use crate::traffic::Traffic;

/// A request for one shard's counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// The shard's index on its node.
    pub shard: u16,
}

/// One shard's counters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response<'a> {
    /// How many shards the node has.
    pub shards: u16,
    /// The topics that have traffic.
    pub topics: Vec<(&'a str, Traffic)>,
}

impl Request {
    /// Its line.
    pub fn encode(self) -> String {
        self.shard.to_string()
    }

    /// The inverse of [`Request::encode`].
    pub fn decode(line: &str) -> Option<Request> {
        Some(Request { shard: line.parse().ok()? })
    }
}

impl<'a> Response<'a> {
    /// Its lines: the shard count, and then one for each topic.
    pub fn encode(&self) -> Vec<String> {
        let topics = self.topics.iter().map(|(topic, traffic)| traffic.encode(topic));
        std::iter::once(self.shards.to_string()).chain(topics).collect()
    }

    /// The inverse of [`Response::encode`]. It skips malformed lines.
    pub fn decode(lines: &'a [String]) -> Response<'a> {
        Response {
            shards: lines.first().and_then(|line| line.parse::<u16>().ok()).unwrap_or(0),
            topics: lines.iter().skip(1).filter_map(|line| Traffic::decode(line)).collect(),
        }
    }
}
