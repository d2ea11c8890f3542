//! AlterConfigs, key 33, versions 0 to 2.
//!
//! Behaviour: the values that a resource names replace all that were set on it; keys that are not named fall back. Otherwise as
//! IncrementalAlterConfigs (44), which took its place, except that loggers cannot be altered so.
//!
//! KIPs: 133, 226. Deviations: none known.

use super::alteration::{self, Asked, AskedConfig, Mode, Planned};
use super::answer::{Change, Planning};
use crate::config::alter::Operation;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::messages::alter_configs::{AlterConfigsRequest, AlterConfigsResourceResponse, AlterConfigsResponse};

/// Replaces configurations.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(AlterConfigsRequest::decode)?;
    let asked: Vec<Asked<'_>> = body
        .resources
        .iter()
        .map(|resource| Asked {
            kind: resource.resource_type,
            name: &resource.resource_name,
            configs: resource
                .configs
                .iter()
                .map(|config| AskedConfig {
                    key: &config.name,
                    operation: Operation::Set as i8,
                    value: config.value.as_deref(),
                })
                .collect(),
        })
        .collect();
    let Planned { plan, outcomes, .. } = alteration::plan(planning, &asked, Mode::Replace);

    let responses = outcomes
        .into_iter()
        .map(|outcome| AlterConfigsResourceResponse {
            error_code: outcome.code(),
            error_message: outcome.message(),
            resource_type: outcome.kind,
            resource_name: outcome.name.into(),
        })
        .collect();
    let answer = AlterConfigsResponse { throttle_time_ms: 0, responses };
    let change = Change::of(plan, answer);
    Ok(Change { plan: change.plan.filter(|_| !body.validate_only), ..change })
}
