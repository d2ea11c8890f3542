//! Configs of topics, brokers, loggers, client metrics and groups.

pub mod names;
pub mod resource;

use crate::Client;
use crate::failure::{Failure, Outcome};
use protocol::ErrorCode;
use resource::{Change, Kind, Resource, UnknownConfig};

/// Fails for a topic or broker that does not exist, with the most similar name as a hint.
pub fn require(client: &mut Client, resource: &Resource) -> Outcome {
    // Groups and client metrics subscriptions may have configs before they exist.
    let must_exist = matches!(resource.kind, Kind::Topics | Kind::Brokers | Kind::BrokerLoggers);
    if must_exist && !resource.exists(client)? {
        let known = resource::list(client, resource.kind)?;
        let failure = Failure::not_found(format!("{} does not exist", resource.shown()));
        return Err(failure.did_you_mean(&resource.name, known.iter().map(String::as_str)));
    }
    Ok(())
}

/// Like [`alter`], but rejects unknown broker configs, which a broker would store without effect.
pub fn alter_known(client: &mut Client, resource: &Resource, changes: &[Change], validate_only: bool) -> Outcome {
    if let Some(UnknownConfig { name, nearest }) = resource.unknown_configs(client, changes)?.into_iter().next() {
        let failure = Failure::not_found(format!("brokers have no setting `{name}` that can change while they run"));
        return Err(failure.did_you_mean(&name, nearest.as_deref()).hint("kafka-configs stores it anyway"));
    }

    alter(client, resource, changes, validate_only).map_err(crate::units::explain)
}

/// Alters configs. If a name is rejected, the hint suggests the most similar one that the broker knows.
pub fn alter(client: &mut Client, resource: &Resource, changes: &[Change], validate_only: bool) -> Outcome {
    let Err(error) = resource.change(client, changes, validate_only) else { return Ok(()) };
    let is_config = error.code() == Some(ErrorCode::InvalidConfig);
    let is_missing = error.code() == Some(ErrorCode::UnknownTopicOrPartition);
    let failure = Failure::from(error);
    // The hints need further requests. Their errors are ignored, so that the original error is reported.
    if is_missing {
        let known = resource::list(client, resource.kind).unwrap_or_default();
        return Err(failure.did_you_mean(&resource.name, known.iter().map(String::as_str)));
    }
    if !is_config {
        return Err(failure);
    }
    let known = resource.read(client, true).unwrap_or_default();
    let is_unknown = |name: &&str| !known.iter().any(|entry| entry.name == **name);
    match changes.iter().map(Change::name).find(is_unknown) {
        Some(name) => Err(failure.did_you_mean(name, known.iter().map(|entry| entry.name.as_str()))),
        None => Err(failure),
    }
}
