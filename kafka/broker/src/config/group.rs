//! The group config keys of the consumer (KIP-848), share (KIP-932) and streams (KIP-1071) protocols. Broker keys
//! supply each one's default and bounds, so that a group cannot exceed the operator's limits.

use super::layers::{Layers, Source, SourcedValue, Values};
use super::value::{InvalidValue, Kind, Rule, check, words_of};
use std::collections::HashSet;

/// A broker key that bounds a group's value, and its default.
pub type Bound = Option<(&'static str, i64)>;

/// One group configuration key.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct GroupKey {
    /// Its name.
    pub name: &'static str,
    /// The type of its value.
    pub kind: Kind,
    /// What its value must satisfy.
    pub rule: Rule,
    /// The default value.
    pub default: &'static str,
    /// The broker key that applies if the group has no override, if there is one.
    pub synonym: Option<&'static str>,
    /// The broker key for the minimum value, and its default.
    pub least: Bound,
    /// The broker key for the maximum value, and its default.
    pub most: Bound,
    /// Its documentation.
    pub doc: &'static str,
}

impl GroupKey {
    /// The broker key that sets the minimum of this config.
    pub(crate) fn min(&self) -> Bound {
        self.least
    }

    /// The broker key that sets the maximum of this config.
    pub(crate) fn max(&self) -> Bound {
        self.most
    }

    /// The effective value for a group, and its source.
    pub fn value<'a>(&self, layers: Layers<'a>, overrides: Option<&'a Values>) -> SourcedValue<'a> {
        if let Some(value) = overrides.and_then(|values| values.get(self.name)) {
            return (value.into(), Source::Group);
        }
        let configured = layers.configured_values(self.synonym.into_iter()).next();
        configured.map_or((self.default.into(), Source::Default), |(_, value, source)| (value.into(), source))
    }
}

/// The key of that name.
pub fn find(name: &str) -> Option<&'static GroupKey> {
    KEYS.iter().find(|key| key.name == name)
}

/// Checks all values of one group.
pub fn validate(layers: Layers<'_>, values: &Values) -> Result<(), InvalidValue> {
    for (name, value) in values {
        let Some(key) = find(name) else {
            let message = format!("Unknown group config name: {name}");
            return Err(InvalidValue::saying(name, value, message, "this is not a group config"));
        };
        check(name, key.kind, key.rule, value)?;
        match key.name {
            DEAD_LETTER_TOPIC => check_dead_letter_topic(value)?,
            RESET => check_reset(value)?,
            RACK_TAGS => check_rack_tags(value)?,
            _ => check_bounds(layers, key, value)?,
        }
    }
    for (session, heartbeat) in SESSIONS {
        check_session(layers, values, session, heartbeat)?;
    }
    Ok(())
}

