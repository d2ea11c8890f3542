//! A node in a few numbers, and what is wrong as far as it knows, in sentences.

use super::Running;
use super::probe::Readings;
use broker::counters::BOUNDS_US;
use console::{ShardSummary, Summary};
use protocol::ApiKey;

pub(super) fn of(readings: &Readings, running: &Running, certificates: &[(String, i64)]) -> Summary {
    let (image, folders, mut problems) = (readings.image(), readings.folders(), Vec::new());
    let mut note = |holds: bool, is_harm: bool, text: String| problems.extend(holds.then_some((is_harm, text)));
    let [offline, under_replicated, under_min_isr] = readings.census().all;
    let (brokers, ailing) = (image.brokers(), readings.replicas.iter().filter(|it| it.is_ailing).count());
    note(
        !readings.controller().0,
        true,
        "no controller is active, so leaders cannot change: a majority of the voters must run".to_owned(),
    );
    for (_, holds, cause) in readings.sickness() {
        note(holds, true, format!("this node: {cause}; see Log"));
    }
    note(offline > 0, true, format!("partitions without a leader: {offline}; start the brokers that have them"));
    note(under_min_isr > 0, true, format!("partitions under min ISR, which reject acks=all: {under_min_isr}"));
    note(ailing > 0, true, format!("replicas on this node that are corrupt or not writable: {ailing}; see Log"));
    for id in brokers.iter().filter(|id| !image.is_alive(**id)) {
        note(true, false, format!("broker {id} is down, or cut off from the controller"));
    }
    note(under_replicated > 0, false, format!("under-replicated partitions: {under_replicated}"));
    super::regions::problems(readings).into_iter().for_each(|text| note(true, false, text));
    for folder in &folders {
        let percent = folder.free_bytes * 100 / folder.total_bytes.max(1);
        note(!folder.is_online, true, format!("log directory {} is offline; see Log", folder.path));
        note(
            folder.is_online && percent < 10,
            percent < 2,
            format!("the disk of {} has {percent} % left: lower retention, or add space", folder.path),
        );
    }
    for (listener, days) in certificates {
        note(*days < 14, *days < 0, format!("the certificate of {listener} has {} days left", days.max(&0)));
    }
    let connections: usize = readings.shards.iter().map(|it| it.connections).sum();
    note(
        connections > running.connections_max / 10 * 9,
        false,
        format!("{connections} of {} connections are in use", running.connections_max),
    );
    let shard = |it: &super::ShardReading| ShardSummary {
        cpu_seconds: it.cpu_seconds,
        connections: it.connections,
        requests: it.net.frames,
        memory_bytes: it.memory_bytes[0] + it.memory_bytes[1],
    };
    let clients = || image.topics().filter(|topic| !topic.internal);
    let fetched = readings.topics();
    Summary {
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
        brokers: brokers.iter().filter(|id| image.is_alive(**id)).count(),
        shards: readings.shards.iter().map(shard).collect(),
        folders,
        problems,
    }
}
