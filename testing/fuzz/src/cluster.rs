//! Targets for the broker's logs and snapshots: metadata, idempotent producers, groups, offsets and subscriptions.

use broker::BrokerSettings;
use broker::config::resource::ResourceType;
use broker::metadata::record::{self, Record};
use broker::metadata::replay::Replay;
use broker::metadata::{MetadataImage, diff};
use broker::metadata::{released, snapshot};
use broker::partition::snapshot as producers;
use broker::testing::parsers;
use protocol::batch::{BatchBuilder, Limits, iter_batches};
use protocol::messages::{ConsumerProtocolSubscription, GroupMetadataValue, OffsetCommitValue};
use protocol::metadata_record::{MetadataRecord, Note};
use protocol::{Reader, Uuid};
use std::sync::{Arc, LazyLock};

use crate::messages::sample;
use crate::meter::unmeasured;

/// The memory limit of a metadata image per input byte. The shortest topic record is 21 bytes, and a topic's settings
/// and map entries take about a kilobyte.
pub const IMAGE_BYTES_PER_BYTE: usize = 128;

/// Memory of a coordinator with the groups of one input.
pub const GROUPS_BYTES_MAX: usize = 8 << 20;

static SETTINGS: LazyLock<Arc<BrokerSettings>> = LazyLock::new(Arc::default);

/// Length-prefixed metadata records. A snapshot of their image must reproduce that image.
pub fn metadata_log(mut data: &[u8]) {
    let mut replay = Replay::new(MetadataImage::new(Arc::clone(&SETTINGS)));
    while let Some(value) = part(&mut data) {
        let mut batch = BatchBuilder::new().position(replay.next_offset(), 1);
        batch.append(0, None, Some(value), &[]);
        if replay.batches(&batch.build()).is_err() {
            return;
        }
    }
    unmeasured(|| assert_round_trip(replay.image()));
}

/// A snapshot of the first release's metadata, and what it is converted to.
pub fn released_metadata(data: &[u8]) {
    if let Ok(image) = released::restore(MetadataImage::new(Arc::clone(&SETTINGS)), 7, data) {
        unmeasured(|| assert_round_trip(&image));
    }
}

fn assert_round_trip(image: &MetadataImage) {
    let empty = MetadataImage::new(Arc::clone(&SETTINGS));
    let (bytes, mut again) = (snapshot::encode(image), Replay::new(empty.clone()));
    again.restore(7, &bytes).expect("decoded data can be encoded");
    assert_eq!(snapshot::encode(again.image()), bytes);
    assert_eq!(diff(&empty, again.image()).len(), image.partition_count());
}

/// A snapshot of a partition's idempotent producers.
pub fn producer_snapshot(data: &[u8]) {
    let Ok(found) = producers::decode(data) else { return };
    unmeasured(|| assert_eq!(producers::decode(&producers::encode(&found)), Ok(found)));
}

/// Takes a field with a two-byte length prefix from `data`, truncated to the available bytes.
fn part<'a>(data: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = data.split_first_chunk::<2>()?;
    let (part, rest) = rest.split_at(usize::from(u16::from_be_bytes(*length)).min(rest.len()));
    *data = rest;
    Some(part)
}

/// One record of `__consumer_offsets`: a length-prefixed key, then the value. An empty value is a tombstone.
pub fn offset_record(mut data: &[u8]) {
    let Some(key) = part(&mut data) else { return };
    let value = Some(data).filter(|value| !value.is_empty());
    if let Ok(Some((key, value))) = parsers::offset_record(key, value) {
        unmeasured(|| {
            let again = parsers::offset_record(&key, value.as_deref()).expect("decoded data can be encoded");
            assert_eq!(again, Some((key, value)));
        });
    }
    if let Ok(Some(first)) = parsers::group_value(data) {
        unmeasured(|| assert_eq!(parsers::group_value(&first), Ok(Some(first))));
    }
}

