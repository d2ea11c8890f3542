//! AlterReplicaLogDirs, key 34, versions 1 and 2.
//!
//! Behaviour: starts to move each replica to another log directory of this broker, and responds at once.
//! DescribeLogDirs shows the progress. Naming a replica's current directory cancels its move, and naming a third one
//! redirects it. For a partition that does not exist, the directory is remembered until the partition is created or the
//! broker stops.
//!
//! | error | when |
//! |---|---|
//! | LOG_DIR_NOT_FOUND | the path is not in `log.dirs` |
//! | KAFKA_STORAGE_ERROR | the replica or any log directory is offline |
//! | INVALID_TOPIC_EXCEPTION | the name of the future replica's directory would be too long |
//! | INVALID_REPLICA_ASSIGNMENT | the directory is cordoned |
//! | UNKNOWN_TOPIC_OR_PARTITION | the partition does not exist, although its directory is remembered |
//!
//! KIPs: 113, 1066. Deviations: at most 10,000 directories are remembered. If a request names two directories for one
//! replica, the last is used, and both get a result.

use crate::config::cordon;
use crate::log_dirs::{DirId, PreferredLogDir};
use crate::metadata::MetadataImage;
use crate::partition::request::{PartitionRequest, PartitionResponse};
use crate::request::{Disconnect, Request};
use crate::serve::pending_requests::{PendingRequest, RequestKind, SplitRequest};
use crate::serve::shard_message::ShardMessage;
use crate::{Broker, BrokerSettings, Storage};
use protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};
use protocol::{ErrorCode, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The file system's limit for a directory name.
const DIR_NAME_BYTES_MAX: usize = 255;
/// The suffix of a future replica's directory: a dot, 32 digits and `-future`.
const FUTURE_SUFFIX_BYTES: usize = 40;

/// Sends the moves to the partitions' owners.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(AlterReplicaLogDirsRequest::decode)?;
    let mut parts = SplitRequest::new();
    for requested in &body.dirs {
        let dir = dir_for_moves(&broker.settings, &broker.image, &requested.path);
        for topic in &requested.topics {
            let name: Arc<str> = Arc::from(&*topic.name);
            parts.add_topic(Arc::clone(&name), Uuid::ZERO);
            let found = broker.access(request).topic(&name);
            for &index in &topic.partitions {
                let located = check_name(&name, index).and(dir).and_then(|dir| {
                    let located = found.as_ref().map_err(|code| *code).and_then(|topic| broker.locate(topic, index));
                    if located == Err(ErrorCode::UnknownTopicOrPartition) {
                        // Every shard remembers it, because the partition has no owner yet.
                        let preference = PreferredLogDir { topic: Arc::clone(&name), partition: index, dir };
                        broker.broadcast(|| ShardMessage::PreferredDir(preference.clone()));
                        broker.log_dirs.set_preferred_dir(preference);
                    }
                    Ok((located?, dir))
                });
                match located {
                    Err(code) => parts.add_result(index, PartitionResponse::AlterReplicaLogDir(Err(code))),
                    Ok(((owner, key), dir)) => parts.add_request(owner, key, PartitionRequest::AlterReplicaLogDir(dir)),
                }
            }
        }
    }

    broker.fan_out(request.origin, &request.header, None, parts, RequestKind::AlterReplicaLogDirs);
    Ok(())
}

fn check_name(topic: &str, partition: i32) -> Result<(), ErrorCode> {
    let name_bytes = topic.len() + 1 + partition.to_string().len();
    if name_bytes + FUTURE_SUFFIX_BYTES > DIR_NAME_BYTES_MAX { Err(ErrorCode::InvalidTopicException) } else { Ok(()) }
}

/// The directory at `path`, if replicas may be moved there. The path must be written as DescribeLogDirs writes it.
fn dir_for_moves(settings: &BrokerSettings, image: &MetadataImage, path: &str) -> Result<DirId, ErrorCode> {
    let at = settings.log_dirs.iter().position(|dir| dir.path == path).filter(|at| settings.is_for_partitions(*at));
    let at = at.and_then(|at| u16::try_from(at).ok()).ok_or(ErrorCode::LogDirNotFound)?;
    if settings.log_dirs[usize::from(at)].is_offline {
        return Err(ErrorCode::KafkaStorageError);
    }
    if cordon::is_cordoned(image.layers(), path) { Err(ErrorCode::InvalidReplicaAssignment) } else { Ok(DirId(at)) }
}

/// Responds once every partition has a result.
pub(crate) fn finish<S: Storage>(broker: &mut Broker<S>, pending: &PendingRequest<S::Chunk>) {
    let mut by_topic: BTreeMap<&str, Vec<AlterReplicaLogDirPartitionResult>> = BTreeMap::new();
    for (name, partitions) in pending.results(encode) {
        by_topic.entry(name).or_default().extend(partitions);
    }
    let results = by_topic.into_iter();
    let results =
        results.map(|(name, partitions)| AlterReplicaLogDirTopicResult { topic_name: name.into(), partitions });
    let response = AlterReplicaLogDirsResponse { results: results.collect(), ..AlterReplicaLogDirsResponse::default() };
    broker.respond(pending.origin, &pending.header, |writer, version| response.encode(writer, version));
}

fn encode<C>(partition_index: i32, slot: &Option<PartitionResponse<C>>) -> AlterReplicaLogDirPartitionResult {
    let code = match slot {
        Some(PartitionResponse::AlterReplicaLogDir(result)) => result.err().unwrap_or(ErrorCode::None),
        _ => ErrorCode::UnknownServerError,
    };
    AlterReplicaLogDirPartitionResult { partition_index, error_code: code.code() }
}
