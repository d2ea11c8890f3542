//! IncrementalAlterConfigs, key 44, versions 0 to 1.
//!
//! Behaviour: sets, removes, or works on the list of single keys; what is not named stays. Each resource is altered whole or
//! not at all, and by itself: a resource that is refused leaves the others alone. One that is named twice, a key that is named
//! twice and a null value are INVALID_REQUEST; a value that its key does not take is INVALID_CONFIG. `validate_only` checks
//! and changes nothing. The answer leaves once every shard acts on the change.
//!
//! KIPs: 339, 226 (brokers), 412 (loggers), 714 (client metrics), 848 (groups). Deviations: an operation that nobody knows is
//! INVALID_REQUEST; Kafka answers UNKNOWN_SERVER_ERROR.

use super::alter_configs::{self, Mode, Planned};
use super::controller_request::{Change, Planning, error_of};
use crate::config::resource::ResourceType;
use crate::request::{Disconnect, Request};

use crate::store::Chunk;
use protocol::messages::incremental_alter_configs::{
    AlterConfigsResourceResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

/// Whether a request is about loggers alone, which each node alters for itself.
pub(crate) fn is_of_loggers<C: Chunk>(request: &Request<C>) -> bool {
    request.header.key == IncrementalAlterConfigsRequest::KEY
        && request
            .body(IncrementalAlterConfigsRequest::decode)
            .is_ok_and(|body| body.resources.iter().all(|it| it.resource_type == ResourceType::BrokerLogger as i8))
}

/// Alters configurations.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = alter_configs::decode(request)?;
    let Planned { plan, loggers, outcomes } = alter_configs::plan(planning, &body.resources, Mode::Incremental);

    if !body.validate_only {
        *planning.loggers = loggers;
    }
    let responses = body.resources.iter().zip(outcomes).map(|(it, outcome)| {
        let ((error_code, error_message), resource_name) = (error_of(outcome), it.resource_name.to_string().into());
        AlterConfigsResourceResponse { error_code, error_message, resource_type: it.resource_type, resource_name }
    });
    let response = IncrementalAlterConfigsResponse { throttle_time_ms: 0, responses: responses.collect() };
    Ok(Change::of(plan, response).dry_run_if(body.validate_only))
}
