//! The allocation-free Produce codec against the generated one. If this breaks, a schema change has reached only one of them.

use crate::sample::{Rng, Sample};
use protocol::flat_produce::{FlatProduce, PartitionSuccess, ProduceOptions};
use protocol::messages::produce::{PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceResponse};
use protocol::{ApiKey, Reader, ResponseHeader, Writer};

/// Random request bodies of every version.
fn bodies() -> impl Iterator<Item = (i16, Vec<u8>)> {
    (ProduceRequest::VERSIONS.min..=ProduceRequest::VERSIONS.max).flat_map(|version| {
        (0..12).map(move |seed| {
            let mut writer = Writer::new();
            ProduceRequest::sample(&mut Rng::new(seed), version).encode(&mut writer, version).unwrap();
            (version, writer.into_bytes().unwrap())
        })
    })
}

fn check_decode(flat: &mut FlatProduce, body: &[u8], version: i16) {
    let got = flat.decode(body, version);
    let expected = match ProduceRequest::decode(&mut Reader::new(body), version) {
        Ok(expected) => expected,
        Err(error) => return assert_eq!(got, Err(error)),
    };
    let transactional_id = expected.transactional_id.as_deref();
    assert_eq!(got, Ok(ProduceOptions { transactional_id, acks: expected.acks, timeout_ms: expected.timeout_ms }));

    assert_eq!(flat.topics().len(), expected.topic_data.len());
    for (topic, data) in flat.topics().iter().zip(&expected.topic_data) {
        assert_eq!((flat.name(topic), topic.id), (&*data.name, data.topic_id));
        assert_eq!(topic.partitions.len(), data.partition_data.len());
        for (partition, data) in flat.partitions()[topic.partitions.clone()].iter().zip(&data.partition_data) {
            assert_eq!((partition.index, partition.mirror_at), (data.index, data.mirror_at));
            assert_eq!(&body[partition.records.clone()], data.records.bytes().unwrap_or_default());
        }
    }
}

#[test]
fn valid_truncated_and_corrupt_requests_decode_alike() {
    let mut flat = FlatProduce::default();
    for (version, body) in bodies() {
        check_decode(&mut flat, &body, version);
        check_decode(&mut flat, &body, version + 1);
        for at in 0..body.len() {
            check_decode(&mut flat, &body[..at], version);
            let mut corrupt = body.clone();
            for byte in [0, 0x7f, 0xff] {
                corrupt[at] = byte;
                check_decode(&mut flat, &corrupt, version);
            }
        }
    }
}

#[test]
fn successful_responses_encode_alike() {
    let mut flat = FlatProduce::default();
    for (version, body) in bodies() {
        flat.decode(&body, version).unwrap();
        let mut got = Writer::from_vec(b"an earlier response".to_vec());
        got.throttle(250);
        let mut expected = got.clone();

        let success_of = |at| PartitionSuccess { base_offset: at as i64, log_append_time_ms: 77, log_start_offset: 88 };
        flat.encode_success(&mut got, version, 99, success_of).unwrap();

        let partition = |at: usize| PartitionProduceResponse {
            index: flat.partitions()[at].index,
            base_offset: at as i64,
            log_append_time_ms: 77,
            log_start_offset: 88,
            ..Default::default()
        };
        let topics = flat.topics().iter().map(|topic| TopicProduceResponse {
            name: flat.name(topic).into(),
            topic_id: topic.id,
            partition_responses: topic.partitions.clone().map(partition).collect(),
        });
        let start = expected.begin_frame();
        ResponseHeader { correlation_id: 99 }.encode(&mut expected, ApiKey::Produce, version).unwrap();
        ProduceResponse { responses: topics.collect(), ..Default::default() }.encode(&mut expected, version).unwrap();
        expected.end_frame(start).unwrap();

        assert_eq!(got.finish(), expected.finish(), "version {version}");
    }
}
