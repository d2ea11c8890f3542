//! IncrementalAlterConfigs, key 44, versions 0 to 1.
//!
//! Behaviour: sets, deletes, appends to or subtracts from single keys, and leaves the others unchanged. Each resource
//! is altered atomically, and independently of the others. A duplicate resource, a duplicate key and a null value are
//! INVALID_REQUEST, and an invalid value is INVALID_CONFIG. `validate_only` changes nothing. The response is sent once
//! every shard has applied the change.
//!
//! KIPs: 339, 226 (brokers), 412 (loggers), 714 (client metrics), 848 (groups). Deviations: an unknown operation is
//! INVALID_REQUEST; Kafka returns UNKNOWN_SERVER_ERROR.

use super::alter_configs::{self, Mode, Planned};
use super::controller_request::{Change, Planning, error_of};
use crate::config::resource::ResourceType;
use crate::request::{Disconnect, Request};

use crate::store::Chunk;
use protocol::messages::incremental_alter_configs::{
    AlterConfigsResourceResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

/// Whether a request has only BROKER_LOGGER resources, which each node alters for itself.
pub(crate) fn alters_only_loggers<C: Chunk>(request: &Request<C>) -> bool {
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
