//! A minimal blocking Kafka client on one connection.

use super::HANG_TIMEOUT;
use protocol::Reader;
use protocol::batch::{BatchBuilder, iter_batches};
use protocol::client::{Answer, Api, InFlight, Incoming};
use protocol::messages::{fetch, produce};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;

/// A connection to a broker.
pub struct Client {
    pub stream: TcpStream,
    incoming: Incoming,
    next: i32,
}

impl Client {
    pub fn connect(address: SocketAddr) -> Client {
        let stream = TcpStream::connect(address).expect("it listens");
        stream.set_read_timeout(Some(HANG_TIMEOUT)).expect("not zero");
        stream.set_nodelay(true).expect("a socket option");
        Client { stream, incoming: Incoming::default(), next: 0 }
    }

    /// Sends a request without waiting.
    pub fn send<Q: Api>(&mut self, version: i16, request: &Q) -> InFlight {
        let (in_flight, frame) = self.frame(version, request);
        self.stream.write_all(&frame).expect("it reads");
        in_flight
    }

    /// Encodes a request with the next correlation id.
    fn frame<Q: Api>(&mut self, version: i16, request: &Q) -> (InFlight, Vec<u8>) {
        let in_flight = InFlight { key: Q::KEY, version, correlation_id: self.next };
        self.next += 1;
        (in_flight, in_flight.frame("test", |w| request.encode(w, version)).expect("a good request"))
    }

    /// Reads the next response frame, without its length prefix.
    pub fn receive(&mut self) -> Vec<u8> {
        self.incoming.read(&mut self.stream).expect("a response")
    }

    /// Reads the next response, whatever its correlation id.
    pub fn read_response<Q: Api>(&mut self, version: i16) -> Answer<Q> {
        let frame = self.receive();
        let correlation_id = Reader::new(&frame).i32().expect("a header");
        Answer::new(&InFlight { key: Q::KEY, version, correlation_id }, frame).expect("a response")
    }

    /// True when the server has closed the connection.
    pub fn is_closed(&mut self) -> bool {
        match self.stream.read(&mut [0; 16]) {
            Ok(count) => count == 0,
            // A read that times out shows that the connection is open.
            Err(error) => error.kind() != std::io::ErrorKind::WouldBlock,
        }
    }

    /// Sends a request and waits for its response.
    pub fn ask<Q: Api>(&mut self, version: i16, request: &Q) -> Answer<Q> {
        let in_flight = self.send(version, request);
        let frame = self.receive();
        Answer::new(&in_flight, frame).expect("the response")
    }

    /// Creates a topic. Returns the error code.
    pub fn create_topic(&mut self, name: &str, partitions: i32) -> i16 {
        self.create_topic_with(name, partitions, &[])
    }

    /// Returns the topic's error code and partition indexes. The request may auto-create the topic.
    pub fn metadata(&mut self, topic: &str) -> (i16, Vec<i32>) {
        let version = 9;
        let reply = self.ask(version, &requests::metadata(topic));
        let response = reply.read();
        let topic = &response.topics[0];
        (topic.error_code, topic.partitions.iter().map(|partition| partition.partition_index).collect())
    }

    /// Produces one batch with these values and acks=all. Returns the error code and the base offset.
    pub fn produce(&mut self, topic: &str, partition: i32, values: &[&str]) -> (i16, i64) {
        self.produce_batch(topic, partition, &batch_of(values))
    }

    /// Creates a topic and produces one batch with these values to each of its partitions.
    #[track_caller]
    pub fn seed_topic(&mut self, name: &str, partitions: i32, values: &[&str]) {
        assert_eq!(self.create_topic(name, partitions), 0, "creating {name}");
        for partition in 0..partitions {
            assert_eq!(self.produce(name, partition, values), (0, 0), "producing to {name}-{partition}");
        }
    }

    /// Produces `value(offset)` to partition 0 for each of `offsets`, one batch each, which must get that offset.
    #[track_caller]
    pub fn produce_each(&mut self, topic: &str, offsets: Range<i64>, value: impl Fn(i64) -> String) {
        for offset in offsets {
            assert_eq!(self.produce(topic, 0, &[&value(offset)]), (0, offset), "producing to {topic}");
        }
    }

