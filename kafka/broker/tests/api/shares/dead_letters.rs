//! Dead-letter topics.

use super::queue::*;
use broker::config::resource::ResourceType;
use broker::metadata::record;
use broker::testing::Memory;
use protocol::batch::{BatchBuilder, Header, Limits, iter_batches};

pub(super) const ENABLE: &str = "errors.deadletterqueue.group.enable";
const NAME: &str = "errors.deadletterqueue.topic.name";

pub(super) fn enable(q: &mut Queue<'_>) {
    q.rig.world.change(&[record::feature("share.version", 2)]);
    q.set(NAME, "dlq.g");
}

/// The header values and the value of each record.
pub(super) fn letters(q: &Queue<'_>) -> Vec<String> {
    let world = &q.rig.world;
    let (shard, log) = world.log_of(q.rig.topic_id("dlq.g"), 0);
    let mut letters = Vec::new();
    for batch in iter_batches(&world.brokers[shard].store().bytes_of(log)) {
        for record in batch.unwrap().records(&Limits::default()).unwrap().iter().map(Result::unwrap) {
            let values = record.headers().filter_map(|header| header.value).chain(record.value);
            letters.push(Vec::from_iter(values.map(String::from_utf8_lossy)).join("|"));
        }
    }
    letters
}

#[test]
fn rejected_and_exhausted_records_are_copied_if_they_fit() {
    each_queue(|q| {
        let [a] = &mut q.members();
        q.rig.world.topic("dlq.g", 1, &[(ENABLE, "true"), ("max.message.bytes", "400")]);
        enable(q);
        q.set("errors.deadletterqueue.copy.record.enable", "true");
        q.set("share.delivery.count.limit", "2");
        q.produce_values(0, &["a", "b", "c", &"d".repeat(400), "e"]);
        q.rig.stores(Memory::cool);

        q.fetch(a, 5);
        q.ack(a, &[(0, 4, &[RELEASE, REJECT, ACCEPT, REJECT, GAP])]).unwrap();
        q.fetch(a, 5);
        q.rig.world.advance(LOCK_MS);
        let expected = [
            "t|0|1|g|1|Offset rejected by client.|b",
            "t|0|3|g|1|Offset rejected by client.",
            "t|0|0|g|2|Offset delivery count exceeded the threshold.|a",
        ];
        assert_eq!(letters(q), expected);
        assert_eq!((q.stored(0), q.count(|it| it.dead_letters)), ((5, 0), 3));
    });
}

#[test]
fn a_copy_keeps_its_headers_except_those_of_an_earlier_dead_letter() {
    each_queue(|q| {
        let [a] = &mut q.members();
        q.rig.world.topic("dlq.g", 1, &[(ENABLE, "true"), ("max.message.bytes", "500")]);
        enable(q);
        q.set("errors.deadletterqueue.copy.record.enable", "true");
        let mut batch = BatchBuilder::new();
        for schema in [&b"id"[..], &[b'x'; 400]] {
            let headers = [(&b"schema"[..], schema), (b"__dlq.errors.topic", b"earlier")];
            batch.append(
                q.rig.world.now.wall_ms,
                None,
                Some(b"v"),
                &headers.map(|(key, it)| Header { key, value: Some(it) }),
            );
        }
        let seq = q.rig.send_batch(12, None, 0, &batch.build());
        q.rig.produced(12, seq).unwrap().unwrap();

        q.fetch(a, 2);
        q.ack(a, &[(0, 1, &[REJECT])]).unwrap();
        q.rig.world.advance(LOCK_MS);
        assert_eq!(letters(q), ["id|t|0|0|g|1|Offset rejected by client.|v", "t|0|1|g|1|Offset rejected by client."]);
    });
}

#[test]
fn a_pending_letter_survives_a_restart_and_its_topic_is_created() {
    each_queue_with(&[("errors.deadletterqueue.auto.create.topics.enable", "true")], |q| {
        let [a] = &mut q.members();
        enable(q);
        q.produce(0, &[1]);
        q.fetch(a, 1);
        q.ack(a, &[(0, 0, &[REJECT])]).unwrap();
        q.rig.restart();
        assert_eq!((letters(q).len(), q.stored(0)), (0, (0, 0)));

        let [b] = &mut q.members();
        assert_eq!((q.fetch(b, 1), q.stored(0)), (vec![], (1, 0)));
        assert_eq!(letters(q), ["t|0|0|g|1|Offset rejected by client."]);
    });
}

#[test]
fn nothing_is_written_to_a_topic_that_has_not_opted_in() {
    each_queue(|q| {
        let [a] = &mut q.members();
        enable(q);
        q.rig.create("dlq.g");
        q.rig.world.change(&[record::config(ResourceType::Topic, "t", ENABLE, Some("true"))]);
        q.produce(0, &[4]);
        q.fetch(a, 4);
        for (offset, name) in (0..).zip(["dlq.g", "t", "dlq.missing", "__consumer_offsets"]) {
            q.set(NAME, name);
            q.ack(a, &[(offset, offset, &[REJECT])]).unwrap();
        }
        assert_eq!((q.stored(0), q.count(|it| it.dropped_dead_letters)), ((4, 0), 4));
    });
}

#[test]
fn only_records_get_a_dead_letter() {
    for (copies, value) in [("false", ""), ("true", "|v")] {
        each_queue(|q| {
            let [a] = &mut q.members();
            q.rig.world.topic("dlq.g", 1, &[(ENABLE, "true")]);
            enable(q);
            q.set("errors.deadletterqueue.copy.record.enable", copies);

            // Offset 0 is deleted, 1 is compacted away, 2 has a record and 3 a marker. The batch from 4 to 7 lacks 4
            // and 6.
            q.produce(0, &[1, 1]);
            let producer = q.rig.init();
            q.rig.transact(producer, "v", true);
            let mut sparse = BatchBuilder::new();
            sparse.append_at(1, q.rig.world.now.wall_ms, None, Some(b"v"), &[]);
            sparse.append_at(3, q.rig.world.now.wall_ms, None, Some(b"v"), &[]);
            q.rig.world.append_own(q.topic, 0, sparse.build());
            assert_eq!(q.fetch(a, 10), [(0, 7, 1)]);
            q.rig.ask(2, &requests::delete_records("t", 0, 1));
            let (store, log) = q.rig.log(0);
            store.lose_below(log, 2);

            q.ack(a, &[(3, 3, &[REJECT])]).unwrap();
            q.ack(a, &[(0, 2, &[REJECT]), (4, 6, &[REJECT]), (7, 7, &[ACCEPT])]).unwrap();
            assert_eq!(letters(q), [2, 5].map(|offset| format!("t|0|{offset}|g|1|Offset rejected by client.{value}")));
            assert_eq!((q.stored(0), q.count(|it| it.dead_letters)), ((8, 0), 2));
        });
    }
}

#[test]
fn a_name_that_no_dead_letter_topic_can_have_is_refused() {
    each_queue(|q| {
        let mut set = |name| {
            let request = requests::set_configs(ResourceType::Group as i8, "g", &[(NAME, name)]);
            result_of(q.rig.ask(1, &request).responses[0].error_code)
        };
        let long = "d".repeat(250);
        for name in ["__consumer_offsets", "dlq.a b", "dlq/a", "..", &long] {
            assert_eq!(set(name), Err(ErrorCode::InvalidConfig), "{name}");
        }
        for name in ["dlq.missing", "other", ""] {
            assert_eq!(set(name), Ok(()), "{name}");
        }
    });
}
