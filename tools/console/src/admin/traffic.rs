//! The traffic counters of every broker. The page derives rates from them broker by broker, so that one that restarts
//! or does not respond cannot cause a spike.

use super::Caller;
use super::storage::{TIMEOUT, query_brokers};
use client::Topics;
use client::admin::traffic;
use client::failure::Failure;
use client::time::now_ms;
use security::acl::Operation;
use serde_json::{Value, json};

/// For one topic, or for all that the user may describe. It lists no broker without DESCRIBE on the cluster.
pub(super) fn read(caller: &Caller, topic: &str) -> Result<Value, Failure> {
    let named = [topic];
    let cluster = caller.connect()?.metadata(if topic.is_empty() { Topics::All } else { Topics::Named(&named) })?;
    // Checked first, or every refresh would add a denial to each broker's audit log.
    if caller.require_permission(Operation::Describe).is_err() {
        return Ok(json!({ "brokers": [], "unavailable": [] }));
    }

    let reports = query_brokers(caller, &cluster, |client, id| Ok((traffic::report(client, id, TIMEOUT)?, now_ms())));
    let (mut brokers, mut unavailable) = (Vec::new(), Vec::new());
    for (id, report) in reports {
        match report {
            Ok((topics, at_ms)) => {
                let visible = topics.iter().filter(|(name, _)| cluster.topic(name).is_some());
                let rows = visible.map(|(name, it)| json!([name, it.bytes_in, it.bytes_out, it.records_in]));
                brokers.push(json!({ "broker": id, "at_ms": at_ms, "topics": Value::from_iter(rows) }));
            }
            Err(error) => unavailable.push(json!({ "broker": id, "why": error.to_string() })),
        }
    }
    Ok(json!({ "brokers": brokers, "unavailable": unavailable }))
}
