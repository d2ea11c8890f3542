//! The catalog: an embedded engine's shard count and topics, in place of a broker's metadata log. `FORMAT.md` specifies the file.

use super::error::check_range;
use super::limits::{PARTITIONS, SHARDS, TOPIC_NAME_BYTES_MAX};
use super::{Error, Result, Retention};
use crate::log::{open_copy, seal_copy};
use std::str::FromStr;
use std::time::Duration;

const VERSION_LINE: &str = "catalog 1";
const UNLIMITED: &str = "-";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Catalog {
    pub(super) shards: usize,
    /// Oldest first. Topics are never removed, so their positions are stable.
    pub(super) topics: Vec<TopicEntry>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TopicEntry {
    pub(super) name: String,
    pub(super) id: u128,
    pub(super) partitions: usize,
    pub(super) retention: Retention,
}

pub(super) fn check_topic(name: &str, partitions: usize) -> Result<()> {
    let is_valid = (1..=TOPIC_NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
        && !matches!(name, "." | ".." | "__cluster_metadata");
    if !is_valid {
        return Err(Error::InvalidTopicName { name: name.to_owned() });
    }
    check_range("the partition count", partitions, PARTITIONS)
}

impl Catalog {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut text = format!("{VERSION_LINE}\nshards {}\n", self.shards);
        for TopicEntry { name, id, partitions, retention } in &self.topics {
            let age_ns = retention.age.map_or(UNLIMITED.to_owned(), |age| age.as_nanos().to_string());
            let bytes = retention.bytes.map_or(UNLIMITED.to_owned(), |bytes| bytes.to_string());
            text += &format!("topic {name} {id:032x} {partitions} {age_ns} {bytes}\n");
        }
        seal_copy(text.as_bytes())
    }

    pub(super) fn decode(file: &[u8]) -> Result<Catalog, String> {
        let text = String::from_utf8_lossy(open_copy(file).map_err(|error| error.to_string())?);
        let mut lines = text.lines();
        if lines.next() != Some(VERSION_LINE) {
            return Err("unknown catalog version, probably of a newer release".to_owned());
        }

        let shards = lines.next().and_then(|line| line.strip_prefix("shards ")?.parse().ok());
        let shards = shards.filter(|count| SHARDS.contains(count)).ok_or("invalid shard count")?;
        let topics = lines.map(|line| decode_topic(line).ok_or_else(|| format!("invalid line {line:?}")));
        Ok(Catalog { shards, topics: topics.collect::<Result<_, _>>()? })
    }
}

fn decode_topic(line: &str) -> Option<TopicEntry> {
    let ["topic", name, id, partitions, age_ns, bytes] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
    let (id, partitions) = (u128::from_str_radix(id, 16).ok()?, partitions.parse().ok()?);
    check_topic(name, partitions).ok()?;

    let age = decode_limit(age_ns).ok()?.map(|ns: u128| Duration::from_nanos_u128(ns.min(Duration::MAX.as_nanos())));
    let retention = Retention { age, bytes: decode_limit(bytes).ok()? };
    Some(TopicEntry { name: name.to_owned(), id, partitions, retention })
}

fn decode_limit<T: FromStr>(field: &str) -> Result<Option<T>, T::Err> {
    (field != UNLIMITED).then(|| field.parse()).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &str = "catalog 1\nshards 2\ntopic a 000000000000000000000000000000ff 3 1000000000 -\n";

    #[test]
    fn the_stored_format_is_stable() {
        let retention = Retention::age(Duration::from_secs(1));
        let catalog =
            Catalog { shards: 2, topics: vec![TopicEntry { name: "a".into(), id: 255, partitions: 3, retention }] };
        assert_eq!(catalog.encode(), seal_copy(GOLDEN.as_bytes()));
        assert_eq!(Catalog::decode(&catalog.encode()), Ok(catalog));
    }

    #[test]
    fn invalid_fields_are_rejected() {
        for (valid, invalid) in
            [("catalog 1", "catalog 2"), ("shards 2", "shards 0"), (" a ", " ../a "), (" 3 ", " 0 "), (" -", "")]
        {
            assert!(Catalog::decode(&seal_copy(GOLDEN.replace(valid, invalid).as_bytes())).is_err(), "{invalid}");
        }
    }
}
