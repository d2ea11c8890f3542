//! This node's metrics, under Ringlog's names and under those that Strimzi's JMX exporter rules give Kafka's.
//! docs/metrics.md lists them.

use super::probe::{Readings, ShardReading, Supplement};
use super::{NodeMonitor, Running};
use crate::sys::read_proc_number;
use broker::counters::{Appended, BOUNDS_US, ReplicaReading, TopicCounts};
use console::exposition::Kind::{Counter, Gauge, Histogram, Untyped};
use console::exposition::{Exposition, Kind};
use protocol::build::Build;
use protocol::{ApiKey, Uuid};
use std::collections::BTreeMap;
use std::fs;
use std::time::UNIX_EPOCH;

/// A metric family: its name, type, help text and source of values.
type Family<Value> = (&'static str, Kind, &'static str, Value);

pub(super) fn of_process(monitor: &NodeMonitor, is_serving: bool, out: &mut Exposition<'_>) {
    let build = Build::current();
    out.family("ringlog_build_info", Gauge, "Ringlog version and commit.")
        .series(&[("version", &build.version), ("commit", &build.commit)], 1);
    out.family("ringlog_serving", Gauge, "1 if all shards have started and respond.").series(&[], u8::from(is_serving));
    let cpu = nix::time::clock_gettime(nix::time::ClockId::CLOCK_PROCESS_CPUTIME_ID)
        .map(|it| std::time::Duration::from(it).as_secs_f64());
    let each: [Family<Option<f64>>; 5] = [
        ("process_cpu_seconds_total", Counter, "CPU time of the process.", cpu.ok()),
        (
            "process_resident_memory_bytes",
            Gauge,
            "Resident memory.",
            read_proc_number("status", "VmRSS:").map(|kib| kib as f64 * 1024.0),
        ),
        ("process_open_fds", Gauge, "Open file descriptors.", open_descriptors().map(|it| it as f64)),
        (
            "process_max_fds",
            Gauge,
            "Maximum number of open file descriptors.",
            read_proc_number("limits", "Max open files").map(|it| it as f64),
        ),
        (
            "process_start_time_seconds",
            Gauge,
            "Process start time in seconds since the Unix epoch.",
            monitor.started.duration_since(UNIX_EPOCH).ok().map(|it| it.as_secs() as f64),
        ),
    ];
    for (name, kind, help, value) in each {
        value.map(|value| out.family(name, kind, help).series(&[], value));
    }
}

/// Since Linux 6.2, the directory's size is the number of descriptors.
fn open_descriptors() -> Option<u64> {
    let reported = fs::metadata("/proc/self/fd").ok().map(|it| it.len()).filter(|len| *len > 0);
    reported.or_else(|| Some(fs::read_dir("/proc/self/fd").ok()?.count() as u64))
}

