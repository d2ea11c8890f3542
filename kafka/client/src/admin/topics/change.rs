//! Creates topics, adds partitions and deletes topics.

use crate::{Client, Error};
use protocol::messages::create_partitions::{CreatePartitionsAssignment, CreatePartitionsTopic};
use protocol::messages::create_topics::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig};
use protocol::messages::delete_topics::DeleteTopicState;
use protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest,
    DeleteTopicsResponse,
};

/// A topic to create.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// The partition count, or `None` for the broker's default.
    pub partitions: Option<i32>,
    /// The replication factor, or `None` for the broker's default.
    pub replication_factor: Option<i16>,
    /// The replicas of each partition. If not empty, it overrides the partition count and replication factor.
    pub assignment: Vec<Vec<i32>>,
    /// The topic's config overrides.
    pub configs: Vec<(String, String)>,
}

/// Creates one topic, or only validates the request.
pub fn create(client: &mut Client, topic: &NewTopic, validate_only: bool) -> Result<(), Error> {
    let request = CreateTopicsRequest {
        topics: vec![creatable(topic)],
        timeout_ms: client.settings().request_timeout_ms(),
        validate_only,
    };
    let codes = |response: &CreateTopicsResponse<'_>| response.topics.iter().map(|row| row.error_code).collect();
    let reply = client.retrying(|client| client.controller(&request, codes))?;
    let response = reply.read();
    let result = response.topics.first().ok_or_else(|| Error::omitted(format!("topic `{}`", topic.name)))?;
    Error::check(result.error_code, result.error_message.as_deref(), || format!("topic `{}`", topic.name))
}

fn creatable(topic: &NewTopic) -> CreatableTopic<'_> {
    let is_manual = !topic.assignment.is_empty();
    let assignment = (0..).zip(&topic.assignment);
    CreatableTopic {
        name: topic.name.as_str().into(),
        num_partitions: if is_manual { -1 } else { topic.partitions.unwrap_or(-1) },
        replication_factor: if is_manual { -1 } else { topic.replication_factor.unwrap_or(-1) },
        assignments: assignment
            .map(|(partition_index, brokers)| CreatableReplicaAssignment {
                partition_index,
                broker_ids: brokers.clone(),
            })
            .collect(),
        configs: topic
            .configs
            .iter()
            .map(|(name, value)| CreatableTopicConfig {
                name: name.as_str().into(),
                value: Some(value.as_str().into()),
            })
            .collect(),
    }
}

/// A request to add partitions to an existing topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MorePartitions {
    /// The topic.
    pub topic: String,
    /// The new total partition count.
    pub count: i32,
    /// The replicas of each new partition. If empty, the controller chooses them.
    pub assignment: Vec<Vec<i32>>,
}

/// A topic name with its result.
pub type PerTopic = (String, Result<(), Error>);

/// Adds partitions to topics, and returns the result for each topic.
pub fn grow(client: &mut Client, topics: &[MorePartitions]) -> Result<Vec<PerTopic>, Error> {
    let row = |more: &MorePartitions| CreatePartitionsTopic {
        name: more.topic.clone().into(),
        count: more.count,
        assignments: (!more.assignment.is_empty()).then(|| {
            more.assignment.iter().map(|brokers| CreatePartitionsAssignment { broker_ids: brokers.clone() }).collect()
        }),
    };
    let request = CreatePartitionsRequest {
        topics: topics.iter().map(row).collect(),
        timeout_ms: client.settings().request_timeout_ms(),
        validate_only: false,
    };
    let codes = |response: &CreatePartitionsResponse<'_>| response.results.iter().map(|row| row.error_code).collect();
    let reply = client.controller(&request, codes)?;
    let response = reply.read();
    let result = |name: &str| {
        let what = || format!("topic `{name}`");
        let row = response.results.iter().find(|row| row.name == name);
        let row = row.ok_or_else(|| Error::omitted(what()))?;
        Error::check(row.error_code, row.error_message.as_deref(), what)
    };
    Ok(topics.iter().map(|more| (more.topic.clone(), result(&more.topic))).collect())
}

/// Deletes topics, and returns the result for each.
pub fn delete(client: &mut Client, names: &[&str]) -> Result<Vec<PerTopic>, Error> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let by_name = client.bootstrap_connection()?.version_for::<DeleteTopicsRequest<'_>>()? < 6;
    let state = |name: &&str| DeleteTopicState { name: Some((*name).to_owned().into()), ..DeleteTopicState::default() };
    let request = DeleteTopicsRequest {
        topics: if by_name { Vec::new() } else { names.iter().map(state).collect() },
        topic_names: if by_name { names.iter().map(|name| (*name).into()).collect() } else { Vec::new() },
        timeout_ms: client.settings().request_timeout_ms(),
    };
    let codes = |response: &DeleteTopicsResponse<'_>| response.responses.iter().map(|row| row.error_code).collect();
    let reply = client.controller(&request, codes)?;
    let response = reply.read();
    let result = |name: &str| {
        let what = || format!("topic `{name}`");
        let row = response.responses.iter().find(|row| row.name.as_deref() == Some(name));
        let row = row.ok_or_else(|| Error::omitted(what()))?;
        Error::check(row.error_code, row.error_message.as_deref(), what)
    };
    Ok(names.iter().map(|name| ((*name).to_owned(), result(name))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Settings, fake};
    use protocol::ErrorCode;
    use protocol::messages::delete_topics::DeletableTopicResult;
    use std::sync::atomic::{AtomicI32, Ordering};

    /// A ZooKeeper-based broker does not forward controller requests.
    #[test]
    fn not_controller_is_retried_on_the_controller() {
        let asked = AtomicI32::new(0);
        let address = fake::serve("t", 1, move |peer, request| {
            let is_controller = asked.fetch_add(1, Ordering::Relaxed) > 0;
            let error_code = if is_controller { 0 } else { ErrorCode::NotController.code() };
            let row = DeletableTopicResult { name: Some("t".into()), error_code, ..DeletableTopicResult::default() };
            let response = DeleteTopicsResponse { responses: vec![row], ..DeleteTopicsResponse::default() };
            peer.answer(request, |w, version| response.encode(w, version).expect("a response"));
            true
        });
        let settings = Settings { bootstrap: vec![address], ..Settings::default() };
        let mut client = Client::connect(settings).expect("a broker");
        let outcome = delete(&mut client, &["t"]).expect("a response");
        outcome[0].1.as_ref().expect("the controller deletes it");
    }
}
