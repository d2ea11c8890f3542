//! AssignReplicasToDirs, key 73, version 0, at a controller.
//!
//! Behaviour: a broker reports the log directories of its replicas. A replica in a directory that the broker has not
//! registered loses its leadership and leaves the ISR. That is how a broker gives up a replica that it cannot serve.
//!
//! KIPs: 858. Deviations: a partition without a leader gets one as soon as an eligible replica has a directory again. A
//! request without directories may carry [replica reports](crate::replication::report).

use super::controller_request::{Change, Planning};
use crate::metadata::features::DIRECTORIES_SINCE;
use crate::replication::report;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::messages::assign_replicas_to_dirs::{
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, DirectoryResult, PartitionResult, TopicResult,
};

/// Records the replicas' directories, and handles replica reports.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(AssignReplicasToDirsRequest::decode)?;
    let (mut plan, mut response) = (planning.controller.plan(), AssignReplicasToDirsResponse::default());
    if body.directories.is_empty() && plan.check_broker_epoch(body.broker_id, body.broker_epoch).is_ok() {
        for report in request.body(|reader, _| report::decode(reader))? {
            // A follower outside the ISR may have other reasons not to fetch, so it is no evidence that the broker is
            // unreachable.
            if report.kind == report::Kind::HandOver
                && let Ok(partition) = plan.partition(report.key.topic, report.key.index)
                && partition.isr.len() > 1
            {
                planning.controller.sessions.mark_unreachable(body.broker_id, &partition.isr, planning.now.mono_ms);
            }
            plan.handle_report(
                &mut planning.controller.replica_log_reports,
                body.broker_id,
                report,
                planning.now.mono_ms,
            );
        }
    }

    let too_old = (plan.image().metadata_version() < DIRECTORIES_SINCE).then_some(ErrorCode::UnsupportedVersion);
    if let Some(code) = too_old.or(plan.check_broker_epoch(body.broker_id, body.broker_epoch).err()) {
        return Ok(Change::of(plan, AssignReplicasToDirsResponse { error_code: code.code(), ..response }));
    }

    for directory in &body.directories {
        let topics = directory.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|requested| {
                let outcome =
                    plan.assign_directory(body.broker_id, topic.topic_id, requested.partition_index, directory.id);
                PartitionResult {
                    partition_index: requested.partition_index,
                    error_code: outcome.err().unwrap_or(ErrorCode::None).code(),
                }
            });
            TopicResult { topic_id: topic.topic_id, partitions: partitions.collect() }
        });
        response.directories.push(DirectoryResult { id: directory.id, topics: topics.collect() });
    }
    Ok(Change::of(plan, response))
}
