//! Kafka's consumer properties, and how they map to a [`Plan`](client::consumer::Plan).

use super::keys::{Keys, invalid};
use crate::client::{FetchLimits, Isolation};
use crate::failure::Failure;
use client::consumer::{Assignor, GroupSettings, Reset};
use std::time::Duration;

/// The keys that have an effect here, besides those of every client.
pub(super) const KNOWN: &[&str] = &[
    "allow.auto.create.topics",
    "auto.commit.interval.ms",
    "auto.offset.reset",
    "enable.auto.commit",
    "fetch.max.bytes",
    "fetch.max.wait.ms",
    "fetch.min.bytes",
    "group.id",
    "group.instance.id",
    "group.protocol",
    "group.remote.assignor",
    "heartbeat.interval.ms",
    "isolation.level",
    "max.partition.fetch.bytes",
    "max.poll.interval.ms",
    "metadata.max.age.ms",
    "partition.assignment.strategy",
    "session.timeout.ms",
];

/// The group id. It can be set in three places, which must agree.
pub(super) fn group_id(option: Option<String>, keys: &Keys) -> Result<Option<String>, Failure> {
    let named = [option, keys.text("group.id").map(str::to_owned), keys.file_group.clone()];
    let mut named: Vec<String> = named.into_iter().flatten().collect();
    named.dedup();
    if named.len() > 1 {
        let text =
            format!("--group, --command-property and --command-config name different groups: {}", named.join(", "));
        return Err(Failure::usage(text));
    }
    Ok(named.pop())
}

/// `auto.offset.reset`.
pub(super) fn reset(keys: &Keys) -> Result<Option<Reset>, Failure> {
    match keys.text("auto.offset.reset") {
        None => Ok(None),
        Some("earliest") => Ok(Some(Reset::Earliest)),
        Some("latest") => Ok(Some(Reset::Latest)),
        Some("none") => Ok(Some(Reset::None)),
        Some(value) => Err(invalid("auto.offset.reset", value, "earliest, latest or none")),
    }
}

/// The fetch sizes and wait time.
pub(super) fn limits(keys: &Keys, isolation: Isolation) -> Result<FetchLimits, Failure> {
    let default = FetchLimits::default();
    let bytes = "a number of bytes";
    Ok(FetchLimits {
        max_wait: keys.millis("fetch.max.wait.ms")?.unwrap_or(default.max_wait),
        min_bytes: keys.parsed("fetch.min.bytes", bytes)?.unwrap_or(default.min_bytes),
        max_bytes: keys.parsed("fetch.max.bytes", bytes)?.unwrap_or(default.max_bytes),
        partition_max_bytes: keys.parsed("max.partition.fetch.bytes", bytes)?.unwrap_or(default.partition_max_bytes),
        isolation,
    })
}

/// `read_committed` or `read_uncommitted`.
pub(super) fn isolation(text: &str) -> Result<Isolation, Failure> {
    match text {
        "read_uncommitted" => Ok(Isolation::ReadUncommitted),
        "read_committed" => Ok(Isolation::ReadCommitted),
        other => {
            let text = format!("isolation level {other} is invalid: expected read_committed or read_uncommitted");
            Err(Failure::usage(text))
        }
    }
}

/// The group membership settings.
pub(super) fn group(keys: &Keys, group: String) -> Result<GroupSettings, Failure> {
    let is_modern = match keys.text("group.protocol").map(str::to_ascii_lowercase).as_deref() {
        None | Some("classic") => false,
        Some("consumer") => true,
        Some(other) => return Err(invalid("group.protocol", other, "classic or consumer")),
    };
    let or = |key, default| Ok::<_, Failure>(keys.millis(key)?.unwrap_or(Duration::from_millis(default)));
    Ok(GroupSettings {
        group,
        instance: keys.text("group.instance.id").map(str::to_owned),
        is_modern,
        remote_assignor: keys.text("group.remote.assignor").map(str::to_owned),
        assignors: assignors(keys)?,
        session_timeout: or("session.timeout.ms", 45_000)?,
        heartbeat_interval: or("heartbeat.interval.ms", 3_000)?,
        max_poll_interval: or("max.poll.interval.ms", 300_000)?,
    })
}

/// `partition.assignment.strategy`. Kafka's default lists both assignors, so that a group can migrate to the
/// cooperative one.
fn assignors(keys: &Keys) -> Result<Vec<Assignor>, Failure> {
    let Some(list) = keys.text("partition.assignment.strategy") else {
        return Ok(vec![Assignor::Range, Assignor::CooperativeSticky]);
    };
    let one = |name: &str| {
        Assignor::by_name(name).ok_or_else(|| {
            let text = format!("partition.assignment.strategy: there is no assignor {} here", name.trim());
            Failure::usage(text).hint("there are RangeAssignor, RoundRobinAssignor and CooperativeStickyAssignor")
        })
    };
    list.split(',').map(one).collect()
}

/// The auto-commit interval. `None` without a group, or if auto-commit is disabled.
pub(super) fn auto_commit(keys: &Keys, in_group: bool) -> Result<Option<Duration>, Failure> {
    let interval = keys.millis("auto.commit.interval.ms")?.unwrap_or(Duration::from_secs(5));
    Ok((in_group && keys.is("enable.auto.commit")?.unwrap_or(true)).then_some(interval))
}
