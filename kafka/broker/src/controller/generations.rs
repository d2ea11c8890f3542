//! The generations of the brokers' log directories, by which the controller distinguishes an old copy of a directory
//! from the original.
//!
//! A registered broker raises each directory's generation with every probe of its disk, and reports the durable ones with its heartbeats.
//! The controller stores the last report when the broker's session ends, and every minute for a broker that has the only in-sync replica of
//! a partition. A directory that registers with a lower generation is a copy from before that.
//! So is one without a probe file, because a generation is reported only once the file is durable.
//!
//! They are stored as configs of a broker that cannot exist, which Kafka and earlier releases keep and ignore. The key is the broker's id.
//!
//! ```text
//! stored:   DIRECTORY-ID/BROKER-EPOCH/COUNT,…
//! sent:     for each directory: id 16 | broker epoch i64 | count i32        big-endian
//! ```

use super::plan::Plan;
use crate::config::resource::ResourceType;
use crate::metadata::{MetadataImage, record};
use protocol::btree::CollectBTree;
use protocol::{Reader, Uuid};
use std::collections::BTreeMap;

/// The id of the nonexistent broker under whose configs the generations are stored.
const RESOURCE: &str = protocol::internal::state::GENERATIONS_BROKER;
const STORE_EVERY_MS: u64 = 60_000;
/// More directories than a registration can have.
const DIRECTORIES_MAX: usize = 4_096;

/// A log directory's version, which only increases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Generation {
    /// The broker epoch of the last process that registered with the directory.
    pub(crate) broker_epoch: i64,
    /// The number of that process's disk probes.
    pub(crate) count: u32,
}

impl Generation {
    pub(crate) fn encode(self) -> Vec<u8> {
        [&self.broker_epoch.to_be_bytes()[..], &self.count.to_be_bytes()].concat()
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Option<Generation> {
        let generation = Generation { broker_epoch: reader.i64().ok()?, count: reader.i32().ok()?.cast_unsigned() };
        (generation.broker_epoch >= 0).then_some(generation)
    }
}

/// The generations of one broker's log directories, by directory id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Generations(pub(crate) BTreeMap<Uuid, Generation>);

impl Generations {
    pub(crate) fn encode(&self) -> Vec<u8> {
        self.0.iter().flat_map(|(id, generation)| id.0.into_iter().chain(generation.encode())).collect()
    }

    pub(crate) fn decode(mut field: Reader<'_>) -> Generations {
        let entries = std::iter::from_fn(|| Some((field.uuid().ok()?, Generation::decode(&mut field)?)));
        Generations(entries.take(DIRECTORIES_MAX).collect_map())
    }

    /// The directories among these that are behind what the metadata has for the broker, each with the generation that it had reached.
    pub(super) fn rolled_back(&self, image: &MetadataImage, broker_id: i32) -> Generations {
        let parse = |entry: &str| {
            let mut fields = entry.split('/');
            let id: Uuid = fields.next()?.parse().ok()?;
            Some((id, Generation { broker_epoch: fields.next()?.parse().ok()?, count: fields.next()?.parse().ok()? }))
        };
        let reached = stored(image, broker_id).unwrap_or_default().split(',').filter_map(parse);
        let reached = reached.filter(|_| !marks::injected_bug!("controller: ignore the generation of a directory"));
        Generations(reached.filter(|(id, reached)| self.0.get(id).is_some_and(|found| found < reached)).collect_map())
    }

    /// Replaces what the metadata has for the broker.
    pub(super) fn store(&self, plan: &mut Plan, broker_id: i32) {
        let entries = self.0.iter().map(|(id, it)| format!("{id}/{}/{}", it.broker_epoch, it.count));
        let list = Vec::from_iter(entries).join(",");
        let value = Some(list.as_str()).filter(|it| !it.is_empty());
        if stored(plan.image(), broker_id) != value {
            plan.push(record::config(ResourceType::Broker, RESOURCE, &broker_id.to_string(), value));
        }
    }
}

fn stored(image: &MetadataImage, broker_id: i32) -> Option<&str> {
    image.configs(ResourceType::Broker, RESOURCE)?.get(&broker_id.to_string()).map(String::as_str)
}

/// The reports that the active controller has not stored yet.
#[derive(Debug, Default)]
pub(crate) struct GenerationReports {
    by_broker: BTreeMap<i32, Generations>,
    due_ms: Option<u64>,
}

impl GenerationReports {
    /// Records the generations in a heartbeat from a broker's current registration.
    pub(crate) fn note(&mut self, broker_id: i32, generations: Generations) {
        if !generations.0.is_empty() {
            self.by_broker.insert(broker_id, generations);
        }
    }

    /// Stores a broker's last report.
    pub(crate) fn store(&mut self, plan: &mut Plan, broker_id: i32) {
        if let Some(generations) = self.by_broker.remove(&broker_id) {
            generations.store(plan, broker_id);
        }
    }

    /// Periodically stores the reports of brokers whose logs cannot be compared with another replica's. Such a broker
    /// may fail together with this controller, before its session ends.
    pub(crate) fn store_if_due(&mut self, plan: &mut Plan, now_ms: u64) {
        if self.by_broker.is_empty() || now_ms < *self.due_ms.get_or_insert(now_ms + STORE_EVERY_MS) {
            return;
        }
        self.due_ms = None;
        let sole_isr_members =
            plan.image().partitions().filter(|it| it.isr.len() == 1).map(|it| it.isr[0]).collect_set();
        for broker_id in sole_isr_members {
            self.store(plan, broker_id);
        }
    }
}
