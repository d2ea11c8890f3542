//! ListConfigResources, key 74, versions 0 to 1.
//!
//! Behaviour: lists the resources that have a configuration. Version 0 lists client metrics subscriptions. From version
//! 1 on the request selects the types, and none means all: topics, brokers, their loggers, and the groups and
//! subscriptions that have settings. An unknown type is UNSUPPORTED_VERSION.
//!
//! The types are ordered as in Kafka, from groups to topics.
//!
//! KIPs: 1000, 1142. Deviations: names are sorted; Kafka's are in hash order.

use crate::config::resource::ResourceType;
use crate::metadata::MetadataImage;
use crate::request::{Disconnect, Request};
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::list_config_resources::{
    ConfigResource, ListConfigResourcesRequest, ListConfigResourcesResponse,
};

/// Lists resources.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    if !broker.is_ready() {
        broker.controller_host.defer_until_ready(request);
        return Ok(());
    }

    let body = request.body(ListConfigResourcesRequest::decode)?;
    let types = requested_types(request.header.version, &body.resource_types);
    let image = broker.image.clone();
    let response = match types {
        Some(kinds) => ListConfigResourcesResponse {
            config_resources: kinds.into_iter().flat_map(|kind| names(&image, kind)).collect(),
            ..ListConfigResourcesResponse::default()
        },
        None => ListConfigResourcesResponse {
            error_code: ErrorCode::UnsupportedVersion.code(),
            ..ListConfigResourcesResponse::default()
        },
    };

    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}

/// The requested types, each once; `None` if one is unknown.
fn requested_types(version: i16, requested: &[i8]) -> Option<Vec<ResourceType>> {
    if version == 0 {
        return Some(vec![ResourceType::ClientMetrics]);
    }
    let known: Option<Vec<ResourceType>> = requested.iter().map(|number| ResourceType::of(*number)).collect();
    let known = known?;
    Some(ResourceType::ALL.into_iter().rev().filter(|kind| known.is_empty() || known.contains(kind)).collect())
}

fn names(image: &MetadataImage, kind: ResourceType) -> Vec<ConfigResource<'static>> {
    let brokers = || image.brokers().into_iter().map(|id| id.to_string()).collect();
    let names: Vec<String> = match kind {
        ResourceType::Topic => image.topics().map(|topic| topic.name.to_string()).collect(),
        ResourceType::Broker | ResourceType::BrokerLogger => brokers(),
        ResourceType::ClientMetrics => image.client_metrics_names().map(str::to_owned).collect(),
        ResourceType::Group => image.configured_groups().map(str::to_owned).collect(),
    };
    let resource = |name: String| ConfigResource { resource_name: name.into(), resource_type: kind as i8 };
    names.into_iter().map(resource).collect()
}
