//! The first segment that Ringlog writes to a metadata log. It starts at offset 0, or at the end of a log that Kafka
//! wrote, in the next epoch.
//!
//! Its records turn the log's previous state into the metadata that is served from now on. The log thus remains one
//! continuous history, which Kafka's tools can read in full, and from which every snapshot can be derived.

use super::MetadataImage;
use super::batches::{Batches, NO_TIMESTAMP};
use super::features::{self, GROUP_VERSION, RINGLOG_VERSION};
use super::record::{self, FEATURES, METADATA_VERSION, METADATA_VERSIONS, Record, config_changes};
use super::replay::Replay;
use crate::config::resource::ResourceType;
use protocol::btree::CollectBTree;
use protocol::messages::quorum_records::ElectionVoter;
use protocol::messages::{AbortTransactionRecord, LeaderChangeMessage, PartitionRecord};
use protocol::metadata_record::QuorumRecord;
use std::collections::BTreeSet;

#[doc(hidden)]
pub use crate::compat::in_first_segment::*;

/// Whether `node` may append to a log that Kafka created. It may not if the cluster has any other node: with its higher
/// epoch this replica would win the next election, and impose its local changes on all nodes.
pub fn can_append(kafka: &Replay, node: i32) -> bool {
    let image = kafka.image();
    let (quorum, members) = (image.quorum(), image.members());
    let voters = quorum.voters().into_iter().map(|(id, _)| id).chain(quorum.last_election_voters().iter().copied());
    let registered = members.brokers.keys().chain(members.controllers.keys());
    let replicas = image.partitions().flat_map(|partition| &partition.replicas);
    let is_only_node = voters.chain(registered.chain(replicas).copied()).all(|id| id == node);
    let is_known = image.end_offset() == 0 || METADATA_VERSIONS.contains(&image.metadata_version());
    is_only_node && is_known && kafka.supports_all_records() && quorum.epoch < i32::MAX
}

/// Encodes the batches to append to `log` so that it has the topics, configs, producer ids and
/// [note](MetadataImage::note) of `target`.
pub fn encode(log: &Replay, target: &MetadataImage) -> Vec<u8> {
    let before = log.image();
    let leader_id = target.settings().node_id;
    let mut out = Batches::new(log.next_offset(), before.quorum().epoch + 1, NO_TIMESTAMP);
    let voters = vec![ElectionVoter { voter_id: leader_id, ..ElectionVoter::default() }];
    let change = LeaderChangeMessage { version_: 0, leader_id, granting_voters: voters.clone(), voters };
    out.control(&[QuorumRecord::LeaderChange(change)]);
    let mut level = before.metadata_version();
    if log.is_in_transaction() {
        out.data([AbortTransactionRecord::default().into()], level);
    }
    if level == 0 {
        let levels = initial_levels(target);
        level = levels[0].1;
        out.data(levels.into_iter().map(|(name, level)| record::feature(name, level)), level);
    }
    // The note comes last, because it alone determines which topics' partition directories may be removed.
    out.data(changes(before, target).into_iter().chain(target.note()), level);
    out.bytes
}

/// The feature levels of a log that has none, with `metadata.version` first.
fn initial_levels(target: &MetadataImage) -> Vec<(&'static str, i16)> {
    let mut levels = FEATURES.to_vec();
    if target.end_offset() == 0 {
        levels.extend(record::GROUP_TYPE_FEATURES);

        // A new broker uses the levels that `format` chose, unless their `metadata.version` is below the default.
        let chosen = |name: &str| features::bootstrap_level(&target.settings().statics, name);
        if chosen(METADATA_VERSION).is_some_and(|level| level >= record::DEFAULT_METADATA_VERSION) {
            for (name, level) in &mut levels {
                *level = chosen(name).unwrap_or(0).min(features::highest(name));
            }
            // Keep `group.version` 0: only an explicit record disables the consumer rebalance protocol.
            levels.retain(|(name, level)| *level > 0 || *name == GROUP_VERSION);
        }
    }
    levels.extend(target.first_ringlog_version().map(|level| (RINGLOG_VERSION, level)));
    levels
}

fn changes(before: &MetadataImage, after: &MetadataImage) -> Vec<Record> {
    // No record can rename a topic or remove a partition, so such a topic is deleted and re-created.
    let retained = |name: &str| {
        let (old, new) = (before.topic(name)?, after.topic(name)?);
        (old.id == new.id && old.partitions.len() <= new.partitions.len()).then_some(old)
    };
    let is_removed = |name: &str| before.topic(name).is_some() && retained(name).is_none();
    let removed = before.topics().filter(|topic| is_removed(&topic.name));
    let mut records: Vec<Record> = removed.map(|topic| record::remove_topic(topic.id)).collect();
    for topic in after.topics() {
        let old = retained(&topic.name);
        if old.is_none() {
            records.push(record::topic(&topic.name, topic.id));
        }
        for partition in &topic.partitions {
            let was = old.and_then(|old| old.partition(partition.partition_id));
            let partition_epoch = was.map_or(0, |was| was.partition_epoch.saturating_add(1));
            records.push(PartitionRecord { partition_epoch, ..partition.clone() }.into());
        }
    }
    for kind in ResourceType::ALL {
        let names: BTreeSet<&str> = before.configured(kind).chain(after.configured(kind)).collect_set();
        for name in names {
            let old = before.configs(kind, name).filter(|_| kind != ResourceType::Topic || !is_removed(name));
            let [old, new] = [old, after.configs(kind, name)].map(|values| values.cloned().unwrap_or_default());
            records.extend(config_changes(&old, &new).map(|(key, value)| record::config(kind, name, key, value)));
        }
    }
    if before.clients() != after.clients() {
        records.extend(after.clients().records());
    }
    if after.next_producer_id() > before.next_producer_id() {
        records.push(record::producer_ids(after.next_producer_id()));
    }
    records
}
