//! UpdateFeatures, key 57, versions 0 to 2.
//!
//! Behaviour: all levels of a request are set, or none. A level falls only where the request says that it may.
//!
//! KIPs: 584, 778, 1022. Deviations: `metadata.version` never falls, and `kraft.version` rises without being asked. A node that is alone
//! has only `transaction.version` to change.

use super::answer::{Change, Planning, error_of};
use crate::controller::plan::Rejection;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::messages::update_features::{UpdatableFeatureResult, UpdateFeaturesRequest, UpdateFeaturesResponse};

/// Sets feature levels.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(UpdateFeaturesRequest::decode)?;
    let mut plan = planning.controller.plan();
    let outcome = body.feature_updates.iter().try_for_each(|update| {
        let (name, level) = (&*update.feature, update.max_version_level);
        let is_downgrade = update.allow_downgrade || matches!(update.upgrade_type, 2 | 3);
        if level != plan.level(name) && is_downgrade != (level < plan.level(name)) {
            let way = if is_downgrade { "a downgrade" } else { "an upgrade" };
            let message = format!(
                "Invalid update version {level} for feature {name}. From {} that is not {way}.",
                plan.level(name)
            );
            return Err(Rejection::new(ErrorCode::InvalidUpdateVersion, message));
        }
        plan.update_feature(name, level)
    });
    let plan = (outcome.is_ok() && !body.validate_only).then_some(plan);
    let (error_code, error_message) = error_of(outcome);
    let results = body.feature_updates.iter().map(|update| UpdatableFeatureResult {
        feature: update.feature.to_string().into(),
        error_code,
        error_message: None,
    });
    let response =
        UpdateFeaturesResponse { throttle_time_ms: 0, results: results.collect(), error_code, error_message };
    Ok(Change { plan, answer: response.into(), timeout_ms: Some(body.timeout_ms) })
}