/// A whole partition of `__consumer_offsets`, as length-prefixed keys and values. An empty value is a tombstone. A
/// request to join one of its groups must get a response.
pub fn group_log(mut data: &[u8]) {
    let mut log = Vec::new();
    while let (Some(key), Some(value)) = (part(&mut data), part(&mut data)) {
        log.push((key, Some(value).filter(|value| !value.is_empty())));
    }
    parsers::load_groups(&log);
}

/// A consumer's subscription, against the decoder of the whole message.
pub fn subscription(data: &[u8]) {
    let topics = parsers::subscription(data);
    let mut reader = Reader::new(data);
    let Ok(version) = reader.i16() else { return };
    let newest = ConsumerProtocolSubscription::VERSIONS.max;
    if let Ok(whole) = ConsumerProtocolSubscription::decode(&mut reader, version.min(newest))
        && version >= 0
    {
        let expect: Vec<String> = whole.topics.iter().map(|topic| topic.to_string()).collect();
        assert_eq!(topics, Some(expect));
    }
}

/// A config key and value, separated by NUL. Tried as a topic override and as a line of the properties file.
pub fn config(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let Some((key, value)) = text.split_once('\0') else { return };
    let values = broker::config::Values::from([(key.to_owned(), value.to_owned())]);
    if broker::config::topic::validate(key, value).is_ok() {
        let empty = broker::config::Values::new();
        let layers = broker::config::Layers { broker: &empty, cluster: &empty, statics: &empty };
        let settings = broker::config::TopicSettings::resolve(layers, &values, false);
        assert!(settings.segment_bytes > 0 && settings.max_message_bytes >= 0, "{settings:?}");
    }
    if broker::config::broker::classify(key, value).is_ok() {
        let settings = BrokerSettings::new(1, Vec::new(), values);
        assert!(settings.num_partitions > 0, "{settings:?}");
    }
}

const ID: Uuid = Uuid([9; 16]);

/// A short log written by Ringlog, and one written by Kafka.
#[must_use]
pub fn metadata_logs() -> Vec<Vec<u8>> {
    let ours: [Record; 7] = [
        MetadataRecord::Note(Note { cluster_id: "c".to_owned(), deleted_topics: vec![ID] }),
        record::topic("orders", ID),
        record::partition(ID, 0, vec![1], 7),
        record::config(ResourceType::Topic, "orders", "retention.ms", Some("1")),
        record::config(ResourceType::Broker, "", "log.retention.ms", Some("9")),
        record::producer_ids(1 << 40),
        record::remove_topic(ID),
    ];
    let mut kafkas = Vec::new();
    let log = include_bytes!("../../../kafka/broker/tests/kafka_metadata/00000000000000000000.log");
    for batch in iter_batches(log).flatten().filter(|batch| !batch.is_control()) {
        for record in batch.records(&Limits::default()).expect("valid records").iter().flatten() {
            kafkas.extend(keyed(record.value.unwrap_or_default(), &[]));
        }
    }
    vec![ours.iter().flat_map(|one| keyed(&record::encode(one, 30), &[])).collect(), kafkas]
}

/// Every record type, with and without records that remove what they created.
#[must_use]
pub fn released_snapshots() -> Vec<Vec<u8>> {
    let sized = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
    let records = [
        [&[1, 1, 0][..], &sized(b"c")].concat(),
        [&[1, 2, 0][..], &sized(b"orders"), &ID.0].concat(),
        [&[1, 3, 0][..], &ID.0, &[0, 1, 7, 1, 1, 1, 1].map(i32::to_be_bytes).concat()].concat(),
        [&[1, 5, 0, 3][..], &ID.0, &sized(b"retention.ms"), &[1], &sized(b"1")].concat(),
        [&[1, 6, 0][..], &1000_i64.to_be_bytes()].concat(),
        [&[1, 4, 0][..], &ID.0].concat(),
    ];
    [3, 5, 6].map(|count| records[..count].iter().flat_map(|record| sized(record)).collect()).into()
}

