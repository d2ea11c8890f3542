//! A request that names other key or trust stores for this node waits until they have been tried, so that its sender learns of a wrong
//! password or subject. The files are the node's, so it is not the controller's business.

use super::effects::Effect;
use super::local_configs::{BROKER, BrokerChange};
use crate::api::answer::Planner;
use crate::config::Values;
use crate::config::alter::Operation;
use crate::config::broker::dynamic::is_of_stores;
use crate::controller::plan::Rejection;
use crate::request::Request;
use crate::{Broker, Store};
use protocol::btree::CollectBTree;
use protocol::{ApiKey, ErrorCode};
use std::collections::BTreeMap;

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
        let named = self.stores_in(request);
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
    fn stores_in(&self, request: &Request<S::Chunk>) -> BTreeMap<String, Option<String>> {
        let local = BrokerChange::all_in(request).into_iter().filter(|change| change.is_local(&self.settings));
        let steps = local.flat_map(|change| change.steps).filter(|step| is_of_stores(&step.key));
        steps.map(|step| (step.key, (step.operation != Operation::Delete).then_some(step.value))).collect_map()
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
