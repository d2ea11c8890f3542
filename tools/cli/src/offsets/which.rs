//! Parses `--topic-partitions`, `--partitions` and `--time`, which select partitions and the offset to look up.

use crate::client::{Cluster, OffsetSpec};
use crate::failure::Failure;
use crate::topic_filter::TopicFilter;

/// The named offset specs that `--time` accepts.
const NAMES: [(&str, OffsetSpec); 6] = [
    ("latest", OffsetSpec::Latest),
    ("earliest", OffsetSpec::Earliest),
    ("max-timestamp", OffsetSpec::MaxTimestamp),
    ("earliest-local", OffsetSpec::EarliestLocal),
    ("latest-tiered", OffsetSpec::LatestTiered),
    ("earliest-pending-upload", OffsetSpec::EarliestPendingUpload),
];

/// Parses an offset spec: its name, its ListOffsets sentinel, or a timestamp in milliseconds.
pub(super) fn point(text: &str) -> Result<OffsetSpec, Failure> {
    if let Some((_, at)) = NAMES.iter().find(|(name, _)| *name == text) {
        return Ok(*at);
    }
    let names = NAMES.map(|(name, _)| name);
    let invalid = || {
        let text = format!(
            "--time {text}: expected {}, a number from -1 to -6 for them, or milliseconds since 1970",
            names.join(", ")
        );
        Failure::usage(text)
    };
    let number = text.parse().map_err(|_| invalid().did_you_mean(text, names))?;
    OffsetSpec::from_code(number).ok_or_else(invalid)
}

/// A pattern that selects partitions of topics.
#[derive(Clone, Debug)]
pub(super) struct Rule {
    topic: TopicFilter,
    partitions: Partitions,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Partitions {
    /// These partitions, or all if the list is empty.
    Listed(Vec<i32>),
    /// A half-open range.
    Range(i32, i32),
}

impl Rule {
    /// `--topic` and `--partitions`, either of which may be missing.
    pub(super) fn of(topic: Option<&str>, partitions: Option<&str>) -> Result<Rule, Failure> {
        let invalid = |text: &str| Failure::usage(format!("--partitions {text}: expected comma-separated numbers"));
        let listed = match partitions.filter(|text| !text.is_empty()) {
            None => Vec::new(),
            Some(text) => {
                text.split(',').map(|number| number.parse().map_err(|_| invalid(text))).collect::<Result<_, _>>()?
            }
        };
        let topic = TopicFilter::new("--topic", topic.unwrap_or(".*"))?;
        Ok(Rule { topic, partitions: Partitions::Listed(listed) })
    }

    /// A list of `topic:partitions`; either side may be missing.
    pub(super) fn list(text: &str) -> Result<Vec<Rule>, Failure> {
        text.split(',').map(Rule::one).collect()
    }

    fn one(text: &str) -> Result<Rule, Failure> {
        let (topic, range) = text.split_once(':').unwrap_or((text, ""));
        let invalid = || {
            Failure::usage(format!("--topic-partitions: `{text}` is not a valid pattern"))
                .hint("expected TOPIC, TOPIC:3, TOPIC:0-3 (without 3), TOPIC:2- or TOPIC:-3; TOPIC is a regular expression or missing")
        };
        let number = |digits: &str, default: i32| match digits {
            "" => Ok(default),
            digits if digits.bytes().all(|digit| digit.is_ascii_digit()) => digits.parse().map_err(|_| invalid()),
            _ => Err(invalid()),
        };
        let partitions = match range.split_once('-') {
            Some((from, to)) => Partitions::Range(number(from, 0)?, number(to, i32::MAX)?),
            None if range.is_empty() => Partitions::Range(0, i32::MAX),
            None => Partitions::Listed(vec![number(range, 0)?]),
        };
        let topic = TopicFilter::new("--topic-partitions", if topic.is_empty() { ".*" } else { topic })?;
        Ok(Rule { topic, partitions })
    }

    fn selects(&self, topic: &str, partition: i32) -> bool {
        let fits = match &self.partitions {
            Partitions::Listed(listed) => listed.is_empty() || listed.contains(&partition),
            Partitions::Range(from, to) => (*from..*to).contains(&partition),
        };
        fits && self.topic.matches(topic)
    }
}

/// The partitions of the cluster that match any of the rules.
pub(super) fn partitions<'a>(cluster: &'a Cluster, rules: &[Rule], internal: bool) -> Vec<(&'a str, i32)> {
    let topics = cluster.topics.iter().filter(|topic| internal || !topic.is_internal);
    let all = topics.flat_map(|topic| topic.partitions.iter().map(|partition| (topic.name.as_str(), partition.index)));
    all.filter(|(topic, partition)| rules.iter().any(|rule| rule.selects(topic, *partition))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn points() {
        for (text, expect) in [
            ("latest", OffsetSpec::Latest),
            ("-1", OffsetSpec::Latest),
            ("earliest", OffsetSpec::Earliest),
            ("-2", OffsetSpec::Earliest),
            ("-3", OffsetSpec::MaxTimestamp),
            ("earliest-local", OffsetSpec::EarliestLocal),
            ("-5", OffsetSpec::LatestTiered),
            ("earliest-pending-upload", OffsetSpec::EarliestPendingUpload),
            ("1700000000000", OffsetSpec::Time(1_700_000_000_000)),
            ("0", OffsetSpec::Time(0)),
        ] {
            assert_eq!(point(text).expect(text), expect, "{text}");
        }
        assert_eq!(point("earlyest").unwrap_err().hints, ["did you mean `earliest`?"]);
        assert!(point("-7").is_err());
    }

    #[test]
    fn rules() {
        for (text, yes, no) in [
            ("a", &[("a", 0), ("a", 9)][..], &[("b", 0)][..]),
            ("a:1", &[("a", 1)], &[("a", 0)]),
            ("a:1-3", &[("a", 1), ("a", 2)], &[("a", 0), ("a", 3)]),
            ("a:2-", &[("a", 2), ("a", 99)], &[("a", 1)]),
            ("a:-2", &[("a", 0), ("a", 1)], &[("a", 2)]),
            (":1", &[("a", 1), ("b", 1)], &[("a", 0)]),
            ("a.*:0,b", &[("ax", 0), ("b", 5)], &[("ax", 1)]),
        ] {
            let rules = Rule::list(text).expect(text);
            let selects = |(topic, partition): &(&str, i32)| rules.iter().any(|rule| rule.selects(topic, *partition));
            assert!(yes.iter().all(selects) && !no.iter().any(selects), "{text}");
        }
        for text in ["a:x", "a:1-x", "a:1:2", "a:+1"] {
            assert!(Rule::list(text).is_err(), "{text}");
        }
    }
}
