//! Produce with the `MirrorAt` field, whose batches enter the log with their own offsets, producer ids and markers.
//! Whatever the node acknowledges must survive a power cut, and must not keep it from serving or stopping.

use super::well_behaved::WellBehavedClient;
use crate::targets::resealed;
use protocol::batch::{BatchBuilder, BatchView, HEADER_LEN};
use protocol::compress::Codec;
use protocol::messages::FetchRequest;
use sim::host::{Ending, Host};

const TOPIC: &str = "copy";
const BATCHES_MAX: usize = 8;
/// The ListOffsets sentinels for the log end, and for the record with the highest timestamp.
const LATEST: i64 = -1;
const MAX_TIMESTAMP: i64 = -3;

/// Batches, each after a byte that is added to the right `MirrorAt` and a byte for its length. Checksums are corrected.
pub fn appends(mut data: &[u8]) {
    let host = &mut super::boot();
    let client = &mut WellBehavedClient::connect(host);
    let request = requests::create_topic(TOPIC, 1, 1, &[("mirror.source", "other"), ("retention.ms", "-1")]);
    assert_eq!(client.call(host, 5, &request).read().topics[0].error_code, 0);

    // One valid batch shows that the topic accepts mirrored appends.
    let mut acknowledged = vec![batch(BatchBuilder::new(), 0)];
    assert!(append(client, host, 0, &acknowledged[0]));
    let mut end = 1;
    for _ in 0..BATCHES_MAX {
        let Some(&[skew, size]) = data.split_off(..2) else { break };
        let Some(bytes) = data.split_off(..HEADER_LEN.max(size.into())).map(resealed) else { break };
        if append(client, host, end + i64::from(skew.cast_signed()), &bytes) {
            let (view, _) = BatchView::parse(&bytes).expect("an acknowledged batch");
            assert!(skew == 0 && view.base_offset() >= end && view.next_offset() > view.base_offset());
            end = view.next_offset();
            acknowledged.push(bytes);
        }
    }

    for ending in [Ending::PowerCut, Ending::Clean] {
        host.run_for(1_000);
        host.end(ending);
        host.start();
        client.reconnect(host);
        let [latest, ..] = [LATEST, MAX_TIMESTAMP, 1].map(|timestamp| list_offset(client, host, timestamp));
        assert!(latest >= end, "the log ends at {latest}, not {end}");
        for bytes in &acknowledged {
            let offset = BatchView::parse(bytes).expect("an acknowledged batch").0.base_offset();
            let [uncommitted, _committed] = [0, 1].map(|isolation| fetch(client, host, offset, isolation));
            assert!(uncommitted.starts_with(bytes), "the batch at {offset} is not served");
        }
    }
    client.produce(host);
}

/// A compressed batch, a transaction and its abort marker, with gaps of several sizes between them.
#[must_use]
pub fn batches() -> Vec<Vec<u8>> {
    let seed = |step: i64| {
        let transactional = |sequence| BatchBuilder::new().producer(7, 0, sequence).transactional();
        let builders =
            [BatchBuilder::new().compression(Codec::Snappy, None), transactional(0), transactional(-1).control()];
        let batches = (1..).zip(builders).map(|(index, builder)| batch(builder, index * step));
        batches.flat_map(|bytes| [vec![0, bytes.len() as u8], bytes].concat()).collect()
    };
    [1, 100, 1 << 31, 1 << 60].map(seed).into()
}

/// Its one record is an abort marker in a control batch.
fn batch(builder: BatchBuilder, offset: i64) -> Vec<u8> {
    let mut builder = builder.position(offset, 0);
    builder.append(1_000, Some(&[0; 4]), Some(&[0; 6]), &[]);
    builder.build()
}

fn append(client: &mut WellBehavedClient, host: &mut Host, mirror_at: i64, records: &[u8]) -> bool {
    let mut request = requests::produce(TOPIC, 0, records);
    request.topic_data[0].partition_data[0].mirror_at = mirror_at;
    client.call(host, 9, &request).read().responses[0].partition_responses[0].error_code == 0
}

fn list_offset(client: &mut WellBehavedClient, host: &mut Host, timestamp: i64) -> i64 {
    let request = requests::list_offsets(TOPIC, 0, timestamp);
    client.call(host, 7, &request).read().topics[0].partitions[0].offset
}

fn fetch(client: &mut WellBehavedClient, host: &mut Host, fetch_offset: i64, isolation_level: i8) -> Vec<u8> {
    let request =
        FetchRequest { isolation_level, min_bytes: 1, max_wait_ms: 100, ..requests::fetch(TOPIC, 0, fetch_offset) };
    client.call(host, 11, &request).read().responses[0].partitions[0].records.bytes().unwrap_or_default().to_vec()
}
