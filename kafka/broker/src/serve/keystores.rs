//! Validates new TLS key stores and trust stores before their configuration is accepted, so that the client learns of a
//! wrong password or subject. The files are local, so the broker does this and not the controller.

use super::local_configs::{BROKER, BrokerChange};
use crate::access::Access;
use crate::config::Values;
use crate::config::alter::Operation;
use crate::config::broker::dynamic::is_of_stores;
use crate::controller::plan::Rejection;
use crate::metadata::MetadataImage;
use crate::request::Request;
use crate::{Broker, BrokerSettings, Chunk, Storage};
use protocol::btree::CollectBTree;
use protocol::{ApiKey, ErrorCode};
use std::collections::BTreeMap;

/// If a request changes this node's key store or trust store settings, returns the resulting dynamic configuration and
/// the changed keys.
pub(super) fn to_validate(
    request: &Request<impl Chunk>,
    access: Access<'_>,
    settings: &BrokerSettings,
    image: &MetadataImage,
) -> Option<(Values, Vec<String>)> {
    let local = BrokerChange::all_in(request).into_iter().filter(|change| change.is_local(settings));
    let steps = local.flat_map(|change| change.steps).filter(|step| is_of_stores(&step.key));
    let named: BTreeMap<String, Option<String>> =
        steps.map(|step| (step.key, (step.operation != Operation::Delete).then_some(step.value))).collect_map();
    if named.is_empty() || access.unaudited().configs(BROKER, &settings.node_id.to_string()).is_err() {
        return None;
    }

    let unchanged = (request.header.key == ApiKey::IncrementalAlterConfigs).then(|| image.layers().broker.clone());
    let mut values: Values = unchanged.unwrap_or_default();
    values.retain(|key, _| !named.contains_key(key));
    values.extend(named.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))));
    Some((values, named.into_keys().collect()))
}

impl<S: Storage> Broker<S> {
    /// Continues the request that waited for this validation, or fails it.
    pub(super) fn handle_keystores_validated(&mut self, ticket: u64, result: Result<(), String>) {
        let Some((request, planner)) = self.controller_host.awaiting_keystores.remove(&ticket) else { return };
        let served = match result {
            Ok(()) => self.plan_change(&request, planner),
            Err(reason) => self.respond_without_controller(
                &request,
                planner,
                Some(&Rejection::new(ErrorCode::InvalidRequest, reason)),
            ),
        };
        if let Err(error) = served {
            self.close_connection(request.origin, &error);
        }
    }
}
