//! The log directories of brokers, and moves of replicas between them (KIP-113).

use crate::{Client, Cluster, Error, TopicPartition};
use protocol::ErrorCode;
use protocol::messages::alter_replica_log_dirs::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use protocol::messages::describe_log_dirs::DescribeLogDirsResult;
use protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};

/// One log directory of one broker.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct LogDir {
    pub broker: i32,
    pub path: String,
    /// The directory's error, if it is offline.
    pub error: Option<ErrorCode>,
    /// The size of its file system, or `None` if the broker does not report it (before Kafka 3.3).
    pub total_bytes: Option<i64>,
    /// The free space of its file system.
    pub usable_bytes: Option<i64>,
    pub replicas: Vec<Replica>,
}

/// One replica in a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Replica {
    pub topic: String,
    pub partition: i32,
    pub size_bytes: i64,
    /// Its lag behind the high watermark. For a future replica, it is the lag behind the current replica.
    pub offset_lag: i64,
    /// Whether it is a future replica, which is being moved here from another log directory.
    pub is_future: bool,
}

/// The log directories of `brokers`, in that order. Unless `topics` is empty, only their replicas are included.
pub fn read(client: &mut Client, brokers: &[i32], topics: &[String]) -> Result<Vec<LogDir>, Error> {
    Ok(read_with_cordons(client, brokers, topics)?.into_iter().map(|(dir, _)| dir).collect())
}

/// Like [`read`], with whether each directory is cordoned.
pub(crate) fn read_with_cordons(
    client: &mut Client,
    brokers: &[i32],
    topics: &[String],
) -> Result<Vec<(LogDir, bool)>, Error> {
    let mut dirs = Vec::new();
    for &broker in brokers {
        let reply = client.broker(broker, &DescribeLogDirsRequest { topics: None })?;
        let response = reply.read();
        Error::check(response.error_code, None, || format!("broker {broker}"))?;
        // Before version 3, an unauthorized client gets an empty list and no error.
        dirs.extend(response.results.iter().map(|result| (LogDir::new(broker, result, topics), result.is_cordoned)));
    }
    Ok(dirs)
}

/// Moves a replica to a log directory. Returns false if the broker does not have the replica yet.
pub fn move_replica(client: &mut Client, broker: i32, partition: &TopicPartition, path: &str) -> Result<bool, Error> {
    let TopicPartition { topic, partition: index } = partition;
    let topics = vec![AlterReplicaLogDirTopic { name: topic.as_str().into(), partitions: vec![*index] }];
    let request = AlterReplicaLogDirsRequest { dirs: vec![AlterReplicaLogDir { path: path.into(), topics }] };
    let reply = client.broker(broker, &request)?;
    let code = reply.read().results.first().and_then(|topic| topic.partitions.first()).map(|row| row.error_code);
    let Some(code) = code.filter(|code| *code != ErrorCode::ReplicaNotAvailable.code()) else { return Ok(false) };
    Error::check(code, None, || format!("{partition} to {path} of broker {broker}"))?;
    Ok(true)
}

/// The `wanted` brokers that are not in the metadata.
pub fn missing(cluster: &Cluster, wanted: &[i32]) -> Vec<i32> {
    let is_alive = |id: &i32| cluster.brokers.iter().any(|broker| broker.id == *id);
    wanted.iter().copied().filter(|id| !is_alive(id)).collect()
}

impl LogDir {
    fn new(broker: i32, result: &DescribeLogDirsResult<'_>, topics: &[String]) -> Self {
        let wanted =
            result.topics.iter().filter(|row| topics.is_empty() || topics.iter().any(|topic| *topic == row.name));
        let replicas = wanted.flat_map(|topic| {
            topic.partitions.iter().map(|row| Replica {
                topic: topic.name.to_string(),
                partition: row.partition_index,
                size_bytes: row.partition_size,
                offset_lag: row.offset_lag,
                is_future: row.is_future_key,
            })
        });
        let known = |bytes: i64| Some(bytes).filter(|bytes| *bytes >= 0);
        LogDir {
            broker,
            path: result.log_dir.to_string(),
            error: (result.error_code != 0)
                .then(|| ErrorCode::try_from(result.error_code).unwrap_or(ErrorCode::UnknownServerError)),
            total_bytes: known(result.total_bytes),
            usable_bytes: known(result.usable_bytes),
            replicas: replicas.collect(),
        }
    }
}
