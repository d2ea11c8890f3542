//! Routes and transfers, and what the other tests of the relay share. `partition::replica::relayed` tests the references.

mod forwarding;
mod messages;

use super::routes::Routes;
use super::transfers::Transfers;
use crate::config::relay::{BUCKET, PATH, RelaySettings};
use crate::config::remote::URL;
use crate::config::resource::ResourceType;
use crate::io::{Now, PartitionKey, Timer};
use crate::metadata::MetadataImage;
use crate::metadata::features::{self, RELAY_SINCE, RINGLOG_VERSION};
use crate::metadata::record::{self, Record};
use crate::partition::request::{Acks, ProduceParams};
use crate::store::Chunk;
use crate::testing::{MemoryChunk, cluster_image, values};
use protocol::Uuid;
use protocol::messages::metadata_records::BrokerEndpoint;
use protocol::messages::{PartitionChangeRecord, RegisterBrokerRecord};
use tiering::relay::{Location, ObjectId, Piece, RelayReply, RelayTask, Section};
use tiering::request::Failure;
use tiering::task::{Reply, Task};

const KEY: PartitionKey = PartitionKey { topic: Uuid([7; 16]), index: 0 };
const STATICS: [(&str, &str); 2] = [("broker.rack", "zone-1"), (URL, "s3://bucket")];

/// The size of each piece.
const BODY_BYTES: usize = 300;

/// Broker 1's image of three brokers in three racks. Broker 2 leads [`KEY`], whose topic is relayed.
fn image_with(statics: &[(&str, &str)]) -> MetadataImage {
    let broker = |broker_id: i32| -> Record {
        let (name, host) = ("PLAINTEXT".into(), format!("broker-{broker_id}").into());
        RegisterBrokerRecord {
            broker_id,
            end_points: vec![BrokerEndpoint { name, host, port: 9092, security_protocol: 0 }],
            features: features::of_broker_with(&values(if broker_id == 1 { statics } else { &STATICS })).collect(),
            rack: Some(format!("zone-{broker_id}").into()),
            fenced: false,
            ..Default::default()
        }
        .into()
    };
    let (topic, partition) = (record::topic("t", KEY.topic), record::partition(KEY.topic, 0, vec![2, 1, 3], 0));
    let level = record::feature(RINGLOG_VERSION, RELAY_SINCE);
    cluster_image(statics).with(&[level, broker(1), broker(2), broker(3), topic, partition, path(BUCKET)], 7).unwrap()
}

fn path(value: &str) -> Record {
    record::config(ResourceType::Topic, "t", PATH, Some(value))
}

/// Where the bucket has a piece whose bytes are all `value`.
fn location(value: u8) -> Location {
    let (object, size_bytes) = (ObjectId { created_ms: 0, node_id: 1, random: value.into() }, BODY_BYTES as u32);
    Location::new(Section { object, position: 0, size_bytes, checksum: 0 }, 0, size_bytes).unwrap()
}

fn produce_params(records: Vec<u8>) -> ProduceParams<MemoryChunk> {
    ProduceParams {
        records: MemoryChunk::from_vec(records),
        acks: Acks::All,
        zstd_allowed: true,
        may_be_message_set: false,
        txn_verification: None,
        expected_end_offset: None,
        location: None,
    }
}

fn uploaded(value: u8) -> Reply {
    Reply::Relay(RelayReply::Uploaded { locations: vec![location(value)], object_bytes: BODY_BYTES as u64 })
}

fn timer(mono_ms: u64) -> Timer {
    Timer::new(Now { mono_ms, wall_ms: 0 })
}

/// The tasks that `transfers` sends at this time, with their tickets.
fn tasks(transfers: &mut Transfers, image: &MetadataImage, mono_ms: u64) -> Vec<(u64, RelayTask)> {
    transfers.drive(image, Now { mono_ms, wall_ms: 0 }, &mut timer(mono_ms));
    Vec::from_iter(std::iter::from_fn(|| transfers.poll_task()).map(|(ticket, task)| match task {
        Task::Relay(_, task) => (ticket, task),
        _ => panic!("not the relay's task"),
    }))
}

#[test]
fn only_a_change_of_its_route_fences_the_older_connections_of_a_partition() {
    let change = || PartitionChangeRecord { topic_id: KEY.topic, partition_id: 0, ..Default::default() };
    let leader = |leader| -> Record { PartitionChangeRecord { leader, ..change() }.into() };
    let cases: [(Record, Option<i32>, bool); 9] = [
        (leader(3), Some(3), true),
        (leader(2), Some(2), true),
        (leader(1), None, true),
        (leader(-1), None, true),
        (path("direct"), None, true),
        (PartitionChangeRecord { isr: Some(vec![2, 3]), ..change() }.into(), None, true),
        (PartitionChangeRecord { isr: Some(vec![2, 1]), ..change() }.into(), Some(2), false),
        (record::partition(KEY.topic, 1, vec![3, 1], 0), Some(2), false),
        (record::remove_topic(KEY.topic), None, false),
    ];
    for (record, forwards_to, is_fenced) in cases {
        let (mut routes, old) = (Routes::default(), image_with(&STATICS));
        routes.apply_image(None, &old, 0);
        assert_eq!((routes.forwards_to(&old, KEY), routes.has_changed_since(KEY, 0, 0)), (Some(2), false));

        let new = old.with(std::slice::from_ref(&record), 8).unwrap();
        routes.apply_image(Some(&old), &new, 100);
        assert_eq!(routes.forwards_to(&new, KEY), forwards_to, "{record:?}");
        let times = [(100, 60_099), (101, 200), (100, 60_100)];
        let fenced = times.map(|(opened_ms, now_ms)| routes.has_changed_since(KEY, opened_ms, now_ms));
        assert_eq!(fenced, [is_fenced, false, false], "{record:?}");
        assert_eq!(
            [60_099, 60_100].map(|ms| routes.is_in_use(ms)),
            [is_fenced || routes.has_topics(), routes.has_topics()]
        );
    }
}

