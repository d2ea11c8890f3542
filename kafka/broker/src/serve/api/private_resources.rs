//! Routes, authorizes and dispatches Ringlog's [private calls](protocol::internal::calls), which travel as
//! DescribeConfigs resources.

use super::config_entries::Entry;
use crate::controller::plan::Rejection;
use crate::region::{catalog, clients};
use crate::request::{Disconnect, Request};
use crate::{Broker, Header, Origin, Storage};
use balancer::status::STALLED_PREFIX;
use protocol::ErrorCode;
use protocol::internal::calls::{Permission, PrivateCall, Route};
use protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse, DescribeConfigsResult,
};
use security::acl::Operation;

/// Whether the request is a call that brokers forward to the active controller.
pub(super) fn is_for_controller(body: &DescribeConfigsRequest<'_>) -> bool {
    let [resource] = &body.resources[..] else { return false };
    matches!(PrivateCall::of(resource).map(PrivateCall::route), Some(Route::Controller(_)))
}

/// Serves a request that names only a resource for this broker's own replicas. Returns false for any other request.
pub(super) fn serve_local<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    body: &DescribeConfigsRequest<'_>,
) -> bool {
    let [resource] = &body.resources[..] else { return false };
    let Some(call) = PrivateCall::of(resource) else { return false };
    if call.route() != Route::Shard || request.client.is_on_controller_listener {
        return false;
    }

    let line = resource.configuration_keys.as_deref().and_then(<[_]>::first).map(|line| &**line);
    match call {
        PrivateCall::Strays => broker.serve_strays(request, line),
        PrivateCall::Damage => broker.serve_damage(request, line),
        PrivateCall::Tiers => broker.serve_tiers(request, line),
        PrivateCall::Traffic => broker.serve_traffic(request, line),
        PrivateCall::Zones => broker.serve_zones(request, line),
        _ => return false,
    }
    true
}

/// Responds to a private call. Each line becomes the name of a configuration entry.
pub(crate) fn respond_private<S: Storage>(
    broker: &mut Broker<S>,
    origin: Origin,
    header: &Header,
    call: PrivateCall,
    lines: Result<Vec<String>, &Rejection>,
) {
    let resource = call.resource(None);
    let response = DescribeConfigsResponse { throttle_time_ms: 0, results: vec![result(&resource, lines)] };
    broker.respond(origin, header, |writer, version| response.encode(writer, version));
}

/// Serves a call that needs no particular shard.
pub(super) fn describe<'a, S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    resource: &DescribeConfigsResource<'a>,
) -> DescribeConfigsResult<'a> {
    let (access, call) = (broker.access(request), PrivateCall::of(resource));
    let needed = match call.map(PrivateCall::route) {
        Some(Route::AnyBroker(Permission::Describe) | Route::Controller(Permission::Describe)) => Operation::Describe,
        _ => Operation::ClusterAction,
    };
    if !access.may_on_cluster(Operation::DescribeConfigs) || !access.may_on_cluster(needed) {
        return result(resource, Err(&ErrorCode::ClusterAuthorizationFailed.into()));
    }

    let lines = resource.configuration_keys.as_deref().unwrap_or_default();
    let lines = match call {
        Some(PrivateCall::Catalog) => catalog::respond(&broker.image, access, lines),
        Some(PrivateCall::Clients) => clients::respond(&broker.image, lines),
        Some(PrivateCall::Salts) => clients::salts(&broker.image),
        Some(PrivateCall::RegionStatus) => {
            broker.region_reports().iter().flat_map(|report| report.encode(usize::MAX)).collect()
        }
        Some(PrivateCall::RegionReport) if request.client.is_on_controller_listener => {
            broker.cluster.region.receive_report(&broker.image, broker.now, lines);
            Vec::new()
        }
        Some(PrivateCall::Balancer) if request.client.is_on_controller_listener => {
            match broker.controller_host.controller() {
                Some(controller) => {
                    let stalled =
                        controller.job_stall(broker.now.mono_ms).map(|text| format!("{STALLED_PREFIX}{text}"));
                    controller.balancer_status(broker.now.mono_ms).encode().into_iter().chain(stalled).collect()
                }
                None => return result(resource, Err(&ErrorCode::NotController.into())),
            }
        }
        _ => return result(resource, Err(&ErrorCode::InvalidRequest.into())),
    };
    result(resource, Ok(lines))
}

/// Responds to a forwarded request that no controller has served.
pub(crate) fn refuse<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    rejection: &Rejection,
) -> Result<(), Disconnect> {
    let body = request.body(DescribeConfigsRequest::decode)?;
    let results = body.resources.iter().map(|resource| result(resource, Err(rejection))).collect();
    let response = DescribeConfigsResponse { throttle_time_ms: 0, results };
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}

fn result<'a>(
    resource: &DescribeConfigsResource<'a>,
    lines: Result<Vec<String>, &Rejection>,
) -> DescribeConfigsResult<'a> {
    DescribeConfigsResult {
        error_code: lines.as_ref().map_or_else(|rejection| rejection.code.code(), |_| 0),
        error_message: lines.as_ref().err().map(|rejection| rejection.message.clone().into()),
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
        configs: lines.into_iter().flatten().map(|line| Entry { name: line.into(), ..Default::default() }).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use balancer::status::{RESOURCE_NAME, Status};
    use balancer::{State, Watermarks};

    /// The crate `balancer` does not depend on `protocol`, whose tests have the text of the other calls.
    #[test]
    fn the_balancer_call_has_its_released_text() {
        assert_eq!([PrivateCall::Balancer.name(), STALLED_PREFIX], [RESOURCE_NAME, "stalled "]);
        let status = Status {
            is_enabled: true,
            job: "decommission 4 throttle=9".parse().ok(),
            last_job: "cancel".parse().ok(),
            queued: Some((3, 700)),
            obstacle: Some("a b".to_owned()),
            brokers: vec![(1, State::Active)],
            maintenance: vec![3],
            decommissioned: vec![7, 8],
            watermarks: Watermarks { low_percent: 1, high_percent: 2 },
        };
        let text = [
            "enabled true",
            "maintenance 3",
            "decommissioned 7,8",
            "watermarks 1 2",
            "job decommission 4 throttle=9",
            "last-job cancel",
            "queued 3 700",
            "obstacle a b",
            "broker 1 active",
        ];
        assert_eq!(status.encode(), text);
    }
}
