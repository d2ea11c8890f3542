//! AlterConfigs, key 33, versions 0 to 2.
//!
//! Behaviour: the given values replace the resource's whole dynamic configuration, so other keys revert to their
//! defaults. Otherwise it works like its successor IncrementalAlterConfigs (44), except that it cannot alter loggers.
//!
//! KIPs: 133, 226. Deviations: none known.

use super::alter_configs::{self, Mode, Planned};
use super::controller_request::{Change, Planning, error_of};
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::messages::alter_configs::{AlterConfigsResourceResponse, AlterConfigsResponse};

/// Replaces configurations.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = alter_configs::decode(request)?;
    let Planned { plan, outcomes, .. } = alter_configs::plan(planning, &body.resources, Mode::Replace);

    let responses = body.resources.iter().zip(outcomes).map(|(it, outcome)| {
        let ((error_code, error_message), resource_name) = (error_of(outcome), it.resource_name.to_string().into());
        AlterConfigsResourceResponse { error_code, error_message, resource_type: it.resource_type, resource_name }
    });
    let response = AlterConfigsResponse { throttle_time_ms: 0, responses: responses.collect() };
    Ok(Change::of(plan, response).dry_run_if(body.validate_only))
}
