//! Ringlog's extension for finding and skipping corrupt batches: a DescribeConfigs resource of the private type
//! [`RESOURCE_TYPE`](crate::region::RESOURCE_TYPE), which each broker serves for its own replicas.
//!
//! The only key of a request is a [`Request`], and the entry names of its response are lines. Readers skip lines that they do not know.

use crate::internal::calls::PrivateCall;
use std::ops::Range;

/// The name of the resource.
pub const RESOURCE_NAME: &str = PrivateCall::Damage.name();

/// What is requested.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Request {
    /// The replicas of this shard that are known to be damaged, as a [`Listing`].
    List(u16),
    /// A step for a partition's replica, whose response is a [`Damage`].
    Replica {
        /// The topic's name.
        topic: String,
        /// The partition's index.
        partition: i32,
        /// What to do.
        step: Step,
    },
    /// What the bucket has of a partition, as [`InBucket`]. It is repeated until the response is not busy.
    Bucket {
        /// The topic's name.
        topic: String,
        /// The partition's index.
        partition: i32,
    },
}

/// Inspections and skips run in the background, and are polled until they end.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// Read the whole log, and find the bounds of what no other replica supplies.
    Inspect,
    /// Give up these offsets, as far as they are unreadable and no other replica supplies them.
    Skip(Vec<Range<i64>>),
    /// Report how far the last one is.
    Poll,
}

impl Request {
    /// Its key.
    pub fn encode(&self) -> String {
        match self {
            Request::List(shard) => format!("list {shard}"),
            Request::Bucket { topic, partition } => format!("bucket {topic} {partition}"),
            Request::Replica { topic, partition, step: Step::Inspect } => format!("inspect {topic} {partition}"),
            Request::Replica { topic, partition, step: Step::Poll } => format!("poll {topic} {partition}"),
            Request::Replica { topic, partition, step: Step::Skip(ranges) } => {
                ranges.iter().fold(format!("skip {topic} {partition}"), |line, it| format!("{line} {it:?}"))
            }
        }
    }

    /// The inverse of [`Request::encode`].
    pub fn decode(line: &str) -> Option<Request> {
        let mut words = line.split(' ');
        let (verb, subject) = (words.next()?, words.next()?);
        if verb == "list" {
            return subject.parse().ok().map(Request::List);
        }
        let partition = words.next()?.parse().ok()?;
        let step = match verb {
            "bucket" => return Some(Request::Bucket { topic: subject.to_owned(), partition }),
            "inspect" => Step::Inspect,
            "poll" => Step::Poll,
            "skip" => Step::Skip(words.map(parse_range).collect::<Option<_>>()?),
            _ => return None,
        };
        Some(Request::Replica { topic: subject.to_owned(), partition, step })
    }
}

/// The damaged replicas of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listing {
    /// How many shards the broker has.
    pub shards: u16,
    /// By topic and partition.
    pub replicas: Vec<(String, i32)>,
}

impl Listing {
    /// The lines of the response.
    pub fn encode(&self) -> Vec<String> {
        let replicas = self.replicas.iter().map(|(topic, partition)| format!("replica {topic} {partition}"));
        replicas.chain([format!("shards {}", self.shards)]).collect()
    }

    /// The inverse of [`Listing::encode`].
    pub fn decode(lines: &[String]) -> Listing {
        let replica =
            |value: &str| value.split_once(' ').and_then(|(topic, at)| Some((topic.to_owned(), at.parse().ok()?)));
        Listing {
            shards: values(lines, "shards").find_map(|value| value.parse().ok()).unwrap_or(0),
            replicas: values(lines, "replica").filter_map(replica).collect(),
        }
    }
}

/// The state of one replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Damage {
    /// An inspection or a skip is running, so the rest may be incomplete.
    pub is_busy: bool,
    /// Why the last one has failed.
    pub error: Option<String>,
    /// The log needs a repair, although maybe none of its offsets is unreadable.
    pub is_damaged: bool,
    /// The log's start and end.
    pub offsets: Range<i64>,
    /// The offsets that cannot be read, in ascending order.
    pub unreadable: Vec<Range<i64>>,
}

