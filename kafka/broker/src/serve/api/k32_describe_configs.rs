//! DescribeConfigs, key 32, versions 1 to 4; 0 for clients before 1.1.
//!
//! Behaviour: describes topics (type 2), brokers (4; the empty name means the dynamic cluster-wide defaults), loggers
//! (8), client metrics subscriptions (16) and groups (32). The last two need not exist. A null or empty key list means
//! all keys. Each value has its source, and on request its synonyms and documentation. Sensitive values are null.
//! `config_entries` builds the entries.
//!
//! KIPs: 133, 226 (sources, synonyms), 569 (types and documentation from version 3 on), 412, 714, 848. Deviations: the
//! synonyms of a topic's key list every broker key that is set, even one in another unit (`log.retention.hours`), and
//! the source is that key's; Kafka shows the value and calls it a default. Ringlog's own keys and defaults are listed
//! too, and [`private_resources`] adds a private resource type. A resource that is repeated with the same keys is
//! described once. Those that do not fit `responses.bytes.max` are INVALID_REQUEST.

use super::alter_configs::check_own_node_id;
use super::config_entries::{Describe, Entry, is_wanted};
use super::controller_request::invalid;
use super::dedup::distinct_by;
use super::private_resources;
use crate::access::Access;
use crate::config::layers::Source;
use crate::config::resource::ResourceType;
use crate::controller::names;
use crate::controller::plan::Rejection;
use crate::loggers::Loggers;
use crate::request::{Disconnect, Request};
use crate::{Broker, Storage};
use protocol::internal::calls;
use protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResponse,
    DescribeConfigsResult,
};
use protocol::{ErrorCode, Str};

/// Describes configurations. Requests for loggers go to the controller's shard, which holds their levels.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    if !broker.is_ready() {
        broker.controller_host.defer_until_ready(request);
        return Ok(());
    }

    let body = request.body(DescribeConfigsRequest::decode)?;
    let has_loggers = body.resources.iter().any(|resource| resource.resource_type == ResourceType::BrokerLogger as i8);
    if has_loggers && broker.pass_to_controller_shard(request) {
        return Ok(());
    }

    if private_resources::is_for_controller(&body) && !request.client.is_on_controller_listener {
        if !broker.pass_to_controller_shard(request) {
            broker.forward_to_active_controller(request);
        }
        return Ok(());
    }

    if private_resources::serve_local(broker, request, &body) {
        return Ok(());
    }

    // A private resource is served only as the first one, which bounds the cost of a request.
    let private = body.resources.first().filter(|it| it.resource_type == calls::RESOURCE_TYPE);
    let mut results = Vec::from_iter(private.map(|resource| private_resources::describe(broker, request, resource)));
    let image = broker.image.clone();
    let describe =
        Describe { image: &image, synonyms: body.include_synonyms, documentation: body.include_documentation };
    let loggers = &broker.controller_host.loggers;
    let others = distinct_by(&body.resources[results.len()..], |&it| {
        (it.resource_type, &it.resource_name, &it.configuration_keys)
    });

    // Describing any group name returns all group settings, even if the group does not exist, so the metadata does not
    // bound the response's size.
    let mut bytes_left = broker.response_memory.bytes_max();
    results.extend(others.map(|resource| {
        if bytes_left == 0 {
            broker.response_memory.note_refusal(broker.now.mono_ms, "a DescribeConfigs response omits resources");
            return refused(resource);
        }
        let result = result(&describe, broker.access(request), loggers, resource);
        bytes_left = bytes_left.saturating_sub(result.configs.iter().map(bytes_of).sum());
        result
    }));

    if request.header.version < SOURCES_SINCE {
        set_is_default(&mut results);
    }
    let response = DescribeConfigsResponse { throttle_time_ms: 0, results };
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}

/// First version that returns a value's source, instead of only whether it is a default.
const SOURCES_SINCE: i16 = 1;