fn check_bounds(layers: Layers<'_>, key: &GroupKey, value: &str) -> Result<(), InvalidValue> {
    let Ok(number) = value.trim().parse::<i64>() else { return Ok(()) };
    let bound = |(name, default): (&'static str, i64)| (name, layers.broker_parsed(name).unwrap_or(default));
    let refused = |than: &str, name: &str, bound: i64| {
        let message = format!("{} must be {than} than or equal to {name}", key.name);
        Err(InvalidValue::saying(
            key.name,
            value,
            message,
            format!("the broker allows {than} than or equal to {bound}"),
        ))
    };
    match (key.least.map(bound), key.most.map(bound)) {
        (Some((name, least)), _) if number < least => refused("greater", name, least),
        (_, Some((name, most))) if number > most => refused("less", name, most),
        _ => Ok(()),
    }
}

const RACK_TAGS: &str = "streams.rack.aware.assignment.tags";

fn check_rack_tags(value: &str) -> Result<(), InvalidValue> {
    let mut seen = HashSet::new();
    if words_of(value).all(|tag| seen.insert(tag)) {
        return Ok(());
    }
    let message = format!("{RACK_TAGS} must not contain duplicate tag keys.");
    Err(InvalidValue::saying(RACK_TAGS, value, message, "each tag may be listed once"))
}

/// The heartbeat interval must be shorter than the session timeout, or members would keep expiring.
const SESSIONS: [(&str, &str); 3] = [
    ("consumer.session.timeout.ms", "consumer.heartbeat.interval.ms"),
    ("share.session.timeout.ms", "share.heartbeat.interval.ms"),
    ("streams.session.timeout.ms", "streams.heartbeat.interval.ms"),
];

fn check_session(layers: Layers<'_>, values: &Values, session: &str, heartbeat: &str) -> Result<(), InvalidValue> {
    if !values.contains_key(session) && !values.contains_key(heartbeat) {
        return Ok(());
    }
    let number = |name: &str| {
        let (value, _) = find(name)?.value(layers, Some(values));
        value.trim().parse::<i64>().ok()
    };
    match (number(session), number(heartbeat)) {
        (Some(timeout), Some(interval)) if timeout <= interval => {
            let message = format!("{session} must be greater than {heartbeat}");
            Err(InvalidValue::saying(
                session,
                &timeout.to_string(),
                message,
                format!("more than {interval} is allowed"),
            ))
        }
        _ => Ok(()),
    }
}

/// `share.auto.offset.reset` is a word or `by_duration:` and an ISO 8601 duration.
fn check_reset(value: &str) -> Result<(), InvalidValue> {
    let value = value.trim();
    let known =
        ["earliest", "latest"].contains(&value) || value.strip_prefix("by_duration:").and_then(duration_ms).is_some();
    if known {
        return Ok(());
    }
    let message = format!(
        "Invalid value {value} for configuration {RESET}: Invalid value `{value}` for configuration {RESET}. The value must be \
         either 'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'."
    );
    Err(InvalidValue::saying(RESET, value, message, "earliest, latest or by_duration:<PnDTnHnMn.nS> is allowed"))
}

const RESET: &str = "share.auto.offset.reset";

pub(crate) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

fn check_dead_letter_topic(value: &str) -> Result<(), InvalidValue> {
    if !value.trim().starts_with("__") {
        return Ok(());
    }
    let message = format!("{DEAD_LETTER_TOPIC}: DLQ topic name must not start with '__'");
    Err(InvalidValue::saying(DEAD_LETTER_TOPIC, value, message, "such names are for internal topics"))
}

/// An ISO 8601 duration of days, hours, minutes and seconds that is not negative, in milliseconds.
pub(crate) fn duration_ms(text: &str) -> Option<i64> {
    let rest = text.strip_prefix(['P', 'p']).filter(|rest| !rest.is_empty() && !rest.ends_with(['T', 't']))?;
    let (days, time) = rest.split_once(['T', 't']).unwrap_or((rest, ""));
    let total = seconds(days, &[(b'D', 86_400.0)])? + seconds(time, &[(b'H', 3_600.0), (b'M', 60.0), (b'S', 1.0)])?;
    Some((total * 1e3).round() as i64)
}

/// Adds up numbers, each before one of `units`, in their order. Only seconds have a fraction.
fn seconds(mut text: &str, units: &[(u8, f64)]) -> Option<f64> {
    let (mut units, mut total) = (units.iter(), 0.0);
    while !text.is_empty() {
        let (number, rest) = text.split_at(text.find(|letter: char| letter.is_ascii_alphabetic())?);
        let (unit, factor) = units.find(|(unit, _)| unit.eq_ignore_ascii_case(&rest.as_bytes()[0]))?;
        let mut parts = number.splitn(if *unit == b'S' { 2 } else { 1 }, '.');
        if !parts.all(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit())) {
            return None;
        }
        total += number.parse::<f64>().ok()? * factor;
        text = &rest[1..];
    }
    Some(total)
}

/// Begins a row of the table, which [`GroupKey::about`] ends.
const fn key(name: &'static str, kind: Kind, rule: Rule, default: &'static str) -> GroupKey {
    GroupKey { name, kind, rule, default, synonym: None, least: None, most: None, doc: "" }
}

impl GroupKey {
    const fn inherits(self, broker_key: &'static str) -> Self {
        Self { synonym: Some(broker_key), ..self }
    }

    const fn at_least(self, broker_key: &'static str, default: i64) -> Self {
        Self { least: Some((broker_key, default)), ..self }
    }

    const fn at_most(self, broker_key: &'static str, default: i64) -> Self {
        Self { most: Some((broker_key, default)), ..self }
    }

    const fn about(self, doc: &'static str) -> Self {
        Self { doc, ..self }
    }
}

