//! What `ringlog topics describe` adds for a tiered topic: the size and the bounds of each tier.

use crate::client::Client;
use crate::io::Io;
use crate::progress::bytes;
use crate::table::or_dash;
use client::admin::tiers::{self, PartitionTiers, Scope};
use client::admin::topics::read::Described;
use protocol::ErrorCode;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(super) const TITLES: [&str; 4] = ["LOCAL SIZE", "REMOTE SIZE", "LOCAL START", "TIERED END"];

const TIMEOUT: Duration = Duration::from_secs(5);

/// By topic and partition. A partition is missing if its leader has not reported it.
pub(super) struct Tiers(BTreeMap<(String, i32), PartitionTiers>);

pub(super) fn is_tiered(topic: &Described) -> bool {
    topic.value("remote.storage.enable").is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

impl Tiers {
    /// Queries the leaders of the tiered topics. A failure is only a notice, because the rest of the description is
    /// still valid.
    pub(super) fn read(client: &mut Client, topics: &[Described], io: &mut Io<'_>) -> Tiers {
        let tiered = Vec::from_iter(topics.iter().filter(|topic| is_tiered(topic)).map(|described| &described.topic));
        let scope = if let [only] = tiered[..] { Scope::Topic(&only.name) } else { Scope::AllTopics };
        let leaders = BTreeSet::from_iter(tiered.iter().flat_map(|topic| &topic.partitions).filter_map(|it| it.leader));

        let mut partitions = BTreeMap::new();
        for leader in leaders {
            match tiers::report(client, leader, scope, TIMEOUT) {
                Ok(report) => {
                    partitions.extend(report.partitions.into_iter().map(|it| ((it.topic.clone(), it.partition), it)));
                }
                // Kafka has no such report.
                Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => {}
                Err(error) => io.notice(format!("the tiers of some partitions are unknown: {error}")),
            }
        }
        Tiers(partitions)
    }

    /// The cells under [`TITLES`].
    pub(super) fn cells(&self, topic: &str, partition: i32) -> [String; 4] {
        let Some(tiers) = self.get(topic, partition) else { return ["-"; 4].map(str::to_owned) };
        [bytes(tiers.local_bytes), bytes(tiers.remote_bytes), tiers.local_start.to_string(), or_dash(tiers.tiered_end)]
    }

    /// The line for a partition with extents outside its log.
    pub(super) fn set_aside(&self, topic: &str, partition: i32) -> Option<String> {
        let size = bytes(self.get(topic, partition).map(|tiers| tiers.set_aside_bytes).filter(|size| *size > 0)?);
        Some(format!(
            "partition {partition} has {size} in the bucket that a failback or an unclean leader election has set aside"
        ))
    }

    /// Null if they are unknown.
    pub(super) fn document(&self, topic: &str, partition: i32) -> Value {
        json!(self.get(topic, partition).map(client::admin::json::partition_tiers))
    }

    fn get(&self, topic: &str, partition: i32) -> Option<&PartitionTiers> {
        self.0.get(&(topic.to_owned(), partition))
    }
}
