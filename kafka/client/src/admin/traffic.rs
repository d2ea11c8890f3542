//! Reads a broker's [traffic by topic](protocol::traffic). It needs DESCRIBE on the cluster.

use super::private_call::call_broker;
use crate::{Client, Error};
use protocol::internal::calls::PrivateCall;
use protocol::internal::calls::traffic::{Request, Response};
use protocol::traffic::Traffic;
use std::collections::BTreeMap;
use std::time::Duration;

/// The sums over all shards of `broker`. `timeout` applies to each.
pub fn report(client: &mut Client, broker: i32, timeout: Duration) -> Result<BTreeMap<String, Traffic>, Error> {
    let (mut shard, mut topics) = (0_u16, BTreeMap::<String, Traffic>::new());
    loop {
        let lines = call_broker(client, broker, PrivateCall::Traffic, Some(Request { shard }.encode()), timeout)?;
        let response = Response::decode(&lines);
        for (topic, traffic) in response.topics {
            topics.entry(topic.to_owned()).or_default().merge(traffic);
        }

        shard += 1;
        if shard >= response.shards {
            return Ok(topics);
        }
    }
}
