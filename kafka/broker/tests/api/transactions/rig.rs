//! A started broker with the topic `t` of two partitions, and a transactional producer's requests.

use crate::calls::{Calls, encoded};
use broker::ConnId;
use broker::testing::{Memory, World, settings_with};
use protocol::batch::{BatchBuilder, Limits, Marker, iter_batches};
use protocol::client::Api;
use protocol::messages::*;
use protocol::{ErrorCode, Uuid};
use requests::Transactional;
use std::collections::BTreeSet;

pub(crate) const ID: &str = "id";
pub(crate) const TIMEOUT_MS: u64 = 60_000;
/// The longest that a transaction can stay open.
pub(crate) const OVERDUE_MS: u64 = TIMEOUT_MS + 10_001;

/// How long the state record of a completed transaction is deferred, waiting for the next one.
const DEFER_MS: u64 = 20;

/// Producer id and epoch.
pub(crate) type Producer = (i64, i16);
pub(crate) type ApiResult<T = ()> = Result<T, ErrorCode>;

pub(crate) fn result_of(code: i16) -> ApiResult {
    if code == 0 { Ok(()) } else { Err(code.try_into().unwrap()) }
}

/// Runs a test on brokers of one and of three shards, with several message orderings.
pub(crate) fn each_rig(test: impl Fn(&mut Rig)) {
    each_rig_with(&[], test);
}

pub(crate) fn each_rig_with(statics: &[(&str, &str)], test: impl Fn(&mut Rig)) {
    let few = [("transaction.state.log.num.partitions", "3"), ("offsets.topic.num.partitions", "2")];
    let mut settings = settings_with(&[&few, statics].concat());
    settings.producer_epoch_max = Rig::EPOCH_MAX;
    for (shards, seed) in [(1, 1), (3, 2), (3, 3), (3, 4)] {
        let mut world = World::with(shards, seed, settings.clone()).started();
        let rig = &mut Rig { conn: world.connect(0), world };
        rig.create("t");
        (0..2).for_each(|key_type| {
            _ = rig.ask(3, &FindCoordinatorRequest { key: ID.into(), key_type, ..Default::default() })
        });
        test(rig);
    }
}

pub(crate) struct Rig {
    pub(crate) world: World,
    conn: ConnId,
}

/// The result of a fetch.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Read {
    /// The values that a consumer of this isolation level returns.
    pub(crate) values: Vec<String>,
    pub(crate) last_stable_offset: i64,
    /// The first offsets of the aborted transactions.
    pub(crate) aborted: Option<Vec<i64>>,
}

impl Rig {
    pub(crate) const EPOCH_MAX: i16 = 20;

    pub(crate) fn send<Q: Api>(&mut self, version: i16, request: &Q) -> u64 {
        self.world.send(self.conn, encoded(version, request))
    }

