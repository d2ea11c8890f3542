//! The text of the call with which a follower region reads its primary's topics. The broker's `region::catalog` computes
//! the digests.
//!
//! ```text
//! request:  VERSION, DIGEST × 64
//! response: cluster ID · version VERSION · [undescribed] · [round ROUND] · (hidden NAME)* · (bucket INDEX · ([factor N] · topic ID DIGEST NAME)*)*
//! ```

use crate::{Str, Uuid};

/// The number of hash buckets, each of which is transferred as a whole.
pub const BUCKETS: usize = 64;

/// What the follower knows. Its first request has no lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The primary's metadata version.
    pub version: i64,
    /// The digest of each bucket.
    pub digests: Vec<u64>,
}

/// One line of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Line<'a> {
    /// The primary's cluster id.
    Cluster(&'a str),
    /// Its metadata version.
    Version(i64),
    /// The follower may not describe all groups.
    Undescribed,
    /// The primary's current round.
    Round(u64),
    /// An internal topic that the follower may not describe.
    Hidden(&'a str),
    /// The topics that follow replace this bucket.
    Bucket(usize),
    /// The replication factor of the topics that follow.
    Factor(usize),
    /// One topic.
    Topic {
        /// Its id.
        id: Uuid,
        /// The digest of its settings.
        digest: u64,
        /// Its name.
        name: &'a str,
    },
}

impl Request {
    /// Its lines.
    pub fn encode(&self) -> Vec<String> {
        std::iter::once(self.version.to_string()).chain(self.digests.iter().map(u64::to_string)).collect()
    }

    /// The inverse of [`Request::encode`]. The digests end at the first malformed one.
    pub fn decode(lines: &[Str<'_>]) -> Option<Request> {
        let (version, digests) = lines.split_first()?;
        Some(Request { version: version.parse().ok()?, digests: decode_digests(digests) })
    }
}

impl<'a> Line<'a> {
    /// Its text.
    pub fn encode(self) -> String {
        match self {
            Line::Cluster(id) => format!("cluster {id}"),
            Line::Version(version) => format!("version {version}"),
            Line::Undescribed => "undescribed".to_owned(),
            Line::Round(round) => format!("round {round}"),
            Line::Hidden(name) => format!("hidden {name}"),
            Line::Bucket(index) => format!("bucket {index}"),
            Line::Factor(count) => format!("factor {count}"),
            Line::Topic { id, digest, name } => format!("topic {id} {digest} {name}"),
        }
    }

    /// `None` for an unknown or malformed line. The index of a bucket is below [`BUCKETS`].
    pub fn decode(line: &'a str) -> Option<Line<'a>> {
        let (kind, rest) = line.split_once(' ').unwrap_or((line, ""));
        Some(match kind {
            "cluster" => Line::Cluster(rest.trim_start()),
            "version" => Line::Version(rest.parse().ok()?),
            "undescribed" => Line::Undescribed,
            "round" => Line::Round(rest.parse().ok()?),
            "hidden" => Line::Hidden(rest),
            "bucket" => Line::Bucket(rest.parse::<usize>().ok().filter(|index| *index < BUCKETS)?),
            "factor" => Line::Factor(rest.parse().ok()?),
            "topic" => {
                let mut words = rest.splitn(3, ' ');
                Line::Topic {
                    id: words.next()?.parse().ok()?,
                    digest: words.next()?.parse().ok()?,
                    name: words.next()?,
                }
            }
            _ => return None,
        })
    }
}

pub(super) fn decode_digests(lines: &[Str<'_>]) -> Vec<u64> {
    lines.iter().take(BUCKETS).map_while(|line| line.parse::<u64>().ok()).collect()
}
