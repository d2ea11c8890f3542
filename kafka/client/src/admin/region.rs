//! A region's `region.*` keys, which are defaults of all brokers, and its controller's replication reports.

use super::configs::resource::{BROKER_DEFAULTS, describe_request};
use crate::{Client, Error};
use protocol::btree::CollectBTree;
use protocol::messages::incremental_alter_configs::AlterableConfig;
use protocol::region::{RESOURCE_TYPE, Report, STATUS};
use std::collections::BTreeMap;
use std::time::Duration;

/// The keys that have a value.
pub fn values(client: &mut Client) -> Result<BTreeMap<String, String>, Error> {
    let answer = client.any(&describe_request(BROKER_DEFAULTS.kind.code(), [""]))?;
    let result = answer.read().results.pop().ok_or_else(|| Error::omitted(what()))?;
    Error::check(result.error_code, result.error_message.as_deref(), what)?;
    Ok(result.configs.iter().filter_map(|it| Some((it.name.to_string(), it.value.as_ref()?.to_string()))).collect_map())
}

/// Sets keys, without retries.
pub fn set(client: &mut Client, values: &[(&str, &str)]) -> Result<(), Error> {
    let configs = values.iter().map(|&(name, value)| AlterableConfig {
        name: name.into(),
        config_operation: 0,
        value: Some(value.into()),
    });
    let answer = client.any(&BROKER_DEFAULTS.alter_request(configs.collect(), false))?;
    answer.read().responses.iter().try_for_each(|it| Error::check(it.error_code, it.error_message.as_deref(), what))
}

/// A follower's own report, or those of a primary's followers. Brokers forward the request to the active controller.
pub fn reports(client: &mut Client, within: Duration) -> Result<Vec<Report>, Error> {
    let answer = client.any_within(&describe_request(RESOURCE_TYPE, [STATUS]), within)?;
    let result = answer.read().results.pop().ok_or_else(|| Error::omitted(what()))?;
    Error::check(result.error_code, result.error_message.as_deref(), what)?;
    Ok(Report::decode(result.configs.iter().map(|it| &*it.name)))
}

fn what() -> String {
    "the region".to_owned()
}
