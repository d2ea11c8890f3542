//! Alters and describes the configurations of topics, a group, a client metrics subscription and brokers.

use super::{admin, tiering};
use crate::actor::Actor;
use crate::checks::{Alteration, Checked, Config, Resource, TopicState, ensure};
use broker::config::Values;
use protocol::ErrorCode;
use protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use protocol::messages::{
    AlterConfigsRequest, IncrementalAlterConfigsRequest, alter_configs, incremental_alter_configs as incremental,
};

/// Config resource types.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
const CLIENT_METRICS: i8 = 16;
pub(super) const GROUP: i8 = 32;
/// The type and name of other resources, and the source with which DescribeConfigs marks their own values.
const OTHERS: [(i8, &str, i8); 4] =
    [(GROUP, "l0", 8), (CLIENT_METRICS, "subscription", 7), (BROKER, "", 3), (BROKER, "1", 2)];
const TOPIC_SOURCE: i8 = 1;
/// Each pending alteration multiplies the states that the check must allow.
const PENDING_MAX: usize = 3;
/// In a list of values, deletes the key.
const UNSET: &str = "unset";
/// The only limit that an alteration gives `retention.bytes`.
pub(crate) const ALTERED_RETENTION_BYTES: &str = "60000";

/// Alters the topic or another resource. Some requests are invalid, or only validate.
pub(super) async fn alter(me: &mut Actor, topic: String) -> Checked {
    let (kind, name, _) = if me.rng.below(4) == 0 { me.pick(&OTHERS) } else { (TOPIC, &*topic, TOPIC_SOURCE) };
    let resource = (kind, name.to_owned());
    let (before, pending_count) = with_config(me, &resource, |it| (it.possible[0].clone(), it.pending.len()));
    if pending_count >= PENDING_MAX && !me.scene.plan.is_single() {
        return Ok(());
    }

    let mut alteration = draw(me, kind, &before);
    // The brokers' default includes the cluster's `min.insync.replicas`, which cannot be deleted.
    // And an outdated value of `remote.storage.enable` could be refused.
    let is_tiering_known = with_config(me, &resource, |config| {
        config.possible.iter().all(|values| values.get(tiering::ENABLE) == before.get(tiering::ENABLE))
    });
    if me.rng.below(4) == 0 && (!name.is_empty() || me.scene.plan.is_single()) && is_tiering_known {
        let steps = alteration.apply(&before).into_iter().map(|(key, value)| (key, Some(value))).collect();
        alteration = Alteration { steps, replaces: true };
    }
    let (is_invalid, validate_only) = (me.rng.below(5) == 0, me.rng.below(6) == 0);
    if is_invalid {
        alteration.steps.insert(choices(kind)[0].0.to_owned(), Some("-5".to_owned()));
    }
    let request = Request { alteration, is_invalid, validate_only };
    apply(me, resource, request).await
}

/// Sets one valid value of a topic.
pub(super) async fn set(me: &mut Actor, topic: String, key: &str, value: &str) -> Checked {
    let resource = (TOPIC, topic);
    if with_config(me, &resource, |config| config.pending.len()) >= PENDING_MAX && !me.scene.plan.is_single() {
        return Ok(());
    }
    let alteration = Alteration { steps: [(key.to_owned(), Some(value.to_owned()))].into(), replaces: false };
    apply(me, resource, Request { alteration, is_invalid: false, validate_only: false }).await
}

/// The configurations that a topic may have now.
pub(super) fn possible(me: &Actor, topic: &str) -> Vec<Values> {
    with_config(me, &(TOPIC, topic.to_owned()), |config| config.possible.clone())
}

struct Request {
    alteration: Alteration,
    is_invalid: bool,
    validate_only: bool,
}

/// Sends an alteration, and enters its outcome into the catalog.
async fn apply(me: &mut Actor, resource: Resource, request: Request) -> Checked {
    let Request { alteration, is_invalid, validate_only } = request;
    let before = with_config(me, &resource, |config| config.possible[0].clone());
    let has_effect = !is_invalid && !validate_only;
    let partitions = me.scene.partitions_of(&resource.1);
    if has_effect && is_weak(&alteration.apply(&before)) {
        partitions.iter().for_each(|key| me.scene.log(*key).weaken());
    }

    tracing::info!(validate_only, "{resource:?} gets {alteration:?}");
    let is_accepted = send(me, &resource, &alteration, validate_only).await?;
    ensure!(is_accepted != Some(is_invalid), "validation: {alteration:?} of {resource:?} is accepted: {is_invalid}");
    if has_effect {
        let may_be_weak = with_config(me, &resource, |config| {
            if is_accepted.is_none() {
                config.may_be_altered(alteration);
            } else {
                // Only a forwarded request can be overtaken by a later one.
                config.pending.retain(|_| !me.scene.plan.is_single());
                config.altered(&alteration);
            }
            config.possible.iter().any(is_weak)
        });
        partitions.iter().for_each(|key| me.scene.log(*key).is_weak = may_be_weak);
    }
    Ok(())
}

