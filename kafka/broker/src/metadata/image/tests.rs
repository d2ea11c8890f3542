//! What records make of an image.

use super::*;
use crate::config::resource::ResourceType::*;
use crate::metadata::record::{self, Record, config, topic};
use protocol::messages::*;
use protocol::metadata_record::Note;

const ID: Uuid = Uuid([7; 16]);

fn partition(topic: Uuid, partition: i32) -> Record {
    record::partition(topic, partition, vec![1], 0)
}

fn image(records: &[Record]) -> MetadataImage {
    let empty = MetadataImage::new(Arc::new(BrokerSettings::default()));
    empty.with(records, records.len() as i64).expect("records fit")
}

fn seen(changes: &[PartitionChange]) -> Vec<(&str, i32, Change)> {
    changes.iter().map(|change| (&*change.topic.name, change.partition, change.what)).collect()
}

#[test]
fn topics_are_found_by_name_and_id() {
    let image = image(&[topic("t", ID), partition(ID, 0), partition(ID, 1)]);
    assert_eq!(image.end_offset(), 3);
    assert_eq!(image.topic("t").expect("by name").partitions.len(), 2);
    assert_eq!(&*image.topic_by_id(ID).expect("by id").name, "t");
    assert!(image.topic("u").is_none());
    assert!(image.topic("t").expect("there").partition(2).is_none());
    assert!(image.topic("t").expect("there").partition(-1).is_none());
}

#[test]
fn records_that_do_not_fit_are_refused() {
    let there = [topic("t", ID), record::producer_ids(1000)];
    for (record, expect) in [
        (topic("t", Uuid([8; 16])), ApplyError::TopicExists("t".to_owned())),
        (topic("u", ID), ApplyError::TopicExists("u".to_owned())),
        (partition(Uuid([8; 16]), 0), ApplyError::NoSuchTopic(Uuid([8; 16]))),
        (partition(ID, 1), ApplyError::PartitionGap { topic: "t".to_owned(), have: 0, got: 1 }),
        (partition(ID, -1), ApplyError::PartitionGap { topic: "t".to_owned(), have: 0, got: -1 }),
        (record::remove_topic(Uuid([8; 16])), ApplyError::NoSuchTopic(Uuid([8; 16]))),
        (record::producer_ids(999), ApplyError::ProducerIdsBack { have: 1000, got: 999 }),
    ] {
        assert_eq!(image(&there).apply(&record), Err(expect));
    }
}

#[test]
fn a_diff_names_every_partition_that_changed() {
    let old = image(&[topic("a", ID), partition(ID, 0), topic("b", Uuid([8; 16])), partition(Uuid([8; 16]), 0)]);
    let again = Uuid([9; 16]);
    let new = old
        .with(&[partition(ID, 1), record::remove_topic(Uuid([8; 16])), topic("b", again), partition(again, 0)], 8)
        .expect("records fit");
    assert_eq!(
        seen(&diff(&old, &new)),
        [("b", 0, Change::Removed), ("a", 1, Change::Created), ("b", 0, Change::Created)]
    );
    assert_eq!(diff(&new, &new.clone()), []);
}

#[test]
fn configuration_reaches_the_topics_it_touches() {
    let other = Uuid([8; 16]);
    let old = image(&[topic("a", ID), partition(ID, 0), topic("b", other), partition(other, 0)]);
    let own = old.with(&[config(Topic, "a", "retention.ms", Some("5"))], 5).expect("fits");
    assert_eq!(seen(&diff(&old, &own)), [("a", 0, Change::Changed)]);
    assert_eq!(own.topic("a").expect("there").settings.retention_ms, 5);
    let both = own.with(&[config(Broker, "", "log.retention.ms", Some("9"))], 6).expect("fits");
    assert_eq!(seen(&diff(&own, &both)), [("b", 0, Change::Changed)]);
    let back = both.with(&[config(Topic, "a", "retention.ms", None)], 7).expect("fits");
    assert_eq!(back.topic("a").expect("there").settings.retention_ms, 9);
}

