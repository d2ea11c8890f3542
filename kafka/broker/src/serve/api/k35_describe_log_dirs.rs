//! DescribeLogDirs, key 35, versions 1 to 5.
//!
//! Behaviour: lists every directory of `log.dirs` with the size of each replica in it. A replica that is being moved
//! also has a future entry in its new directory, with its offset lag. A null topic list means all partitions. A
//! directory without matching partitions is listed too, and an offline one is KAFKA_STORAGE_ERROR. Version 4 adds the
//! volume's total and usable bytes, and version 5 whether the directory is cordoned (`cordoned.log.dirs`).
//!
//! KIPs: 113, 827, 1066. Deviations: topics and partitions are sorted. With `core.endpoints` each core is a broker and
//! lists its own replicas; clients query them all.

use crate::config::cordon;
use crate::log_dirs::{LogDir, PartitionFilter, Replica, Volume};
use crate::request::{Disconnect, Request};
use crate::serve::host::Effect;
use crate::serve::log_dirs::PendingDescribe;
use crate::serve::shard_message::ShardMessage;
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeLogDirsResult,
    DescribeLogDirsTopic,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Requests the replicas from every shard, and the volumes' sizes from the host.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(DescribeLogDirsRequest::decode)?;
    let wanted: PartitionFilter = body.topics.map(|topics| {
        let mut wanted: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
        for topic in topics {
            wanted.entry(topic.topic.to_string()).or_default().extend(topic.partitions);
        }
        Arc::new(wanted)
    });

    // With `core.endpoints` each core is a broker, and clients query them all.
    let (shard, has_others) = (broker.shard, !broker.settings.has_core_endpoints());
    let other_shards = if has_others { usize::from(broker.shard_count) - 1 } else { 0 };
    let request_id = broker.log_dirs.open(request.origin, request.header.clone(), other_shards);
    broker.effects.push_back(Effect::MeasureDirs { ticket: request_id });
    if has_others {
        broker.broadcast(|| ShardMessage::ListReplicas { request_id, wanted: wanted.clone() });
    }

    broker.send(shard, ShardMessage::ListReplicas { request_id, wanted });
    Ok(())
}

/// Responds once all results have arrived.
pub(crate) fn finish<S: Storage>(broker: &mut Broker<S>, mut pending: PendingDescribe) {
    let order = |replica: &Replica| (replica.dir, Arc::clone(&replica.topic), replica.partition);
    pending.replicas.sort_by_cached_key(order);
    let settings = Arc::clone(&broker.settings);
    let volumes = pending.volumes.iter().copied().chain(std::iter::repeat(None));
    let dirs = settings.log_dirs.iter().zip(volumes).enumerate().filter(|(at, _)| settings.is_for_partitions(*at));
    let results = dirs.map(|(at, (dir, volume))| {
        let here = pending.replicas.iter().filter(|replica| usize::from(replica.dir.0) == at);
        let is_cordoned = broker.image.supports_cordons() && cordon::is_cordoned(broker.image.layers(), &dir.path);
        result(dir, is_cordoned, volume.filter(|_| !dir.is_offline), here)
    });
    let response = DescribeLogDirsResponse { results: results.collect(), ..DescribeLogDirsResponse::default() };
    broker.respond(pending.origin, &pending.header, |writer, version| response.encode(writer, version));
}

fn result<'a>(
    dir: &'a LogDir,
    is_cordoned: bool,
    volume: Option<Volume>,
    replicas: impl Iterator<Item = &'a Replica>,
) -> DescribeLogDirsResult<'a> {
    let mut result =
        DescribeLogDirsResult { log_dir: (&*dir.path).into(), is_cordoned, ..DescribeLogDirsResult::default() };
    let Some(volume) = volume else {
        result.error_code = ErrorCode::KafkaStorageError.code();
        return result;
    };

    let bytes = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
    result.total_bytes = bytes(volume.total_bytes);
    result.usable_bytes = bytes(volume.usable_bytes);
    for replica in replicas {
        if result.topics.last().is_none_or(|topic: &DescribeLogDirsTopic<'_>| *topic.name != *replica.topic) {
            let name = (&*replica.topic).into();
            result.topics.push(DescribeLogDirsTopic { name, partitions: Vec::new() });
        }
        let partition = DescribeLogDirsPartition {
            partition_index: replica.partition,
            partition_size: bytes(replica.size_bytes),
            offset_lag: replica.offset_lag,
            is_future_key: replica.is_future,
            observed_end: replica.observed.map_or(-1, |it| it.end),
            peer_end: replica.observed.and_then(|it| it.peer_end).unwrap_or(-1),
            tail_start: replica.observed.and_then(|it| it.tail).unwrap_or(-1),
            peer_silent_ms: replica.observed.and_then(|it| it.silent_ms).map_or(-1, bytes),
        };
        result.topics.last_mut().into_iter().for_each(|topic| topic.partitions.push(partition.clone()));
    }
    result
}
