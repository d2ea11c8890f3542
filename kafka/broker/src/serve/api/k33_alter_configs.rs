//! AlterConfigs, key 33, versions 0 to 2.
//!
//! Behaviour: the values that a resource names replace all that were set on it; keys that are not named fall back. Otherwise as
//! IncrementalAlterConfigs (44), which took its place, except that loggers cannot be altered so.
//!
//! KIPs: 133, 226. Deviations: none known.

use super::alteration::{self, Asked, AskedConfig, Mode, Planned};
use super::answer::{Change, Planning, error_of};
use crate::config::alter::Operation;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::messages::alter_configs::{AlterConfigsRequest, AlterConfigsResourceResponse, AlterConfigsResponse};

/// Replaces configurations.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(AlterConfigsRequest::decode)?;
    let asked = Vec::from_iter(body.resources.iter().map(|resource| {
        let configs = resource.configs.iter().map(|config| AskedConfig {
            key: &config.name,
            operation: Operation::Set as i8,
            value: config.value.as_deref(),
        });
        Asked { kind: resource.resource_type, name: &resource.resource_name, configs: configs.collect() }
    }));
    let Planned { plan, outcomes, .. } = alteration::plan(planning, &asked, Mode::Replace);

    let responses = asked.iter().zip(outcomes).map(|(resource, outcome)| {
        let ((error_code, error_message), resource_name) = (error_of(outcome), resource.name.to_owned().into());
        AlterConfigsResourceResponse { error_code, error_message, resource_type: resource.kind, resource_name }
    });
    let answer = AlterConfigsResponse { throttle_time_ms: 0, responses: responses.collect() };
    Ok(Change::of(plan, answer).dry_run_if(body.validate_only))
}
