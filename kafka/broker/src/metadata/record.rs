//! Constructors for common metadata records, and the version in which each record is encoded. The `protocol` crate
//! defines their fields.

use crate::config::Values;
use crate::config::resource::ResourceType;
use protocol::messages::{
    ConfigRecord, FeatureLevelRecord, PartitionRecord, ProducerIdsRecord, RemoveTopicRecord, TopicRecord,
};
use protocol::metadata_record::MetadataRecord;
use protocol::{Uuid, Writer};
use std::ops::RangeInclusive;

/// One change of the cluster's metadata.
pub type Record = MetadataRecord<'static>;

/// The feature whose level determines the record versions that a log may contain.
pub const METADATA_VERSION: &str = "metadata.version";
/// The supported levels of `metadata.version`: Kafka 3.3 to 4.4.
pub const METADATA_VERSIONS: RangeInclusive<i16> = 7..=33;
/// The level of a new cluster: Kafka 4.3's, so that 4.3 can still join it and take its data. Later levels cannot be lowered again.
pub const DEFAULT_METADATA_VERSION: i16 = 30;
/// The levels of a converted log directory, all of which release 19c43844 supports.
pub const FEATURES: [(&str, i16); 3] =
    [(METADATA_VERSION, DEFAULT_METADATA_VERSION), ("group.version", 1), (super::features::TRANSACTION_VERSION, 2)];
/// The levels that a new cluster has in addition.
pub const GROUP_TYPE_FEATURES: [(&str, i16); 2] =
    [(super::features::SHARE_VERSION, 1), (super::features::STREAMS_VERSION, 1)];

/// Creates a topic without partitions.
pub fn topic(name: &str, topic_id: Uuid) -> Record {
    TopicRecord { name: name.to_owned().into(), topic_id }.into()
}

/// Creates the next partition of a topic. All replicas are in the ISR, and the first is the leader.
pub fn partition(topic_id: Uuid, partition_id: i32, replicas: Vec<i32>, leader_epoch: i32) -> Record {
    Record::Partition(PartitionRecord {
        topic_id,
        partition_id,
        leader: replicas.first().copied().unwrap_or(-1),
        leader_epoch,
        partition_epoch: 0,
        isr: replicas.clone(),
        replicas,
        ..PartitionRecord::default()
    })
}

/// Removes a topic with its partitions and configuration.
pub fn remove_topic(topic_id: Uuid) -> Record {
    RemoveTopicRecord { topic_id }.into()
}

/// Sets one configuration value; `None` removes it. A broker's name is its id, or empty for all brokers.
pub fn config(kind: ResourceType, name: &str, key: &str, value: Option<&str>) -> Record {
    Record::Config(ConfigRecord {
        resource_type: kind as i8,
        resource_name: name.to_owned().into(),
        name: key.to_owned().into(),
        value: value.map(|value| value.to_owned().into()),
    })
}

/// The config changes that turn `before` into `after`. A value of `None` deletes the key.
pub fn config_changes<'a>(before: &'a Values, after: &'a Values) -> impl Iterator<Item = (&'a str, Option<&'a str>)> {
    let set = after.iter().filter(|(key, value)| before.get(*key) != Some(value));
    let gone = before.keys().filter(|key| !after.contains_key(*key));
    set.map(|(key, value)| (key.as_str(), Some(value.as_str()))).chain(gone.map(|key| (key.as_str(), None)))
}

/// Marks all producer ids below `next_producer_id` as allocated.
pub fn producer_ids(next_producer_id: i64) -> Record {
    ProducerIdsRecord { broker_id: -1, broker_epoch: -1, next_producer_id }.into()
}

/// Sets the level of a feature; 0 switches it off.
pub fn feature(name: &str, feature_level: i16) -> Record {
    FeatureLevelRecord { name: name.to_owned().into(), feature_level }.into()
}

/// Encodes a record for a log at this level of [`METADATA_VERSION`]. If the record uses a field that the level's record
/// version lacks, a higher version is used, so that no field is dropped.
pub fn encode(record: &MetadataRecord<'_>, level: i16) -> Vec<u8> {
    let lowest = match record {
        MetadataRecord::Partition(_) | MetadataRecord::PartitionChange(_) => partition_version(level),
        MetadataRecord::RegisterBroker(_) => broker_version(level),
        _ => 0,
    };
    let highest = record.versions().map_or(0, |versions| versions.max);
    let mut w = Writer::from_vec(Vec::with_capacity(128));
    let is_written = (lowest..=highest).any(|version| record.encode(&mut w, version).is_ok());
    assert!(is_written, "the newest version has every field");
    #[expect(clippy::expect_used, reason = "only record sets lie outside a writer")]
    w.into_bytes().expect("the bytes are all here")
}

/// `MetadataVersion.partitionRecordVersion`.
pub(crate) fn partition_version(level: i16) -> i16 {
    match level {
        23.. => 2,
        17.. => 1,
        _ => 0,
    }
}

/// `MetadataVersion.registerBrokerRecordVersion`.
pub(crate) fn broker_version(level: i16) -> i16 {
    match level {
        30.. => 4,
        17.. => 3,
        8.. => 2,
        7 => 1,
        _ => 0,
    }
}
