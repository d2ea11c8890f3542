//! Fetches record batches from one broker, within limits on bytes and time. Leaders are looked up in
//! [`Cluster`](super::Cluster), and `protocol::batch` decodes the batches.

use super::{Client, Error, Isolation};
use protocol::batch::iter_batches;
use protocol::messages::fetch::{FetchPartition, FetchTopic, PartitionData};
use protocol::messages::{FetchRequest, FetchResponse};
use std::collections::BTreeMap;
use std::time::Duration;

/// The pause before [`Client::fetch_existing`] repeats a fetch that has returned no records.
const EMPTY_FETCH_PAUSE: Duration = Duration::from_millis(50);

/// A partition and its fetch offset.
#[derive(Clone, Copy, Debug)]
pub struct FetchFrom<'a> {
    /// The topic.
    pub topic: &'a str,
    /// The partition index.
    pub partition: i32,
    /// The fetch offset. The first returned batch may begin before it.
    pub offset: i64,
}

/// The size and wait limits of a fetch.
#[derive(Clone, Copy, Debug)]
pub struct FetchLimits {
    /// How long the broker may wait for `min_bytes`.
    pub max_wait: Duration,
    /// `fetch.min.bytes`: the broker responds as soon as it has this much.
    pub min_bytes: i32,
    /// `fetch.max.bytes`. The first batch is returned even if it is larger.
    pub max_bytes: i32,
    /// `max.partition.fetch.bytes`.
    pub partition_max_bytes: i32,
    /// Whether records of open and aborted transactions are left out.
    pub isolation: Isolation,
}

impl Default for FetchLimits {
    /// The defaults of Kafka's consumer.
    fn default() -> Self {
        FetchLimits {
            max_wait: Duration::from_millis(500),
            min_bytes: 1,
            max_bytes: 50 << 20,
            partition_max_bytes: 1 << 20,
            isolation: Isolation::ReadUncommitted,
        }
    }
}

/// One partition of a fetch response.
#[derive(Debug, Default)]
pub struct Fetched {
    /// The topic.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// The partition's error, such as `OFFSET_OUT_OF_RANGE` or `NOT_LEADER_OR_FOLLOWER`.
    pub error: Option<Error>,
    /// The offset after the last fully replicated record.
    pub high_watermark: i64,
    /// The offset below which every transaction is decided.
    pub last_stable_offset: i64,
    /// The first offset in the log.
    pub log_start_offset: i64,
    /// The producer id and first offset of each aborted transaction in the batches. Empty unless the fetch is
    /// `read_committed`.
    pub aborted: Vec<(i64, i64)>,
    /// The record batches. The last one may be truncated.
    pub records: Vec<u8>,
}

