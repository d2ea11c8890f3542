//! The status line of the schema registry. The health of `_schemas` is reported with that of the other partitions.

use client::Client;
use client::admin::configs::resource::{Kind, Resource};
use client::admin::health::ClusterSnapshot;
use client::conditional::MARKER_SETTING;
use std::time::Duration;

const TOPIC: &str = "_schemas";
const LISTENER_SETTING: &str = "schema.registry.listener";
const TIMEOUT: Duration = Duration::from_secs(2);

/// `None` before the first schema is registered, and if only another registry uses the topic.
pub(super) fn line(client: &mut Client, snapshot: &ClusterSnapshot) -> Option<String> {
    snapshot.topics.iter().find(|it| it.topic.name == TOPIC)?;
    let serving = snapshot.nodes.iter().filter(|(_, it)| it.is_broker && snapshot.node_problem(it).is_none());
    let brokers = Vec::from_iter(serving.map(|(id, _)| *id));

    let marker = Resource::new(Kind::Topics, TOPIC).value_on(client, *brokers.first()?, MARKER_SETTING, TIMEOUT);
    let listeners = Vec::from_iter(brokers.iter().filter_map(|&id| {
        let address = Resource::new(Kind::Brokers, id.to_string()).value_on(client, id, LISTENER_SETTING, TIMEOUT)?;
        (!address.is_empty()).then(|| format!("node {id} ({address})"))
    }));
    describe(&listeners, marker.as_deref())
}

fn describe(listeners: &[String], marker: Option<&str>) -> Option<String> {
    let is_marked = marker.is_some_and(|it| it.eq_ignore_ascii_case("true"));
    if listeners.is_empty() {
        return is_marked.then(|| format!("schema registry: no running node reports a {LISTENER_SETTING}"));
    }
    let limit = if is_marked { String::new() } else { format!("; read-only until {TOPIC} has {MARKER_SETTING}=true") };
    Some(format!("schema registry: served by {}{limit}", listeners.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_names_the_nodes_and_what_is_missing() {
        let one = ["node 1 (:8081)".to_owned()];
        assert_eq!(describe(&one, Some("true")).unwrap(), "schema registry: served by node 1 (:8081)");
        assert!(describe(&one, None).unwrap().ends_with("ringlog.schema.registry=true"));
        assert!(describe(&[], Some("true")).unwrap().ends_with(LISTENER_SETTING));
        assert_eq!(describe(&[], None), None);
    }
}
