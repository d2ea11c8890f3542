//! Batches that earlier releases stored and this one would reject are served in a form that every consumer can read. If
//! this breaks, Java consumers get stuck at an acknowledged batch.

#![expect(clippy::expect_used, reason = "a failure in a helper should fail its test")]

use crate::calls::{Calls, NOW_MS, with_topic};
use broker::testing::{World, produce, records};
use protocol::batch::{BatchBuilder, BatchView, Depth, Limits, ProduceRules, iter_batches, layout, validate_produce};
use protocol::batch::{patch, set_max_timestamp};
use protocol::messages::FetchRequest;

/// lz4's header without the flag of independent blocks.
const LINKED: [u8; 7] = [0x04, 0x22, 0x4D, 0x18, 0x40, 0x40, 0xC0];

/// An lz4 batch with linked blocks, which the first release accepted.
fn linked(values: &[String]) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    values.iter().for_each(|value| builder.append(NOW_MS, None, Some(value.as_bytes()), &[]));
    let plain = builder.build();
    let (head, body) = plain.split_at(layout::HEADER_LEN);
    let mut batch = [head, &LINKED].concat();
    for block in body.chunks(1000) {
        batch.extend((block.len() as u32 | 1 << 31).to_le_bytes());
        batch.extend(block);
    }
    batch.extend([0; 4]);
    let length = (batch.len() - layout::LENGTH_PREFIX_LEN) as i32;
    batch[layout::BATCH_LENGTH..layout::LEADER_EPOCH].copy_from_slice(&length.to_be_bytes());
    batch[layout::ATTRIBUTES + 1] = 3;
    set_max_timestamp(&mut batch, NOW_MS);
    batch
}

fn values(from: usize, count: usize) -> Vec<String> {
    (from..from + count).map(|at| format!("value {at} {}", "x".repeat(90))).collect()
}

/// Fetches from `offset`, checks that Kafka's consumers can read each batch, and returns the records.
fn read(world: &mut World, offset: i64) -> Vec<(i64, String)> {
    let conn = world.connect(0);
    let request = FetchRequest { min_bytes: 1, max_bytes: 1 << 20, ..requests::fetch("t", 0, offset) };
    let response = world.call(conn, 12, &request);
    let bytes = response.responses[0].partitions[0].records.bytes().expect("records");
    let mut found = Vec::new();
    for batch in iter_batches(bytes) {
        let batch = batch.expect("whole batches");
        batch.check_crc().expect("a right checksum");
        let mut produced = batch.bytes().to_vec();
        patch(&mut produced, 0, -1);
        validate_produce(&produced, &ProduceRules::new(1 << 20, Depth::Deep)).expect("readable for consumers");
        found.extend(records_of(&batch));
    }
    found
}

fn records_of(batch: &BatchView<'_>) -> Vec<(i64, String)> {
    let records = batch.records(&Limits::default()).expect("records");
    let text = |value: Option<&[u8]>| String::from_utf8_lossy(value.unwrap_or_default()).into_owned();
    records.iter().map(|record| record.expect("a record")).map(|record| (record.offset, text(record.value))).collect()
}

#[test]
fn lz4_that_java_cannot_read_is_rewritten_on_fetch() {
    for shards in [1, 3] {
        let (mut world, conn, id) = with_topic(World::new(shards, 1), 1);
        let mut all = Vec::new();
        for round in 0..6 {
            let values = values(all.len(), 20);
            if round % 3 == 1 {
                let texts: Vec<&str> = values.iter().map(String::as_str).collect();
                produce(&mut world, conn, &[("t", 0, &records(NOW_MS, &texts))]);
            } else {
                world.append_own(id, 0, linked(&values));
            }
            all.extend(values);
        }
        let expect = |from: usize| (from..all.len()).map(|at| (at as i64, all[at].clone())).collect::<Vec<_>>();
        world.restart(shards);
        assert_eq!(read(&mut world, 0), expect(0));
        assert_eq!(read(&mut world, 45), expect(40), "whole batches");
    }
}
