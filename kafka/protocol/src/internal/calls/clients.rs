//! The text of the call with which a follower region reads its primary's group settings, ACLs, users and quotas. The
//! broker's `region::clients` fills the buckets.
//!
//! ```text
//! request:  KINDS, DIGEST × 64
//! response: cluster ID · version VERSION · (kind KIND)* · (local PRINCIPAL)* · (bucket INDEX · (data TEXT)*)* · [more]
//! ```

use super::catalog::{BUCKETS, decode_digests};
use crate::Str;

/// Bounds the cost of a request. It is far more than there are.
const KINDS_MAX: usize = 64;

/// What the follower wants, and what it has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// The words of its `region.replicate`.
    pub kinds: Vec<String>,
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
    /// A requested kind that the primary sends.
    Kind(&'a str),
    /// A principal that the primary keeps to itself.
    Local(&'a str),
    /// The data that follows replaces this bucket.
    Bucket(usize),
    /// Part of the bucket's text.
    Data(&'a str),
    /// Further buckets differ, but did not fit.
    More,
}

impl Request {
    /// Its lines.
    pub fn encode(&self) -> Vec<String> {
        std::iter::once(self.kinds.join(",")).chain(self.digests.iter().map(u64::to_string)).collect()
    }

    /// The inverse of [`Request::encode`]. The digests end at the first malformed one.
    pub fn decode(lines: &[Str<'_>]) -> Request {
        let Some((kinds, digests)) = lines.split_first() else { return Request::default() };
        let kinds = kinds.split(',').take(KINDS_MAX).filter(|kind| !kind.is_empty());
        Request { kinds: kinds.map(str::to_owned).collect(), digests: decode_digests(digests) }
    }
}

impl<'a> Line<'a> {
    /// Its text.
    pub fn encode(self) -> String {
        match self {
            Line::Cluster(id) => format!("cluster {id}"),
            Line::Version(version) => format!("version {version}"),
            Line::Kind(kind) => format!("kind {kind}"),
            Line::Local(principal) => format!("local {principal}"),
            Line::Bucket(index) => format!("bucket {index}"),
            Line::Data(text) => format!("data {text}"),
            Line::More => "more".to_owned(),
        }
    }

    /// `None` for an unknown line. The index of a bucket is below [`BUCKETS`].
    pub fn decode(line: &'a str) -> Option<Line<'a>> {
        let (kind, rest) = line.split_once(' ').unwrap_or((line, ""));
        Some(match kind {
            "cluster" => Line::Cluster(rest),
            "version" => Line::Version(rest.parse().unwrap_or(0)),
            "kind" => Line::Kind(rest),
            "local" => Line::Local(rest),
            // Skipping a malformed line would append its data to the previous bucket.
            "bucket" => Line::Bucket(rest.parse::<usize>().unwrap_or(0) % BUCKETS),
            "data" => Line::Data(rest),
            "more" => Line::More,
            _ => return None,
        })
    }
}
