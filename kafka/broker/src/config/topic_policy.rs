//! The settings of the topic policy, and the syntax of their values. The [controller](crate::controller::plan)
//! enforces them.
//!
//! ```text
//! topic.policy.configs = retention.ms=3600000..604800000, max.message.bytes=..8388608, cleanup.policy=delete|compact
//! ```

use super::topic::{self, TopicKey};
use super::value::{Kind, decimal, shown, words_of};
use super::{InvalidValue, Layers, Values};
use crate::pattern::Pattern;
use std::ops::RangeInclusive;

pub(crate) const PREFIX: &str = "topic.policy.";
pub(crate) const NAME_PATTERN: &str = "topic.policy.name.pattern";
pub(crate) const MIN_FACTOR: &str = "topic.policy.min.replication.factor";
pub(crate) const MIN_ISR: &str = "topic.policy.min.insync.replicas";
pub(crate) const MAX_PARTITIONS: &str = "topic.policy.max.partitions";
pub(crate) const CONFIGS: &str = "topic.policy.configs";
pub(crate) const KEYS: [&str; 5] = [NAME_PATTERN, MIN_FACTOR, MIN_ISR, MAX_PARTITIONS, CONFIGS];

/// The topic keys for which a negative number means no limit.
const UNLIMITED_IF_NEGATIVE: [&str; 4] =
    ["retention.ms", "retention.bytes", "local.retention.ms", "local.retention.bytes"];

/// Checks a value beyond its type. Any other key passes.
pub(super) fn validate(name: &str, value: &str) -> Result<(), InvalidValue> {
    match name {
        NAME_PATTERN => name_pattern(value).map(drop),
        CONFIGS => config_rules(value).map(drop),
        _ => Ok(()),
    }
}

fn unexpected(key: &str, value: &str, expected: String) -> InvalidValue {
    InvalidValue::saying(
        key,
        value,
        format!("Invalid value {value} for configuration {key}: expected {expected}"),
        expected,
    )
}

/// Parses [`NAME_PATTERN`].
pub(crate) fn name_pattern(value: &str) -> Result<Pattern, InvalidValue> {
    let invalid = |error| unexpected(NAME_PATTERN, value, format!("a regular expression, but {error}"));
    Pattern::new(value).map_err(invalid)
}

/// Parses [`CONFIGS`].
pub(crate) fn config_rules(value: &str) -> Result<Vec<ConfigRule<'_>>, InvalidValue> {
    let invalid = |why: String| {
        let expected = "a list such as retention.ms=3600000..604800000,cleanup.policy=delete|compact";
        unexpected(CONFIGS, value, format!("{expected}, but {why}"))
    };
    let mut rules: Vec<ConfigRule<'_>> = Vec::new();
    for text in words_of(value) {
        let rule = ConfigRule::parse(text).map_err(invalid)?;
        if rules.iter().any(|other| other.key.name == rule.key.name) {
            return Err(invalid(format!("{} has two rules; separate alternatives with |", rule.key.name)));
        }
        rules.push(rule);
    }
    Ok(rules)
}

/// The value that takes effect on a topic with these overrides, normalized.
pub(crate) fn effective_value(layers: Layers<'_>, key: &TopicKey, overrides: &Values) -> String {
    let internal = overrides.get(topic::INTERNAL_SEGMENT_BYTES.name).filter(|_| key.name == "segment.bytes");
    let value = shown(key.kind, &internal.map_or_else(|| layers.topic_value(key, overrides).0, Into::into));

    // A local retention of -2 stands for the total retention.
    match key.name.strip_prefix("local.").and_then(topic::find) {
        Some(total) if value == "-2" => effective_value(layers, total, overrides),
        _ => value,
    }
}

/// The allowed values of one topic setting.
#[derive(Debug)]
pub(crate) struct ConfigRule<'a> {
    pub(crate) key: &'static TopicKey,
    /// The rule as it was written.
    pub(crate) text: &'a str,
    alternatives: Vec<Alternative>,
}

#[derive(Debug)]
enum Alternative {
    Integers(RangeInclusive<i64>),
    Decimals(RangeInclusive<f64>),
    Word(String),
}

impl<'a> ConfigRule<'a> {
    fn parse(text: &'a str) -> Result<Self, String> {
        let (name, allowed) = text.split_once('=').ok_or_else(|| format!("`{text}` has no ="))?;
        let name = name.trim();
        let key = topic::find(name).ok_or_else(|| format!("`{name}` is not a topic setting"))?;

        // These have no value by default, and reassignments, mirrors and the registry depend on setting them.
        if key.default.is_empty() {
            return Err(format!("{name} cannot be restricted"));
        }
        let alternatives = allowed.split('|').map(|it| Alternative::parse(key, it.trim()));
        Ok(ConfigRule { key, text, alternatives: alternatives.collect::<Result<_, _>>()? })
    }

    /// Whether it allows an [effective value](effective_value). Of a list, it must allow every item.
    pub(crate) fn allows(&self, value: &str) -> bool {
        let allows_one = |value: &str| {
            self.alternatives.iter().any(|alternative| match alternative {
                Alternative::Integers(range) => integer(self.key, value).is_some_and(|it| range.contains(&it)),
                Alternative::Decimals(range) => decimal(value).is_some_and(|it| range.contains(&it)),
                Alternative::Word(word) => word == value,
            })
        };
        // An empty list has one empty item here, which no rule allows. As a cleanup.policy it would keep everything.
        if self.key.kind == Kind::List { value.split(',').all(allows_one) } else { allows_one(value) }
    }
}

