//! The common part of AlterConfigs (33) and IncrementalAlterConfigs (44): validating and authorizing each resource. The
//! [controller](crate::controller::plan) plans the resulting records.

use super::controller_request::{Planning, invalid};
use crate::config::alter::{Operation, Step};
use crate::config::resource::ResourceType;
use crate::controller::bucket_steps::BucketStep;
use crate::controller::plan::{ConfigChange, ConfigResource, Plan, Rejection};
use crate::controller::restore_steps::{RestorePurpose, RestoreStep};
use crate::loggers::{LoggerError, Loggers};
use crate::metadata::{backup, region, remote_deletion};
use crate::request::{Disconnect, Request};
use crate::settings::BrokerSettings;
use crate::store::Chunk;
use protocol::btree::CollectBTree;
use protocol::messages::incremental_alter_configs::{AlterConfigsResource as Resource, AlterableConfig};
use protocol::messages::{AlterConfigsRequest, IncrementalAlterConfigsRequest};
use protocol::{ApiKey, ErrorCode};
use security::acl;
use std::collections::HashMap;

/// A restore adds ACLs and users, changes settings, and writes to logs as a node does.
const RESTORE_PERMISSIONS: [acl::Operation; 3] =
    [acl::Operation::Alter, acl::Operation::AlterConfigs, acl::Operation::ClusterAction];

/// What happens to the keys that a request does not name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// They keep their values.
    Incremental,
    /// They revert to their defaults.
    Replace,
}

/// The planned changes of a request.
#[derive(Debug)]
pub(crate) struct Planned {
    pub(crate) plan: Plan,
    pub(crate) loggers: Loggers,
    /// One for each resource.
    pub(crate) outcomes: Vec<Result<(), Rejection>>,
}

/// Decodes either request. An AlterConfigs body becomes an incremental one that sets each of its keys.
pub(crate) fn decode<C: Chunk>(request: &Request<C>) -> Result<IncrementalAlterConfigsRequest<'_>, Disconnect> {
    if request.header.key == ApiKey::IncrementalAlterConfigs {
        return request.body(IncrementalAlterConfigsRequest::decode);
    }

    let (body, config_operation) = (request.body(AlterConfigsRequest::decode)?, Operation::Set as i8);
    let resources = body.resources.into_iter().map(|it| {
        let configs =
            it.configs.into_iter().map(|it| AlterableConfig { name: it.name, config_operation, value: it.value });
        Resource { resource_type: it.resource_type, resource_name: it.resource_name, configs: configs.collect() }
    });
    Ok(IncrementalAlterConfigsRequest { resources: resources.collect(), validate_only: body.validate_only })
}

