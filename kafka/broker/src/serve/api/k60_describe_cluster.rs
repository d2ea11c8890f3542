//! DescribeCluster, key 60, versions 0 to 2.
//!
//! Behaviour: the cluster's id, its brokers as this listener's clients reach them, and the controller. On a controller
//! listener, endpoint type 2 returns the controllers. A type that does not match the listener is
//! MISMATCHED_ENDPOINT_TYPE. Other types are UNSUPPORTED_ENDPOINT_TYPE.
//!
//! KIPs: 700, 919 (endpoint type), 1073 (fenced brokers). Deviations: a controller accepts CLUSTER_ACTION as well as
//! ALTER, because that permission already allows fetching the metadata log.

use crate::request::{Disconnect, Request};
use crate::{Broker, Storage};
use protocol::messages::describe_cluster::{DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse};
use protocol::{ErrorCode, Str};
use security::acl::Operation;

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

/// Describes the cluster.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    // A new node needs the cluster id from a controller, possibly before there is a quorum.
    let is_on_controller_listener = request.client.is_on_controller_listener;
    if !broker.is_ready() && !is_on_controller_listener {
        broker.controller_host.defer_until_ready(request);
        return Ok(());
    }

    let body = request.body(DescribeClusterRequest::decode)?;
    let image = broker.image.clone();

    // A joining node sends this request too, and may have only CLUSTER_ACTION.
    let access = broker.access(request);
    let is_denied = is_on_controller_listener
        && !access.unaudited().may_on_cluster(Operation::ClusterAction)
        && !access.may_on_cluster(Operation::Alter);
    let refused = match body.endpoint_type {
        _ if is_denied => Some((
            ErrorCode::ClusterAuthorizationFailed,
            "DescribeCluster on a controller needs ALTER or CLUSTER_ACTION on the cluster",
        )),
        BROKERS if is_on_controller_listener => Some((
            ErrorCode::MismatchedEndpointType,
            "The request was sent to an endpoint of type CONTROLLER, but we wanted an endpoint of type BROKER",
        )),
        BROKERS => None,
        CONTROLLERS if is_on_controller_listener => None,
        CONTROLLERS => Some((
            ErrorCode::MismatchedEndpointType,
            "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER",
        )),
        _ => Some((ErrorCode::UnsupportedEndpointType, "Endpoint types are 1 for brokers and 2 for controllers")),
    };

    let settings = image.settings();
    let (controller_id, nodes) = if is_on_controller_listener {
        broker.cluster.controllers(&image, broker.settings.controller_listener_at(request.client.local))
    } else if body.include_fenced_brokers {
        (
            image.controller_for_clients(),
            image.brokers().into_iter().flat_map(|id| image.client_endpoints(id, request.client.local)).collect(),
        )
    } else {
        (image.controller_for_clients(), image.live_endpoints(request.client.local))
    };

    let brokers = nodes.into_iter().map(|at| DescribeClusterBroker {
        broker_id: at.id,
        host: at.host.into(),
        port: i32::from(at.port),
        rack: image.rack(at.id).filter(|_| !is_on_controller_listener).map(Str::Borrowed),
        is_fenced: !is_on_controller_listener && image.broker(at.id).is_some_and(|known| known.fenced),
    });

    let response = match refused {
        Some((code, message)) => DescribeClusterResponse {
            error_code: code.code(),
            error_message: Some(message.into()),
            endpoint_type: body.endpoint_type,
            ..DescribeClusterResponse::default()
        },
        None => DescribeClusterResponse {
            throttle_time_ms: 0,
            error_code: ErrorCode::None.code(),
            error_message: None,
            endpoint_type: body.endpoint_type,
            cluster_id: Str::Borrowed(image.cluster_id().or(settings.cluster_id.as_deref()).unwrap_or_default()),
            controller_id,
            brokers: brokers.collect(),
            cluster_authorized_operations: broker
                .access(request)
                .cluster_operations(body.include_cluster_authorized_operations),
        },
    };

    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}