impl Client {
    /// Reads from the broker that leads these partitions.
    pub fn fetch(&mut self, leader: i32, from: &[FetchFrom<'_>], limits: &FetchLimits) -> Result<Vec<Fetched>, Error> {
        let request = fetch_request(from, limits);
        let timeout = limits.max_wait + self.settings().request_timeout;
        let reply = self.broker_within(leader, &request, timeout)?;
        let response = reply.read();
        Error::check(response.error_code, None, || "fetch".to_owned())?;
        Ok(Fetched::all(&response))
    }

    /// Like [`Client::fetch`], for a reader that must not take an empty result for the end of the log. A partition
    /// below its end may return nothing because the response is full, or because its records are still on their way
    /// from tiered storage. It is fetched again, until `timeout` has been spent on waiting. `take` gets each
    /// partition's last result.
    pub fn fetch_existing(
        &mut self,
        leader: i32,
        from: &[FetchFrom<'_>],
        limits: &FetchLimits,
        timeout: Duration,
        take: impl FnMut(Fetched),
    ) -> Result<(), Error> {
        let limits = FetchLimits { max_wait: Duration::ZERO, ..*limits };
        repeat_empty(from, limits.isolation, timeout, |from| self.fetch(leader, from, &limits), take)
    }
}

fn repeat_empty<'a>(
    from: &[FetchFrom<'a>],
    isolation: Isolation,
    mut wait_left: Duration,
    mut fetch: impl FnMut(&[FetchFrom<'a>]) -> Result<Vec<Fetched>, Error>,
    mut take: impl FnMut(Fetched),
) -> Result<(), Error> {
    let mut pending = from.to_vec();
    while !pending.is_empty() {
        // Each is removed with its result, so the list cannot grow, whatever the broker returns.
        let mut requested: BTreeMap<(String, i32), FetchFrom<'a>> = BTreeMap::new();
        for from in &pending {
            requested.insert((from.topic.to_owned(), from.partition), *from);
        }

        let mut again = Vec::new();
        for fetched in fetch(&pending)? {
            let Some(from) = requested.remove(&(fetched.topic.clone(), fetched.partition)) else { continue };
            let end =
                if isolation == Isolation::ReadCommitted { fetched.last_stable_offset } else { fetched.high_watermark };
            let has_batch = iter_batches(&fetched.records).next().is_some_and(|batch| batch.is_ok());
            if fetched.error.is_none() && !has_batch && from.offset < end && !wait_left.is_zero() {
                again.push(from);
            } else {
                take(fetched);
            }
        }

        // Pause only if no partition made progress. Otherwise the next response has more room for the rest.
        if again.len() == pending.len() {
            std::thread::sleep(EMPTY_FETCH_PAUSE);
            wait_left = wait_left.saturating_sub(EMPTY_FETCH_PAUSE);
        }
        pending = again;
    }
    Ok(())
}

/// Builds a full fetch request. It does not use a fetch session.
pub fn fetch_request<'a>(from: &[FetchFrom<'a>], limits: &FetchLimits) -> FetchRequest<'a> {
    let row = |from: &FetchFrom<'_>| FetchPartition {
        partition: from.partition,
        fetch_offset: from.offset,
        partition_max_bytes: limits.partition_max_bytes,
        ..FetchPartition::default()
    };
    // The broker fills the response in request order, so the order is kept even if a topic then appears twice.
    let topics = from.chunk_by(|a, b| a.topic == b.topic).map(|of_topic| FetchTopic {
        topic: of_topic[0].topic.into(),
        partitions: of_topic.iter().map(row).collect(),
        ..FetchTopic::default()
    });
    FetchRequest {
        replica_id: -1,
        max_wait_ms: i32::try_from(limits.max_wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: limits.min_bytes,
        max_bytes: limits.max_bytes,
        isolation_level: limits.isolation as i8,
        // Epoch −1 requests no fetch session (KIP-227).
        session_epoch: -1,
        topics: topics.collect(),
        ..FetchRequest::default()
    }
}

impl Fetched {
    /// All partitions of a response.
    pub fn all(response: &FetchResponse<'_>) -> Vec<Fetched> {
        let rows = response.responses.iter();
        rows.flat_map(|topic| topic.partitions.iter().map(|row| Fetched::new(&topic.topic, row))).collect()
    }

    fn new(topic: &str, row: &PartitionData<'_>) -> Self {
        let partition = row.partition_index;
        let aborted = row.aborted_transactions.iter().flatten().map(|txn| (txn.producer_id, txn.first_offset));
        Fetched {
            topic: topic.to_owned(),
            partition,
            error: Error::check(row.error_code, None, || format!("{topic}-{partition}")).err(),
            high_watermark: row.high_watermark,
            last_stable_offset: row.last_stable_offset,
            log_start_offset: row.log_start_offset,
            aborted: aborted.collect(),
            records: row.records.bytes().unwrap_or_default().to_vec(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::batch::Marker;

    #[test]
    fn only_a_partition_below_its_end_is_fetched_again() {
        // Partition 0 is at its end. The records of 1 arrive with the third fetch, and those of 2 never.
        let from = [(0, 9), (1, 5), (2, 5)].map(|(partition, offset)| FetchFrom { topic: "t", partition, offset });
        let batch = Marker { is_commit: true, coordinator_epoch: 0 }.to_batch(7, 0, 0);
        let (mut fetch_count, mut taken) = (0, Vec::new());
        let fetch = |from: &[FetchFrom<'_>]| {
            fetch_count += 1;
            let result = |from: &FetchFrom<'_>| Fetched {
                topic: "t".to_owned(),
                partition: from.partition,
                high_watermark: 9,
                records: if from.partition == 1 && fetch_count == 3 { batch.clone() } else { Vec::new() },
                ..Fetched::default()
            };
            Ok(from.iter().map(result).collect())
        };

        let take = |fetched: Fetched| taken.push((fetched.partition, fetched.records.len()));
        repeat_empty(&from, Isolation::ReadUncommitted, 2 * EMPTY_FETCH_PAUSE, fetch, take).unwrap();
        assert_eq!((fetch_count, taken), (5, vec![(0, 0), (1, batch.len()), (2, 0)]));
    }
}
