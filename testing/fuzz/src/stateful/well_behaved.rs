//! A well-behaved client. It produces to its own topic, one record at a time, and reads all records back.

use engine::io::sim::SimPeer;
use protocol::batch::{BatchBuilder, Limits, iter_batches};
use protocol::client::{Answer, Api, InFlight, Incoming};
use protocol::messages::FetchRequest;
use sim::host::Host;

/// Its topic, which no script can name.
pub(super) const TOPIC: &str = "honest.0123456789abcdef";
/// The virtual milliseconds within which it must get a response, whatever other clients do.
const TIMEOUT_MS: u64 = 30_000;
/// The API versions that it uses.
const CREATE: i16 = 5;
const PRODUCE: i16 = 9;
const FETCH: i16 = 11;

/// The client.
pub(super) struct WellBehavedClient {
    peer: SimPeer,
    correlation: i32,
    /// Records that were acknowledged; each holds its number.
    acknowledged: u64,
}

impl WellBehavedClient {
    /// Connects, and creates its topic.
    pub(super) fn connect(host: &mut Host) -> WellBehavedClient {
        let mut well_behaved = WellBehavedClient { peer: host.connect(), correlation: 0, acknowledged: 0 };
        let request = requests::create_topic(TOPIC, 1, 1, &[]);
        let reply = well_behaved.call(host, CREATE, &request);
        assert_eq!(reply.read().topics.iter().map(|topic| topic.error_code).collect::<Vec<_>>(), [0]);
        well_behaved
    }

    /// Connects again.
    pub(super) fn reconnect(&mut self, host: &mut Host) {
        self.peer = host.connect();
    }

    /// Produces the next record, and has it acknowledged at its offset.
    pub(super) fn produce(&mut self, host: &mut Host) {
        let mut batch = BatchBuilder::new();
        batch.append(host.world.wall_ms(), None, Some(&self.acknowledged.to_be_bytes()), &[]);
        let records = batch.build();
        let request = requests::produce(TOPIC, 0, &records);
        let reply = self.call(host, PRODUCE, &request);
        let part = &reply.read().responses[0].partition_responses[0];
        assert_eq!((part.error_code, part.base_offset), (0, self.acknowledged as i64));
        self.acknowledged += 1;
    }

    /// Reads the topic from the start. It must hold exactly the acknowledged records, in order.
    pub(super) fn read_all(&mut self, host: &mut Host) {
        let mut next = 0;
        while next < self.acknowledged {
            let before = next;
            for value in self.fetch(host, next as i64) {
                assert_eq!(value, next.to_be_bytes(), "record {next} of {}", self.acknowledged);
                next += 1;
            }
            assert!(next > before, "record {next} of {} is not served", self.acknowledged);
        }
        assert_eq!(next, self.acknowledged, "more records than were produced");
    }

    /// Values of the records from an offset on.
    fn fetch(&mut self, host: &mut Host, offset: i64) -> Vec<Vec<u8>> {
        let request =
            FetchRequest { min_bytes: 1, max_bytes: 1 << 20, max_wait_ms: 100, ..requests::fetch(TOPIC, 0, offset) };
        let reply = self.call(host, FETCH, &request);
        let response = reply.read();
        let part = &response.responses[0].partitions[0];
        assert_eq!(part.error_code, 0, "fetch from {offset}");
        let mut values = Vec::new();
        for batch in iter_batches(part.records.bytes().unwrap_or_default()) {
            let batch = batch.expect("complete batches are served");
            batch.check_crc().expect("served batches have valid checksums");
            let records = batch.records(&Limits::default()).expect("a readable batch");
            let read = records.iter().map(|record| record.expect("a readable record"));
            values.extend(read.filter(|record| record.offset >= offset).map(|r| r.value.unwrap_or_default().to_vec()));
        }
        values
    }

    pub(super) fn call<Q: Api>(&mut self, host: &mut Host, version: i16, request: &Q) -> Answer<Q> {
        self.correlation += 1;
        let in_flight = InFlight { key: Q::KEY, version, correlation_id: self.correlation };
        let frame = in_flight.frame("honest", |w| request.encode(w, version)).expect("a valid request can be encoded");
        self.peer.write(&frame);
        let (peer, mut incoming, mut reply) = (&self.peer, Incoming::default(), None);
        let has_response = host.run_until(TIMEOUT_MS, |_| {
            reply = incoming.take(&mut &peer.read(usize::MAX)[..]).expect("a frame");
            reply.is_some()
        });
        assert!(has_response, "{:?} got no response; the connection is closed: {}", Q::KEY, self.peer.is_closed());
        Answer::new(&in_flight, reply.unwrap_or_default()).expect("a valid response")
    }
}
