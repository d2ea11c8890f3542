//! ControllerRegistration, key 70, version 0, at a controller.
//!
//! Behaviour: records a controller's listeners and supported features. KIPs: 919. Deviations: none known.

use super::controller_request::{Change, Planning, error_of};
use crate::controller::limits::REGISTRATION_BYTES_MAX;
use crate::metadata::features::CONTROLLERS_SINCE;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::messages::metadata_records::{ControllerEndpoint, ControllerFeature};
use protocol::messages::{ControllerRegistrationRequest, ControllerRegistrationResponse, RegisterControllerRecord};

/// Registers a controller.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(ControllerRegistrationRequest::decode)?;
    let end_points = body.listeners.iter().map(|at| ControllerEndpoint {
        name: at.name.to_string().into(),
        host: at.host.to_string().into(),
        port: at.port,
        security_protocol: at.security_protocol,
    });

    let features = body.features.iter().map(|it| ControllerFeature {
        name: it.name.to_string().into(),
        min_supported_version: it.min_supported_version,
        max_supported_version: it.max_supported_version,
    });

    let mut plan = planning.controller.plan();
    let outcome = if request.frame.len() > REGISTRATION_BYTES_MAX || body.controller_id < 0 {
        Err(ErrorCode::InvalidRegistration.into())
    } else if plan.image().metadata_version() < CONTROLLERS_SINCE {
        Err(ErrorCode::UnsupportedVersion.into())
    } else {
        plan.register_controller(RegisterControllerRecord {
            controller_id: body.controller_id,
            incarnation_id: body.incarnation_id,
            zk_migration_ready: false,
            end_points: end_points.collect(),
            features: features.collect(),
        });
        Ok(())
    };

    let (error_code, error_message) = error_of(outcome);
    Ok(Change::of(plan, ControllerRegistrationResponse { throttle_time_ms: 0, error_code, error_message }))
}
