//! Hands a log directory back to Kafka. It encodes Ringlog's metadata as a snapshot of Kafka's metadata log, with the
//! contents that Kafka itself would have left after a clean shutdown.
//!
//! ```text
//! control batch    SnapshotHeader · KRaftVersion and Voters, where the voters are in the log
//! batches          features · fenced broker · topics, partitions, configs · producer ids · Kafka-only records
//! control batch    SnapshotFooter
//! ```
//! Kafka starts from the snapshot with the highest epoch, and discards a log that ends in an older one
//! (`truncateToLatestSnapshot`). The offset and epoch in the file name thus make the snapshot take effect, and no
//! existing file is modified.

use crate::config::resource::ResourceType;
use crate::config::{remote, topic, topic_policy};
use crate::controller::plan::not_taken_over;
use crate::metadata::batches::Batches;
use crate::metadata::features::RINGLOG_VERSION;
use crate::metadata::image::UNASSIGNED_DIRECTORY;
use crate::metadata::quorum::QuorumState;
use crate::metadata::record::{self, METADATA_VERSION, Record, broker_version, partition_version};
use crate::metadata::snapshot::SnapshotId;
use crate::metadata::{MetadataImage, OFFSETS_TOPIC, TRANSACTIONS_TOPIC, backup, remote_deletion};
use protocol::Uuid;
use protocol::messages::*;
use protocol::metadata_record::{MetadataRecord, QuorumRecord};
use security::acl::GROUP_PREFIX;
use std::collections::{BTreeMap, BTreeSet};

#[doc(hidden)]
pub use crate::compat::in_hand_back::*;

/// What `kafka-storage format` of Kafka 4.3.1 gives a new cluster.
const FEATURES: [(&str, i16); 6] = [
    (METADATA_VERSION, 30),
    (ELIGIBLE, 1),
    ("group.version", 1),
    ("share.version", 1),
    ("streams.version", 1),
    ("transaction.version", 2),
];
/// The feature for eligible leader replicas (KIP-966). With it, a partition whose only broker has stopped has an empty
/// ISR, and that broker as its eligible leader replica.
const ELIGIBLE: &str = "eligible.leader.replicas.version";
const MIN_IN_SYNC: &str = "min.insync.replicas";

/// The location and last leader epoch of a partition's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPlacement {
    /// The `directory.id` of its log directory.
    pub directory: Uuid,
    /// The newest leader epoch of its records; -1 where there are none.
    pub leader_epoch: i32,
}

/// The inputs of the checkpoint.
#[derive(Clone, Debug)]
pub struct HandBack<'a> {
    /// Ringlog's current metadata.
    pub image: &'a MetadataImage,
    /// Kafka's metadata when Ringlog took the log directory over. Empty if there was none.
    pub before: &'a MetadataImage,
    /// The voter set and epoch of the metadata log that Kafka will find.
    pub quorum: &'a QuorumState,
    /// The `directory.id` of each log directory.
    pub directories: &'a [Uuid],
    /// The partitions that have a directory on disk.
    pub logs: &'a BTreeMap<(Uuid, i32), LogPlacement>,
    /// The checkpoint's end offset, which is the end offset of that metadata log.
    pub end: i64,
    /// Wall clock, in milliseconds.
    pub now_ms: i64,
}

/// A file for `__cluster_metadata-0`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// Its name.
    pub name: String,
    /// Its bytes.
    pub bytes: Vec<u8>,
    /// The configs that were omitted because Kafka does not know them.
    pub left_out: BTreeSet<String>,
    /// The broker epoch to write to `.kafka_cleanshutdown`, so that Kafka sees a clean shutdown.
    pub broker_epoch: i64,
}

/// A notice for each kind of rule in `image` that Kafka keeps, but does not enforce.
pub fn unenforced_rules(image: &MetadataImage) -> Vec<&'static str> {
    let has_group_acls = image.clients().acls.iter().any(|(_, acl)| acl.principal.starts_with(GROUP_PREFIX));
    let layers = image.layers();
    let has_policy =
        layers.cluster.keys().chain(layers.statics.keys()).any(|key| key.starts_with(topic_policy::PREFIX));
    let notices = [
        (has_group_acls, "Kafka ignores the ACLs for groups, including DENY. Replace them by ACLs for their members."),
        (has_policy, "Kafka ignores topic.policy.*. It needs a Java class in create.topic.policy.class.name instead."),
    ];
    notices.into_iter().filter(|(applies, _)| *applies).map(|(_, notice)| notice).collect()
}

