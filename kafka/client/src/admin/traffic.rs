//! Reads a broker's [traffic by topic](protocol::traffic). It needs DESCRIBE on the cluster.

use super::strays::describe_private_resource;
use crate::{Client, Error};
use protocol::traffic::{RESOURCE_NAME, Traffic};
use std::collections::BTreeMap;
use std::time::Duration;

/// The sums over all shards of `broker`. `timeout` applies to each.
pub fn report(client: &mut Client, broker: i32, timeout: Duration) -> Result<BTreeMap<String, Traffic>, Error> {
    let (mut shard, mut topics) = (0_u16, BTreeMap::<String, Traffic>::new());
    loop {
        let lines = describe_private_resource(client, broker, RESOURCE_NAME, Some(&shard.to_string()), timeout)?;
        for (topic, traffic) in lines.iter().skip(1).filter_map(|line| Traffic::decode(line)) {
            topics.entry(topic.to_owned()).or_default().merge(traffic);
        }

        shard += 1;
        if shard >= lines.first().and_then(|it| it.parse::<u16>().ok()).unwrap_or(0) {
            return Ok(topics);
        }
    }
}
