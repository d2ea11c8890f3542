//! AlterReplicaLogDirs, key 34, versions 1 and 2.
//!
//! Behaviour: begins to move each named replica to another log directory of this broker, and answers at once; DescribeLogDirs
//! shows how far the copy has come. A replica that lies there already is fine, and a move of it that was under way is given up;
//! one that is on its way elsewhere goes here instead. LOG_DIR_NOT_FOUND for a path that is none of `log.dirs`,
//! KAFKA_STORAGE_ERROR for a directory or a replica that cannot be used, and while any directory cannot, INVALID_TOPIC_EXCEPTION
//! for a name whose copy could have no folder, INVALID_REPLICA_ASSIGNMENT for a cordoned directory. For a partition that does not exist
//! the directory is remembered until it does, or the broker stops; the answer is UNKNOWN_TOPIC_OR_PARTITION all the same.
//!
//! KIPs: 113, 1066. Deviations: at most 10,000 such wishes are remembered. Of two directories for one replica in one request the last
//! one counts, and both are answered.

use crate::config::cordon;
use crate::log_dirs::{DirId, DirWish};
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

/// Bytes of a folder's name.
const FOLDER_BYTES_MAX: usize = 255;
/// What a copy's folder has behind the partition's: a dot, 32 digits and `-future`.
const FUTURE_BYTES: usize = 40;

/// Asks the owners of the partitions to move them.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(AlterReplicaLogDirsRequest::decode)?;
    let mut parts = SplitRequest::new();
    for asked in &body.dirs {
        let dir = dir_for_moves(&broker.settings, &broker.image, &asked.path);
        for topic in &asked.topics {
            let name: Arc<str> = Arc::from(&*topic.name);
            parts.add_topic(Arc::clone(&name), Uuid::ZERO);
            let found = broker.access(request).topic(&name);
            for &index in &topic.partitions {
                let place = check_name(&name, index).and(dir).and_then(|dir| {
                    let place = found.as_ref().map_err(|code| *code).and_then(|topic| broker.locate(topic, index));
                    if place == Err(ErrorCode::UnknownTopicOrPartition) {
                        // Every shard remembers it, because the partition has no owner yet.
                        let wish = DirWish { topic: Arc::clone(&name), partition: index, dir };
                        broker.broadcast(|| ShardMessage::PreferredDir(wish.clone()));
                        broker.log_dirs.set_preferred_dir(wish);
                    }
                    Ok((place?, dir))
                });
                match place {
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
    let folder = topic.len() + 1 + partition.to_string().len();
    if folder + FUTURE_BYTES > FOLDER_BYTES_MAX { Err(ErrorCode::InvalidTopicException) } else { Ok(()) }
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

/// Answers once every part is in.
pub(crate) fn finish<S: Storage>(broker: &mut Broker<S>, gather: &PendingRequest<S::Chunk>) {
    let mut by_topic: BTreeMap<&str, Vec<AlterReplicaLogDirPartitionResult>> = BTreeMap::new();
    for (name, partitions) in gather.results(encode) {
        by_topic.entry(name).or_default().extend(partitions);
    }
    let results = by_topic.into_iter();
    let results =
        results.map(|(name, partitions)| AlterReplicaLogDirTopicResult { topic_name: name.into(), partitions });
    let response = AlterReplicaLogDirsResponse { results: results.collect(), ..AlterReplicaLogDirsResponse::default() };
    broker.respond(gather.origin, &gather.header, |writer, version| response.encode(writer, version));
}

fn encode<C>(partition_index: i32, slot: &Option<PartitionResponse<C>>) -> AlterReplicaLogDirPartitionResult {
    let code = match slot {
        Some(PartitionResponse::AlterReplicaLogDir(result)) => result.err().unwrap_or(ErrorCode::None),
        _ => ErrorCode::UnknownServerError,
    };
    AlterReplicaLogDirPartitionResult { partition_index, error_code: code.code() }
}