    /// Produces these bytes with acks=all.
    pub fn produce_batch(&mut self, topic: &str, partition: i32, batch: &[u8]) -> (i16, i64) {
        let version = 9;
        let request = produce::ProduceRequest { timeout_ms: 10_000, ..requests::produce(topic, partition, batch) };
        first_partition(&self.ask(version, &request))
    }

    /// Encodes a Produce request with acks=all, for tests that send it in pieces.
    pub fn produce_frame(&mut self, version: i16, topic: &str, partition: i32, batch: &[u8]) -> Vec<u8> {
        let request = produce::ProduceRequest { timeout_ms: 10_000, ..requests::produce(topic, partition, batch) };
        self.frame(version, &request).1
    }

    /// Reads the next Produce response. Returns its error code and base offset.
    pub fn produced(&mut self, version: i16) -> (i16, i64) {
        first_partition(&self.read_response(version))
    }

    /// Sends a Fetch that waits up to `max_wait_ms` for records, and does not read its response.
    pub fn send_long_poll(&mut self, topic: &str, partition: i32, offset: i64, max_wait_ms: i32) {
        let request = fetch_request(topic, partition, offset, max_wait_ms);
        self.send(FETCH_VERSION, &request);
    }

    /// Fetches once. Returns the error code and the values from `offset` on.
    pub fn fetch(&mut self, topic: &str, partition: i32, offset: i64) -> (i16, Vec<String>) {
        let version = FETCH_VERSION;
        let request = fetch_request(topic, partition, offset, 100);
        let reply = self.ask(version, &request);
        let response = reply.read();
        let Some(topic) = response.responses.first() else { return (response.error_code, Vec::new()) };
        let partition = &topic.partitions[0];
        (partition.error_code, values(partition.records.bytes().unwrap_or_default(), offset))
    }

    /// Fetches every value of the partition, from offset 0.
    pub fn fetch_all(&mut self, topic: &str, partition: i32) -> Vec<String> {
        let mut all = Vec::new();
        loop {
            let (error, values) = self.fetch(topic, partition, all.len() as i64);
            assert_eq!(error, 0, "fetch of {topic}-{partition} from {}", all.len());
            if values.is_empty() {
                return all;
            }
            all.extend(values);
        }
    }

    /// Error code and offset for a timestamp or one of Kafka's sentinels.
    pub fn list_offset(&mut self, topic: &str, partition: i32, timestamp: i64) -> (i16, i64) {
        let version = 5;
        let reply = self.ask(version, &requests::list_offsets(topic, partition, timestamp));
        let response = reply.read();
        let partition = &response.topics[0].partitions[0];
        (partition.error_code, partition.offset)
    }
}

/// One batch of these values, without keys.
pub fn batch_of(values: &[&str]) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    values.iter().for_each(|value| builder.append(1_700_000_000_000, None, Some(value.as_bytes()), &[]));
    builder.build()
}

fn first_partition(reply: &Answer<produce::ProduceRequest<'_>>) -> (i16, i64) {
    let partition = &reply.read().responses[0].partition_responses[0];
    (partition.error_code, partition.base_offset)
}

const FETCH_VERSION: i16 = 11;

fn fetch_request(topic: &str, partition: i32, offset: i64, max_wait_ms: i32) -> fetch::FetchRequest<'_> {
    let wanted = requests::fetch_many([(topic, partition, offset)], 10 << 20);
    fetch::FetchRequest { max_wait_ms, min_bytes: 1, max_bytes: 50 << 20, ..wanted }
}

/// The records' values in these batches, from `offset` on.
fn values(batches: &[u8], offset: i64) -> Vec<String> {
    let mut values = Vec::new();
    for batch in iter_batches(batches).map_while(Result::ok) {
        batch.check_crc().expect("the batch is whole");
        let records = batch.records(&protocol::batch::Limits::default()).expect("records");
        for record in records.iter() {
            let record = record.expect("a record");
            if record.offset >= offset {
                values.push(String::from_utf8_lossy(record.value.unwrap_or_default()).into_owned());
            }
        }
    }
    values
}
