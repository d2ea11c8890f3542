//! The text of the call that reports a shard's traffic between zones, and whether it avoids the bucket.

/// A request for one shard's report.
pub use super::traffic::Request;

/// What a topic has cost since its shard started. All sizes are those of record batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ZoneTraffic {
    /// Sent to brokers in other racks, as records or as references.
    pub cross_zone_bytes: u64,
    /// With `replication.path=bucket`: exchanged with clients that name no zone, or another than the broker's.
    pub other_client_bytes: u64,
    /// Uploaded to the bucket.
    pub uploaded_bytes: u64,
    /// Its part of the PUT requests, in millionths. Topics share an object by their sizes.
    pub micro_puts: u64,
    /// The same for GET requests.
    pub micro_gets: u64,
}

/// A shard sends records directly, because the bucket has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fallback {
    /// The time since the first failure.
    pub for_ms: u64,
    /// The last failure.
    pub cause: String,
}

/// One shard's report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Response {
    /// How many shards the node has.
    pub shards: u16,
    /// Present while the bucket fails.
    pub fallback: Option<Fallback>,
    /// The topics that have such traffic.
    pub topics: Vec<(String, ZoneTraffic)>,
}

impl ZoneTraffic {
    /// Adds the counts of another shard, node or topic.
    pub fn add(&mut self, other: &ZoneTraffic) {
        self.cross_zone_bytes = self.cross_zone_bytes.saturating_add(other.cross_zone_bytes);
        self.other_client_bytes = self.other_client_bytes.saturating_add(other.other_client_bytes);
        self.uploaded_bytes = self.uploaded_bytes.saturating_add(other.uploaded_bytes);
        self.micro_puts = self.micro_puts.saturating_add(other.micro_puts);
        self.micro_gets = self.micro_gets.saturating_add(other.micro_gets);
    }
}

impl Response {
    /// Its lines.
    pub fn encode(&self) -> Vec<String> {
        let fallback = self.fallback.iter().map(|it| format!("fallback {} {}", it.for_ms, it.cause));
        let topics = self.topics.iter().map(|(name, traffic)| {
            let ZoneTraffic { cross_zone_bytes, other_client_bytes, uploaded_bytes, micro_puts, micro_gets } = traffic;
            format!("topic {name} {cross_zone_bytes} {other_client_bytes} {uploaded_bytes} {micro_puts} {micro_gets}")
        });
        [format!("shards {}", self.shards)].into_iter().chain(fallback).chain(topics).collect()
    }

    /// The inverse of [`Response::encode`]. It skips unknown and malformed lines.
    pub fn decode(lines: &[String]) -> Response {
        let mut response = Response::default();
        for line in lines {
            match line.split_once(' ') {
                Some(("shards", count)) => response.shards = count.parse().unwrap_or(0),
                Some(("fallback", rest)) => response.fallback = decode_fallback(rest),
                Some(("topic", rest)) => response.topics.extend(decode_topic(rest)),
                _ => {}
            }
        }
        response
    }
}

fn decode_fallback(text: &str) -> Option<Fallback> {
    let (for_ms, cause) = text.split_once(' ')?;
    Some(Fallback { for_ms: for_ms.parse().ok()?, cause: cause.to_owned() })
}

fn decode_topic(text: &str) -> Option<(String, ZoneTraffic)> {
    let mut words = text.split(' ');
    let name = words.next()?.to_owned();
    let mut number = || words.next()?.parse().ok();
    let traffic = ZoneTraffic {
        cross_zone_bytes: number()?,
        other_client_bytes: number()?,
        uploaded_bytes: number()?,
        micro_puts: number()?,
        micro_gets: number()?,
    };
    Some((name, traffic))
}
