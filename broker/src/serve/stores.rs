//! A request that names other key or trust stores for this node waits until they have been tried, so that its sender learns of a wrong
//! password or subject. The files are the node's, so it is not the controller's business.

use super::effects::Effect;
use crate::api::answer::Planner;
use crate::config::Values;
use crate::config::alter::Operation;
use crate::config::broker::dynamic::is_of_stores;
use crate::config::resource::ResourceType;
use crate::controller::plan::Rejection;
use crate::request::Request;
use crate::{Broker, Store};
use protocol::messages::{AlterConfigsRequest, IncrementalAlterConfigsRequest};
use protocol::{ApiKey, ErrorCode};
use std::collections::BTreeMap;

const BROKER: i8 = ResourceType::Broker as i8;

/// The requests that wait, behind the last ticket that was given.
#[derive(Debug)]
pub(crate) struct Trials<C>(u64, BTreeMap<u64, (Request<C>, Planner<C>)>);

impl<C> Default for Trials<C> {
    fn default() -> Self {
        Trials(0, BTreeMap::new())
    }
}

impl<S: Store> Broker<S> {
    /// `true`: the request waits.
    pub(super) fn try_stores(&mut self, request: &Request<S::Chunk>, planner: Planner<S::Chunk>) -> bool {
        let named = self.stores_in(request).unwrap_or_default();
        let own = self.settings.node_id.to_string();
        if named.is_empty() || self.access(request).quietly().configs(BROKER, &own).is_err() {
            return false;
        }
        let stay = (request.header.key == ApiKey::IncrementalAlterConfigs).then(|| self.image.layers().broker.clone());
        let mut values: Values = stay.unwrap_or_default();
        values.retain(|key, _| !named.contains_key(key));
        values.extend(named.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))));
        let Trials(ticket, waiting) = &mut self.controller_host.trials;
        *ticket += 1;
        waiting.insert(*ticket, (request.clone(), planner));
        self.effects.push_back(Effect::TryStores { ticket: *ticket, values, named: named.into_keys().collect() });
        true
    }

    /// The keys of this node's stores that a request sets or deletes.
    fn stores_in(&self, request: &Request<S::Chunk>) -> Option<BTreeMap<String, Option<String>>> {
        let is_own = |kind, name: &str| {
            kind == BROKER && name.parse().is_ok_and(|id| self.settings.node_of(id) == self.settings.node_id)
        };
        let mut named = BTreeMap::new();
        let mut note = |key: &str, value: Option<&str>| {
            named.extend(is_of_stores(key).then(|| (key.to_owned(), value.map(str::to_owned))));
        };
        match request.header.key {
            ApiKey::AlterConfigs => {
                let resources = request.body(AlterConfigsRequest::decode).ok()?.resources;
                let own = resources.iter().filter(|it| is_own(it.resource_type, &it.resource_name));
                own.flat_map(|it| &it.configs).for_each(|it| note(&it.name, it.value.as_deref()));
            }
            ApiKey::IncrementalAlterConfigs => {
                let resources = request.body(IncrementalAlterConfigsRequest::decode).ok()?.resources;
                let own = resources.iter().filter(|it| is_own(it.resource_type, &it.resource_name));
                for config in own.flat_map(|it| &it.configs) {
                    let is_deleted = config.config_operation == Operation::Delete as i8;
                    note(&config.name, config.value.as_deref().filter(|_| !is_deleted));
                }
            }
            _ => return None,
        }
        Some(named)
    }

    pub(super) fn stores_tried(&mut self, ticket: u64, result: Result<(), String>) {
        let Some((request, planner)) = self.controller_host.trials.1.remove(&ticket) else { return };
        let served = match result {
            Ok(()) => self.change_now(&request, planner),
            Err(why) => {
                self.answer_without_controller(&request, planner, Some(&Rejection::new(ErrorCode::InvalidRequest, why)))
            }
        };
        if let Err(refusal) = served {
            self.close(request.origin, &refusal);
        }
    }
}
