//! Transaction requests to partitions: DescribeProducers, and WriteTxnMarkers to abort without a coordinator.

use crate::failure::Failure;
use crate::{Client, Error, PartitionResult, TopicPartition, Topics};
use protocol::messages::describe_producers::{ProducerState, TopicRequest};
use protocol::messages::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{DescribeProducersRequest, WriteTxnMarkersRequest};

/// The most partitions in one request, so that a search of a large cluster does not stall a broker.
const PARTITIONS_MAX: usize = 500;

/// The replica of a partition to query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub enum Replica {
    Leader,
    /// The one on this broker.
    On(i32),
}

/// A partition with its active producers, or an error.
pub type Producers = PartitionResult<Vec<ProducerState>>;

/// A transaction that is open in a partition.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Open {
    pub place: TopicPartition,
    pub producer: ProducerState,
}

/// The producer and epochs of a transaction marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Marker {
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// −1 if the partition has had no marker of this producer.
    pub coordinator_epoch: i32,
}

impl Open {
    /// The open transactions among the producers of a partition.
    pub fn among(place: &TopicPartition, producers: Vec<ProducerState>) -> impl Iterator<Item = Open> {
        let open = producers.into_iter().filter(|producer| producer.current_txn_start_offset >= 0);
        open.map(|producer| Open { place: place.clone(), producer })
    }

    /// The offset of its first record.
    pub fn start_offset(&self) -> i64 {
        self.producer.current_txn_start_offset
    }

    /// The time since the timestamp of its last record, which the producer chose.
    pub fn idle_ms(&self, now_ms: i64) -> i64 {
        now_ms.saturating_sub(self.producer.last_timestamp)
    }

    /// The marker that would end this transaction.
    pub fn marker(&self) -> Result<Marker, Failure> {
        let ProducerState { producer_id, producer_epoch, coordinator_epoch, .. } = self.producer;
        let wrong = |_| {
            Failure::failed(format!(
                "{}: the broker gives producer {producer_id} the epoch {producer_epoch}; expected at most {}",
                self.place,
                i16::MAX
            ))
        };
        Ok(Marker { producer_id, producer_epoch: producer_epoch.try_into().map_err(wrong)?, coordinator_epoch })
    }
}

/// The active producers of each partition. An error or a missing leader in one partition does not fail the others.
pub fn producers(client: &mut Client, places: &[TopicPartition], replica: Replica) -> Result<Vec<Producers>, Error> {
    let wanted = Vec::from_iter(places.iter().map(|place| (place.topic.as_str(), place.partition, ())));
    if let Replica::On(broker) = replica {
        return client.retrying(|client| request_producers(client, broker, &wanted));
    }
    let cluster = client.metadata_of(&mut places.iter().map(|place| place.topic.as_str()))?;
    client.request_leaders(&cluster, &wanted, request_producers)
}

/// The producers of one partition.
pub fn producers_of(
    client: &mut Client,
    place: &TopicPartition,
    replica: Replica,
) -> Result<Vec<ProducerState>, Error> {
    let row = producers(client, std::slice::from_ref(place), replica)?.pop();
    row.ok_or_else(|| Error::omitted(place.to_string()))?.result
}

/// The transaction whose first record is at `start_offset`.
pub fn open_at(client: &mut Client, place: &TopicPartition, start_offset: i64) -> Result<Open, Failure> {
    let open: Vec<Open> = Open::among(place, producers_of(client, place, Replica::Leader)?).collect();
    if let Some(found) = open.iter().find(|open| open.start_offset() == start_offset) {
        return Ok(found.clone());
    }
    let starts: Vec<String> = open.iter().map(|open| open.start_offset().to_string()).collect();
    let others = match starts.is_empty() {
        true => "the partition has none".to_owned(),
        false => format!("those that are open begin at {}", starts.join(", ")),
    };
    Err(Failure::not_found(format!("{place}: no open transaction begins at offset {start_offset}; {others}")))
}

/// Has the leader write an abort marker. No coordinator learns of it.
pub fn abort(client: &mut Client, place: &TopicPartition, marker: Marker) -> Result<(), Error> {
    let topic = WritableTxnMarkerTopic { name: place.topic.as_str().into(), partition_indexes: vec![place.partition] };
    let request = WriteTxnMarkersRequest {
        markers: vec![WritableTxnMarker {
            producer_id: marker.producer_id,
            producer_epoch: marker.producer_epoch,
            transaction_result: false,
            topics: vec![topic],
            // No coordinator's epoch is below 0, so this marker fences none of them.
            coordinator_epoch: marker.coordinator_epoch.max(0),
            // From version 2 on a marker needs a higher epoch than the records have.
            transaction_version: 0,
        }],
    };
    client.retrying(|client| {
        let leader = client.metadata(Topics::Named(&[&place.topic]))?.leader(&place.topic, place.partition)?;
        let reply = client.broker(leader, &request)?;
        let response = reply.read();
        let row = response.markers.iter().flat_map(|marker| &marker.topics).flat_map(|topic| &topic.partitions).next();
        Error::check(row.ok_or_else(|| Error::omitted(place.to_string()))?.error_code, None, || place.to_string())
    })
}

fn request_producers(client: &mut Client, broker: i32, places: &[(&str, i32, ())]) -> Result<Vec<Producers>, Error> {
    let mut rows = Vec::new();
    for places in places.chunks(PARTITIONS_MAX) {
        let topics = crate::grouped(places.iter().map(|&(topic, partition, ())| (topic, partition)));
        let topics =
            topics.into_iter().map(|(name, partition_indexes)| TopicRequest { name: name.into(), partition_indexes });
        let reply = client.broker(broker, &DescribeProducersRequest { topics: topics.collect() })?;
        let response = reply.read();
        for &(name, partition, ()) in places {
            let topics = response.topics.iter().filter(|topic| topic.name == name);
            let row = topics.flat_map(|topic| &topic.partitions).find(|row| row.partition_index == partition);
            let what = || format!("{name}-{partition}");
            let result = row.ok_or_else(|| Error::omitted(what())).and_then(|row| {
                Error::check(row.error_code, row.error_message.as_deref(), what).map(|()| row.active_producers.clone())
            });
            rows.push(Producers { topic: name.to_owned(), partition, result });
        }
    }
    Ok(rows)
}