/// Compares what a node describes with the catalog. False if it does not respond, or its metadata is behind.
pub(super) async fn verify(me: &mut Actor, to: i32) -> Checked<bool> {
    let topics = admin::names(me, TopicState::Exists);
    let mut wanted = Vec::from_iter(me.scene.oracle.borrow().catalog.configs.keys().cloned());
    wanted.retain(|(kind, name)| if *kind == TOPIC { topics.contains(name) } else { name != "1" || to == 1 });
    let describe = |(resource_type, name): Resource| DescribeConfigsResource {
        resource_type,
        resource_name: name.into(),
        configuration_keys: None,
    };
    let request =
        DescribeConfigsRequest { resources: wanted.into_iter().map(describe).collect(), ..Default::default() };
    let Some(reply) = me.call(to, 4, &request).await?.filter(|_| me.must_be_current()) else { return Ok(false) };

    for result in reply.read().results {
        let (kind, name) = (result.resource_type, &*result.resource_name);
        let source = OTHERS.iter().find(|it| (it.0, it.1) == (kind, name)).map_or(TOPIC_SOURCE, |it| it.2);
        let own = result.configs.iter().filter(|it| it.config_source == source);
        let mut values =
            Values::from_iter(own.map(|it| (it.name.to_string(), it.value.as_deref().unwrap_or_default().to_owned())));
        // The controller sets these.
        values.remove(broker::internal::RECOVERY_KEY);
        values.remove(protocol::duplicate::KEY);
        // `operator`, `balancing` and `zones` alter these concurrently.
        values.retain(|key, _| !["replica", "balancer.", "maintenance."].iter().any(|part| key.contains(part)));
        with_config(me, &(kind, name.to_owned()), |config| config.described(name, values))?;
    }
    Ok(true)
}

/// Keys, and values that change nothing for the clients. The first key rejects negative numbers.
fn choices(kind: i8) -> Vec<(&'static str, &'static [&'static str])> {
    const SIZES: &[&str] = &["1048576", "2097152", UNSET];
    const INTERVALS: &[&str] = &["512", "1024", "4096", UNSET];
    match kind {
        TOPIC => vec![("max.message.bytes", SIZES), ("segment.bytes", SIZES), ("index.interval.bytes", INTERVALS)],
        GROUP => vec![
            ("consumer.session.timeout.ms", &["20000", "30000", UNSET]),
            ("consumer.heartbeat.interval.ms", &["1000", "2000", UNSET]),
        ],
        CLIENT_METRICS => vec![("interval.ms", &["1000", "60000", UNSET])],
        _ => vec![("message.max.bytes", SIZES), ("log.index.interval.bytes", INTERVALS)],
    }
}

fn draw(me: &mut Actor, kind: i8, before: &Values) -> Alteration {
    let mut choices = choices(kind);
    if kind == TOPIC && before.get("cleanup.policy").is_none_or(|policy| policy != "compact") {
        choices.push(("cleanup.policy", &["delete", "", UNSET]));
    }
    if before.contains_key("retention.bytes") {
        choices.push(("retention.bytes", &["-1", ALTERED_RETENTION_BYTES]));
    }
    if before.contains_key(tiering::ENABLE) {
        choices.push(("local.retention.bytes", tiering::LOCAL_BYTES));
    } else if before.contains_key("retention.bytes") {
        choices.push(("retention.ms", &["-1", "20000"]));
    }
    if kind == TOPIC && me.scene.plan.is_single() {
        choices.push(("segment.ms", &["500", "5000", "3600000", UNSET]));
        choices.push(("durability", &["none", "interval", "fsync", "fsync"]));
    }

    let always = me.pick(&choices).0;
    choices.retain(|(key, _)| *key == always || me.rng.coin());
    let steps = choices
        .into_iter()
        .map(|(key, values)| (key.to_owned(), Some(me.pick(values).to_owned()).filter(|it| it != UNSET)));
    Alteration { steps: steps.collect(), replaces: false }
}

/// Whether the alteration was accepted or rejected as invalid; `None` if that is unknown.
async fn send(
    me: &mut Actor,
    resource: &Resource,
    alteration: &Alteration,
    validate_only: bool,
) -> Checked<Option<bool>> {
    let (resource_type, resource_name) = (resource.0, resource.1.as_str().into());
    let to = resource.1.parse().unwrap_or(me.any_node());
    let steps =
        alteration.steps.iter().map(|(key, value)| (key.as_str().into(), value.as_deref().map(protocol::Str::from)));
    let code = if alteration.replaces {
        let configs = steps.map(|(name, value)| alter_configs::AlterableConfig { name, value }).collect();
        let resources = vec![alter_configs::AlterConfigsResource { resource_type, resource_name, configs }];
        let reply = me.call(to, 2, &AlterConfigsRequest { resources, validate_only }).await?;
        reply.map(|reply| reply.read().responses.first().map(|it| it.error_code).ok_or("no result"))
    } else {
        let configs = steps
            .map(|(name, value)| incremental::AlterableConfig { name, config_operation: value.is_none().into(), value })
            .collect();
        let resources = vec![incremental::AlterConfigsResource { resource_type, resource_name, configs }];
        let reply = me.call(to, 1, &IncrementalAlterConfigsRequest { resources, validate_only }).await?;
        reply.map(|reply| reply.read().responses.first().map(|it| it.error_code).ok_or("no result"))
    };

    let Some(code) = code.transpose()? else { return Ok(None) };
    if matches!(ErrorCode::try_from(code), Ok(ErrorCode::InvalidConfig | ErrorCode::InvalidRequest)) {
        return Ok(Some(false));
    }
    Ok(me.succeeded(code)?.then_some(true))
}

fn is_weak(values: &Values) -> bool {
    values.get("durability").is_some_and(|it| it != "fsync")
}

fn with_config<T>(me: &Actor, resource: &Resource, action: impl FnOnce(&mut Config) -> T) -> T {
    let configs = &mut me.scene.oracle.borrow_mut().catalog.configs;
    action(configs.entry(resource.clone()).or_insert_with(|| Config::new(Values::new())))
}
