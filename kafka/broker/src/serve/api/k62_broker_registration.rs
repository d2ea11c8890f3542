//! BrokerRegistration, key 62, versions 0 to 4, at a controller.
//!
//! Behaviour: assigns a broker epoch. The broker stays fenced until its heartbeats show that it has caught up with the
//! metadata. Another process with the same id is DUPLICATE_BROKER_REGISTRATION until the session has expired. The
//! response has no error message, so the reason is logged.
//!
//! KIPs: 631, 858 (directories), 966 (previous epoch). Deviations: the request of a Ringlog broker carries a
//! [`History`]. A process that has proved to be a [duplicate](crate::controller::duplicates) is refused even after the
//! session has ended.

use super::controller_request::{Change, Planning};
use crate::controller::history::History;
use crate::controller::limits::REGISTRATION_BYTES_MAX;
use crate::controller::plan::Rejection;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::messages::metadata_records::{BrokerEndpoint, BrokerFeature};
use protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse, RegisterBrokerRecord};

/// Registers a broker.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(BrokerRegistrationRequest::decode)?;
    let history = request.body(|reader, version| History::decode(&body, reader, version))?;
    let end_points = body.listeners.iter().map(|at| BrokerEndpoint {
        name: at.name.to_string().into(),
        host: at.host.to_string().into(),
        port: at.port,
        security_protocol: at.security_protocol,
    });

    let features = body.features.iter().map(|it| BrokerFeature {
        name: it.name.to_string().into(),
        min_supported_version: it.min_supported_version,
        max_supported_version: it.max_supported_version,
    });

    let record = RegisterBrokerRecord {
        broker_id: body.broker_id,
        is_migrating_zk_broker: body.is_migrating_zk_broker,
        incarnation_id: body.incarnation_id,
        end_points: end_points.collect(),
        features: features.collect(),
        rack: body.rack.as_ref().map(|rack| rack.to_string().into()),
        log_dirs: body.log_dirs.clone(),
        ..Default::default()
    };

    let (mut plan, sessions) = (planning.controller.plan(), &mut planning.controller.sessions);
    let outcome = if request.frame.len() > REGISTRATION_BYTES_MAX {
        Err(Rejection::new(
            ErrorCode::InvalidRegistration,
            format!("its request has over {REGISTRATION_BYTES_MAX} bytes"),
        ))
    } else if plan.image().cluster_id() != Some(&body.cluster_id) {
        Err(Rejection::new(
            ErrorCode::InconsistentClusterId,
            format!("it belongs to the cluster {:?}", body.cluster_id),
        ))
    } else {
        let (attempts, history) = (&mut planning.controller.rejected_registrations, history.as_ref());
        attempts
            .check(&mut plan, sessions, &record, history, planning.now.mono_ms)
            .and_then(|()| plan.register_with_history(sessions, record, body.previous_broker_epoch, history))
    };

    let mut response = BrokerRegistrationResponse::default();
    match outcome {
        Ok(epoch) => {
            sessions.touch(plan.image(), body.broker_id, Some(request.origin.conn), planning.now.mono_ms);
            response.broker_epoch = epoch;
        }
        Err(rejection) => {
            // DUPLICATE_BROKER_REGISTRATION is normal for a broker that restarts quickly.
            if rejection.code != ErrorCode::DuplicateBrokerRegistration {
                plan.warn(format!(
                    "broker {} from {} is not registered: {rejection}",
                    body.broker_id, request.client.peer
                ));
            }
            response.error_code = rejection.code.code();
        }
    }
    Ok(Change::of(plan, response))
}