#[test]
fn the_records_of_an_image_make_it_again() {
    let there = image(&[
        Record::Note(Note { cluster_id: "c".to_owned(), deleted_topics: vec![Uuid([3; 16])] }),
        config(Broker, "2", "log.retention.ms", Some("1")),
        topic("t", ID),
        partition(ID, 0),
        config(Topic, "t", "cleanup.policy", Some("compact")),
        config(Broker, "1", "log.retention.ms", Some("1")),
        config(Broker, "", "message.max.bytes", Some("2")),
        config(Group, "g", "consumer.session.timeout.ms", Some("3")),
        config(ClientMetrics, "m", "interval.ms", Some("4")),
        record::producer_ids(3000),
    ]);
    let records: Vec<_> = there.records().into_iter().chain(there.note()).collect();
    let again = MetadataImage::new(Arc::clone(there.settings())).with(&records, there.end_offset());
    assert_eq!(again.as_ref(), Ok(&there));
}

#[test]
fn a_topic_spreads_over_all_shards() {
    for shards in [1, 2, 3, 8] {
        let mut owners: Vec<u16> = (0..i32::from(shards)).map(|p| shard_of(ID, p, shards).0).collect();
        owners.sort_unstable();
        assert_eq!(owners, (0..shards).collect::<Vec<_>>());
    }
}

#[test]
fn a_topic_goes_with_all_that_was_said_of_it() {
    let there = [config(Topic, "t", "retention.ms", Some("5")), topic("t", ID), partition(ID, 0)];
    assert_eq!(image(&there).topic("t").expect("there").settings.retention_ms, 5, "settings may come first");
    let again = image(&[&there[..], &[record::remove_topic(ID), topic("t", Uuid([8; 16]))]].concat());
    assert_eq!((again.was_deleted(ID), again.configs(Topic, "t")), (true, None));
}

#[test]
fn a_change_of_a_partition_changes_what_it_names() {
    let change = PartitionChangeRecord { partition_id: 0, topic_id: ID, ..Default::default() };
    let shrunk =
        PartitionChangeRecord { isr: Some(vec![2]), eligible_leader_replicas: Some(vec![1]), ..change.clone() };
    let led = PartitionChangeRecord { leader: 2, ..change.clone() };
    let mut seen = image(&[topic("t", ID), record::partition(ID, 0, vec![1, 2], 4), shrunk.into(), led.into()]);
    let of = |image: &MetadataImage| image.topic("t").expect("there").partitions[0].clone();
    let now = of(&seen);
    assert_eq!((now.replicas, now.isr, now.eligible_leader_replicas), (vec![1, 2], vec![2], Some(vec![1])));
    assert_eq!((now.leader, now.leader_epoch, now.partition_epoch), (2, 5, 2));
    for _ in 0..2 {
        seen.apply(&ClearElrRecord::default().into()).expect("it fits");
        assert_eq!((of(&seen).eligible_leader_replicas, of(&seen).partition_epoch), (None, 3));
    }
    assert!(seen.apply(&PartitionChangeRecord { partition_id: 1, ..change }.into()).is_err());
}

#[test]
fn brokers_come_change_and_go() {
    let change = BrokerRegistrationChangeRecord { broker_id: 2, ..Default::default() };
    let mut seen = image(&[RegisterBrokerRecord { broker_id: 2, log_dirs: vec![ID], ..Default::default() }.into()]);
    for (record, expect) in [
        (Record::from(UnfenceBrokerRecord { id: 2, epoch: 0 }), Some((false, false))),
        (BrokerRegistrationChangeRecord { in_controlled_shutdown: 1, ..change.clone() }.into(), Some((false, true))),
        (FenceBrokerRecord { id: 2, epoch: 0 }.into(), Some((true, true))),
        (BrokerRegistrationChangeRecord { fenced: -1, ..change.clone() }.into(), Some((false, true))),
        (UnregisterBrokerRecord { broker_id: 2, broker_epoch: 0 }.into(), None),
    ] {
        seen.apply(&record).expect("it fits");
        let broker = seen.members().brokers.get(&2).filter(|broker| broker.log_dirs == [ID]);
        assert_eq!(broker.map(|broker| (broker.fenced, broker.in_controlled_shutdown)), expect, "{record:?}");
    }
    assert_eq!(seen.apply(&change.into()), Err(ApplyError::NoSuchBroker(2)));
}

#[test]
fn a_setting_without_a_value_and_a_feature_without_a_level_are_gone() {
    let set = |value| config(Broker, "1", "log.retention.ms", value);
    let seen = image(&[set(Some("6")), set(None), record::feature("f", 1), record::feature("f", 0)]);
    assert_eq!(seen, image(&[]).with(&[], 4).expect("no records"));
}
