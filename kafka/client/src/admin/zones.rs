//! Reads the brokers' traffic between zones, and finds out why `replication.path=bucket` saves none. It needs DESCRIBE on
//! the cluster.

pub use protocol::internal::calls::zones::{Fallback, ZoneTraffic};

use super::health::Status;
use super::private_call::call_broker;
use crate::text::{duration, escaped, joined};
use crate::{Client, Error};
use protocol::internal::calls::PrivateCall;
use protocol::internal::calls::zones::{Request, Response};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// The topic setting.
pub const PATH: &str = "replication.path";
/// The first `ringlog.version` at which it has an effect.
const LEVEL_MIN: i16 = 3;
const TIMEOUT: Duration = Duration::from_secs(10);

/// The sums over a node's shards, since it started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The longest fallback of any shard.
    pub fallback: Option<Fallback>,
    /// By topic name.
    pub topics: BTreeMap<String, ZoneTraffic>,
}

/// The sums over the brokers of a cluster in which a topic has `replication.path=bucket`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Summary {
    /// The topics with that setting.
    pub through_bucket: Vec<String>,
    /// By name: those topics, and the others whose records have crossed zones. Empty if no broker reports.
    pub topics: BTreeMap<String, ZoneTraffic>,
    /// Why records go directly. They cost money, but nothing is at risk.
    pub warnings: Vec<String>,
}

impl Report {
    /// Adds one shard.
    pub fn merge(&mut self, shard: &Response) {
        self.fallback = self.fallback.take().into_iter().chain(shard.fallback.clone()).max_by_key(|it| it.for_ms);
        for (topic, traffic) in &shard.topics {
            self.topics.entry(topic.clone()).or_default().add(traffic);
        }
    }
}

impl Summary {
    /// A topic's `replication.path`.
    pub fn path(&self, topic: &str) -> &'static str {
        if self.through_bucket.iter().any(|it| it == topic) { "bucket" } else { "direct" }
    }

    pub(super) fn to_json(&self) -> Value {
        let topics = self.topics.iter().map(|(name, it)| {
            json!({
                "topic": name, "path": self.path(name), "cross_zone_bytes": it.cross_zone_bytes,
                "other_client_bytes": it.other_client_bytes, "uploaded_bytes": it.uploaded_bytes,
                "puts": puts(it), "gets": gets(it),
            })
        });
        json!({ "topics": Value::from_iter(topics), "warnings": self.warnings })
    }
}

/// The report of all shards of `broker`. `timeout` applies to each.
pub fn report(client: &mut Client, broker: i32, timeout: Duration) -> Result<Report, Error> {
    let (mut shard, mut report) = (0_u16, Report::default());
    loop {
        let lines = call_broker(client, broker, PrivateCall::Zones, Some(Request { shard }.encode()), timeout)?;
        let response = Response::decode(&lines);
        report.merge(&response);

        shard += 1;
        if shard >= response.shards {
            return Ok(report);
        }
    }
}

/// A topic's part of the PUT requests.
pub fn puts(traffic: &ZoneTraffic) -> f64 {
    requests(traffic.micro_puts)
}

/// A topic's part of the GET requests.
pub fn gets(traffic: &ZoneTraffic) -> f64 {
    requests(traffic.micro_gets)
}

/// Each batch's part is rounded up, so the last digits mean nothing.
fn requests(micros: u64) -> f64 {
    (micros / 10_000) as f64 / 100.0
}

/// The rest of a sentence that begins with a node.
pub fn describe_fallback(fallback: &Fallback) -> String {
    let (since, cause) = (duration(fallback.for_ms / 1000), escaped(&fallback.cause));
    format!("has fallen back to sending records across zones, because the bucket has been failing for {since}: {cause}")
}

