//! Problems that show in no metadata, and that only Ringlog's brokers can report. They need DESCRIBE on the cluster.

use super::collect::Status;
use super::diagnose::Node;
use crate::admin::configs::resource::BROKER_DEFAULTS;
use crate::admin::private_call::call_broker;
use crate::admin::quorum::{self, Quorum};
use crate::admin::tiers::{self, Report, Scope};
use crate::admin::{damage, strays};
use crate::text::joined;
use crate::{Client, Error};
use balancer::job::JOB;
use balancer::status::STALLED_PREFIX;
use protocol::ErrorCode;
use protocol::internal::calls::PrivateCall;
use protocol::sickness::Sickness;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The timeout of each request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Brokers find a new controller within this many pauses.
const ATTEMPTS_MAX: usize = 12;
const PAUSE: Duration = Duration::from_millis(250);
/// The most partitions that one message names.
const NAMED_MAX: usize = 5;

/// One sentence for each problem.
pub(super) fn problems(client: &mut Client, status: &Status) -> Vec<String> {
    let brokers = reporting_brokers(status);
    let mut problems = Vec::new();
    if let Some((&id, _)) = brokers.clone().next().filter(|_| status.picture.quorum.is_some()) {
        problems.extend(stalled_job(client, id));
        let unseen = brokers.clone().filter(|(_, node)| node.seat.is_none() && node.sickness.is_empty());
        problems.extend(without_metadata(client, unseen.map(|(id, _)| *id).collect()).into_iter().map(|id| {
            format!(
                "node {id} does not fetch the metadata log, and its log says why. If the controller was restored from a backup, stop \
                 all nodes and run `ringlog cluster recover` on it"
            )
        }));
    }
    for (&id, node) in brokers {
        if node.sickness.contains(&Sickness::ReplicaDamaged)
            && let Some(names) =
                named(damage::list(client, id, TIMEOUT).unwrap_or_default().iter().map(ToString::to_string))
        {
            problems.push(format!(
                "node {id} has corrupt or missing batches in {names}: if files were moved or replaced, stop the node and \
                 put the originals back. Otherwise see `ringlog skip-corrupt --help`"
            ));
        }

        let strays = strays::list(client, id, TIMEOUT).unwrap_or_else(|error| {
            let is_fault = error.code() == Some(ErrorCode::KafkaStorageError) || matches!(error, Error::Late { .. });
            if is_fault && node.sickness.is_empty() {
                problems.push(format!("node {id} cannot list its stray directories: {error}"));
            }
            Vec::new()
        });
        let hiding = strays.iter().filter(|stray| stray.hides_records());
        if let Some(names) = named(hiding.map(|stray| format!("{}-{}", stray.topic, stray.partition))) {
            problems.push(format!(
                "node {id} has set aside records of {names} that the cluster may have lost: see `ringlog strays list`"
            ));
        }
    }

    let outages = status.tiers.iter().filter_map(|(id, report)| Some((id, tiers::describe_outage(report)?)));
    problems.extend(outages.map(|(id, outage)| format!("node {id} {outage}")));
    let damage = status.tiers.iter().filter_map(|(id, report)| Some((id, tiers::describe_damage(report)?)));
    problems.extend(damage.map(|(id, damage)| format!("node {id} {damage}")));
    problems.extend(status.backup().filter(|backup| tiers::is_backup_failing(backup)).map(tiers::describe_backup));
    problems
}

/// The totals of each broker that has a bucket, or knows of a tiered topic.
pub(super) fn tiers(client: &mut Client, status: &Status) -> BTreeMap<i32, Report> {
    let reports = reporting_brokers(status)
        .filter_map(|(&id, _)| Some((id, tiers::report(client, id, Scope::Totals, TIMEOUT).ok()?)));
    reports.filter(|(_, report)| report.shards > 0).collect()
}

/// The brokers that have Ringlog's private resources, and will respond.
pub(super) fn reporting_brokers(status: &Status) -> impl Iterator<Item = (&i32, &Node)> + Clone {
    status.picture.nodes.iter().filter(move |(id, node)| {
        node.is_broker
            && !node.is_fenced
            && status.builds.contains_key(id)
            && !node.sickness.contains(&Sickness::DiskHanging)
    })
}

/// The `brokers` that still have not fetched the metadata log after a grace period. They are not fenced, because the
/// controller accepts heartbeats even from a broker whose log it rejects.
fn without_metadata(client: &mut Client, mut brokers: Vec<i32>) -> Vec<i32> {
    for _ in 0..ATTEMPTS_MAX {
        if brokers.is_empty() {
            break;
        }
        std::thread::sleep(PAUSE);
        let response = client.any_within(&quorum::request(), TIMEOUT);
        let Ok(quorum) = response.and_then(|reply| Quorum::new(&reply.read())) else { break };
        brokers.retain(|id| quorum.observers.iter().chain(&quorum.voters).all(|replica| replica.replica_id != *id));
    }
    brokers
}

/// Queries the controller only while a job exists, because it may be a Kafka controller.
fn stalled_job(client: &mut Client, broker: i32) -> Option<String> {
    BROKER_DEFAULTS.value_on(client, broker, JOB, TIMEOUT)?;
    let lines = call_broker(client, broker, PrivateCall::Balancer, None, TIMEOUT).ok()?;
    lines.iter().find_map(|line| line.strip_prefix(STALLED_PREFIX)).map(str::to_owned)
}

/// Lists the first few partitions for a message. Returns `None` if there are none.
fn named(partitions: impl Iterator<Item = String>) -> Option<String> {
    let partitions = BTreeSet::from_iter(partitions);
    let first = joined(partitions.iter().take(NAMED_MAX), ", ");
    match partitions.len() {
        0 => None,
        1..=NAMED_MAX => Some(first),
        count => Some(format!("{first} and {} more partitions", count - NAMED_MAX)),
    }
}
