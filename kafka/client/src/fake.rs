//! A fake broker for tests, on a real socket. It serves the bootstrap requests, and passes all others to the test.

#![allow(missing_docs, clippy::expect_used, clippy::should_implement_trait, reason = "test support")]

#[doc(hidden)]
pub use crate::compat::in_fake::*;

use super::Address;
use protocol::client::Incoming;
use protocol::messages::api_versions::ApiVersion;
use protocol::messages::metadata::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic};
use protocol::messages::{ApiVersionsResponse, InitProducerIdRequest, InitProducerIdResponse, MetadataResponse};
use protocol::{ApiKey, Reader, RequestHeader, ResponseHeader, Writer};
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// A received request.
pub struct ReceivedRequest {
    pub key: ApiKey,
    pub version: i16,
    correlation: i32,
    frame: Vec<u8>,
    body: usize,
}

impl ReceivedRequest {
    pub fn body(&self) -> Reader<'_> {
        Reader::new(&self.frame[self.body..])
    }
}

/// The client at the other end of a connection.
pub struct Peer {
    stream: TcpStream,
}

impl Peer {
    /// The next request, or `None` once the client has disconnected.
    pub fn next(&mut self) -> Option<ReceivedRequest> {
        let frame = Incoming::default().read(&mut self.stream).ok()?;
        let mut reader = Reader::new(&frame);
        let header = RequestHeader::decode(&mut reader).expect("a header of ours");
        let key = ApiKey::try_from(header.api_key).expect("a key of ours");
        let (version, correlation, body) = (header.api_version, header.correlation_id, reader.position());
        Some(ReceivedRequest { key, version, correlation, frame, body })
    }

    pub fn answer(&mut self, asked: &ReceivedRequest, body: impl FnOnce(&mut Writer, i16)) {
        let mut writer = Writer::new();
        let start = writer.begin_frame();
        let header = ResponseHeader { correlation_id: asked.correlation };
        header.encode(&mut writer, asked.key, asked.version).expect("a header");
        body(&mut writer, asked.version);
        writer.end_frame(start).expect("a frame");
        // Some tests disconnect the client on purpose, so a write error is ignored.
        let _ = self.stream.write_all(&writer.into_bytes().expect("plain bytes"));
    }
}

/// Starts broker 1, which leads all partitions of `topic`, and runs until the test process ends.
///
/// It serves ApiVersions, Metadata and non-transactional InitProducerId itself. `other` handles the remaining requests,
/// on one thread per connection, and closes the connection by returning false.
pub fn serve(
    topic: &'static str,
    partitions: i32,
    other: impl Fn(&mut Peer, &ReceivedRequest) -> bool + Send + Sync + 'static,
) -> Address {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = Address::new("127.0.0.1", listener.local_addr().expect("bound").port());
    let shared = Arc::new((other, AtomicI64::new(100)));
    let port = i32::from(address.port);
    std::thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            let shared = Arc::clone(&shared);
            std::thread::spawn(move || {
                let mut peer = Peer { stream };
                while let Some(asked) = peer.next() {
                    let (other, ids) = (&shared.0, &shared.1);
                    if !respond_to_bootstrap_request(&mut peer, &asked, topic, partitions, port, ids)
                        && !other(&mut peer, &asked)
                    {
                        return;
                    }
                }
            });
        }
    });
    address
}

fn respond_to_bootstrap_request(
    peer: &mut Peer,
    asked: &ReceivedRequest,
    topic: &str,
    partitions: i32,
    port: i32,
    ids: &AtomicI64,
) -> bool {
    match asked.key {
        ApiKey::ApiVersions => peer.answer(asked, |w, version| versions().encode(w, version).expect("versions")),
        ApiKey::Metadata => {
            peer.answer(asked, |w, version| metadata(topic, partitions, port).encode(w, version).expect("metadata"));
        }
        ApiKey::InitProducerId => {
            let request = InitProducerIdRequest::decode(&mut asked.body(), asked.version).expect("a request of ours");
            if request.transactional_id.is_some() {
                return false;
            }
            let producer_id = ids.fetch_add(1, Ordering::Relaxed);
            let response =
                InitProducerIdResponse { producer_id, producer_epoch: 0, ..InitProducerIdResponse::default() };
            peer.answer(asked, |w, version| response.encode(w, version).expect("an id"));
        }
        _ => return false,
    }
    true
}

fn versions() -> ApiVersionsResponse<'static> {
    let row = |key: ApiKey, max| ApiVersion { api_key: key as i16, min_version: 0, max_version: max };
    let api_keys = vec![
        row(ApiKey::Produce, 12),
        row(ApiKey::Fetch, 12),
        row(ApiKey::ListOffsets, 8),
        row(ApiKey::Metadata, 12),
        row(ApiKey::InitProducerId, 5),
        row(ApiKey::ApiVersions, 3),
        row(ApiKey::DeleteTopics, 6),
        row(ApiKey::FindCoordinator, 3),
        row(ApiKey::WriteTxnMarkers, 2),
        row(ApiKey::DescribeProducers, 0),
        row(ApiKey::DescribeTransactions, 0),
        row(ApiKey::ListTransactions, 2),
    ];
    ApiVersionsResponse { api_keys, ..ApiVersionsResponse::default() }
}

fn metadata(topic: &str, partitions: i32, port: i32) -> MetadataResponse<'_> {
    let partition = |partition_index| MetadataResponsePartition {
        partition_index,
        leader_id: 1,
        replica_nodes: vec![1],
        isr_nodes: vec![1],
        ..MetadataResponsePartition::default()
    };
    MetadataResponse {
        controller_id: 1,
        brokers: vec![MetadataResponseBroker { node_id: 1, host: "127.0.0.1".into(), port, rack: None }],
        topics: vec![MetadataResponseTopic {
            name: Some(topic.into()),
            partitions: (0..partitions).map(partition).collect(),
            ..MetadataResponseTopic::default()
        }],
        ..MetadataResponse::default()
    }
}
