//! Requests that name many partitions: splitting them by leader, and the result for each partition.

use crate::{Client, Cluster, Error};
use std::collections::BTreeMap;

/// The result for one partition of a request.
#[derive(Debug)]
pub struct PartitionResult<T> {
    /// The topic.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// What the broker returned, or why it returned nothing.
    pub result: Result<T, Error>,
}

impl<T> PartitionResult<T> {
    /// Converts one partition of a response. `value` is used only if the error `code` is 0.
    pub(crate) fn new(topic: &str, partition: i32, code: i16, message: Option<&str>, value: T) -> Self {
        let checked = Error::check(code, message, || format!("{topic}-{partition}"));
        PartitionResult { topic: topic.to_owned(), partition, result: checked.map(|()| value) }
    }
}

impl Client {
    /// Calls `send` for each leader with its part of `wanted`, and retries after leader changes. An error in one
    /// partition does not fail the others.
    pub(crate) fn request_leaders<W: Copy, T>(
        &mut self,
        cluster: &Cluster,
        wanted: &[(&str, i32, W)],
        send: impl Fn(&mut Client, i32, &[(&str, i32, W)]) -> Result<Vec<PartitionResult<T>>, Error>,
    ) -> Result<Vec<PartitionResult<T>>, Error> {
        let attempt = |client: &mut Client, cluster: &Cluster| -> Result<Vec<PartitionResult<T>>, Error> {
            let mut rows = Vec::new();
            let mut by_leader: BTreeMap<i32, Vec<(&str, i32, W)>> = BTreeMap::new();
            for &(topic, partition, item) in wanted {
                match cluster.leader(topic, partition) {
                    Ok(leader) => by_leader.entry(leader).or_default().push((topic, partition, item)),
                    Err(error) => rows.push(PartitionResult { topic: topic.to_owned(), partition, result: Err(error) }),
                }
            }
            for (leader, share) in by_leader {
                rows.extend(send(client, leader, &share)?);
            }
            Ok(rows)
        };
        self.following_leaders(cluster, attempt, |row| Some((&row.topic, row.partition, row.result.as_ref().err()?)))
    }
}