/// Plans all resources of a request. A rejected resource does not affect the others.
pub(crate) fn plan(planning: &mut Planning<'_>, resources: &[Resource<'_>], mode: Mode) -> Planned {
    let (mut plan, mut loggers) = (planning.controller.plan(), planning.loggers.clone());
    let mut occurrences: HashMap<(i8, &str), usize> = HashMap::new();
    resources.iter().for_each(|it| *occurrences.entry((it.resource_type, &*it.resource_name)).or_default() += 1);
    let outcomes = resources.iter().map(|resource| {
        let (kind, name) = (resource.resource_type, &*resource.resource_name);
        if let Some(step) = RestoreStep::decode(resource).filter(|_| mode == Mode::Incremental) {
            let may = RESTORE_PERMISSIONS.into_iter().all(|operation| planning.access.may_on_cluster(operation));
            let message = "A restore needs the ALTER, ALTER_CONFIGS and CLUSTER_ACTION permissions on the cluster.";
            let denial = || Rejection::new(ErrorCode::ClusterAuthorizationFailed, message);
            return if may || plan.repeats_finish(&step) {
                plan.restore(&step, RestorePurpose::of(resource))
            } else {
                Err(denial())
            };
        }
        if let Some(step) = BucketStep::decode(resource).filter(|_| mode == Mode::Incremental) {
            let needed = if step.is_of_broker() { &[acl::Operation::ClusterAction][..] } else { &RESTORE_PERMISSIONS };
            if !needed.iter().all(|operation| planning.access.may_on_cluster(*operation)) {
                let message = "This needs the ALTER, ALTER_CONFIGS and CLUSTER_ACTION permissions on the cluster.";
                return Err(Rejection::new(ErrorCode::ClusterAuthorizationFailed, message));
            }
            return plan.bucket_step(&step, planning.controller.random().next_u64(), planning.now.wall_ms);
        }
        if occurrences.get(&(kind, name)) != Some(&1) {
            return Err(invalid("Each resource must appear at most once."));
        }

        // Brokers report completed deletions from remote storage through this resource. They need not have the
        // ALTER_CONFIGS permission.
        if kind == ResourceType::Broker as i8
            && name.parse::<i32>().is_ok_and(|id| id.to_string() == remote_deletion::RESOURCE)
        {
            if !planning.access.may_on_cluster(acl::Operation::ClusterAction) {
                return Err(ErrorCode::ClusterAuthorizationFailed.into());
            }
            return match parse_changes(resource, mode)? {
                ConfigChange::Steps(steps) => plan.complete_remote_deletions(&steps),
                ConfigChange::Replace(_) => Err(invalid(format!("Node id must not be negative, but it is: {name}"))),
            };
        }
        // An operator requests a restore point through this resource, and so does a node that stops.
        if kind == ResourceType::Broker as i8 && name == backup::RESOURCE && mode == Mode::Incremental {
            let may = |operation| planning.access.unaudited().may_on_cluster(operation);
            if !may(acl::Operation::ClusterAction) && !planning.access.may_on_cluster(acl::Operation::Alter) {
                let message = "Requesting a restore point needs the ALTER permission on the cluster.";
                return Err(Rejection::new(ErrorCode::ClusterAuthorizationFailed, message));
            }
            let ConfigChange::Steps(steps) = parse_changes(resource, mode)? else {
                unreachable!("incremental changes are steps")
            };
            return plan.request_restore_point(&steps);
        }
        planning.access.configs(kind, name)?;

        // These keys make the nodes authenticate to another cluster with their own credentials, and can stop producers.
        if alters_region(resource) && !planning.access.may_on_cluster(acl::Operation::ClusterAction) {
            let message = "Changing region.* needs the CLUSTER_ACTION permission on the cluster.";
            return Err(Rejection::new(ErrorCode::ClusterAuthorizationFailed, message));
        }

        if kind == ResourceType::BrokerLogger as i8 && mode == Mode::Incremental {
            alter_loggers(plan.image().settings(), &loggers, resource).map(|next| loggers = next)
        } else {
            alter(&mut plan, resource, mode)
        }
    });

    let outcomes = outcomes.collect();
    Planned { plan, loggers, outcomes }
}

/// Whether a request names a `region.*` key. One that replaces all values keeps those that it leaves out.
fn alters_region(resource: &Resource<'_>) -> bool {
    resource.resource_type == ResourceType::Broker as i8
        && resource.configs.iter().any(|it| it.name.starts_with(region::PREFIX))
}

/// Applies all logger level changes of a resource, or none.
fn alter_loggers(settings: &BrokerSettings, loggers: &Loggers, resource: &Resource<'_>) -> Result<Loggers, Rejection> {
    let ConfigChange::Steps(steps) = parse_changes(resource, Mode::Incremental)? else {
        unreachable!("incremental changes are steps")
    };
    let unexpected = |own, got| format!("Unexpected node id. Expected {own}, but received {got}");
    check_own_node_id(settings, "Node", &resource.resource_name, unexpected)?;
    steps.iter().try_fold(loggers.clone(), |loggers, step| {
        let result = match step.operation {
            Operation::Set => loggers.with(&step.key, &step.value),
            Operation::Delete => loggers.without(&step.key),
            Operation::Append | Operation::Subtract => {
                let operation = step.operation.name();
                return Err(invalid(format!("{operation} operation is not allowed for the BROKER_LOGGER resource")));
            }
        };
        result.map_err(|error| {
            let code = match error {
                LoggerError::Root => ErrorCode::InvalidRequest,
                LoggerError::Unknown(_) | LoggerError::Level { .. } | LoggerError::TooMany => ErrorCode::InvalidConfig,
            };
            Rejection::new(code, error.to_string())
        })
    })
}

