//! One simulated node without faults, for tests that script their own requests.

#![allow(clippy::unwrap_used, reason = "a broken set-up should fail its test")]

use engine::io::sim::SimPeer;
use engine::log::LogLimits;
use protocol::Uuid;
use protocol::client::{Answer, Api, InFlight};
use protocol::messages::CreateTopicsRequest;
use sim::host::{self, Host};

pub(crate) struct Node {
    pub(crate) host: Host,
}

impl Node {
    pub(crate) fn new(shards: usize) -> Node {
        let log_limits = LogLimits { segment_bytes_max: 256 << 10, ..LogLimits::default() };
        Node { host: Host::boot(host::setup(shards, log_limits, &[("log.retention.ms", "-1")])) }
    }

    /// Creates the topic `t`, and returns its id.
    pub(crate) fn create_topic(&mut self, peer: &SimPeer, num_partitions: i32) -> Uuid {
        let request = CreateTopicsRequest { timeout_ms: 10_000, ..requests::create_topic("t", num_partitions, 1, &[]) };
        let sent = send(peer, 7, &request);
        let response = self.receive::<CreateTopicsRequest<'static>>(peer, &sent);
        let created = &response.read().topics[0];
        assert_eq!(created.error_code, 0);
        created.topic_id
    }

    pub(crate) fn receive<Q: Api>(&mut self, peer: &SimPeer, in_flight: &InFlight) -> Answer<Q> {
        Answer::new(in_flight, self.receive_frames(peer, 1).remove(0)).unwrap()
    }

    /// Waits for exactly `count` responses, and returns them without their length prefixes.
    pub(crate) fn receive_frames(&mut self, peer: &SimPeer, count: usize) -> Vec<Vec<u8>> {
        let (mut bytes, mut frames) = (Vec::new(), Vec::new());
        let is_complete = self.host.run_until(60_000, |_| {
            bytes.extend(peer.read(1 << 20));
            while let Some((size, rest)) = bytes.split_first_chunk()
                && let Some((frame, rest)) = rest.split_at_checked(u32::from_be_bytes(*size) as usize)
            {
                frames.push(frame.to_vec());
                bytes = rest.to_vec();
            }
            frames.len() == count && bytes.is_empty()
        });
        assert!(is_complete, "got {} of {count} responses", frames.len());
        frames
    }
}

pub(crate) fn send<Q: Api>(peer: &SimPeer, version: i16, request: &Q) -> InFlight {
    let in_flight = InFlight { key: Q::KEY, version, correlation_id: 0 };
    peer.write(&in_flight.frame("test", |writer| request.encode(writer, version)).unwrap());
    in_flight
}
