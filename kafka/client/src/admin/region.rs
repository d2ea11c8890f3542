//! A region's `region.*` keys, which are defaults of all brokers, its controller's replication reports, and inherited
//! log ends.

use super::configs::resource::{BROKER_DEFAULTS, describe_request};
use crate::{Client, Cluster, Error};
use protocol::btree::CollectBTree;
use protocol::internal::calls::PrivateCall;
use protocol::internal::calls::salts::Salt;
use protocol::messages::OffsetForLeaderEpochRequest;
use protocol::messages::incremental_alter_configs::AlterableConfig;
use protocol::messages::offset_for_leader_epoch::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use protocol::region::Report;
use std::collections::BTreeMap;
use std::time::Duration;

/// The bits of a leader epoch below its region's generation.
const EPOCH_MASK: i32 = (1 << 20) - 1;

/// The keys that have a value.
pub fn values(client: &mut Client) -> Result<BTreeMap<String, String>, Error> {
    let reply = client.any(&describe_request(BROKER_DEFAULTS.kind.code(), [""]))?;
    let result = reply.read().results.pop().ok_or_else(|| Error::omitted(what()))?;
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
    let reply = client.any(&BROKER_DEFAULTS.alter_request(configs.collect(), false))?;
    reply.read().responses.iter().try_for_each(|it| Error::check(it.error_code, it.error_message.as_deref(), what))
}

/// A follower's own report, or those of a primary's followers. Brokers forward the request to the active controller.
pub fn reports(client: &mut Client, timeout: Duration) -> Result<Vec<Report>, Error> {
    let reply = client.any_within(&PrivateCall::RegionStatus.request(None), timeout)?;
    let result = reply.read().results.pop().ok_or_else(|| Error::omitted(what()))?;
    Error::check(result.error_code, result.error_message.as_deref(), what)?;
    Ok(Report::decode(result.configs.iter().map(|it| &*it.name)))
}

/// A hash of each SCRAM credential's salt, by user and mechanism code. Two regions have the same only for a replicated
/// credential.
pub fn salts(client: &mut Client) -> Result<BTreeMap<(String, i8), String>, Error> {
    let reply = client.any(&PrivateCall::Salts.request(None))?;
    let result = reply.read().results.pop().ok_or_else(|| Error::omitted(what()))?;
    Error::check(result.error_code, result.error_message.as_deref(), what)?;
    let salts = result.configs.iter().filter_map(|entry| Salt::decode(&entry.name));
    Ok(salts.map(|salt| ((salt.user.to_owned(), salt.mechanism), format!("{:x}", salt.hash))).collect_map())
}

/// Where the previous generation's records end in the partitions of this leader. Omits partitions with errors.
pub fn inherited_ends(client: &mut Client, cluster: &Cluster, leader: i32) -> Result<Vec<(String, i32, i64)>, Error> {
    let topics = cluster.topics.iter().filter(|topic| !topic.is_internal).map(|topic| {
        let partitions = topic.partitions.iter().filter(|it| it.leader == Some(leader)).map(|it| {
            let leader_epoch = (it.leader_epoch.max(0) & !EPOCH_MASK) - 1;
            OffsetForLeaderPartition { partition: it.index, leader_epoch, ..Default::default() }
        });
        OffsetForLeaderTopic { topic: topic.name.as_str().into(), partitions: partitions.collect() }
    });
    let reply = client.broker(leader, &OffsetForLeaderEpochRequest { replica_id: -1, topics: topics.collect() })?;
    let mut ends = Vec::new();
    for topic in reply.read().topics {
        let found = topic.partitions.iter().filter(|it| it.error_code == 0 && it.end_offset >= 0);
        ends.extend(found.map(|it| (topic.topic.to_string(), it.partition, it.end_offset)));
    }
    Ok(ends)
}

fn what() -> String {
    "the region".to_owned()
}
