//! ElectLeaders, key 43, versions 0 to 2.
//!
//! Behaviour: type 0 elects the preferred replica if it is in the ISR. Type 1 (unclean) elects a live replica for a
//! partition without a leader, which can lose records. In a request for all partitions, those with ELECTION_NOT_NEEDED
//! are left out.
//!
//! KIPs: 183, 460 (unclean elections, version 1). Deviations: an unclean election picks the most complete log, not the
//! first replica. Type [`UNCLEAN_DRY_RUN`] only describes such an election.

use super::controller_request::{Change, Planning, error_of};
use crate::controller::elect::Election;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::election::UNCLEAN_DRY_RUN;
use protocol::messages::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};

/// Elects leaders.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(ElectLeadersRequest::decode)?;
    let (mut plan, controller) = (planning.controller.plan(), &*planning.controller);
    let requested: Vec<(String, Vec<i32>)> = match &body.topic_partitions {
        None => plan
            .image()
            .topics()
            .map(|topic| (topic.name.to_string(), (0..).take(topic.partitions.len()).collect()))
            .collect(),
        Some(topics) => {
            topics.iter().map(|requested| (requested.topic.to_string(), requested.partitions.clone())).collect()
        }
    };

    let mut response = ElectLeadersResponse::default();
    for (topic, partitions) in requested {
        let mut partition_result = Vec::new();
        for partition_id in partitions {
            let (logs, sessions, partition) =
                (&controller.replica_log_reports, &controller.sessions, (&*topic, partition_id));
            let outcome = match body.election_type {
                0 => plan.elect_leader(&topic, partition_id, Election::Preferred).map(|()| None),
                1 => plan.elect_unclean(logs, sessions, partition, planning.now.mono_ms).map(|()| None),
                UNCLEAN_DRY_RUN => plan.describe_unclean(logs, sessions, partition, planning.now.mono_ms).map(Some),
                _ => Err(ErrorCode::InvalidRequest),
            };
            if body.topic_partitions.is_some() || outcome != Err(ErrorCode::ElectionNotNeeded) {
                let (error_code, error_message) = match outcome {
                    Ok(Some(description)) => (ErrorCode::None.code(), Some(description.into())),
                    outcome => error_of(outcome.map(drop).map_err(Into::into)),
                };
                partition_result.push(PartitionResult { partition_id, error_code, error_message });
            }
        }
        response.replica_election_results.push(ReplicaElectionResult { topic: topic.into(), partition_result });
    }
    Ok(Change::of(plan, response).dry_run_if(body.election_type == UNCLEAN_DRY_RUN))
}
