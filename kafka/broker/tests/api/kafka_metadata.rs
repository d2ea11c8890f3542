//! The metadata log of Kafka 4.3.1 is read as Kafka reads it. Each record round-trips byte for byte, and the checkpoint
//! plus the later records gives the same image as the whole log. If this breaks, a migration from Kafka loses topic
//! configs or revives deleted topics.
//!
//! Kafka wrote the files while topics, brokers, groups, users, ACLs and quotas were created, altered and deleted.

#![expect(clippy::expect_used, reason = "a failure in a helper should fail its test")]

use broker::config::resource::ResourceType;
use broker::controller::plan::{TakeOver, first_image};
use broker::metadata::replay::Replay;
use broker::metadata::{MetadataImage, first_segment, record, snapshot};
use broker::testing::values;
use protocol::Writer;
use protocol::batch::{Limits, iter_batches};
use protocol::metadata_record::{MetadataRecord, QuorumRecord};

const LOG: &[u8] = include_bytes!("../kafka_metadata/00000000000000000000.log");
const CHECKPOINT: &[u8] = include_bytes!("../kafka_metadata/00000000000000000097-0000000001.checkpoint");

#[test]
fn every_record_round_trips() {
    let mut kinds = std::collections::BTreeSet::new();
    for batch in iter_batches(LOG).chain(iter_batches(CHECKPOINT)) {
        let batch = batch.expect("sound");
        for record in &batch.records(&Limits::default()).expect("sound") {
            let record = record.expect("sound");
            let (value, mut w) = (record.value.expect("all have one"), Writer::new());
            if batch.is_control() {
                let key = record.key.expect("all have one");
                let control = QuorumRecord::decode(key, value).expect("known");
                assert_eq!(control.key(), key);
                control.encode(&mut w).expect("its own version");
            } else {
                let metadata = MetadataRecord::decode(value).expect("known");
                assert!(!matches!(metadata, MetadataRecord::Unknown(_)), "{metadata:?}");
                // Frame, type and version take a byte each.
                metadata.encode(&mut w, value[2].into()).expect("its own version");
                kinds.insert(value[1]);
            }
            assert_eq!(w.into_bytes().expect("no external bytes"), value, "offset {}", record.offset);
        }
    }
    assert!(kinds.len() > 12, "{kinds:?}");
}

fn replayed(checkpoint: Option<&[u8]>) -> Replay {
    let mut log = Replay::default();
    if let Some(checkpoint) = checkpoint {
        log.restore(97, checkpoint).expect("whole");
    }
    assert_eq!(log.batches(LOG).expect("sound"), LOG.len());
    log
}

#[test]
fn a_checkpoint_and_what_follows_is_the_whole_log() {
    assert_eq!(
        contents(&snapshot::encode(replayed(Some(CHECKPOINT)).image())),
        contents(&snapshot::encode(replayed(None).image()))
    );
}

#[test]
fn the_replayed_image_has_kafkas_changes() {
    let image = replayed(None).finish().expect("all is known");
    let topics: Vec<_> = image.topics().map(|topic| (&*topic.name, topic.partitions.len())).collect();
    assert_eq!(topics, [("__consumer_offsets", 5), ("again", 2), ("orders", 3), ("plain", 2), ("state", 2)]);
    let assert_configs = |owner, name: &str, pairs: &[(&str, &str)]| {
        assert_eq!(image.configs(owner, name).cloned().unwrap_or_default(), values(pairs), "{name}");
    };
    assert_configs(ResourceType::Topic, "orders", &[("max.message.bytes", "2000000"), ("retention.ms", "86400000")]);
    assert_configs(ResourceType::Topic, "state", &[("cleanup.policy", "compact"), ("segment.bytes", "2097152")]);
    assert_configs(ResourceType::Topic, "again", &[]);
    assert_configs(ResourceType::Topic, "plain", &[]);
    assert_configs(ResourceType::Broker, "1", &[("log.cleaner.threads", "2")]);
    assert_configs(ResourceType::Group, "billing", &[("consumer.session.timeout.ms", "50000")]);
    let clients = image.clients();
    assert_eq!((clients.acls.iter().len(), clients.quotas.len(), clients.credentials.len()), (1, 1, 1));
    assert_eq!(image.metadata_version(), 30);
}