/// All keys, sorted by name: Kafka 4.3.1's `GroupConfig`.
pub const KEYS: &[GroupKey] = &[
    key("consumer.assignment.interval.ms", Kind::Int, Rule::Min(0), "1000")
        .inherits("group.consumer.assignment.interval.ms")
        .at_least("group.consumer.min.assignment.interval.ms", 0)
        .at_most("group.consumer.max.assignment.interval.ms", 15_000)
        .about("Minimum time between computations of the group's assignment."),
    key("consumer.heartbeat.interval.ms", Kind::Int, Rule::Min(1), "5000")
        .inherits("group.consumer.heartbeat.interval.ms")
        .at_least("group.consumer.min.heartbeat.interval.ms", 5_000)
        .at_most("group.consumer.max.heartbeat.interval.ms", 15_000)
        .about("Heartbeat interval for members of the group."),
    key("consumer.session.timeout.ms", Kind::Int, Rule::Min(1), "45000")
        .inherits("group.consumer.session.timeout.ms")
        .at_least("group.consumer.min.session.timeout.ms", 45_000)
        .at_most("group.consumer.max.session.timeout.ms", 60_000)
        .about("Session timeout: time without a heartbeat after which a member is removed from the group."),
    key("errors.deadletterqueue.copy.record.enable", Kind::Boolean, Rule::Any, "false")
        .about("Whether dead letters have the original key, value and headers."),
    key(DEAD_LETTER_TOPIC, Kind::String, Rule::Any, "")
        .about("Topic for the records that the share group rejects or fails to process; empty for none."),
    key("share.assignment.interval.ms", Kind::Int, Rule::Min(0), "1000")
        .inherits("group.share.assignment.interval.ms")
        .at_least("group.share.min.assignment.interval.ms", 0)
        .at_most("group.share.max.assignment.interval.ms", 15_000)
        .about("Minimum time between computations of the share group's assignment."),
    key(RESET, Kind::String, Rule::Any, "latest").about(
        "Initial offset of a share group in a partition: \"earliest\", \"latest\", or \
         \"by_duration:\" and an ISO 8601 duration before now.",
    ),
    key("share.delivery.count.limit", Kind::Int, Rule::Min(2), "5")
        .inherits("group.share.delivery.count.limit")
        .at_least("group.share.min.delivery.count.limit", 2)
        .at_most("group.share.max.delivery.count.limit", 10)
        .about("Maximum delivery attempts for a record in the share group."),
    key("share.heartbeat.interval.ms", Kind::Int, Rule::Min(1), "5000")
        .inherits("group.share.heartbeat.interval.ms")
        .at_least("group.share.min.heartbeat.interval.ms", 5_000)
        .at_most("group.share.max.heartbeat.interval.ms", 15_000)
        .about("Heartbeat interval for members of the share group."),
    key(
        "share.isolation.level",
        Kind::String,
        Rule::OneOf(&["read_committed", "read_uncommitted"]),
        "read_uncommitted",
    )
    .about("Whether the share group reads records of open and aborted transactions."),
    key("share.partition.max.record.locks", Kind::Int, Rule::Min(100), "2000")
        .inherits("group.share.partition.max.record.locks")
        .at_least("group.share.min.partition.max.record.locks", 100)
        .at_most("group.share.max.partition.max.record.locks", 4_000)
        .about("Maximum record locks per partition in the share group."),
    key("share.record.lock.duration.ms", Kind::Int, Rule::Min(1_000), "30000")
        .inherits("group.share.record.lock.duration.ms")
        .at_least("group.share.min.record.lock.duration.ms", 15_000)
        .at_most("group.share.max.record.lock.duration.ms", 60_000)
        .about("How long a share group member holds a record lock."),
    key("share.renew.acknowledge.enable", Kind::Boolean, Rule::Any, "true")
        .about("Whether members of the share group may renew a record lock."),
    key("share.session.timeout.ms", Kind::Int, Rule::Min(1), "45000")
        .inherits("group.share.session.timeout.ms")
        .at_least("group.share.min.session.timeout.ms", 45_000)
        .at_most("group.share.max.session.timeout.ms", 60_000)
        .about("Session timeout: time without a heartbeat after which a member is removed from the share group."),
    key("streams.acceptable.recovery.lag", Kind::Long, Rule::Min(0), "10000")
        .inherits("group.streams.acceptable.recovery.lag")
        .about("Changelog lag, in offsets, up to which a member of the streams group counts as caught up."),
    key("streams.assignment.interval.ms", Kind::Int, Rule::Min(0), "1000")
        .inherits("group.streams.assignment.interval.ms")
        .at_least("group.streams.min.assignment.interval.ms", 0)
        .at_most("group.streams.max.assignment.interval.ms", 15_000)
        .about("Minimum time between computations of the streams group's assignment."),
    key("streams.assignor.name", Kind::String, Rule::OneOf(&["sticky"]), "sticky")
        .about("Task assignor of the streams group."),
    key("streams.heartbeat.interval.ms", Kind::Int, Rule::Min(1), "5000")
        .inherits("group.streams.heartbeat.interval.ms")
        .at_least("group.streams.min.heartbeat.interval.ms", 5_000)
        .at_most("group.streams.max.heartbeat.interval.ms", 15_000)
        .about("Heartbeat interval for members of the streams group."),
    key("streams.initial.rebalance.delay.ms", Kind::Int, Rule::Min(0), "3000")
        .inherits("group.streams.initial.rebalance.delay.ms")
        .about("How long a new streams group waits for more members before its first assignment."),
    key("streams.num.standby.replicas", Kind::Int, Rule::Min(0), "0")
        .inherits("group.streams.num.standby.replicas")
        .at_most("group.streams.max.standby.replicas", 2)
        .about("Standby replicas of each task of the streams group."),
    key("streams.num.warmup.replicas", Kind::Int, Rule::Min(0), "2")
        .inherits("group.streams.num.warmup.replicas")
        .at_most("group.streams.max.warmup.replicas", 20)
        .about("No effect: warm-up tasks are never assigned, as in Kafka 4.4."),
    key(RACK_TAGS, Kind::List, Rule::Any, "")
        .inherits("group.streams.rack.aware.assignment.tags")
        .about("Client tags that every member of the streams group should have."),
    key("streams.session.timeout.ms", Kind::Int, Rule::Min(1), "45000")
        .inherits("group.streams.session.timeout.ms")
        .at_least("group.streams.min.session.timeout.ms", 45_000)
        .at_most("group.streams.max.session.timeout.ms", 60_000)
        .about("Session timeout: time without a heartbeat after which a member is removed from the streams group."),
    key("streams.task.offset.interval.ms", Kind::Int, Rule::Min(1), "60000")
        .inherits("group.streams.task.offset.interval.ms")
        .at_least("group.streams.min.task.offset.interval.ms", 15_000)
        .about("How often members of the streams group report the changelog offsets of their tasks."),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::broker;
    use crate::testing::values;

    fn check(given: &[(&str, &str)], statics: &[(&str, &str)], expect: Result<(), &str>) {
        let none = Values::new();
        let statics = values(statics);
        let layers = Layers { broker: &none, cluster: &none, statics: &statics };
        let got = validate(layers, &values(given)).map_err(|refusal| refusal.message);
        assert_eq!(got, expect.map_err(str::to_owned), "{given:?}");
    }

    #[test]
    fn the_table_is_kafkas_and_fits_the_brokers() {
        assert_eq!(KEYS.len(), 24);
        assert!(KEYS.is_sorted_by_key(|key| key.name));
        for key in KEYS {
            check(&[(key.name, key.default)], &[], Ok(()));
            assert!(key.doc.ends_with('.'));
            let supplied = key.synonym.map(|name| broker::find(name).unwrap_or_else(|| panic!("{name}")));
            assert!(supplied.is_none_or(|synonym| synonym.default == Some(key.default)), "{}", key.name);
            for (name, default) in key.least.into_iter().chain(key.most) {
                let bound = broker::find(name).unwrap_or_else(|| panic!("{name}"));
                assert_eq!(bound.default, Some(default.to_string().as_str()), "{name}");
            }
        }
    }

    #[test]
    fn what_the_broker_bounds() {
        let session = "consumer.session.timeout.ms";
        let heartbeat = "consumer.heartbeat.interval.ms";
        let low = "consumer.session.timeout.ms must be greater than or equal to group.consumer.min.session.timeout.ms";
        let high = "consumer.session.timeout.ms must be less than or equal to group.consumer.max.session.timeout.ms";
        check(&[(session, "50000"), (heartbeat, "6000")], &[], Ok(()));
        check(&[(session, "1")], &[], Err(low));
        check(&[(session, "70000")], &[], Err(high));
        check(&[(session, "70000")], &[("group.consumer.max.session.timeout.ms", "80000")], Ok(()));
        let statics = [("group.consumer.min.session.timeout.ms", "1000")];
        let message = "consumer.session.timeout.ms must be greater than consumer.heartbeat.interval.ms";
        check(&[(session, "5000")], &statics, Err(message));
        check(&[(RACK_TAGS, "az, az")], &[], Err(&format!("{RACK_TAGS} must not contain duplicate tag keys.")));
        check(&[("nokey", "1")], &[], Err("Unknown group config name: nokey"));
        let low = "Invalid value 1 for configuration share.record.lock.duration.ms: Value must be at least 1000";
        check(&[("share.record.lock.duration.ms", "1")], &[], Err(low));
    }

    #[test]
    fn durations() {
        for (good, ms) in
            [("P1D", 86_400_000), ("PT1H", 3_600_000), ("PT1.5S", 1_500), ("P2DT3H4M5S", 183_845_000), ("pt0s", 0)]
        {
            assert_eq!(duration_ms(good), Some(ms), "{good}");
        }
        for bad in ["", "P", "PT", "P1DT", "1D", "PT1", "PT1S2H", "PT1.5H", "P-1D", "PT-1S", "xx", "PTS", "PT1.S"] {
            assert_eq!(duration_ms(bad), None, "{bad}");
        }
    }
}
