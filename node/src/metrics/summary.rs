//! The console's overview of a node: its main figures, and the problems that it knows of.

use super::Running;
use super::probe::Readings;
use broker::counters::BOUNDS_US;
use console::{LogDirSummary, ShardSummary, Subject, Summary};
use protocol::ApiKey;
use protocol::sickness::Sickness;

/// A disk is low on space below this percentage, unless that is still [`ENOUGH_FREE_BYTES`]. `RinglogDiskNearlyFull` in
/// `packaging/monitoring/alerts.yml` has the same rule.
const LOW_FREE_PERCENT: u64 = 10;
/// Twenty segments of the default size.
const ENOUGH_FREE_BYTES: u64 = 20 << 30;

/// A problem, as `((affects_clients, text), subject)`.
type Problem = ((bool, String), Subject);

pub(super) fn of(readings: &Readings, running: &Running, certificates: &[(String, i64)]) -> (Summary, Vec<Subject>) {
    let (image, folders) = (readings.image(), readings.log_dirs());
    let own = node_problems(readings, running, &folders, certificates);
    let (problems, subjects) = cluster_problems(readings).into_iter().chain(own).unzip();

    let shard = |it: &super::ShardReading| ShardSummary {
        cpu_seconds: it.cpu_seconds,
        connections: it.connections,
        requests: it.net.frames,
        memory_bytes: it.memory_bytes[0] + it.memory_bytes[1],
    };
    let clients = || image.topics().filter(|topic| !topic.internal);
    let fetched = readings.topics();
    let summary = Summary {
        produced_bytes: readings.sum(|it| it.counters.appended.bytes),
        produced_records: readings.sum(|it| it.counters.appended.records),
        fetched_bytes: clients().filter_map(|topic| fetched.get(&topic.id)).map(|it| it.fetched_bytes).sum(),
        produce_latency: BOUNDS_US
            .into_iter()
            .chain([2 * BOUNDS_US[BOUNDS_US.len() - 1]])
            .zip(readings.latency(ApiKey::Produce).counts)
            .collect(),
        topics: clients().count(),
        partitions: clients().map(|topic| topic.partitions.len()).sum(),
        brokers: image.brokers().iter().filter(|id| image.is_unfenced(**id)).count(),
        shards: readings.shards.iter().map(shard).collect(),
        folders,
        problems,
    };
    (summary, subjects)
}

fn cluster_problems(readings: &Readings) -> Vec<Problem> {
    let (image, partition_counts, mut problems) = (readings.image(), readings.partition_counts(), Vec::new());
    if !readings.controller().0 {
        let text = "no controller is active, so leaders cannot change: a majority of the voters must run";
        problems.push(((true, text.to_owned()), Subject::Cluster));
    }
    for id in image.brokers().into_iter().filter(|id| !image.is_unfenced(*id)) {
        problems.push(((false, format!("broker {id} is down, or cut off from the controller")), Subject::Broker(id)));
    }
    for duplicate in image.duplicates() {
        problems.extend(duplicate.problem().map(|text| ((false, text), Subject::Broker(duplicate.broker_id))));
    }

    let kinds = [
        (true, "partitions without a leader", "; start the brokers that have them"),
        (false, "under-replicated partitions", ""),
        (true, "partitions under min ISR, which reject acks=all", ""),
    ];
    for (((affects_clients, what, advice), count), internal) in
        kinds.into_iter().zip(partition_counts.all).zip(partition_counts.internal)
    {
        // The summary's total leaves internal topics out, so this count can exceed it.
        let internal = if internal > 0 { format!(" ({internal} in internal topics)") } else { String::new() };
        problems.extend(
            (count > 0).then(|| ((affects_clients, format!("{what}: {count}{internal}{advice}")), Subject::Partitions)),
        );
    }

    problems.extend(super::regions::problems(readings).into_iter().map(|text| ((false, text), Subject::Regions)));
    problems
}

fn node_problems(
    readings: &Readings,
    running: &Running,
    log_dirs: &[LogDirSummary],
    certificates: &[(String, i64)],
) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (_, _, cause) in readings.health_causes().into_iter().filter(|(_, holds, _)| *holds) {
        problems.push(((true, format!("this node: {cause}; see Log")), Subject::Log));
    }
    problems.extend(super::retention::problems(readings).into_iter().map(|(text, subject)| ((false, text), subject)));
    let unhealthy = readings.replicas.iter().filter(|it| it.is_ailing).count();
    if unhealthy > 0 {
        let text = format!("replicas on this node that are corrupt or not writable: {unhealthy}; see Log");
        problems.push(((true, text), Subject::Log));
    }
    problems.extend(super::latent_problems::problems(readings).into_iter().map(|text| ((false, text), Subject::Log)));
    problems.extend(super::remote_storage::problems(readings));
    problems.extend(super::zones::problem(readings));

    for log_dir in log_dirs {
        if !log_dir.is_online {
            problems.push(((true, format!("log directory {} is offline; see Log", log_dir.path)), Subject::Log));
        } else if is_low_on_space(log_dir.free_bytes, log_dir.total_bytes) {
            // Clients are affected only once producers are refused, which is one of the health causes above.
            let mib = log_dir.free_bytes >> 20;
            let text = format!("the disk of {} has {mib} MiB left: lower retention, or add space", log_dir.path);
            problems.push(((false, text), Subject::Broker(readings.image().settings().node_id)));
        }
    }

    for (listener, days) in certificates.iter().filter(|(_, days)| *days < 14) {
        let text = format!("the certificate of {listener} has {} days left", days.max(&0));
        problems.push(((*days < 0, text), Subject::Settings("ssl.keystore")));
    }
    if readings.has_rejected_store() {
        problems.push(((false, format!("this node: {}", Sickness::CertificateRejected.description())), Subject::Log));
    }
    let connections: usize = readings.shards.iter().map(|it| it.connections).sum();
    if connections > running.connections_max / 10 * 9 {
        let text = format!("{connections} of {} connections are in use", running.connections_max);
        problems.push(((false, text), Subject::Settings("max.connections")));
    }
    problems
}

fn is_low_on_space(free_bytes: u64, total_bytes: u64) -> bool {
    free_bytes < (total_bytes / 100 * LOW_FREE_PERCENT).min(ENOUGH_FREE_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_low_only_by_both_its_share_and_its_bytes() {
        for (free_gib, total_gib, is_low) in
            [(1, 20, true), (3, 20, false), (19, 16_000, true), (160, 16_000, false), (0, 0, false)]
        {
            assert_eq!(is_low_on_space(free_gib << 30, total_gib << 30), is_low, "{free_gib} of {total_gib} GiB");
        }
    }
}