/// Queries `brokers`, unless no topic has the setting. Those that run Kafka or release 0.4 are left out.
pub(super) fn summarize(client: &mut Client, status: &Status, brokers: &[i32]) -> Option<Summary> {
    let snapshot = &status.picture;
    let wanting = snapshot.topics.iter().filter(|it| it.value(PATH).is_some_and(|path| path.trim() == "bucket"));
    let through_bucket = Vec::from_iter(wanting.map(|it| it.topic.name.clone()));
    if through_bucket.is_empty() {
        return None;
    }

    let (mut topics, mut warnings, mut without_bucket) =
        (BTreeMap::<String, ZoneTraffic>::new(), Vec::new(), Vec::new());
    for &id in brokers {
        let Ok(report) = report(client, id, TIMEOUT) else { continue };
        warnings.extend(report.fallback.map(|fallback| format!("node {id} {}", describe_fallback(&fallback))));
        if !status.tiers.contains_key(&id) {
            without_bucket.push(id);
        }

        // The snapshot has only the topics that the user may describe.
        for name in snapshot.topics.iter().map(|it| &it.topic.name) {
            let traffic = report.topics.get(name);
            if traffic.is_some() || through_bucket.contains(name) {
                topics.entry(name.clone()).or_default().add(&traffic.copied().unwrap_or_default());
            }
        }
    }

    let level = brokers.iter().find_map(|id| {
        let info = client.hello(snapshot.nodes.get(id)?.address.as_ref()?).ok()?;
        Some(info.finalized.get("ringlog.version").copied().unwrap_or(0))
    });
    let racks = snapshot.nodes.iter().filter(|(_, node)| node.is_broker);
    let racks = Vec::from_iter(racks.map(|(id, node)| (*id, node.rack.as_deref().unwrap_or_default())));
    warnings.extend(obstacles(level, &racks, &without_bucket));
    if warnings.is_empty() {
        warnings.extend(never_uploaded(&through_bucket, &topics));
    }
    Some(Summary { through_bucket, topics, warnings })
}

/// Explains the commonest surprise of a first trial, which has little traffic.
fn never_uploaded(through_bucket: &[String], topics: &BTreeMap<String, ZoneTraffic>) -> Option<String> {
    let traffic = || through_bucket.iter().filter_map(|name| topics.get(name));
    (traffic().any(|it| it.cross_zone_bytes > 0) && traffic().all(|it| it.uploaded_bytes == 0)).then(|| {
        format!(
            "{PATH}=bucket has uploaded nothing yet. Batches under 256 bytes go directly, and so do all on a node that \
             receives less than replication.bucket.min.bytes.per.second"
        )
    })
}

/// Why the setting has no effect. `racks` has each broker's, which is empty if it has none.
fn obstacles(level: Option<i16>, racks: &[(i32, &str)], without_bucket: &[i32]) -> Vec<String> {
    let mut found = Vec::new();
    if let Some(level) = level.filter(|level| *level < LEVEL_MIN) {
        found.push(format!(
            "{PATH}=bucket has no effect: it needs ringlog.version {LEVEL_MIN}, and the cluster has {level}"
        ));
    }

    let without_rack = Vec::from_iter(racks.iter().filter(|(_, rack)| rack.is_empty()).map(|(id, _)| *id));
    for (ids, setting) in [(&without_rack[..], "broker.rack"), (without_bucket, "remote.log.storage.url")] {
        if !ids.is_empty() {
            found.push(format!("{PATH}=bucket has no effect on brokers without {setting}: {}", joined(ids, ", ")));
        }
    }
    if without_rack.is_empty() && racks.iter().all(|(_, rack)| *rack == racks[0].1) {
        found.push(format!("{PATH}=bucket has no effect: all brokers are in one rack"));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_add_up_and_the_longest_fallback_counts() {
        let mut report = Report::default();
        for for_ms in [Some(9), Some(5), None] {
            let fallback = for_ms.map(|for_ms| Fallback { for_ms, cause: "503".to_owned() });
            let traffic = ZoneTraffic { micro_puts: 500_000, ..ZoneTraffic::default() };
            report.merge(&Response { shards: 3, fallback, topics: vec![("t".to_owned(), traffic)] });
        }
        assert_eq!(puts(&report.topics["t"]), 1.5);
        assert_eq!(report.fallback.unwrap().for_ms, 9);
    }

    #[test]
    fn only_traffic_without_any_upload_is_explained() {
        let is_explained = |cross_zone_bytes, uploaded_bytes| {
            let traffic = ZoneTraffic { cross_zone_bytes, uploaded_bytes, ..ZoneTraffic::default() };
            never_uploaded(&["t".to_owned()], &BTreeMap::from([("t".to_owned(), traffic)])).is_some()
        };
        assert_eq!([is_explained(0, 0), is_explained(9, 0), is_explained(9, 1)], [false, true, false]);
    }

    #[test]
    fn each_obstacle_is_named() {
        let two = [(1, "a"), (2, "b")];
        assert!(obstacles(Some(3), &two, &[]).is_empty());
        for (found, expected) in [
            (obstacles(Some(2), &two, &[]), "and the cluster has 2"),
            (obstacles(None, &[(1, "a"), (2, "")], &[]), "without broker.rack: 2"),
            (obstacles(Some(3), &two, &[1, 2]), "without remote.log.storage.url: 1, 2"),
            (obstacles(Some(3), &[(1, "a"), (2, "a")], &[]), "in one rack"),
        ] {
            assert!(matches!(&found[..], [only] if only.ends_with(expected)), "{found:?}");
        }
    }
}
