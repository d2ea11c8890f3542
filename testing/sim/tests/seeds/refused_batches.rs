//! An unknown producer may start at any sequence. If a full disk refuses its first batch and then takes the second, the
//! two are reordered, and the first can never be appended.

use crate::single_node::{Node, send};
use protocol::ErrorCode;
use protocol::batch::BatchBuilder;
use protocol::messages::produce::ProduceRequest;
use std::time::Duration;

#[test]
fn a_batch_does_not_overtake_a_first_batch_that_a_full_disk_refused() {
    let mut node = Node::new(1);
    let (peer, world) = (node.host.connect(), node.host.world.clone());
    node.create_topic(&peer, 1);
    let mut produce = |producer_id, sequence| {
        let mut builder = BatchBuilder::new().producer(producer_id, 0, sequence);
        builder.append(0, None, Some(b"v"), &[]);
        let batch = builder.build();
        let request = ProduceRequest { timeout_ms: 10_000, ..requests::produce("t", 0, &batch) };
        let response = node.receive::<ProduceRequest<'static>>(&peer, &send(&peer, 7, &request));
        ErrorCode::try_from(response.read().responses[0].partition_responses[0].error_code).unwrap()
    };

    // The first write finds the disk full, so that the second is refused without an append.
    world.faults(|faults| faults.capacity = 0);
    assert_eq!([produce(1, 0), produce(2, 0)], [ErrorCode::KafkaStorageError; 2]);
    world.faults(|faults| faults.end_all());
    assert!((0..100).any(|_| {
        world.advance(Duration::from_millis(200));
        produce(1, 0) == ErrorCode::None
    }));

    assert_eq!(produce(2, 1), ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!([produce(2, 0), produce(2, 1)], [ErrorCode::None; 2]);
}
