//! Checks that partitions are available after a recovery command. It relies on the brokers' reports and reads no log.

use crate::client::{Client, TopicPartition};
use crate::failure::{Failure, Outcome};
use crate::progress::{Progress, counted};
use client::admin::damage;
use client::admin::health::{self, PartitionProblem};
use client::text::joined;
use protocol::sickness::Sickness;
use std::time::{Duration, Instant};

const RECHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The most partitions that the error message names.
const SHOWN_MAX: usize = 20;

/// Waits until the `wanted` partitions, or else all, serve their records and accept writes with `acks=all`.
pub(super) fn await_partitions(client: &mut Client, wanted: Option<&[TopicPartition]>) -> Outcome {
    let deadline = Instant::now() + client.settings().request_timeout;
    let _progress = Progress::begin(client.settings().signs, "checking that the partitions work");
    loop {
        let mut failing = failing_partitions(client)?;
        failing.retain(|(name, _)| wanted.is_none_or(|wanted| wanted.contains(name)));
        if failing.is_empty() {
            return Ok(());
        }
        if Instant::now() >= deadline {
            let count = counted(failing.len() as u64, "partition");
            let names = joined(failing.iter().take(SHOWN_MAX).map(|(name, state)| format!("{name} ({state})")), ", ");
            return Err(Failure::failed(format!("{count} cannot be used yet: {names}"))
                .hint("`ringlog cluster status` says why. You can repeat this command, which checks them again"));
        }
        std::thread::sleep(RECHECK_INTERVAL);
    }
}

/// Returns the unusable partitions, each with its state.
fn failing_partitions(client: &mut Client) -> Result<Vec<(TopicPartition, &'static str)>, Failure> {
    let (snapshot, timeout) = (health::describe(client)?, client.settings().request_timeout);
    let findings = snapshot.findings().into_iter().filter(|it| it.harm != PartitionProblem::UnderReplicated);
    let mut failing =
        Vec::from_iter(findings.map(|it| (TopicPartition::new(it.topic, it.partition.index), it.harm.name())));

    for (&id, _) in snapshot.nodes.iter().filter(|(_, node)| node.sickness.contains(&Sickness::ReplicaDamaged)) {
        for name in damage::list(client, id, timeout)? {
            let topics = snapshot.topics.iter().filter(|it| it.topic.name == name.topic);
            let mut partitions = topics.flat_map(|it| &it.topic.partitions);
            if partitions.any(|it| it.index == name.partition && it.leader == Some(id)) {
                failing.push((name, "damaged on its leader"));
            }
        }
    }
    Ok(failing)
}
