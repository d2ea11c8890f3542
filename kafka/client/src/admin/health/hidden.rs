//! Problems that show in no metadata, and that only Ringlog's brokers can report. A broker that does not respond adds none.

use super::look::Status;
use crate::Client;
use crate::admin::{damage, strays};
use crate::text::joined;
use protocol::sickness::Sickness;
use std::collections::BTreeSet;
use std::time::Duration;

/// Time for each response.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Partitions that one sentence names.
const NAMED_MAX: usize = 5;

/// One sentence for each problem.
pub(super) fn problems(client: &mut Client, status: &Status) -> Vec<String> {
    let brokers = status.picture.nodes.iter().filter(|(id, node)| {
        node.is_broker
            && !node.is_fenced
            && status.builds.contains_key(id)
            && !node.sickness.contains(&Sickness::DiskHanging)
    });

    let mut problems = Vec::new();
    for (&id, node) in brokers {
        if node.sickness.contains(&Sickness::ReplicaDamaged)
            && let Some(names) =
                named(damage::list(client, id, TIMEOUT).unwrap_or_default().iter().map(ToString::to_string))
        {
            problems.push(format!("node {id} has corrupt batches in {names}: see `ringlog skip-corrupt --help`"));
        }

        let strays = strays::list(client, id, TIMEOUT).unwrap_or_default();
        let hiding = strays.iter().filter(|stray| stray.hides_records());
        if let Some(names) = named(hiding.map(|stray| format!("{}-{}", stray.topic, stray.partition))) {
            problems.push(format!(
                "node {id} has set aside records of {names} that the cluster may have lost: see `ringlog strays list`"
            ));
        }
    }
    problems
}

/// `None` if there are none.
fn named(partitions: impl Iterator<Item = String>) -> Option<String> {
    let partitions = BTreeSet::from_iter(partitions);
    let first = joined(partitions.iter().take(NAMED_MAX), ", ");
    match partitions.len() {
        0 => None,
        1..=NAMED_MAX => Some(first),
        count => Some(format!("{first} and {} more partitions", count - NAMED_MAX)),
    }
}