fn set_is_default(results: &mut [DescribeConfigsResult<'_>]) {
    for entry in results.iter_mut().flat_map(|result| &mut result.configs) {
        entry.is_default = entry.config_source == Source::Default as i8;
    }
}

/// Estimated bytes in memory of an entry, before and after it is encoded.
fn bytes_of(entry: &DescribeConfigsResourceResult<'_>) -> usize {
    let texts = [Some(&entry.name), entry.value.as_ref(), entry.documentation.as_ref()];
    let text_bytes: usize = texts.into_iter().flatten().map(|text| text.len()).sum();
    (size_of::<Entry>() + 2 * text_bytes) * (1 + entry.synonyms.len())
}

fn refused<'a>(resource: &DescribeConfigsResource<'a>) -> DescribeConfigsResult<'a> {
    DescribeConfigsResult {
        error_code: ErrorCode::InvalidRequest.code(),
        error_message: Some("The response exceeds responses.bytes.max. Describe fewer resources at once.".into()),
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
        configs: Vec::new(),
    }
}

fn result<'a>(
    describe: &Describe<'_>,
    access: Access<'_>,
    loggers: &Loggers,
    resource: &DescribeConfigsResource<'a>,
) -> DescribeConfigsResult<'a> {
    let authorized = access.configs(resource.resource_type, &resource.resource_name).map_err(Rejection::from);
    let (mut configs, rejection) = match authorized.and_then(|()| entries(describe, loggers, resource)) {
        Ok(configs) => (configs, None),
        Err(rejection) => (Vec::new(), Some(rejection)),
    };

    configs.retain(|entry| is_wanted(entry, resource.configuration_keys.as_deref()));
    configs.shrink_to_fit();
    DescribeConfigsResult {
        error_code: rejection.as_ref().map_or(ErrorCode::None, |rejection| rejection.code).code(),
        // On success Kafka sends an empty string, not null.
        error_message: Some(rejection.map_or_else(Str::default, |rejection| rejection.message.into())),
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
        configs,
    }
}

fn entries(
    describe: &Describe<'_>,
    loggers: &Loggers,
    resource: &DescribeConfigsResource<'_>,
) -> Result<Vec<Entry>, Rejection> {
    let name = &*resource.resource_name;
    let settings = describe.image.settings();
    match ResourceType::of(resource.resource_type) {
        Some(ResourceType::Topic) => {
            names::validate(name)?;
            let topic = describe.image.topic(name).ok_or_else(|| {
                let message = "This broker has no topic of that name";
                Rejection::new(ErrorCode::UnknownTopicOrPartition, message)
            })?;
            Ok(describe.topic(topic))
        }
        Some(ResourceType::Broker) if name.is_empty() => Ok(describe.all_brokers()),
        Some(ResourceType::Broker) => {
            let unexpected =
                |own, _| format!("Unexpected broker id, expected {own} or empty string, but received {name}");
            check_own_node_id(settings, "Broker", name, unexpected)?;
            Ok(describe.broker())
        }
        Some(ResourceType::BrokerLogger) if name.is_empty() => Err(invalid("Broker id must not be empty")),
        Some(ResourceType::BrokerLogger) => {
            let unexpected = |own, _| format!("Unexpected broker id, expected {own} but received {name}");
            check_own_node_id(settings, "Broker", name, unexpected)?;
            Ok(describe.loggers(loggers))
        }
        Some(ResourceType::ClientMetrics) if name.is_empty() => {
            Err(invalid("Client metrics subscription name must not be empty"))
        }
        Some(ResourceType::ClientMetrics) => Ok(describe.client_metrics(name)),
        Some(ResourceType::Group) if name.is_empty() => Err(invalid("Group name must not be empty")),
        Some(ResourceType::Group) => Ok(describe.group(name)),
        None => Err(invalid(format!("Resources of type {} have no configuration", resource.resource_type))),
    }
}
