//! Admin requests for storage tests: topics with configs, deletions and committed offsets.

use super::{Client, KAFKA_STORAGE_ERROR, batch_of, retry};
use protocol::messages::{delete_topics, find_coordinator};
use std::io::Write;

/// COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE and NOT_COORDINATOR, which clients retry.
const COORDINATOR_ERRORS: [i16; 3] = [14, 15, 16];

impl Client {
    /// Like [`Client::produce`], but returns `None` if the broker closes the connection.
    pub fn produce_or_closed(&mut self, topic: &str, partition: i32, values: &[&str]) -> Option<(i16, i64)> {
        let version = 9;
        let frame = self.produce_frame(version, topic, partition, &batch_of(values));
        self.stream.write_all(&frame).ok()?;
        self.stream.peek(&mut [0; 4]).ok().filter(|got| *got > 0)?;
        Some(self.produced(version))
    }

    /// Produces one value, and retries while the broker reports a storage error. Returns its offset.
    pub fn produce_with_retries(&mut self, topic: &str, partition: i32, value: &str) -> i64 {
        retry(&format!("produce to {topic}-{partition}"), || {
            unless_retriable(&[KAFKA_STORAGE_ERROR], self.produce(topic, partition, &[value]))
        })
    }

    /// Creates a topic with these configs. Returns the error code.
    pub fn create_topic_with(&mut self, name: &str, partitions: i32, settings: &[(&str, &str)]) -> i16 {
        let version = 5;
        let mut request = requests::create_topic(name, partitions, 1, settings);
        request.timeout_ms = 10_000;
        self.ask(version, &request).read().topics[0].error_code
    }

    /// Sets dynamic configs of one broker, or of all if `broker` is empty. Returns the error code.
    pub fn set_broker_configs(&mut self, broker: &str, settings: &[(&str, &str)]) -> i16 {
        self.ask(1, &requests::set_configs(4, broker, settings)).read().responses[0].error_code
    }

    /// Deletes a topic. Returns the error code.
    pub fn delete_topic(&mut self, name: &str) -> i16 {
        let version = 5;
        let request = delete_topics::DeleteTopicsRequest { timeout_ms: 10_000, ..requests::delete_topic(name) };
        self.ask(version, &request).read().responses[0].error_code
    }

    /// Sends FindCoordinator, which creates `__consumer_offsets` if it is missing. Returns the error code.
    pub fn find_coordinator(&mut self, group: &str) -> i16 {
        let version = 3;
        let request = find_coordinator::FindCoordinatorRequest { key: group.into(), ..Default::default() };
        self.ask(version, &request).read().error_code
    }

    /// Commits an offset without being a member of the group. Returns the error code.
    pub fn commit(&mut self, group: &str, topic: &str, offset: i64) -> i16 {
        self.commit_as((group, "", -1), None, topic, offset)
    }

    /// Finds the coordinator and commits, retrying the errors that clients retry.
    pub fn commit_with_retries(&mut self, group: &str, topic: &str, offset: i64) {
        retry(&format!("commit of {group}"), || match self.find_coordinator(group) {
            0 => unless_retriable(&COORDINATOR_ERRORS, (self.commit(group, topic, offset), ())),
            error => unless_retriable(&COORDINATOR_ERRORS, (error, ())),
        });
    }

    /// Error code and committed offset of partition 0 of `topic`.
    pub fn committed(&mut self, group: &str, topic: &str) -> (i16, i64) {
        let version = 5;
        let reply = self.ask(version, &requests::offset_fetch(group, topic, 0));
        let response = reply.read();
        let found = response.topics.first().map(|topic| &topic.partitions[0]);
        found.map_or((response.error_code, -1), |found| {
            (response.error_code.max(found.error_code), found.committed_offset)
        })
    }

    /// Returns the committed offset, once the coordinator has loaded its partition.
    pub fn committed_with_retries(&mut self, group: &str, topic: &str) -> i64 {
        retry(&format!("offset of {group}"), || {
            self.find_coordinator(group);
            unless_retriable(&COORDINATOR_ERRORS, self.committed(group, topic))
        })
    }
}

/// The value of a response, or its error if that is `retriable`. Any other error fails the test.
fn unless_retriable<T>(retriable: &[i16], (error, value): (i16, T)) -> Result<T, i16> {
    assert!(error == 0 || retriable.contains(&error), "error {error}, and only {retriable:?} are retried");
    if error == 0 { Ok(value) } else { Err(error) }
}
