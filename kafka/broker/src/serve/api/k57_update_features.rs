//! UpdateFeatures, key 57, versions 0 to 2.
//!
//! Behaviour: all levels of a request are set, or none. A downgrade must be requested explicitly.
//!
//! KIPs: 584, 778, 1022. Deviations: `kraft.version` is upgraded without a request, except on a node without a
//! controller listener.

use super::controller_request::{Change, Planning, error_of};
use crate::controller::plan::{Direction, Rejection};
use crate::metadata::record::METADATA_VERSION;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::messages::update_features::{UpdatableFeatureResult, UpdateFeaturesRequest, UpdateFeaturesResponse};

/// Sets feature levels.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(UpdateFeaturesRequest::decode)?;
    let mut plan = planning.controller.plan();

    // Other features depend on the metadata.version that the same request sets.
    let (first, others): (Vec<_>, Vec<_>) = body.feature_updates.iter().partition(|it| it.feature == METADATA_VERSION);
    let outcome = first.into_iter().chain(others).try_for_each(|update| {
        let direction = match (update.upgrade_type, update.allow_downgrade) {
            (3, _) => Direction::UnsafeDowngrade,
            (2, _) | (_, true) => Direction::SafeDowngrade,
            _ => Direction::Upgrade,
        };
        plan.move_feature(&update.feature, update.max_version_level, direction)
    });

    let outcome = outcome.map_err(|why| {
        let message = format!("The update failed for all features since the following feature had an error: {why}");
        Rejection::new(why.code, message)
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
    Ok(Change { plan, response: response.into(), timeout_ms: Some(body.timeout_ms) })
}