    /// `None` while the request waits.
    pub(crate) fn poll_response<Q: Api>(&mut self, version: i16, seq: u64) -> Option<Q::Response<'static>> {
        self.world.run();
        self.world.response::<Q>(self.conn, version, seq)
    }

    pub(crate) fn ask<Q: Api>(&mut self, version: i16, request: &Q) -> Q::Response<'static> {
        self.world.call(self.conn, version, request)
    }

    pub(crate) fn create(&mut self, name: &str) {
        assert_eq!(self.ask(7, &requests::create_topic(name, 2, 1, &[])).topics[0].error_code, 0);
    }

    /// Simulates a power cut, and restarts with a different number of shards.
    pub(crate) fn restart(&mut self) {
        self.world.advance(DEFER_MS);
        self.world.flushes = true;
        self.world.restart_from_metadata(self.world.brokers.len() as u16 % 3 + 1);
        self.conn = self.world.connect(0);
        self.world.advance(1);
    }

    pub(crate) fn topic_id(&self, name: &str) -> Uuid {
        self.world.brokers[0].image().topic(name).unwrap().id
    }

    /// The storage that has `t-<index>`, and that log.
    pub(crate) fn log(&mut self, index: i32) -> (&mut Memory, broker::LogId) {
        let (shard, log) = self.world.log_of(self.topic_id("t"), index);
        (self.world.brokers[shard].store_mut(), log)
    }

    /// Flushes once, and runs everything that needs no further flush.
    pub(crate) fn flush(&mut self) {
        self.world.run();
        self.world.flush();
        self.world.run();
    }

    pub(crate) fn stores(&mut self, change: impl Fn(&mut Memory)) {
        self.world.brokers.iter_mut().for_each(|broker| change(broker.store_mut()));
    }

    pub(crate) fn init_with(&mut self, version: i16, (producer_id, producer_epoch): Producer) -> ApiResult<Producer> {
        let response = self.ask(version, &InitProducerIdRequest { producer_id, producer_epoch, ..init_request(ID) });
        result_of(response.error_code).map(|()| (response.producer_id, response.producer_epoch))
    }

    pub(crate) fn init(&mut self) -> Producer {
        self.init_with(5, (-1, -1)).unwrap()
    }

    /// A new producer whose open transaction has written `value` to partition 0.
    pub(crate) fn begin(&mut self, value: &str) -> Producer {
        let producer = self.init();
        self.write(12, producer, 0, 0, value).unwrap();
        producer
    }

    pub(crate) fn add(&mut self, version: i16, producer: Producer, partitions: &[i32]) -> Vec<ApiResult> {
        let response = self.ask(version, &add_request(producer, partitions));
        response.results_by_topic_v3_and_below[0]
            .results_by_partition
            .iter()
            .map(|it| result_of(it.partition_error_code))
            .collect()
    }

    pub(crate) fn send_batch(&mut self, version: i16, id: Option<&str>, index: i32, batch: &[u8]) -> u64 {
        let request = ProduceRequest { transactional_id: id.map(Into::into), ..requests::produce("t", index, batch) };
        self.send(version, &request)
    }

    /// The offset; `None` while the request waits.
    pub(crate) fn produced(&mut self, version: i16, seq: u64) -> Option<ApiResult<i64>> {
        let response = self.poll_response::<ProduceRequest<'_>>(version, seq)?;
        let part = &response.responses[0].partition_responses[0];
        Some(result_of(part.error_code).map(|()| part.base_offset))
    }

    pub(crate) fn write(
        &mut self,
        version: i16,
        producer: Producer,
        index: i32,
        sequence: i32,
        value: &str,
    ) -> ApiResult<i64> {
        let seq = self.send_batch(version, Some(ID), index, &batch(producer, sequence, value));
        self.produced(version, seq).unwrap()
    }

    pub(crate) fn end(&mut self, version: i16, producer: Producer, committed: bool) -> ApiResult<Producer> {
        let response = self.ask(version, &end_request(producer, committed));
        result_of(response.error_code)
            .map(|()| if version >= 5 { (response.producer_id, response.producer_epoch) } else { producer })
    }

    /// Runs one whole transaction on partition 0, with transaction version 2.
    pub(crate) fn transact(&mut self, producer: Producer, value: &str, committed: bool) -> Producer {
        self.write(12, producer, 0, 0, value).unwrap();
        self.end(5, producer, committed).unwrap()
    }

    pub(crate) fn mark(
        &mut self,
        (producer_id, producer_epoch): Producer,
        transaction_version: i8,
        marker: Marker,
    ) -> ApiResult {
        let markers = vec![write_txn_markers::WritableTxnMarker {
            producer_id,
            producer_epoch,
            transaction_result: marker.is_commit,
            topics: vec![write_txn_markers::WritableTxnMarkerTopic { name: "t".into(), partition_indexes: vec![0] }],
            coordinator_epoch: marker.coordinator_epoch,
            transaction_version,
        }];
        result_of(self.ask(2, &WriteTxnMarkersRequest { markers }).markers[0].topics[0].partitions[0].error_code)
    }

    pub(crate) fn state(&mut self) -> ApiResult<(String, i16)> {
        self.world.advance(DEFER_MS);
        let response = self.ask(0, &DescribeTransactionsRequest { transactional_ids: vec![ID.into()] });
        let it = &response.transaction_states[0];
        result_of(it.error_code).map(|()| (it.transaction_state.to_string(), it.producer_epoch))
    }

    pub(crate) fn read(&mut self, index: i32, offset: i64, read_committed: bool) -> Read {
        read_of(&self.ask(12, &fetch_request(index, offset, read_committed)))
    }

    /// The committed values of a partition, which must have no open transaction.
    pub(crate) fn committed(&mut self, index: i32) -> Vec<String> {
        let response = self.ask(12, &fetch_request(index, 0, true));
        let part = &response.responses[0].partitions[0];
        assert_eq!(part.last_stable_offset, part.high_watermark, "a transaction hangs");
        read_of(&response).values
    }
}

pub(crate) fn init_request(id: &str) -> InitProducerIdRequest<'_> {
    requests::init_producer_id(id, TIMEOUT_MS as i32)
}

pub(crate) fn add_request(producer: Producer, partitions: &[i32]) -> AddPartitionsToTxnRequest<'static> {
    Transactional(ID, producer).add_partitions(&[("t", partitions)])
}

pub(crate) fn end_request(producer: Producer, committed: bool) -> EndTxnRequest<'static> {
    Transactional(ID, producer).end(committed)
}

pub(crate) fn fetch_request(partition: i32, fetch_offset: i64, read_committed: bool) -> FetchRequest<'static> {
    FetchRequest { isolation_level: read_committed.into(), ..requests::fetch("t", partition, fetch_offset) }
}

pub(crate) fn batch((id, epoch): Producer, sequence: i32, value: &str) -> Vec<u8> {
    let mut builder = BatchBuilder::new().producer(id, epoch, sequence).transactional();
    builder.append(1_700_000_000_000, Some(b"key"), Some(value.as_bytes()), &[]);
    builder.build()
}

pub(crate) fn read_of(response: &FetchResponse<'_>) -> Read {
    let part = &response.responses[0].partitions[0];
    assert_eq!(part.error_code, 0);
    let (mut listed, mut aborting, mut values) =
        (part.aborted_transactions.iter().flatten().peekable(), BTreeSet::new(), Vec::new());
    for batch in iter_batches(part.records.bytes().unwrap_or_default()).map(Result::unwrap) {
        while let Some(aborted) = listed.next_if(|aborted| aborted.first_offset <= batch.last_offset()) {
            aborting.insert(aborted.producer_id);
        }
        if Marker::of(&batch).is_some_and(|marker| !marker.is_commit) {
            aborting.remove(&batch.producer_id());
        } else if !batch.is_control() && !aborting.contains(&batch.producer_id()) {
            let records = batch.records(&Limits::default()).unwrap();
            values.extend(
                records.iter().map(|record| String::from_utf8_lossy(record.unwrap().value.unwrap()).into_owned()),
            );
        }
    }
    let aborted = part.aborted_transactions.as_ref().map(|all| all.iter().map(|it| it.first_offset).collect());
    Read { values, last_stable_offset: part.last_stable_offset, aborted }
}
