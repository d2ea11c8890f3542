//! Requests to transaction coordinators: ListTransactions, DescribeTransactions, and InitProducerId to fence a
//! producer.

use crate::{Client, CoordinatorKind, Error, TopicPartition, Topics};
use protocol::messages::{DescribeTransactionsRequest, InitProducerIdRequest, ListTransactionsRequest};

/// The states in which a transaction has begun and its markers are not all written.
pub const OPEN_STATES: [&str; 4] = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];

/// A transactional id in a coordinator's list.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Listed {
    pub id: String,
    pub coordinator: i32,
    pub producer_id: i64,
    pub state: String,
}

/// A transactional id with its latest transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Transaction {
    pub id: String,
    pub coordinator: i32,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub state: String,
    pub timeout_ms: i32,
    /// The start time in Unix milliseconds. The coordinator keeps it after the transaction has ended.
    pub start_ms: Option<i64>,
    /// The partitions that will get a marker, in response order.
    pub places: Vec<TopicPartition>,
}

impl Transaction {
    /// Whether the transaction has begun and is not complete.
    pub fn is_open(&self) -> bool {
        OPEN_STATES.contains(&self.state.as_str())
    }
}

/// Lists the transactions of all live brokers. Fails if any of them does not respond.
pub fn list(client: &mut Client, filters: &ListTransactionsRequest<'_>) -> Result<Vec<Listed>, Error> {
    client.retrying(|client| {
        let brokers: Vec<i32> = client.metadata(Topics::None)?.brokers.iter().map(|broker| broker.id).collect();
        list_on(client, &brokers, filters)
    })
}

/// Lists the transactions of these brokers, in their order, without retries.
pub(super) fn list_on(
    client: &mut Client,
    brokers: &[i32],
    filters: &ListTransactionsRequest<'_>,
) -> Result<Vec<Listed>, Error> {
    let mut listed = Vec::new();
    for &coordinator in brokers {
        let reply = client.broker(coordinator, filters)?;
        let response = reply.read();
        Error::check(response.error_code, None, || format!("the transactions of broker {coordinator}"))?;
        listed.extend(response.transaction_states.iter().map(|row| Listed {
            id: row.transactional_id.to_string(),
            coordinator,
            producer_id: row.producer_id,
            state: row.transaction_state.to_string(),
        }));
    }
    Ok(listed)
}

/// Describes a transactional id. Fails with `TRANSACTIONAL_ID_NOT_FOUND` if its coordinator does not know it.
pub fn describe(client: &mut Client, id: &str) -> Result<Transaction, Error> {
    client.retrying(|client| {
        let coordinator = client.coordinator(CoordinatorKind::Transaction, id)?;
        let reply = client.broker(coordinator, &DescribeTransactionsRequest { transactional_ids: vec![id.into()] })?;
        let response = reply.read();
        let row = response.transaction_states.iter().find(|row| row.transactional_id == id);
        let row = row.ok_or_else(|| Error::omitted(named(id)))?;
        Error::check(row.error_code, None, || named(id))?;
        let places = row.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|&partition| TopicPartition { topic: topic.topic.to_string(), partition })
        });
        Ok(Transaction {
            id: id.to_owned(),
            coordinator,
            producer_id: row.producer_id,
            producer_epoch: row.producer_epoch,
            state: row.transaction_state.to_string(),
            timeout_ms: row.transaction_timeout_ms,
            start_ms: Some(row.transaction_start_time_ms).filter(|ms| *ms >= 0),
            places: places.collect(),
        })
    })
}

/// Fences the producer of `id`, as a new producer would, which aborts its ongoing transaction. Retries on
/// `CONCURRENT_TRANSACTIONS` until the markers are written. An unknown id is created as a side effect.
pub fn fence(client: &mut Client, id: &str, transaction_timeout_ms: i32) -> Result<(), Error> {
    let request = InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms,
        ..InitProducerIdRequest::default()
    };
    client.request_coordinator(CoordinatorKind::Transaction, id, &request, |response| {
        Error::check(response.error_code, None, || named(id))
    })
}

fn named(id: &str) -> String {
    format!("transactional id `{id}`")
}
