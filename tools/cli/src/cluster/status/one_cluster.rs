//! Checks that all bootstrap addresses lead to one cluster. Clients use whichever responds first, and would scatter
//! their records.

use crate::failure::{Failure, Outcome};
use client::text::joined;
use client::{Address, Client, Nodes, Settings};

/// Skips addresses that do not respond: the status reports a broker that is down.
pub(super) fn check(settings: &Settings) -> Outcome {
    if settings.bootstrap.len() < 2 {
        return Ok(());
    }

    let settings = Settings { request_timeout: settings.connect_timeout, ..settings.clone() };
    let describe =
        |mut client: Client| Some((client.bootstrap_connection().ok()?.address().clone(), client.nodes().ok()?));
    let views: Vec<(Address, Nodes)> = Client::connect_each(&settings).iter().flatten().filter_map(describe).collect();
    if views.iter().all(|(_, one)| views.iter().all(|(_, other)| !are_separate(one, other))) {
        return Ok(());
    }

    let in_order = settings.bootstrap.iter().filter_map(|address| views.iter().find(|(at, _)| at == address));
    let lines = in_order.map(|(address, nodes)| {
        format!(
            "\n  {address}: cluster {}, brokers {}",
            nodes.cluster_id,
            joined(nodes.all.iter().map(|it| it.id), ",")
        )
    });
    Err(Failure::failed(format!("the addresses belong to different clusters:{}", joined(lines, "")))
        .hint("a client with this list writes to one of them at random; stop such producers")
        .hint("a broker joins a cluster only with an empty log directory, so save its records first"))
}

/// Containers often share one `CLUSTER_ID`, so equal ids prove nothing without a broker in common.
fn are_separate(one: &Nodes, other: &Nodes) -> bool {
    let shares_a_broker = one.all.iter().any(|broker| other.all.iter().any(|it| it.id == broker.id));
    !one.all.is_empty() && !other.all.is_empty() && (one.cluster_id != other.cluster_id || !shares_a_broker)
}