pub(super) fn native(readings: &Readings, running: &Running, certificates: &[(String, i64)], out: &mut Exposition<'_>) {
    out.family(
        "ringlog_request_duration_seconds",
        Histogram,
        "Request latency from receipt to response, including a fetch's wait time.",
    );
    let keys = readings.shards.iter().map(|it| it.counters.latencies.len()).max().unwrap_or(0);
    for key in (0..keys as i16).filter_map(|number| ApiKey::try_from(number).ok()) {
        let latency = readings.latency(key);
        if latency.counts.iter().any(|count| *count > 0) {
            let buckets = BOUNDS_US.into_iter().map(|us| us as f64 / 1e6).zip(latency.counts);
            out.histogram(
                &[("api", &key.name())],
                buckets,
                latency.counts[BOUNDS_US.len()],
                latency.sum_us as f64 / 1e6,
            );
        }
    }
    type OfShard = fn(&ShardReading) -> f64;
    let each: [Family<OfShard>; 20] = [
        ("shard_cpu_seconds_total", Counter, "CPU time of the shard's thread.", |it| it.cpu_seconds),
        ("connections", Gauge, "Open connections of clients and of other brokers.", |it| it.connections as f64),
        ("received_bytes_total", Counter, "Bytes received from clients and brokers.", |it| {
            it.net.received_bytes as f64
        }),
        ("sent_bytes_total", Counter, "Bytes sent to clients and brokers.", |it| it.net.sent_bytes as f64),
        ("produced_records_total", Counter, "Records that producers have appended.", |it| {
            it.counters.appended.records as f64
        }),
        ("produced_bytes_total", Counter, "Stored bytes of produced records.", |it| it.counters.appended.bytes as f64),
        ("disk_writes_total", Counter, "Writes to segments.", |it| it.disk.writes as f64),
        ("disk_written_bytes_total", Counter, "Bytes written to segments.", |it| it.disk.written_bytes as f64),
        ("disk_flushes_total", Counter, "Segment flushes issued separately from writes.", |it| it.disk.flushes as f64),
        ("disk_failures_total", Counter, "Writes and flushes that failed.", |it| it.disk.failures as f64),
        ("disk_unwritten_bytes", Gauge, "Bytes appended but not yet written to disk.", |it| {
            it.disk.unwritten_bytes as f64
        }),
        ("journal_writes_total", Counter, "Blocks of small batches that went through the journal.", |it| {
            it.disk.journal_blocks as f64
        }),
        ("journal_written_bytes_total", Counter, "Bytes written to the journal.", |it| it.disk.journal_bytes as f64),
        ("authentications_total", Counter, "Successful SASL authentications.", |it| it.counters.logins as f64),
        ("logins_total", Counter, "Alias of ringlog_authentications_total.", |it| it.counters.logins as f64),
        ("failed_authentications_total", Counter, "Failed SASL authentications.", |it| {
            it.counters.failed_logins as f64
        }),
        ("failed_logins_total", Counter, "Alias of ringlog_failed_authentications_total.", |it| {
            it.counters.failed_logins as f64
        }),
        ("denials_total", Counter, "Operations denied by ACLs.", |it| it.counters.denials as f64),
        ("throttled_seconds_total", Counter, "Time that clients were throttled by quotas.", |it| {
            it.counters.throttled_ms as f64 / 1e3
        }),
        ("memory_wanted_bytes", Gauge, "Memory that disk reads are waiting for.", |it| it.memory_bytes[2] as f64),
    ];
    for (name, kind, help, value) in each {
        out.family(&format!("ringlog_{name}"), kind, help);
        readings.shards.iter().enumerate().for_each(|(shard, it)| _ = out.series(&[("shard", &shard)], value(it)));
    }
    type OfSupplement = fn(&Supplement) -> f64;
    let each: [Family<OfSupplement>; 2] = [
        (
            "set_aside_records_total",
            Counter,
            "Possibly acknowledged records set aside because the leader lacked them.",
            |it| it.records_set_aside as f64,
        ),
        ("replica_repairs_total", Counter, "Replicas repaired, or verified after a failed read.", |it| {
            it.repairs_completed as f64
        }),
    ];
    for (name, kind, help, value) in each {
        out.family(&format!("ringlog_{name}"), kind, help);
        readings.supplements.iter().enumerate().for_each(|(shard, it)| _ = out.series(&[("shard", &shard)], value(it)));
    }
    super::write_path::families(&readings.supplements, out);
    for (name, help, is_budget) in [
        ("ringlog_memory_bytes", "Buffer memory in use.", false),
        ("ringlog_memory_budget_bytes", "Buffer memory limit.", true),
    ] {
        out.family(name, Gauge, help);
        for (shard, it) in readings.shards.iter().enumerate() {
            let values = if is_budget { running.budgets } else { it.memory_bytes };
            out.series(&[("shard", &shard), ("use", &"connections")], values[0])
                .series(&[("shard", &shard), ("use", &"tails")], values[1]);
        }
    }
    let (image, partition_counts, log_dirs) = (readings.image(), readings.partition_counts(), readings.log_dirs());
    let (alive, fenced): (Vec<i32>, Vec<i32>) = image.brokers().into_iter().partition(|id| image.is_unfenced(*id));
    let duplicates = image.duplicates().iter().filter(|it| it.address.is_some()).count();
    let unhealthy = readings.replicas.iter().filter(|it| it.is_ailing).count();
    for (name, help, value) in [
        ("connections_max", "Connection limit of this node.", running.connections_max),
        ("brokers", "Active brokers in the cluster.", alive.len()),
        ("fenced_brokers", "Registered brokers that are not active.", fenced.len()),
        ("duplicate_brokers", "Processes that are refused because a broker has their node.id.", duplicates),
        ("controller_known", "1 if this node knows of an active controller.", readings.controller().0.into()),
        ("topics", "Topics in the cluster.", image.topic_count()),
        ("partitions", "Partitions in the cluster.", image.partition_count()),
        ("offline_partitions", "Partitions without a leader.", partition_counts.all[0]),
        ("under_replicated_partitions", "Partitions with an out-of-sync replica.", partition_counts.all[1]),
        ("under_min_isr_partitions", "Partitions under min ISR, which reject acks=all.", partition_counts.all[2]),
        ("replicas", "Replicas on this node.", readings.replicas.len()),
        ("unhealthy_replicas", "Replicas on this node that are corrupt or not writable.", unhealthy),
        ("ailing_replicas", "Alias of ringlog_unhealthy_replicas.", unhealthy),
        ("leaders", "Partitions that this node leads.", partition_counts.leaders),
    ] {
        out.family(&format!("ringlog_{name}"), Gauge, help).series(&[], value);
    }
    for (name, help) in [
        ("ringlog_node_unhealthy", "1 while this node is unhealthy for this cause."),
        ("ringlog_node_sick", "Alias of ringlog_node_unhealthy."),
    ] {
        out.family(name, Gauge, help);
        readings
            .health_causes()
            .iter()
            .for_each(|(cause, holds, _)| _ = out.series(&[("cause", cause)], u64::from(*holds)));
    }
    type OfLogDir = fn(&console::LogDirSummary) -> u64;
    let each: [Family<OfLogDir>; 3] = [
        ("ringlog_disk_size_bytes", Gauge, "Size of the log directory's file system.", |it| it.total_bytes),
        ("ringlog_disk_free_bytes", Gauge, "Free space on the log directory's file system.", |it| it.free_bytes),
        ("ringlog_disk_online", Gauge, "1 if the log directory is online.", |it| it.is_online.into()),
    ];
    for (name, kind, help, value) in each {
        out.family(name, kind, help);
        log_dirs.iter().for_each(|it| _ = out.series(&[("folder", &it.path)], value(it)));
    }
    out.family(
        "ringlog_certificate_left_seconds",
        Gauge,
        "Seconds until the listener's certificate expires, rounded to whole days.",
    );
    certificates.iter().for_each(|(listener, days)| _ = out.series(&[("listener", listener)], days * 86_400));
    out.family("ringlog_certificate_rejected", Gauge, "1 while a listener cannot use its new keystore or truststore.");
    out.series(&[], u8::from(readings.has_rejected_store()));
}

