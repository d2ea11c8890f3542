//! Heap allocations per produce request, from the socket to the disk and back. If this breaks, something on the produce
//! path allocates for each request instead of once per receive, send or flush.

#![allow(clippy::unwrap_used, reason = "a broken set-up should fail its test")]

use crate::single_node::Node;
use protocol::ApiKey;
use protocol::batch::BatchBuilder;
use protocol::client::{Answer, InFlight};
use protocol::messages::produce::ProduceRequest;

const IN_FLIGHT: i32 = 200;
const WARM_UP_ROUNDS: i32 = 2;
const ROUNDS: i32 = 5;

#[test]
fn a_plain_request_does_not_allocate() {
    check(7, 1, None);
}

#[test]
fn an_idempotent_request_for_several_partitions_does_not_allocate() {
    check(13, 3, Some(7));
}

fn check(version: i16, partitions: i32, producer_id: Option<i64>) {
    let mut node = Node::new(1);
    node.host.meter = crate::counting::allocations;
    let peer = node.host.connect();
    let topic_id = node.create_topic(&peer, partitions);

    let in_flight = |correlation_id| InFlight { key: ApiKey::Produce, version, correlation_id };
    let frame = |sequence| {
        let mut builder =
            producer_id.map_or_else(BatchBuilder::new, |id| BatchBuilder::new().producer(id, 0, sequence));
        builder.append(0, None, Some(b"v"), &[]);
        let batch = builder.build();
        let mut request = requests::produce_many((0..partitions).map(|index| ("t", index, &batch[..])));
        (request.timeout_ms, request.topic_data[0].topic_id) = (10_000, topic_id);
        in_flight(sequence).frame("test", |writer| request.encode(writer, version)).unwrap()
    };

    for round in 0..WARM_UP_ROUNDS + ROUNDS {
        if round == WARM_UP_ROUNDS {
            node.host.metered = 0;
        }
        let sequences = round * IN_FLIGHT..(round + 1) * IN_FLIGHT;
        peer.write(&Vec::from_iter(sequences.clone().flat_map(frame)));

        for (sequence, bytes) in sequences.zip(node.receive_frames(&peer, IN_FLIGHT as usize)) {
            let response = Answer::<ProduceRequest<'static>>::new(&in_flight(sequence), bytes).unwrap();
            let results = response.read().responses.remove(0).partition_responses;
            let results = Vec::from_iter(results.iter().map(|it| (it.index, it.error_code, it.base_offset)));
            assert_eq!(results, Vec::from_iter((0..partitions).map(|index| (index, 0, sequence.into()))));
        }
    }

    // What remains is per operation, and includes the simulated network and disk.
    let per_request = node.host.metered as f64 / f64::from(ROUNDS * IN_FLIGHT);
    println!("{per_request} allocations per request");
    assert!(per_request > 0.0 && per_request < 1.0, "{per_request} allocations per request");
}
