//! Partition reassignments (KIP-455): listing, starting, cancelling and throttling them.

use super::configs::resource::Resource;
use super::topics::read::OngoingReassignment;
use crate::{Client, Error, TopicPartition, grouped};
use protocol::ErrorCode;
use protocol::messages::alter_partition_reassignments::{ReassignablePartition, ReassignableTopic};
use protocol::messages::incremental_alter_configs::AlterableConfig;
use protocol::messages::{
    AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use std::collections::BTreeMap;

/// The partitions whose reassignment the controller rejected, with the errors.
pub type Refused = BTreeMap<TopicPartition, Error>;

/// Whether a reassignment may change the replication factor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Factor {
    /// It may.
    Free,
    /// The controller rejects such a move.
    Fixed,
}

/// All reassignments in progress. Waits for an active controller.
pub fn list(client: &mut Client) -> Result<Vec<(TopicPartition, OngoingReassignment)>, Error> {
    listed_in(client.active(&request(client), |response| response.error_code)?.read())
}

/// The request for all partitions.
pub fn request(client: &Client) -> ListPartitionReassignmentsRequest<'static> {
    ListPartitionReassignmentsRequest { timeout_ms: client.settings().request_timeout_ms(), topics: None }
}

/// The reassignments in a response, in its order.
pub fn listed_in(
    response: ListPartitionReassignmentsResponse<'_>,
) -> Result<Vec<(TopicPartition, OngoingReassignment)>, Error> {
    Error::check(response.error_code, response.error_message.as_deref(), || "reassignments".to_owned())?;
    let mut all = Vec::new();
    for topic in response.topics {
        for row in topic.partitions {
            let moving = OngoingReassignment {
                replicas: row.replicas,
                adding: row.adding_replicas,
                removing: row.removing_replicas,
            };
            all.push((TopicPartition::new(&topic.name, row.partition_index), moving));
        }
    }
    Ok(all)
}

/// Reassigns each partition to the given replicas. `None` cancels its reassignment.
pub fn alter<'p>(
    client: &mut Client,
    targets: impl Iterator<Item = (&'p TopicPartition, Option<Vec<i32>>)>,
    factor: Factor,
) -> Result<Refused, Error> {
    let rows = targets
        .map(|(at, replicas)| (at.topic.as_str(), ReassignablePartition { partition_index: at.partition, replicas }));
    let topics =
        grouped(rows).into_iter().map(|(name, partitions)| ReassignableTopic { name: name.into(), partitions });
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: client.settings().request_timeout_ms(),
        allow_replication_factor_change: factor == Factor::Free,
        topics: topics.collect(),
    };
    let reply = client.active(&request, |response| response.error_code)?;
    let response = reply.read();
    Error::check(response.error_code, response.error_message.as_deref(), || "reassignments".to_owned())?;
    let mut refused = Refused::new();
    for topic in &response.responses {
        for row in &topic.partitions {
            let partition = TopicPartition::new(&topic.name, row.partition_index);
            if let Err(error) = Error::check(row.error_code, row.error_message.as_deref(), || partition.to_string()) {
                refused.insert(partition, error);
            }
        }
    }
    Ok(refused)
}

/// Changes throttle settings (KIP-73) on `broker`, or else on the active controller. A setting without a value is
/// deleted.
pub fn set_throttle(
    client: &mut Client,
    broker: Option<i32>,
    resource: &Resource,
    settings: &[(&str, Option<String>)],
) -> Result<(), Error> {
    let configs = settings.iter().map(|(name, value)| AlterableConfig {
        name: (*name).into(),
        config_operation: value.is_none().into(),
        value: value.as_deref().map(Into::into),
    });
    let request = resource.alter_request(configs.collect(), false);
    let reply = match broker {
        Some(id) => client.broker(id, &request)?,
        None => client.active(&request, |response| response.responses.first().map_or(0, |row| row.error_code))?,
    };
    let what = || format!("the throttle of {} {}", resource.kind.singular(), resource.name);
    // A topic that was deleted meanwhile has no throttle.
    for row in reply.read().responses.iter().filter(|it| it.error_code != ErrorCode::UnknownTopicOrPartition.code()) {
        Error::check(row.error_code, row.error_message.as_deref(), what)?;
    }
    Ok(())
}