/// Producers with one batch and with five.
#[must_use]
pub fn producer_snapshots() -> Vec<Vec<u8>> {
    let producer = |id: i64, batches: u8| {
        let mut bytes = [&id.to_be_bytes()[..], &3_i16.to_be_bytes(), &1_000_i64.to_be_bytes(), &[batches]].concat();
        for n in 0..i32::from(batches) {
            bytes.extend([10 * n, 10 * n + 9].map(i32::to_be_bytes).concat());
            bytes.extend([i64::from(100 * n), 1_000].map(i64::to_be_bytes).concat());
        }
        bytes
    };
    let snapshot =
        |producers: &[Vec<u8>]| [&[1][..], &(producers.len() as u32).to_be_bytes(), &producers.concat()].concat();
    vec![snapshot(&[]), snapshot(&[producer(7, 1)]), snapshot(&[producer(1, 5), producer(2, 1), producer(i64::MAX, 2)])]
}

const OFFSET_KEY: &[u8] = b"\0\x01\0\x01g\0\x01t\0\0\0\x07";
const GROUP_KEY: &[u8] = b"\0\x02\0\x01g";

fn keyed(key: &[u8], value: &[u8]) -> Vec<u8> {
    [&(key.len() as u16).to_be_bytes()[..], key, value].concat()
}

fn offset_values() -> Vec<Vec<u8>> {
    values("OffsetCommitValue", OffsetCommitValue::VERSIONS)
}

fn group_values() -> Vec<Vec<u8>> {
    values("GroupMetadataValue", GroupMetadataValue::VERSIONS)
}

/// A value of every version, prefixed with its version.
fn values(message: &str, versions: protocol::VersionRange) -> Vec<Vec<u8>> {
    let value = |version: i16, seed| {
        let body = sample(message, version, seed).expect("the version exists");
        [&version.to_be_bytes()[..], &body].concat()
    };
    versions.iter().flat_map(|version| (0..3).map(move |seed| value(version, seed))).collect()
}

/// A group with one member, as Ringlog writes it.
fn plain_group() -> Vec<u8> {
    let mut value = b"\0\x03\0\x08consumer\0\0\0\x02\0\x05range\0\x01m\0\0\0\0\0\0\0\x03\0\0\0\x01".to_vec();
    value.extend(b"\0\x01m\0\x01i\0\x01c\0\x02/h\0\0\0\x0a\0\0\0\x06\0\0\0\x03sub\0\0\0\x03asg");
    value
}

/// Offsets and groups in every version, and tombstones.
#[must_use]
pub fn offset_records() -> Vec<Vec<u8>> {
    let mut seeds: Vec<_> = offset_values().iter().map(|value| keyed(OFFSET_KEY, value)).collect();
    seeds.extend(group_values().iter().map(|value| keyed(GROUP_KEY, value)));
    seeds.extend([keyed(OFFSET_KEY, &[]), keyed(GROUP_KEY, &[]), keyed(b"\0\x03\0\x01g", b"?")]);
    seeds
}

/// Logs of one record, of many, and of groups that come and go.
#[must_use]
pub fn group_logs() -> Vec<Vec<u8>> {
    let record = |key: &[u8], value: &[u8]| [keyed(key, &[]), keyed(value, &[])].concat();
    let mut seeds: Vec<_> = group_values().iter().map(|value| record(GROUP_KEY, value)).collect();
    let plain = plain_group();
    seeds.push([record(OFFSET_KEY, &offset_values()[9]), record(GROUP_KEY, &plain), record(GROUP_KEY, &[])].concat());
    seeds.push([record(GROUP_KEY, &plain), record(b"\0\x02\0\x01h", &plain), record(GROUP_KEY, &plain)].concat());
    seeds.push(seeds.concat());
    seeds
}

/// Subscriptions of every version.
#[must_use]
pub fn subscriptions() -> Vec<Vec<u8>> {
    values("ConsumerProtocolSubscription", ConsumerProtocolSubscription::VERSIONS)
}

/// Keys of topics and of the broker, with their defaults.
#[must_use]
pub fn configs() -> Vec<Vec<u8>> {
    let topic = broker::config::topic::KEYS.iter().map(|key| format!("{}\0{}", key.name, key.default));
    let keys = broker::config::broker::keys();
    let broker = keys.map(|key| format!("{}\0{}", key.name, key.default.unwrap_or_default()));
    topic.chain(broker).map(String::into_bytes).collect()
}
