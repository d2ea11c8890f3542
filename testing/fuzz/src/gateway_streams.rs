//! Both directions of a gateway connection. What the gateway forwards must not depend on how the bytes were split into
//! reads.

use crate::messages::sample;
use protocol::client::InFlight;
use protocol::{ApiKey, ResponseHeader, Writer, supported};

/// The size of a read, two bytes for the length of the client's stream, that stream, and then the broker's.
pub fn connection(data: &[u8]) {
    let &[piece, high, low, ref streams @ ..] = data else { return };
    let (client, broker) = streams.split_at(streams.len().min(u16::from_be_bytes([high, low]).into()));
    let whole = gateway::replay(client, broker, usize::MAX);
    assert_eq!(gateway::replay(client, broker, usize::from(piece) + 1), whole);
}

/// Two exchanges in each version of the APIs that the gateway reads, and of one that it does not.
#[must_use]
pub fn connections() -> Vec<Vec<u8>> {
    use ApiKey::{ApiVersions, DescribeCluster, Fetch, FindCoordinator, Heartbeat, Metadata, Produce, SaslHandshake};
    let mut seeds = Vec::new();
    for key in [Produce, Fetch, Metadata, FindCoordinator, ApiVersions, DescribeCluster, SaslHandshake, Heartbeat] {
        for version in supported(key).into_iter().flat_map(|range| range.iter()) {
            let [first, second] = [1, 2].map(|correlation_id| exchange(InFlight { key, version, correlation_id }));
            let client = [first.0, second.0].concat();
            let start = [&[version as u8][..], &(client.len() as u16).to_be_bytes(), &client].concat();
            seeds.push([&start[..], &first.1, &second.1].concat());

            // A Fetch response that announces a megabyte is scanned as it passes, by another parser.
            if key == Fetch {
                seeds.push([&start[..], &(1_u32 << 20).to_be_bytes(), &first.1[4..]].concat());
            }
        }
    }
    seeds
}

/// The frames of a request and its response.
fn exchange(call: InFlight) -> (Vec<u8>, Vec<u8>) {
    let InFlight { key, version, correlation_id } = call;
    let body = |kind| sample(&format!("{}{kind}", key.name()), version, correlation_id as u64).unwrap_or_default();
    let request = call.frame("fuzz", |writer| {
        writer.put_encoded(&body("Request"));
        Ok(())
    });

    let mut response = Writer::new();
    let start = response.begin_frame();
    ResponseHeader { correlation_id }.encode(&mut response, key, version).expect("a header fits");
    response.put_encoded(&body("Response"));
    response.end_frame(start).expect("a sample fits");
    (request.expect("a sample fits"), response.into_bytes().expect("a sample has its bytes"))
}