impl Damage {
    /// The lines of the response.
    pub fn encode(&self) -> Vec<String> {
        let mut lines = vec![
            format!("busy {}", self.is_busy),
            format!("damaged {}", self.is_damaged),
            format!("offsets {:?}", self.offsets),
        ];
        lines.extend(self.error.iter().map(|error| format!("error {error}")));
        lines.extend(self.unreadable.iter().map(|range| format!("unreadable {range:?}")));
        lines
    }

    /// The inverse of [`Damage::encode`].
    pub fn decode(lines: &[String]) -> Damage {
        Damage {
            is_busy: values(lines, "busy").any(|value| value == "true"),
            error: values(lines, "error").next().map(str::to_owned),
            is_damaged: values(lines, "damaged").any(|value| value == "true"),
            offsets: values(lines, "offsets").find_map(parse_range).unwrap_or_default(),
            unreadable: values(lines, "unreadable").filter_map(parse_range).collect(),
        }
    }

    /// Whether any of these offsets is unreadable.
    pub fn overlaps(&self, ranges: &[Range<i64>]) -> bool {
        self.unreadable.iter().any(|own| ranges.iter().any(|other| own.start < other.end && other.start < own.end))
    }
}

/// What the bucket has of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct InBucket {
    /// The partition is tiered or backed up.
    pub is_used: bool,
    /// The broker is still reading the bucket.
    pub is_busy: bool,
    /// Why it could not.
    pub error: Option<String>,
    /// The offsets that the bucket lists, in ascending order.
    pub offsets: Vec<Range<i64>>,
}

impl InBucket {
    /// The lines of the response.
    pub fn encode(&self) -> Vec<String> {
        let mut lines = vec![format!("used {}", self.is_used), format!("busy {}", self.is_busy)];
        lines.extend(self.error.iter().map(|error| format!("error {error}")));
        lines.extend(self.offsets.iter().map(|range| format!("offsets {range:?}")));
        lines
    }

    /// The inverse of [`InBucket::encode`].
    pub fn decode(lines: &[String]) -> InBucket {
        InBucket {
            is_used: values(lines, "used").any(|value| value == "true"),
            is_busy: values(lines, "busy").any(|value| value == "true"),
            error: values(lines, "error").next().map(str::to_owned),
            offsets: values(lines, "offsets").filter_map(parse_range).collect(),
        }
    }

    /// The parts of `ranges` that the bucket has.
    pub fn among(&self, ranges: &[Range<i64>]) -> Vec<Range<i64>> {
        let shared = ranges.iter().flat_map(|a| self.offsets.iter().map(|b| a.start.max(b.start)..a.end.min(b.end)));
        shared.filter(|range| !range.is_empty()).collect()
    }
}

fn values<'a>(lines: &'a [String], key: &'a str) -> impl Iterator<Item = &'a str> {
    lines.iter().filter_map(move |line| line.strip_prefix(key)?.strip_prefix(' '))
}

fn parse_range(text: &str) -> Option<Range<i64>> {
    let (start, end) = text.split_once("..")?;
    Some(start.parse().ok()?..end.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_responses_round_trip() {
        for step in [Step::Inspect, Step::Poll, Step::Skip(Vec::new()), Step::Skip(vec![3..5, 9..10])] {
            let request = Request::Replica { topic: "t".to_owned(), partition: 2, step };
            assert_eq!(Request::decode(&request.encode()), Some(request));
        }
        for line in ["", "list", "list -1", "poll t", "skip t 0 3", "erase t 0"] {
            assert_eq!(Request::decode(line), None, "{line}");
        }

        let (error, unreadable) = (Some("a b".to_owned()), vec![3..5, 9..10]);
        let damage = Damage { is_busy: true, error, is_damaged: true, offsets: 1..20, unreadable };
        assert_eq!(Damage::decode(&damage.encode()), damage);
        let request = Request::Bucket { topic: "t".to_owned(), partition: 2 };
        assert_eq!(Request::decode(&request.encode()), Some(request));
        let found = InBucket { is_used: true, is_busy: true, error: damage.error, offsets: vec![0..4, 6..20] };
        assert_eq!(InBucket::decode(&found.encode()), found);
        assert_eq!(found.among(&damage.unreadable), [3..4, 9..10]);
        let listing = Listing { shards: 4, replicas: vec![("t".to_owned(), 2)] };
        assert_eq!(Listing::decode(&listing.encode()), listing);
    }
}
