//! Calls on the cluster as a whole. Its controllers' voter set is in [`quorum`](super::quorum).

use crate::{Client, Error, TopicPartition, grouped};
use protocol::messages::elect_leaders::TopicPartitions;
use protocol::messages::update_features::FeatureUpdateKey;
use protocol::messages::{
    DescribeClusterRequest, ElectLeadersRequest, UnregisterBrokerRequest, UnregisterControllerRequest,
    UpdateFeaturesRequest,
};
use security::acl::Operation;

/// Whether the client's principal has this permission on the cluster; false if the broker does not report permissions.
pub fn allows(client: &mut Client, operation: Operation) -> Result<bool, Error> {
    let request = DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
    let allowed = client.any(&request)?.read().cluster_authorized_operations;
    Ok(allowed > 0 && allowed >> operation as u32 & 1 == 1)
}

/// Removes the registration of a broker.
pub fn unregister_broker(client: &mut Client, id: i32) -> Result<(), Error> {
    let reply = client.active(&UnregisterBrokerRequest { broker_id: id }, |response| response.error_code)?;
    let response = reply.read();
    Error::check(response.error_code, response.error_message.as_deref(), || format!("broker {id}"))
}

/// Removes the registration of a controller.
pub fn unregister_controller(client: &mut Client, id: i32) -> Result<(), Error> {
    let reply = client.active(&UnregisterControllerRequest { controller_id: id }, |response| response.error_code)?;
    let response = reply.read();
    Error::check(response.error_code, response.error_message.as_deref(), || format!("controller {id}"))
}

/// Which replica an election may choose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionType {
    /// The first replica, if it is in sync.
    Preferred = 0,
    /// Any live replica, if the partition has no leader. Records that it lacks are lost.
    Unclean = 1,
}

/// Elects leaders for these partitions, or for all. A partition that got no new leader is returned with the reason.
pub fn elect_leaders(
    client: &mut Client,
    election: ElectionType,
    partitions: Option<&[TopicPartition]>,
) -> Result<Vec<(TopicPartition, Option<Error>)>, Error> {
    let results = request_elections(client, election as i8, partitions)?;
    Ok(results.into_iter().map(|(partition, result)| (partition, result.err())).collect())
}

/// The result of an election in one partition: the controller's description, or why no new leader is elected.
pub type Described = (TopicPartition, Result<String, Error>);

/// Says what an unclean election would do, and changes nothing. Kafka and releases up to 0.3 reject it as an invalid
/// request.
pub fn describe_unclean_elections(
    client: &mut Client,
    partitions: Option<&[TopicPartition]>,
) -> Result<Vec<Described>, Error> {
    request_elections(client, protocol::election::UNCLEAN_DRY_RUN, partitions)
}

fn request_elections(
    client: &mut Client,
    election_type: i8,
    partitions: Option<&[TopicPartition]>,
) -> Result<Vec<Described>, Error> {
    let topic_partitions = partitions.map(|partitions| {
        let topics = grouped(partitions.iter().map(|partition| (partition.topic.as_str(), partition.partition)));
        topics.into_iter().map(|(topic, partitions)| TopicPartitions { topic: topic.into(), partitions }).collect()
    });
    let timeout_ms = client.settings().request_timeout_ms();
    let request = ElectLeadersRequest { election_type, topic_partitions, timeout_ms };
    let reply = client.active(&request, |response| response.error_code)?;
    let response = reply.read();
    Error::check(response.error_code, None, || "the election".to_owned())?;
    let mut results = Vec::new();
    for topic in &response.replica_election_results {
        for row in &topic.partition_result {
            let partition = TopicPartition::new(&topic.topic, row.partition_id);
            let message = row.error_message.as_deref();
            let result = Error::check(row.error_code, message, || partition.to_string());
            results.push((partition, result.map(|()| message.unwrap_or_default().to_owned())));
        }
    }
    Ok(results)
}

/// The upgrade types of UpdateFeatures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// An upgrade.
    Up = 1,
    /// A downgrade that loses no metadata.
    Down = 2,
    /// A downgrade even if metadata is lost.
    DownWithLoss = 3,
}

/// Sets the finalized levels of features. Returns one result for each of `levels`, in their order.
pub fn update_features(
    client: &mut Client,
    levels: &[(String, i16)],
    direction: Direction,
    validate_only: bool,
) -> Result<Vec<Result<(), Error>>, Error> {
    let rows = levels.iter().map(|(name, level)| FeatureUpdateKey {
        feature: name.as_str().into(),
        max_version_level: *level,
        allow_downgrade: false,
        upgrade_type: direction as i8,
    });
    let timeout_ms = client.settings().request_timeout_ms();
    let request = UpdateFeaturesRequest { timeout_ms, feature_updates: rows.collect(), validate_only };
    let reply = client.active(&request, |response| response.error_code)?;
    let response = reply.read();
    let results = levels.iter().map(|(name, _)| {
        // From version 2 on, the response has only a top-level error, which applies to all features.
        let row = response.results.iter().find(|row| response.error_code == 0 && row.feature == name.as_str());
        let (code, message) =
            row.map_or((response.error_code, &response.error_message), |row| (row.error_code, &row.error_message));
        Error::check(code, message.as_deref(), String::new)
    });
    Ok(results.collect())
}