pub(super) fn of_jmx(readings: &Readings, out: &mut Exposition<'_>) {
    let (image, partition_counts, counts) = (readings.image(), readings.partition_counts(), readings.topics());
    let (own, is_controller) = (image.settings().node_id, readings.controller().1);
    let mut appended: BTreeMap<Uuid, Appended> = BTreeMap::new();
    for replica in &readings.replicas {
        let sum = appended.entry(replica.key.topic).or_default();
        (sum.records, sum.bytes) = (sum.records + replica.appended.records, sum.bytes + replica.appended.bytes);
    }
    let of = |id| (appended.get(&id).copied().unwrap_or_default(), counts.get(&id).copied().unwrap_or_default());
    let topics = Vec::from_iter(
        image.topics().map(|topic| (&topic.name, of(topic.id))).filter(|(_, all)| *all != Default::default()),
    );
    let (records, bytes) =
        (readings.sum(|it| it.counters.appended.records), readings.sum(|it| it.counters.appended.bytes));
    let mut total = (Appended { records, bytes }, TopicCounts::default());
    counts.values().for_each(|it| total.1.add(it));
    type OfTopic = fn(&(Appended, TopicCounts)) -> u64;
    let each: [(&str, &str, OfTopic); 7] = [
        ("messagesin", "Records that producers have appended.", |it| it.0.records),
        ("bytesin", "Stored bytes of produced records.", |it| it.0.bytes),
        ("bytesout", "Record bytes fetched by consumers.", |it| it.1.fetched_bytes),
        ("totalproducerequests", "Produce requests.", |it| it.1.produces),
        ("failedproducerequests", "Produce requests with a partition error.", |it| it.1.failed_produces),
        ("totalfetchrequests", "Consumer fetch requests.", |it| it.1.fetches),
        ("failedfetchrequests", "Consumer fetch requests with a partition error.", |it| it.1.failed_fetches),
    ];
    for (name, help, value) in each {
        out.family(&format!("kafka_server_brokertopicmetrics_{name}_total"), Counter, help);
        // As in Kafka, the series without a topic is the total, including deleted topics.
        out.series(&[], value(&total));
        topics.iter().for_each(|(topic, all)| _ = out.series(&[("topic", topic)], value(all)));
    }
    let alive = image.brokers().into_iter().filter(|id| image.is_unfenced(*id)).count();
    // Only the active controller reports these, so that a sum over the nodes is correct.
    let once = |value: usize| if is_controller { value } else { 0 };
    for (name, help, value) in [
        ("server_replicamanager_partitioncount", "Replicas on this node.", readings.replicas.len()),
        ("server_replicamanager_leadercount", "Partitions that this node leads.", partition_counts.leaders),
        (
            "server_replicamanager_underreplicatedpartitions",
            "Under-replicated partitions that this node leads.",
            partition_counts.led[1],
        ),
        (
            "server_replicamanager_underminisrpartitioncount",
            "Partitions under min ISR that this node leads.",
            partition_counts.led[2],
        ),
        ("controller_kafkacontroller_activecontrollercount", "1 on the active controller.", once(1)),
        (
            "controller_kafkacontroller_offlinepartitionscount",
            "Partitions without a leader.",
            once(partition_counts.all[0]),
        ),
        ("controller_kafkacontroller_activebrokercount", "Active brokers.", once(alive)),
        ("controller_kafkacontroller_globaltopiccount", "Topics.", once(image.topic_count())),
        ("controller_kafkacontroller_globalpartitioncount", "Partitions.", once(image.partition_count())),
        (
            "log_logmanager_offlinelogdirectorycount",
            "Offline log directories.",
            readings.log_dirs().iter().filter(|it| !it.is_online).count(),
        ),
    ] {
        out.family(&format!("kafka_{name}"), Gauge, help).series(&[], value);
    }
    out.family("kafka_controller_controllerstats_uncleanleaderelections_total", Counter, "Unclean leader elections.");
    out.series(&[], readings.sum(|it| it.counters.unclean_elections));
    let replication = || readings.supplements.iter().map(|it| &it.replication);
    let shrinks: u64 = replication().map(|it| it.isr_shrinks).sum();
    let expands: u64 = replication().map(|it| it.isr_expands).sum();
    for (name, help, value) in [
        ("kafka_server_replicamanager_isrshrinks_total", "ISR shrinks of partitions that this node leads.", shrinks),
        ("kafka_server_replicamanager_isrexpands_total", "ISR expansions of partitions that this node leads.", expands),
    ] {
        out.family(name, Counter, help).series(&[], value);
    }
    out.family("kafka_server_socket_server_metrics_connection_count", Untyped, "Open connections of a shard.");
    for (shard, it) in readings.shards.iter().enumerate() {
        for (listener, count) in &it.connections_by_listener {
            out.series(&[("listener", listener), ("network_processor", &shard)], *count);
        }
    }
    for (name, key) in [("read", "read_bytes:"), ("write", "write_bytes:")] {
        let family = format!("kafka_server_kafkaserver_linux_disk_{name}_bytes");
        read_proc_number("io", key).map(|bytes| {
            out.family(&family, Untyped, "Disk I/O bytes of the process, as counted by the kernel.").series(&[], bytes)
        });
    }
    // The second argument is the ISR size less the min ISR, if this node is the leader.
    type OfReplica = fn(&ReplicaReading, Option<i64>) -> i64;
    let each: [(&str, &str, OfReplica); 5] = [
        ("kafka_log_log_size", "Log size in bytes.", |it, _| it.size_bytes as i64),
        ("kafka_log_log_logstartoffset", "Log start offset.", |it, _| it.start),
        ("kafka_log_log_logendoffset", "Log end offset.", |it, _| it.end),
        ("kafka_cluster_partition_underminisr", "1 on the leader of a partition under min ISR.", |_, spare| {
            spare.is_some_and(|it| it < 0).into()
        }),
        ("kafka_cluster_partition_atminisr", "1 on the leader of a partition at min ISR.", |_, spare| {
            (spare == Some(0)).into()
        }),
    ];
    let replicas = Vec::from_iter(readings.replicas.iter().filter_map(|replica| {
        let topic = image.topic_by_id(replica.key.topic)?;
        let led = topic.partition(replica.key.index).filter(|it| it.leader == own);
        Some((&topic.name, replica, led.map(|it| it.isr.len() as i64 - topic.min_isr(it) as i64)))
    }));
    for (name, help, value) in each {
        out.family(name, Gauge, help);
        replicas.iter().for_each(|(topic, it, spare)| {
            _ = out.series(&[("partition", &it.key.index), ("topic", topic)], value(it, *spare))
        });
    }
    let Some(quorum) = readings.shards[0].quorum else { return };
    let state = format!("{:?}", quorum.state).to_ascii_lowercase();
    out.family("kafka_server_raftmetrics_current_state", Gauge, "This node's role in the quorum.")
        .series(&[("current_state", &state)], 1);
    for (name, help, value) in [
        ("current_leader", "The leader's id, or -1.", quorum.leader.unwrap_or(-1).into()),
        ("current_vote", "The id that this node voted for, or -1.", quorum.vote.unwrap_or(-1).into()),
        ("current_epoch", "The quorum's epoch.", quorum.epoch.into()),
        ("log_end_offset", "Log end offset of the local metadata log.", quorum.log_end),
        ("high_watermark", "High watermark of the metadata log.", quorum.high_watermark),
    ] {
        out.family(&format!("kafka_server_raftmetrics_{name}"), Gauge, help).series(&[], value);
    }
}
