//! The private DescribeConfigs resources of cross-region replication ([`protocol::region`]) and of the balancer
//! ([`balancer::status`]).
//!
//! Any broker serves the catalog that follower regions read. A request that reads a status or delivers a follower
//! region's report must name no other resource, and is forwarded to the active controller. All resources need
//! DESCRIBE_CONFIGS on the cluster. The statuses and the SCRAM salts also need DESCRIBE, and the others CLUSTER_ACTION.

use super::config_entries::Entry;
use crate::controller::plan::Rejection;
use crate::region::{catalog, clients};
use crate::request::{Disconnect, Request};
use crate::{Broker, Header, Origin, Storage};
use balancer::status::{RESOURCE_NAME as BALANCER, STALLED_PREFIX};
use protocol::ErrorCode;
use protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse, DescribeConfigsResult,
};
use protocol::region::{CATALOG, CLIENTS, REPORT, RESOURCE_TYPE, SALTS, STATUS};
use security::acl::Operation;

pub(super) fn is_for_controller(body: &DescribeConfigsRequest<'_>) -> bool {
    matches!(&body.resources[..], [it] if it.resource_type == RESOURCE_TYPE && [REPORT, STATUS, BALANCER].contains(&&*it.resource_name))
}

/// Serves a request that names only a resource for this broker's own replicas. Returns false for any other request.
pub(super) fn serve_local<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    body: &DescribeConfigsRequest<'_>,
) -> bool {
    let [resource] = &body.resources[..] else { return false };
    if resource.resource_type != RESOURCE_TYPE || request.client.is_at_controller {
        return false;
    }
    let line = resource.configuration_keys.as_deref().and_then(<[_]>::first).map(|line| &**line);
    match &*resource.resource_name {
        protocol::strays::RESOURCE_NAME => broker.serve_strays(request, line),
        protocol::damage::RESOURCE_NAME => broker.serve_damage(request, line),
        protocol::tiers::RESOURCE_NAME => broker.serve_tiers(request, line),
        protocol::traffic::RESOURCE_NAME => broker.serve_traffic(request, line),
        _ => return false,
    }
    true
}

/// Responds to a request for the private resource `name`. Each line becomes the name of a configuration entry.
pub(crate) fn respond_private<S: Storage>(
    broker: &mut Broker<S>,
    origin: Origin,
    header: &Header,
    name: &str,
    lines: Result<Vec<String>, &Rejection>,
) {
    let resource =
        DescribeConfigsResource { resource_type: RESOURCE_TYPE, resource_name: name.into(), ..Default::default() };
    let response = DescribeConfigsResponse { throttle_time_ms: 0, results: vec![result(&resource, lines)] };
    broker.respond(origin, header, |writer, version| response.encode(writer, version));
}

pub(super) fn describe<'a, S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    resource: &DescribeConfigsResource<'a>,
) -> DescribeConfigsResult<'a> {
    let (access, name) = (broker.access(request), &*resource.resource_name);
    let needed = if [STATUS, BALANCER, SALTS].contains(&name) { Operation::Describe } else { Operation::ClusterAction };
    if !access.may_on_cluster(Operation::DescribeConfigs) || !access.may_on_cluster(needed) {
        return result(resource, Err(&ErrorCode::ClusterAuthorizationFailed.into()));
    }

    let lines = resource.configuration_keys.as_deref().unwrap_or_default();
    let lines = match name {
        CATALOG => catalog::respond(&broker.image, access, lines),
        CLIENTS => clients::respond(&broker.image, lines),
        SALTS => clients::salts(&broker.image),
        STATUS => broker.region_reports().iter().flat_map(|report| report.encode(usize::MAX)).collect(),
        REPORT if request.client.is_at_controller => {
            broker.cluster.region.receive_report(&broker.image, broker.now, lines);
            Vec::new()
        }
        BALANCER if request.client.is_at_controller => match broker.controller_host.controller() {
            Some(controller) => {
                let stalled = controller.job_stall(broker.now.mono_ms).map(|text| format!("{STALLED_PREFIX}{text}"));
                controller.balancer_status(broker.now.mono_ms).encode().into_iter().chain(stalled).collect()
            }
            None => return result(resource, Err(&ErrorCode::NotController.into())),
        },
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