impl HandBack<'_> {
    /// The checkpoint. Its epoch is one above any that Kafka's metadata log had.
    pub fn checkpoint(&self) -> Checkpoint {
        let epoch = self.quorum.epoch + 1;
        let mut left_out = BTreeSet::new();
        let mut out = Batches::new(0, epoch, self.now_ms);
        out.control(&self.quorum.header(self.now_ms));
        let features = self.features();
        let level = features.iter().find(|(name, _)| *name == METADATA_VERSION).map_or(0, |(_, level)| *level);
        let has_eligible = features.iter().any(|(name, level)| *name == ELIGIBLE && *level > 0);
        let mut records: Vec<MetadataRecord<'_>> =
            features.iter().map(|(name, level)| record::feature(name, *level)).collect();
        records.push(self.broker(level).into());
        // These precede Ringlog's records, because the later of two values wins.
        records.extend(not_taken_over(self.before, self.image));
        for record in self.image.records() {
            match record {
                MetadataRecord::Partition(own) => records.push(self.partition(&own, level, has_eligible).into()),
                MetadataRecord::Config(config) if self.is_ringlog_tiering_config(&config) => {}
                MetadataRecord::Config(config) if is_ringlog_topic_config(&config) => {
                    _ = left_out.insert(config.name.into_owned())
                }
                MetadataRecord::Topic(_) | MetadataRecord::Config(_) | MetadataRecord::ProducerIds(_) => {
                    records.push(record)
                }
                _ => {}
            }
        }
        records.extend(self.required_configs(has_eligible));
        self.image.clients().records().for_each(|record| records.push(record));
        out.data(records, level);
        out.control(&[QuorumRecord::SnapshotFooter(SnapshotFooterRecord::default())]);
        let name = SnapshotId { end_offset: self.end, epoch }.file_name();
        Checkpoint { name, bytes: out.bytes, left_out, broker_epoch: self.broker_epoch() }
    }

    /// Whether a setting is about Ringlog's bucket, which Kafka cannot read. Without a plug-in, Kafka does not even start
    /// with a tiered topic.
    fn is_ringlog_tiering_config(&self, config: &ConfigRecord<'_>) -> bool {
        let name = &*config.resource_name;
        match ResourceType::of(config.resource_type) {
            Some(ResourceType::Broker) => [remote_deletion::RESOURCE, backup::RESOURCE].contains(&name),
            Some(ResourceType::Topic) => {
                [remote::ENABLE, remote::EVER_TIERED].contains(&&*config.name)
                    && self.image.topic(name).is_some_and(|topic| topic.overrides.contains_key(remote::EVER_TIERED))
            }
            _ => false,
        }
    }

    /// The feature levels that Kafka had, or else those of a new cluster, plus any upgrades beyond the latter.
    /// `ringlog.version` is omitted, because Kafka does not start with an unknown feature.
    fn features(&self) -> Vec<(&str, i16)> {
        let known = self.before.features();
        let mut levels = if known.is_empty() {
            FEATURES.to_vec()
        } else {
            known.iter().map(|(name, l)| (name.as_str(), *l)).collect()
        };
        levels.retain(|(name, _)| *name != RINGLOG_VERSION);

        for (name, default) in FEATURES {
            let Some(&raised) = self.image.features().get(name).filter(|level| **level > default) else { continue };
            match levels.iter_mut().find(|(known, _)| *known == name) {
                Some((_, level)) => *level = raised.max(*level),
                None => levels.push((name, raised)),
            }
        }
        levels
    }

    /// It is lower than the epoch of the broker's next registration, which is an offset in the log.
    fn broker_epoch(&self) -> i64 {
        self.end - 1
    }

    /// This broker's registration as it is after a shutdown: fenced.
    fn broker(&self, level: i16) -> RegisterBrokerRecord<'_> {
        let incarnation_id = self.directories.first().copied().unwrap_or_default();
        let log_dirs = if broker_version(level) >= 3 { self.directories.to_vec() } else { Vec::new() };
        let broker_id = self.image.settings().node_id;
        let broker_epoch = self.broker_epoch();
        RegisterBrokerRecord { broker_id, broker_epoch, incarnation_id, log_dirs, fenced: true, ..Default::default() }
    }

    /// A partition as Kafka leaves it when its only broker has stopped.
    fn partition(&self, own: &PartitionRecord, level: i16, has_eligible: bool) -> PartitionRecord {
        let node = vec![self.image.settings().node_id];
        let placement = self.logs.get(&(own.topic_id, own.partition_id));
        let only = if let [one] = self.directories { *one } else { UNASSIGNED_DIRECTORY };
        let directory = placement.map_or(only, |placement| placement.directory);
        let version = partition_version(level);
        let eligible = (has_eligible && version >= 2).then(|| node.clone());
        PartitionRecord {
            partition_id: own.partition_id,
            topic_id: own.topic_id,
            isr: if eligible.is_some() { Vec::new() } else { node.clone() },
            replicas: node,
            leader: -1,
            leader_epoch: own.leader_epoch.max(placement.map_or(0, |placement| placement.leader_epoch)),
            partition_epoch: 0,
            directories: if version >= 1 { vec![directory] } else { Vec::new() },
            last_known_elr: eligible.clone(),
            eligible_leader_replicas: eligible,
            ..Default::default()
        }
    }

    /// Configs that Kafka requires and Ringlog does not.
    fn required_configs(&self, has_eligible: bool) -> Vec<Record> {
        let mut records = Vec::new();
        for name in [OFFSETS_TOPIC, TRANSACTIONS_TOPIC] {
            let policy = self.image.topic(name).map(|topic| topic.overrides.get("cleanup.policy"));
            // Without compaction, retention would delete the committed offsets of all groups.
            if policy.is_some_and(|policy| policy.is_none_or(|policy| !policy.contains("compact"))) {
                records.push(record::config(ResourceType::Topic, name, "cleanup.policy", Some("compact")));
            }
        }
        // With eligible leader replicas Kafka ignores the static value. Its first controller stores it as a
        // cluster-wide default.
        if has_eligible && !self.image.layers().cluster.contains_key(MIN_IN_SYNC) {
            let value = self.image.settings().statics.get(MIN_IN_SYNC).cloned().unwrap_or_else(|| "1".to_owned());
            records.push(record::config(ResourceType::Broker, "", MIN_IN_SYNC, Some(&value)));
        }
        records
    }
}