fn alter(plan: &mut Plan, resource: &Resource<'_>, mode: Mode) -> Result<(), Rejection> {
    let how = parse_changes(resource, mode)?;
    let target = target(plan, resource)?;
    plan.alter_configs(&target, &how)
}

/// Validates the form of a resource's changes, and returns them.
fn parse_changes(resource: &Resource<'_>, mode: Mode) -> Result<ConfigChange, Rejection> {
    let mut steps = Vec::with_capacity(resource.configs.len());
    let mut nulls = Vec::new();
    for config in &resource.configs {
        let Some(operation) = Operation::of(config.config_operation) else {
            let message = format!("Unknown operation {} for configuration {}", config.config_operation, config.name);
            return Err(invalid(message));
        };
        if config.value.is_none() && operation != Operation::Delete {
            nulls.push(&*config.name);
        }
        let key = config.name.to_string();
        let value = config.value.as_deref().unwrap_or_default().to_owned();
        steps.push(Step { key, operation, value });
    }

    if !nulls.is_empty() {
        return Err(invalid(format!("Null value not supported for : {}", nulls.join(", "))));
    }
    let mut keys: Vec<&str> = steps.iter().map(|step| step.key.as_str()).collect();
    keys.sort_unstable();
    keys.dedup();
    if keys.len() < steps.len() {
        return Err(invalid("Error due to duplicate config keys"));
    }

    Ok(match mode {
        Mode::Incremental => ConfigChange::Steps(steps),
        Mode::Replace => ConfigChange::Replace(steps.into_iter().map(|step| (step.key, step.value)).collect_map()),
    })
}

fn target(plan: &Plan, resource: &Resource<'_>) -> Result<ConfigResource, Rejection> {
    let (settings, kind, name) = (plan.image().settings(), resource.resource_type, &*resource.resource_name);
    match ResourceType::of(kind) {
        Some(ResourceType::Topic) => Ok(ConfigResource::Topic(name.to_owned())),
        Some(ResourceType::Broker) if name.is_empty() => Ok(ConfigResource::AllBrokers),
        Some(ResourceType::Broker) if plan.image().has_peers() => {
            let wrong = |_| invalid(format!("Node id must be an integer, but it is: {name}"));
            name.parse().map(ConfigResource::Broker).map_err(wrong)
        }
        Some(ResourceType::Broker) => {
            let unexpected = |own, got| format!("Unexpected broker id, expected {own}, but received {got}");
            check_own_node_id(settings, "Node", name, unexpected).map(|()| ConfigResource::Broker(settings.node_id))
        }
        Some(ResourceType::Group) => Ok(ConfigResource::Group(name.to_owned())),
        Some(ResourceType::ClientMetrics) => Ok(ConfigResource::ClientMetrics(name.to_owned())),
        Some(ResourceType::BrokerLogger) | None => Err(invalid(format!("Unknown resource type {kind}"))),
    }
}

/// Checks that `name` is this node's id, because a broker describes and alters only itself. `noun` is what the API's
/// error messages call a broker.
pub(super) fn check_own_node_id(
    settings: &BrokerSettings,
    noun: &str,
    name: &str,
    unexpected: impl Fn(i32, i32) -> String,
) -> Result<(), Rejection> {
    let own = settings.node_id;
    match name.parse::<i32>() {
        // With `core.endpoints` each core has a broker id, and they share the node's configuration.
        Ok(number) if settings.node_of(number) == own => Ok(()),
        Ok(number) => Err(invalid(unexpected(own, number))),
        Err(_) => Err(invalid(format!("{noun} id must be an integer, but it is: {name}"))),
    }
}