/// The records of a snapshot with their versions, without the order that Kafka's hash tables give them.
fn contents(snapshot: &[u8]) -> Vec<String> {
    let mut all = Vec::new();
    for batch in iter_batches(snapshot).flatten().filter(|batch| !batch.is_control()) {
        for record in &batch.records(&Limits::default()).expect("sound") {
            let value = record.expect("sound").value.expect("all have one");
            let mut record = MetadataRecord::decode(value).expect("known");
            match &mut record {
                MetadataRecord::RegisterBroker(broker) => broker.features.sort_by_key(|of| of.name.clone()),
                MetadataRecord::RegisterController(controller) => controller.features.sort_by_key(|of| of.name.clone()),
                _ => {}
            }
            all.push(format!("{record:?} in version {}", value[2]));
        }
    }
    all.sort();
    all
}

#[test]
fn our_snapshot_of_its_log_has_the_records_of_its_own() {
    let mut log = Replay::default();
    for batch in iter_batches(LOG).flatten().take_while(|batch| batch.next_offset() <= 97) {
        log.batch(&batch).expect("sound");
    }
    let (ours, kafkas) = (contents(&snapshot::encode(log.image())), contents(CHECKPOINT));
    ours.iter().zip(&kafkas).for_each(|(ours, kafkas)| assert_eq!(ours, kafkas));
    assert_eq!(ours.len(), kafkas.len());
}

/// This holds wherever Kafka stopped, even inside a metadata transaction.
#[test]
fn the_first_segment_turns_any_prefix_of_kafkas_log_into_the_served_image() {
    let found = TakeOver { kafka: Some(replayed(None).image().clone().into()), ..TakeOver::default() };
    let taken = first_image(MetadataImage::default(), &found, &mut || 7);
    let id = |name| taken.topic(name).expect("it was taken").id;
    let changes = [
        record::remove_topic(id("orders")),
        record::topic("orders", protocol::Uuid([1; 16])),
        record::config(ResourceType::Topic, "orders", "retention.ms", Some("86400000")),
        record::remove_topic(id("plain")),
        record::topic("plain", id("plain")),
        record::partition(id("plain"), 0, vec![1], 3),
        record::config(ResourceType::Topic, "state", "segment.bytes", None),
    ];
    let target = taken.with(&changes, 0).expect("they fit");
    let served = |image: &MetadataImage| -> Vec<String> {
        let text = |record| match record {
            MetadataRecord::Partition(of) => {
                Some(format!("{:?}", (of.partition_id, of.leader, of.leader_epoch, of.isr)))
            }
            MetadataRecord::Topic(_)
            | MetadataRecord::Config(_)
            | MetadataRecord::ProducerIds(_)
            | MetadataRecord::Note(_) => Some(format!("{record:?}")),
            _ => None,
        };
        image.records().into_iter().chain(image.note()).filter_map(text).collect()
    };
    let mut kafka = Replay::default();
    for batch in iter_batches(LOG).flatten() {
        kafka.batch(&batch).expect("sound");
        let mut begun = protocol::batch::BatchBuilder::new().position(kafka.next_offset(), 1);
        for record in
            [MetadataRecord::BeginTransaction(Default::default()), record::topic("half", protocol::Uuid([2; 16]))]
        {
            begun.append(0, None, Some(&record::encode(&record, 0)), &[]);
        }
        for more in [Vec::new(), begun.build()] {
            let mut log = kafka.clone();
            log.batches(&more).expect("sound");
            log.batches(&first_segment::encode(&log, &target)).expect("it fits");
            let image = log.finish().expect("all is known");
            assert_eq!(served(&image), served(&target), "behind {}", batch.last_offset());
            assert_eq!((image.quorum().epoch, image.clients()), (batch.leader_epoch() + 1, target.clients()));
        }
    }
    assert!(first_segment::can_append(&kafka, 1) && !first_segment::can_append(&kafka, 2));
}