/// Whether this is a Ringlog-only topic config. Ringlog-only broker configs are set in files, not in the metadata.
fn is_ringlog_topic_config(config: &ConfigRecord<'_>) -> bool {
    config.resource_type == ResourceType::Topic as i8 && topic::OWN.contains(&&*config.name)
}

/// What `kafka-storage format` puts into `bootstrap.checkpoint`: the levels of a new cluster.
pub fn bootstrap(now_ms: i64) -> Vec<u8> {
    bootstrap_with(&FEATURES, now_ms)
}

/// A `bootstrap.checkpoint` with these feature levels.
pub(crate) fn bootstrap_with(levels: &[(&str, i16)], now_ms: i64) -> Vec<u8> {
    let mut out = Batches::new(0, 0, now_ms);
    out.control(&[QuorumRecord::SnapshotHeader(SnapshotHeaderRecord::default())]);
    out.data(levels.iter().map(|(name, level)| record::feature(name, *level)), 0);
    out.control(&[QuorumRecord::SnapshotFooter(SnapshotFooterRecord::default())]);
    out.bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BrokerSettings;
    use crate::config::Values;
    use crate::metadata::replay::Replay;
    use ResourceType::{Broker, Group, Topic};
    use protocol::messages::metadata_records::EntityData;
    use std::sync::Arc;

    const ID: Uuid = Uuid([7; 16]);
    const DIRECTORY_ID: Uuid = Uuid([9; 16]);

    fn partition(topic: Uuid, partition: i32) -> Record {
        record::partition(topic, partition, vec![1], 3)
    }

    fn setting(kind: ResourceType, name: &str, key: &str, value: &str) -> Record {
        record::config(kind, name, key, Some(value))
    }

    fn configs(image: &MetadataImage, kind: ResourceType, name: &str) -> Values {
        image.configs(kind, name).cloned().unwrap_or_default()
    }

    fn image() -> MetadataImage {
        let offsets = Uuid([8; 16]);
        let records = [
            record::topic("t", ID),
            partition(ID, 0),
            partition(ID, 1),
            setting(Topic, "t", "retention.ms", "5"),
            setting(Topic, "t", "durability", "none"),
            record::topic("__consumer_offsets", offsets),
            partition(offsets, 0),
            setting(Topic, "__consumer_offsets", "retention.ms", "-1"),
            setting(Broker, "1", "log.retention.ms", "6"),
            setting(Group, "g", "consumer.session.timeout.ms", "50000"),
            record::producer_ids(3000),
        ];
        let settings = BrokerSettings::new(1, Vec::new(), [("min.insync.replicas".to_owned(), "1".to_owned())].into());
        MetadataImage::new(Arc::new(settings)).with(&records, 12).expect("they fit")
    }

    fn hand_back<'a>(image: &'a MetadataImage, before: &'a MetadataImage) -> HandBack<'a> {
        static NO_LOGS: BTreeMap<(Uuid, i32), LogPlacement> = BTreeMap::new();
        HandBack {
            image,
            before,
            quorum: before.quorum(),
            directories: &[DIRECTORY_ID],
            logs: &NO_LOGS,
            end: 12,
            now_ms: 77,
        }
    }

    /// Hands back a log directory that was taken over at `before`, and replays the checkpoint.
    fn handed_back(before: &Replay) -> (Checkpoint, Replay) {
        let logs = BTreeMap::from([((ID, 0), LogPlacement { directory: DIRECTORY_ID, leader_epoch: 4 })]);
        let image = image().with(&Vec::from_iter(before.image().clients().records()), 12).expect("they fit");
        let end = before.next_offset().max(1);
        let checkpoint = HandBack { logs: &logs, end, ..hand_back(&image, before.image()) }.checkpoint();
        let mut log = Replay::default();
        log.restore(end, &checkpoint.bytes).expect("Kafka reads it, too");
        (checkpoint, log)
    }

    #[test]
    fn kafka_finds_what_was_here() {
        let (checkpoint, log) = handed_back(&Replay::default());
        assert_eq!(checkpoint.name, "00000000000000000001-0000000001.checkpoint");
        assert_eq!(checkpoint.left_out, BTreeSet::from(["durability".to_owned()]));
        let kafka = log.image();
        let topic = kafka.topic("t").expect("it is there");
        assert_eq!((topic.id, topic.partitions.len()), (ID, 2));
        assert_eq!([0, 1].map(|index| topic.partitions[index].leader_epoch), [4, 3], "never below the records'");
        assert_eq!(configs(kafka, Topic, "t"), [("retention.ms".to_owned(), "5".to_owned())].into());
        assert_eq!(configs(kafka, Topic, "__consumer_offsets")["cleanup.policy"], "compact");
        assert_eq!(configs(kafka, Broker, "1")["log.retention.ms"], "6");
        assert_eq!(configs(kafka, Broker, "")["min.insync.replicas"], "1");
        assert_eq!(configs(kafka, Group, "g")["consumer.session.timeout.ms"], "50000");
        assert_eq!((kafka.next_producer_id(), kafka.features().len(), log.supports_all_records()), (3000, 6, true));
    }

    #[test]
    fn the_schema_settings_are_left_out() {
        let settings = Vec::from_iter(topic::SCHEMAS.iter().map(|key| setting(Topic, "t", key.name, key.default)));
        let (image, before) = (image().with(&settings, 20).expect("they fit"), Replay::default());
        let checkpoint = hand_back(&image, before.image()).checkpoint();
        assert!(topic::SCHEMAS.iter().all(|key| checkpoint.left_out.contains(key.name)), "{:?}", checkpoint.left_out);

        let mut log = Replay::default();
        log.restore(12, &checkpoint.bytes).expect("Kafka reads it");
        assert_eq!(configs(log.image(), Topic, "t"), [("retention.ms".to_owned(), "5".to_owned())].into());
    }

    #[test]
    fn what_kafka_had_and_we_do_not_use_goes_back_with_it() {
        let quota = |remove| {
            let entity = vec![EntityData { entity_type: "user".into(), entity_name: Some("u".into()) }];
            ClientQuotaRecord { entity, key: "producer_byte_rate".into(), value: 5.0, remove }
        };
        let rule =
            |id| AccessControlEntryRecord { id: Uuid([id; 16]), principal: "User:u".into(), ..Default::default() };
        let gone = RemoveAccessControlEntryRecord { id: Uuid([1; 16]) };
        let records: [MetadataRecord<'_>; 12] = [
            FeatureLevelRecord { name: METADATA_VERSION.into(), feature_level: 19 }.into(),
            TopicRecord { name: "deleted here".into(), topic_id: Uuid([5; 16]) }.into(),
            TopicRecord { name: "t".into(), topic_id: ID }.into(),
            setting(Topic, "deleted here", "remote.storage.enable", "true"),
            setting(Topic, "t", "remote.storage.enable", "true"),
            // This override was deleted after the takeover.
            setting(Topic, "t", "segment.ms", "99999"),
            setting(Broker, "1", "listener.name.plaintext.max.connection.creation.rate", "777"),
            setting(Broker, "2", "log.retention.ms", "5"),
            quota(false).into(),
            rule(1).into(),
            rule(2).into(),
            gone.into(),
        ];
        let mut out = Batches::new(0, 6, 5);
        out.data(records, 0);
        let mut before = Replay::default();
        before.batches(&out.bytes).expect("sound");
        let (checkpoint, log) = handed_back(&before);
        assert_eq!(checkpoint.name, "00000000000000000012-0000000007.checkpoint", "one epoch higher, at the log's end");
        let kafka = log.image();
        assert_eq!((kafka.clients().quotas.len(), kafka.clients().acls.iter().len()), (1, 1));
        assert!(kafka.topic("deleted here").is_none() && kafka.topic("t").is_some());
        let own = [("remote.storage.enable", "true"), ("retention.ms", "5")].map(|(k, v)| (k.to_owned(), v.to_owned()));
        assert_eq!(configs(kafka, Topic, "t"), own.into());
        assert_eq!(configs(kafka, Topic, "deleted here"), Values::new());
        assert_eq!(configs(kafka, Broker, "1")["listener.name.plaintext.max.connection.creation.rate"], "777");
        assert_eq!(configs(kafka, Broker, "2")["log.retention.ms"], "5");
        assert_eq!(*kafka.features(), [(METADATA_VERSION.to_owned(), 19)].into(), "levels stay");
        let (again, _) = handed_back(&log);
        assert!(again.name > checkpoint.name, "a second hand-back counts before the first");
        assert_eq!(again.bytes.len(), checkpoint.bytes.len());
    }

    #[test]
    fn kafka_finds_nothing_of_ringlogs_tiered_storage() {
        let records = [
            setting(Topic, "t", remote::ENABLE, "true"),
            setting(Topic, "t", remote::EVER_TIERED, "id"),
            setting(Broker, remote_deletion::RESOURCE, "id", "deleted,1,0"),
        ];
        let tiered = image().with(&records, 12).expect("they fit");
        let before = MetadataImage::default();
        assert_eq!(hand_back(&tiered, &before).checkpoint(), hand_back(&image(), &before).checkpoint());
    }

    #[test]
    fn raised_levels_go_back_and_ours_does_not() {
        let with = |levels: [(&str, i16); 2]| {
            image().with(&levels.map(|(name, level)| record::feature(name, level)), 12).expect("they fit")
        };
        let ours = with([(METADATA_VERSION, 33), ("share.version", 2)]);
        let before = with([(METADATA_VERSION, 30), (RINGLOG_VERSION, 1)]);
        assert_eq!(hand_back(&ours, &before).features(), [(METADATA_VERSION, 33), ("share.version", 2)]);
    }

    #[test]
    fn a_voter_in_the_log_stays_there() {
        let fresh = QuorumState::single_voter(1, DIRECTORY_ID, "CONTROLLER", "localhost", 9093);
        assert_eq!(fresh.voters(), [(1, DIRECTORY_ID)]);
        let checkpoint = hand_back(&image(), &MetadataImage::default().with_quorum(fresh)).checkpoint();
        let mut log = Replay::default();
        log.restore(12, &checkpoint.bytes).expect("sound");
        assert_eq!((log.image().quorum().voters(), log.image().quorum().epoch), (vec![(1, DIRECTORY_ID)], 1));
    }
}