impl Alternative {
    /// Parses `VALUE`, `MIN..MAX`, `MIN..` or `..MAX`.
    fn parse(key: &TopicKey, text: &str) -> Result<Alternative, String> {
        let name = key.name;
        let (min, max) = text.split_once("..").map_or((text, text), |(min, max)| (min.trim(), max.trim()));
        if min.is_empty() && max.is_empty() {
            return Err(format!("{name} lacks a value"));
        }
        for bound in [min, max].into_iter().filter(|bound| !bound.is_empty()) {
            topic::validate(name, bound).map_err(|error| format!("{name} cannot be {bound}: {}", error.allowed))?;
        }

        let is_range = text.contains("..");
        if UNLIMITED_IF_NEGATIVE.contains(&name) && text.contains('-') && text != "-1" {
            return Err(format!("the only negative value for {name} is -1 by itself, which means unlimited"));
        }
        let alternative = match key.kind {
            Kind::Int | Kind::Short | Kind::Long => {
                Alternative::Integers(integer(key, min).unwrap_or(i64::MIN)..=integer(key, max).unwrap_or(i64::MAX))
            }
            Kind::Double => Alternative::Decimals(decimal(min).unwrap_or(f64::MIN)..=decimal(max).unwrap_or(f64::MAX)),
            _ if is_range => return Err(format!("{name} is not a number; separate its values with |")),
            _ => Alternative::Word(shown(key.kind, text)),
        };
        let is_empty = match &alternative {
            Alternative::Integers(range) => range.is_empty(),
            Alternative::Decimals(range) => range.is_empty(),
            Alternative::Word(_) => false,
        };
        if is_empty { Err(format!("the range {text} of {name} is empty")) } else { Ok(alternative) }
    }
}

/// An unlimited retention is above every number, so an upper bound excludes it and a lower bound does not.
fn integer(key: &TopicKey, text: &str) -> Option<i64> {
    let number: i64 = text.parse().ok()?;
    Some(if number < 0 && UNLIMITED_IF_NEGATIVE.contains(&key.name) { i64::MAX } else { number })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_allows_its_ranges_and_values() {
        for (rule, allowed, refused) in [
            ("retention.ms=10..20", &["10", "20"][..], &["9", "21", "-1"][..]),
            ("retention.ms = 10 ..", &["10", "-1"], &["9"]),
            ("retention.bytes=..20|-1|50", &["0", "20", "-1", "-7", "50"], &["21"]),
            ("retention.bytes=..20", &["20"], &["-1", "-7"]),
            ("compression.zstd.level=-5..3", &["-5", "3"], &["-6", "4"]),
            ("min.cleanable.dirty.ratio=0.1..0.5|1", &["0.1", "0.5f", "1.0"], &["0.05", "0.6"]),
            ("unclean.leader.election.enable=FALSE", &["false"], &["true"]),
            ("compression.type=zstd|lz4", &["zstd", "lz4"], &["producer"]),
            ("cleanup.policy=delete", &["delete"], &["compact", "delete,compact", ""]),
            ("cleanup.policy=delete|compact", &["compact", "delete,compact"], &[""]),
        ] {
            let parsed = ConfigRule::parse(rule).unwrap();
            allowed.iter().for_each(|value| assert!(parsed.allows(value), "{rule}: {value}"));
            refused.iter().for_each(|value| assert!(!parsed.allows(value), "{rule}: {value}"));
        }
    }

    #[test]
    fn a_bad_value_is_rejected_with_the_reason() {
        for (key, value, expected) in [
            (NAME_PATTERN, "a(", "cannot be parsed"),
            (CONFIGS, "retention.ms", "`retention.ms` has no ="),
            (CONFIGS, "cleanup.policy=delete,compact", "`compact` has no ="),
            (CONFIGS, "retention.mss=1", "`retention.mss` is not a topic setting"),
            (CONFIGS, "retention.ms=", "lacks a value"),
            (CONFIGS, "retention.ms=..", "lacks a value"),
            (CONFIGS, "retention.ms=1|", "lacks a value"),
            (CONFIGS, "retention.ms=1h..2h", "cannot be 1h"),
            (CONFIGS, "retention.ms=1..2..3", "cannot be 2..3"),
            (CONFIGS, "retention.ms=9..1", "is empty"),
            (CONFIGS, "retention.ms=-1..9", "only negative value"),
            (CONFIGS, "local.retention.ms=-2", "only negative value"),
            (CONFIGS, "compression.type=zip", "cannot be zip"),
            (CONFIGS, "compression.type=gzip..zstd", "is not a number"),
            (CONFIGS, "segment.ms=1..,segment.ms=..9", "two rules"),
            (CONFIGS, "leader.replication.throttled.replicas=*", "cannot be restricted"),
        ] {
            let message = validate(key, value).unwrap_err().message;
            assert!(message.contains(&format!("{key}: expected a ")) && message.contains(expected), "{message}");
        }
    }
}