#[test]
fn a_broker_needs_a_rack_a_bucket_and_the_level_to_forward() {
    let low = image_with(&STATICS).with(&[record::feature(RINGLOG_VERSION, RELAY_SINCE - 1)], 8).unwrap();
    for image in [image_with(&STATICS[..1]), image_with(&STATICS[1..]), low] {
        let mut routes = Routes::default();
        routes.apply_image(None, &image, 0);
        assert_eq!((routes.forwards_to(&image, KEY), routes.is_in_use(0)), (None, false));
    }
}

#[test]
fn the_backoff_doubles_within_an_outage_and_starts_again_after_it() {
    let (mut transfers, mut now_ms) = (Transfers::default(), 0);
    for backoff_ms in [500, 1000, 2000, 4000, 8000, 10_000, 10_000] {
        transfers.fall_back("first".to_owned(), now_ms);
        transfers.fall_back("concurrent".to_owned(), now_ms + 1);
        now_ms += backoff_ms;
        assert_eq!([now_ms - 1, now_ms].map(|ms| transfers.is_available(ms)), [false, true], "{backoff_ms}");
        assert_eq!(transfers.fallback(now_ms).map(|it| (it.for_ms, it.cause)), Some((now_ms, "first".to_owned())));
    }

    now_ms += 5000;
    assert_eq!(transfers.fallback(now_ms), None);
    transfers.fall_back("later".to_owned(), now_ms);
    assert_eq!([499, 500].map(|ms| transfers.is_available(now_ms + ms)), [false, true]);
}

#[test]
fn only_a_failure_starts_a_fallback_and_whatever_may_have_left_an_object_is_collected() {
    let image = image_with(&STATICS);
    for (result, expected, is_available, collect_count) in [
        (Ok(uploaded(1)), Some(location(1)), true, 1),
        (Ok(Reply::Relay(RelayReply::TooLittle)), None, true, 0),
        (Err(Failure::Unavailable("503".to_owned())), None, false, 1),
    ] {
        let mut transfers = Transfers::default();
        let id = transfers.upload(KEY.topic, Piece::new(0, vec![1; BODY_BYTES]));
        let ticket = tasks(&mut transfers, &image, 0)[0].0;
        assert_eq!(transfers.poll_upload(id), None);
        transfers.handle_reply(ticket, result, 1, 0);
        assert_eq!((transfers.poll_upload(id), transfers.is_available(0)), (Some(expected), is_available));
        assert_eq!([4999, 5000].map(|ms| tasks(&mut transfers, &image, ms).len()), [0, collect_count]);
    }
}

#[test]
fn transfers_end_without_the_service_and_its_late_reply_is_ignored() {
    let mut transfers = Transfers::default();
    transfers.settings = RelaySettings { window_ms: 250, timeout_ms: 1000, ..RelaySettings::default() };
    let upload = transfers.upload(KEY.topic, Piece::new(0, vec![1; BODY_BYTES]));
    let download = transfers.download(vec![(KEY.topic, location(2))]);
    let ticket = tasks(&mut transfers, &image_with(&STATICS), 0)[0].0;

    for (now_ms, wake_ms, downloaded) in [(1499, 1500, None), (1500, 1750, Some(None))] {
        let timer = &mut timer(now_ms);
        transfers.expire(timer);
        assert_eq!((timer.wake_ms, transfers.poll_upload(upload)), (wake_ms, None));
        assert_eq!(transfers.is_available(now_ms), downloaded.is_none());
        assert_eq!(transfers.poll_download(download), downloaded);
    }
    transfers.expire(&mut timer(1750));
    transfers.handle_reply(ticket, Ok(uploaded(1)), 1, 1751);
    assert_eq!(transfers.poll_upload(upload), Some(None));
}

#[test]
fn sweeps_follow_a_start_and_outlast_the_last_topic() {
    let image = image_with(&STATICS);
    let sweeps_s = |used_until_s: u64| {
        let mut transfers = Transfers::default();
        Vec::from_iter((0..4000).filter(|second| {
            transfers.sweep_if_due(&image, Now { mono_ms: second * 1000, wall_ms: 0 }, *second < used_until_s);
            matches!(transfers.poll_task(), Some((_, Task::Relay(_, RelayTask::Sweep))))
        }))
    };
    assert_eq!(sweeps_s(0), [60, 3660]);
    assert_eq!(sweeps_s(10), [30, 60, 90, 120, 150, 180, 210, 240, 270, 300, 3900]);
}
