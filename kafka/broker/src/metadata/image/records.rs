//! Converts an image back into metadata records.

use super::MetadataImage;
use crate::config::resource::ResourceType;
use crate::metadata::features::{GROUP_VERSION, KRAFT_VERSION};
use crate::metadata::record::{self, METADATA_VERSION, Record};
use protocol::metadata_record::{MetadataRecord, Note};

impl MetadataImage {
    /// The Kafka records that rebuild this image from an empty one.
    pub fn records(&self) -> Vec<MetadataRecord<'_>> {
        // `metadata.version` comes first, because Kafka interprets the other records by its level.
        let (first, others): (Vec<_>, Vec<_>) = self.features.iter().partition(|(name, _)| *name == METADATA_VERSION);
        let mut records: Vec<MetadataRecord<'_>> =
            first.into_iter().chain(others).map(|(name, level)| record::feature(name, *level)).collect();
        records.extend(self.is_group_version_disabled.then(|| record::feature(GROUP_VERSION, 0)));
        if self.requested_kraft_version > 0 {
            records.push(record::feature(KRAFT_VERSION, self.requested_kraft_version));
        }
        records.extend(self.members.brokers.values().cloned().map(MetadataRecord::from));
        records.extend(self.members.controllers.values().cloned().map(MetadataRecord::from));
        for topic in self.topics() {
            records.push(record::topic(&topic.name, topic.id));
            records.extend(topic.partitions.iter().cloned().map(MetadataRecord::from));
        }
        for kind in ResourceType::ALL {
            if kind == ResourceType::Topic && marks::injected_bug!("broker: leave configurations out of snapshots") {
                continue;
            }
            for name in self.configured(kind) {
                let values = self.configs(kind, name).into_iter().flatten();
                records.extend(values.map(|(key, value)| record::config(kind, name, key, Some(value))));
            }
        }
        // Kafka rejects a record that does not increase the next producer id.
        if self.next_producer_id > 0 {
            records.push(record::producer_ids(self.next_producer_id));
        }
        records.extend(self.clients.records());
        records
    }

    /// The *note*: a Ringlog record with the state that Kafka has no record for. `None` if only Kafka wrote the image.
    pub fn note(&self) -> Option<Record> {
        let deleted_topics = self.deleted.iter().copied().collect();
        Some(Record::Note(Note { cluster_id: self.cluster_id()?.to_owned(), deleted_topics }))
    }
}
