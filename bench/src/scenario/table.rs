//! Every scenario, in the order of the table of goals. Their thresholds are defined only here.
//!
//! Some scenarios have caveats:
//!
//! * `cluster-keyed` has the usual shape of the OpenMessaging Benchmark. Its batches grow with the rate, so records per
//!   CPU-second compare only at the same rate.
//! * `group-settle-…` sets `group.heartbeat.hold.ms=5000`, which is off by default.
//! * In `txn-64`, the Java producers saturate the client's core. `txn-64-light` measures the broker.
//! * `slow-disk` and `cluster-power-cuts` need root. Counting Kafka's fencings needs the client suite's `slf4j-simple`
//!   in `.cache/ecosystem/libs`.

use super::{ClusterWork, Fault, Json, Produce, Scenario, Segments, Sweep, TransactionWork, Work};
use crate::goal::{
    Bound, CPU_PER_GB, CPU_PER_REQUEST, CPU_SHARE, CREATED, DISK_PER_BYTE, DUPLICATED, ERRORS, FENCED, FIRST_RECORDS,
    GAP, GATEWAY_CPU_PER_GB, Goal, IDLE_PARTITION_FACTOR, LOST, MB_PER_CPU_S, MB_PER_S, MEAN_LESS_FLUSH, Metric,
    NEW_LEADER, P50, P99, P99_OF_QUIET, P999, PEAK_RESIDENT, PER_CONNECTION, PER_PARTITION, READY, RECORDS_PER_CPU_S,
    RECORDS_PER_S, REORDERED, REQUESTS_PER_S, RESIDENT, SERVING, SETTLES, TRANSACTIONS_PER_S, WORST_WINDOW,
};
use crate::load::Pace;
use crate::members::Protocol;
use crate::peers::contender::{ENGINE, FIO, GATEWAY, KAFKA, KAFKA_FSYNC, NATS, RINGLOG, RINGLOG_NONE, TRANSPORT};
use protocol::compress::Codec;

/// The fraction of fio's throughput that also meets a throughput goal.
const OF_DISK: f64 = 0.9;

/// A Java producer keeps this many requests in flight.
const PIPELINE: usize = 5;

/// One shard's memory under load.
const PEAK_MEMORY: Goal = Goal { metric: PEAK_RESIDENT, bound: Bound::AtMost(200.0) };

fn goal(metric: Metric, bound: Bound) -> Goal {
    Goal { metric, bound }
}

fn throughput(ratio: f64) -> Goal {
    goal(MB_PER_S, Bound::RatioMinOrDisk { ratio, disk: OF_DISK })
}

fn scenario(row: u8, name: impl Into<String>, title: impl Into<String>, work: Work, goals: Vec<Goal>) -> Scenario {
    let (name, title) = (name.into(), title.into());
    Scenario { name, row, title, work, ours: RINGLOG, rival: Some(KAFKA), others: Vec::new(), goals, quick: false }
}

fn quick(scenario: Scenario) -> Scenario {
    Scenario { quick: true, ..scenario }
}

fn beside_nats(scenario: Scenario) -> Scenario {
    Scenario { others: vec![NATS], ..scenario }
}

const CLOSED: Produce = Produce {
    partitions: 4,
    connections: 64,
    pace: Pace::Closed { depth: 1 },
    batch: 16_000,
    record: 1_000,
    steady: false,
};

/// One producer with one partition.
const SINGLE: Produce = Produce { partitions: 1, connections: 1, pace: Pace::Closed { depth: PIPELINE }, ..CLOSED };

const SINGLE_1MB: Produce = Produce { batch: 1_000_000, record: 10_000, ..SINGLE };

/// All scenarios.
pub fn all() -> Vec<Scenario> {
    let mut all = produce_large();
    all.extend(produce_16k());
    all.extend(durable());
    all.extend(small_and_synced());
    all.extend(open_loop());
    all.extend(steady());
    all.extend(sweeps());
    all.push(java());
    all.extend(kafka_tools());
    all.extend(fetch());
    all.push(replay());
    all.extend([cold(), cold_read()]);
    all.extend(restart());
    all.extend(memory());
    all.extend(append());
    all.push(tax());
    all.push(commits());
    all.extend(groups());
    all.extend(quic());
    all.extend(cluster());
    all.extend(idle_partitions());
    all.extend(transactions());
    all.extend(json());
    all
}

/// A growing log, and one in steady retention.
fn both(row: u8, name: &str, title: &str, work: Produce, goals: &[Goal]) -> [Scenario; 2] {
    [(false, "", "growing log"), (true, "-steady", "steady retention")].map(|(steady, suffix, how)| {
        let work = Work::Produce(Produce { steady, ..work });
        beside_nats(scenario(row, format!("{name}{suffix}"), format!("{title}, {how}"), work, goals.to_vec()))
    })
}

/// Rows 1 and 2.
fn produce_large() -> Vec<Scenario> {
    let serial = Produce { pace: Pace::Closed { depth: 1 }, ..SINGLE_1MB };
    let one_goals =
        [throughput(8.0), goal(CPU_PER_GB, Bound::RatioMax(0.10)), goal(DISK_PER_BYTE, Bound::AtMost(1.03))];
    let many_goals = [throughput(2.5), goal(CPU_PER_GB, Bound::RatioMax(0.3))];
    let many_mb = Produce { batch: 1_000_000, record: 10_000, ..CLOSED };
    let [a, b] = both(1, "1m-1", "produce 1 MB, 1 connection, 5 in flight", SINGLE_1MB, &one_goals);
    let [c, d] = both(1, "1m-64", "produce 1 MB, 64 connections", many_mb, &many_goals);
    let [one_64k, many_64k] = [SINGLE, CLOSED].map(|load| Produce { batch: 64_000, ..load });
    let [e, f] = both(2, "64k-1", "produce 64 KB, 1 connection, 5 in flight", one_64k, &[throughput(5.0)]);
    let [g, h] = both(2, "64k-64", "produce 64 KB, 64 connections", many_64k, &[throughput(2.2)]);
    let title = "produce 1 MB, 1 connection, one at a time, growing log";
    let alone = scenario(0, "1m-1-serial", title, Work::Produce(serial), Vec::new());
    vec![quick(a), b, alone, c, d, quick(e), f, g, h]
}

/// Row 3.
fn produce_16k() -> Vec<Scenario> {
    let title = |p: i32| format!("produce 16 KB, 64 connections, {p} partitions");
    let work = |partitions| Produce { partitions, ..CLOSED };
    let goals = [throughput(4.0), goal(DISK_PER_BYTE, Bound::AtMost(1.1)), goal(RESIDENT, Bound::AtMost(100.0))];
    let [a, b] = both(3, "16k-4p", &title(4), work(4), &goals);
    let [c, _] = both(3, "16k-100p", &title(100), work(100), &[throughput(3.0), PEAK_MEMORY]);
    let [d, _] = both(3, "16k-1000p", &title(1_000), work(1_000), &[throughput(2.0)]);
    let goals = vec![goal(MB_PER_S, Bound::RatioMin(1.0)), PEAK_MEMORY];
    let e =
        scenario(3, "16k-one", "produce 16 KB, 1 connection, 5 in flight, growing log", Work::Produce(SINGLE), goals);
    vec![a, b, quick(c), d, quick(e)]
}

/// Ringlog's durable writes, by the number of active partitions.
fn durable() -> Vec<Scenario> {
    let one = |partitions: i32| {
        let title = format!("durable produce 16 KB, 64 connections, {partitions} active partitions");
        let work = Work::Produce(Produce { partitions, ..CLOSED });
        let made = scenario(0, format!("durable-{partitions}p"), title, work, Vec::new());
        Scenario { rival: None, ..made }
    };
    [1, 10, 100, 1_000, 10_000].map(one).into()
}

/// Rows 4 and 5.
fn small_and_synced() -> Vec<Scenario> {
    let small = Work::Produce(Produce { pace: Pace::Closed { depth: 16 }, batch: 1, record: 100, ..CLOSED });
    let title = "produce one 100-byte record a request, 64 connections, 16 in flight";
    let goals =
        vec![goal(REQUESTS_PER_S, Bound::RatioMin(8.0)), goal(CPU_PER_REQUEST, Bound::AtMost(2.0)), PEAK_MEMORY];
    let small = quick(beside_nats(scenario(4, "100b", title, small, goals)));
    let synced = Work::Produce(Produce { partitions: 100, ..CLOSED });
    let title = "produce 16 KB, 64 connections, 100 partitions, both synced";
    let goals = vec![goal(REQUESTS_PER_S, Bound::RatioMin(20.0)), goal(P99, Bound::RatioMax(0.1))];
    let synced = quick(beside_nats(scenario(5, "16k-100p-fsync", title, synced, goals)));
    let load = Produce { partitions: 100, pace: Pace::Closed { depth: PIPELINE }, batch: 1, record: 100, ..CLOSED };
    let title = "produce one 100-byte record a request, 64 connections, 5 in flight, 100 partitions, a disk of 200 writes a second";
    let goals = vec![goal(REQUESTS_PER_S, Bound::AtLeast(5_000.0))];
    let slow = scenario(5, "slow-disk", title, Work::SlowDisk { load, writes_per_s: 200 }, goals);
    vec![small, Scenario { rival: Some(KAFKA_FSYNC), ..synced }, Scenario { rival: None, ..slow }]
}

/// Row 6.
fn open_loop() -> Vec<Scenario> {
    let work = Work::Produce(Produce { connections: 16, pace: Pace::Open { per_s: 12_000.0 }, ..CLOSED });
    let title = "produce 16 KB at 12,000 a second, open loop, 16 connections";
    let synced =
        vec![goal(P50, Bound::RatioMax(1.8)), goal(P99, Bound::RatioMax(0.05)), goal(P999, Bound::RatioMax(0.1))];
    let synced = scenario(6, "open-16k", title, work.clone(), synced);
    let title = format!("{title}, ours not synced either");
    let none = scenario(6, "open-16k-none", title, work, vec![goal(P50, Bound::RatioMax(1.2))]);
    vec![synced, Scenario { ours: RINGLOG_NONE, ..none }]
}

/// Row 6.
fn steady() -> [Scenario; 2] {
    let one = |name, size: &str, segments| {
        let title = format!("produce 16 KB at a quarter of fio's bandwidth, open loop, {size} segments with retention");
        let goals = vec![goal(WORST_WINDOW, Bound::AtMost(3.0)), goal(DISK_PER_BYTE, Bound::AtMost(1.3)), PEAK_MEMORY];
        scenario(6, name, title, Work::Steady(segments), goals)
    };
    [quick(one("steady", "small", Segments::Scaled)), one("steady-1g", "1 GiB", Segments::Default)]
}

/// Row 6.
fn sweeps() -> [Scenario; 4] {
    [
        ("sweep-1n", "one node", Sweep { replicated: false, tls: false }),
        ("sweep-1n-tls", "one node, TLS", Sweep { replicated: false, tls: true }),
        ("sweep-3n", "three nodes", Sweep { replicated: true, tls: false }),
        ("sweep-3n-tls", "three nodes, TLS", Sweep { replicated: true, tls: true }),
    ]
    .map(|(name, deployment, sweep)| {
        let title = format!("end-to-end latency against offered load in MB/s, {deployment}");
        quick(scenario(6, name, title, Work::Sweep(sweep), vec![PEAK_MEMORY]))
    })
}

/// Row 7.
fn java() -> Scenario {
    let title = "1 KB records from Kafka's Java producer at 50 MB/s, acks=all; end to end at the same rate";
    let goals = vec![goal(CPU_SHARE, Bound::RatioMax(0.25)), goal(P99, Bound::RatioMax(0.5))];
    scenario(7, "java-50mb", title, Work::Java, goals)
}

/// Row 7.
fn kafka_tools() -> [Scenario; 2] {
    let one = |name, title, work, goal| quick(scenario(7, name, title, work, vec![goal, PEAK_MEMORY]));
    [
        one(
            "producer-perf-test",
            "Kafka's kafka-producer-perf-test with its defaults, 1 KB records, 6 partitions",
            Work::ProducerPerformance,
            goal(MB_PER_S, Bound::RatioMin(1.0)),
        ),
        one(
            "e2e-latency",
            "Kafka's kafka-e2e-latency, 1 KB records, acks=all",
            Work::EndToEndLatency,
            goal(MEAN_LESS_FLUSH, Bound::RatioMax(1.0)),
        ),
    ]
}

/// Row 8.
fn fetch() -> Vec<Scenario> {
    let one = |name: &str, size: &str, max_bytes, consumers, goals| {
        let title = format!("fetch from memory, {size} answers, consumers of one partition: {consumers}");
        scenario(8, name, title, Work::Fetch { max_bytes, consumers }, goals)
    };
    let cpu = |max| vec![goal(CPU_PER_GB, Bound::RatioMax(max))];
    vec![
        one("fetch-64k", "64 KB", 64_000, 1, cpu(0.35)),
        one("fetch-1m", "1 MB", 1_000_000, 1, cpu(0.6)),
        one("fetch-8m", "8 MB", 8_000_000, 1, cpu(1.4)),
        one("fetch-1m-8c", "1 MB", 1_000_000, 8, Vec::new()),
        one("fetch-1m-32c", "1 MB", 1_000_000, 32, vec![goal(MB_PER_S, Bound::RatioMin(1.5))]),
    ]
}

/// Row 8.
fn replay() -> Scenario {
    let title = "four consumers each read the same freshly produced 1 GB once";
    let goals = vec![goal(MB_PER_S, Bound::RatioMin(1.0)), PEAK_MEMORY];
    quick(scenario(8, "replay", title, Work::Replay { consumers: 4 }, goals))
}

/// Row 9.
fn cold() -> Scenario {
    let title = "fetch 2.5 GiB from disk, 1 GiB of memory in all, while 20 MB/s are produced";
    let goals = vec![goal(MB_PER_S, Bound::RatioMin(1.5)), goal(P99, Bound::RatioMax(0.2))];
    scenario(9, "cold", title, Work::Cold, goals)
}

/// Row 9.
fn cold_read() -> Scenario {
    let goals = vec![throughput(1.5), goal(P99_OF_QUIET, Bound::AtMost(2.0)), PEAK_MEMORY];
    quick(scenario(9, "cold-one", "one consumer reads 1 GB from disk", Work::ColdRead, goals))
}

/// Row 10.
fn restart() -> Vec<Scenario> {
    let logs = vec![goal(READY, Bound::RatioMax(0.05))];
    let many = vec![
        goal(READY, Bound::RatioMax(0.1)),
        goal(READY, Bound::AtMost(1.0)),
        goal(FIRST_RECORDS, Bound::AtMost(5.0)),
        goal(PER_PARTITION, Bound::AtMost(8.0)),
    ];
    vec![
        quick(scenario(
            10,
            "restart-logs",
            "start after kill -9 with large logs, 20 partitions",
            Work::RestartLogs,
            logs,
        )),
        scenario(
            10,
            "restart-10k",
            "start after kill -9 with 10,000 partitions, and their memory with a record each",
            Work::RestartPartitions(10_000),
            many,
        ),
        scenario(
            10,
            "create-10k",
            "making 10,000 partitions, and their memory while they are empty",
            Work::CreatePartitions(10_000),
            vec![goal(CREATED, Bound::RatioMax(0.15)), goal(PER_PARTITION, Bound::AtMost(8.0))],
        ),
    ]
}

/// Row 11.
fn memory() -> Vec<Scenario> {
    let idle = vec![goal(RESIDENT, Bound::AtMost(40.0))];
    let each = vec![goal(PER_CONNECTION, Bound::AtMost(8.0))];
    vec![
        quick(scenario(11, "idle", "resident memory, idle, no topics", Work::Idle, idle)),
        scenario(11, "idle-10k", "resident memory with 10,000 idle connections", Work::Connections(10_000), each),
    ]
}

/// Row 12.
fn append() -> Vec<Scenario> {
    [("append-64k", 64 << 10, 16), ("append-1m", 1 << 20, 4)]
        .map(|(name, block, depth)| {
            let title = format!("append by the engine alone, {} KiB, {depth} under way", block >> 10);
            let goals = vec![goal(MB_PER_S, Bound::RatioMin(0.85))];
            let made = quick(scenario(12, name, title, Work::Append { block, depth }, goals));
            Scenario { ours: ENGINE, rival: Some(FIO), ..made }
        })
        .into()
}

/// Row 13.
fn tax() -> Scenario {
    let title = "durability tax: 16 KB, 64 connections, 4 partitions, synced against not";
    let goals = vec![goal(MB_PER_S, Bound::RatioMin(0.75))];
    let made = quick(scenario(13, "tax-16k", title, Work::Produce(CLOSED), goals));
    Scenario { rival: Some(RINGLOG_NONE), ..made }
}

/// Row 14.
fn commits() -> Scenario {
    let title = "OffsetCommit for one partition, 64 connections, 5 in flight";
    let work = Work::Commits { connections: 64, depth: PIPELINE };
    quick(scenario(14, "commits", title, work, vec![goal(REQUESTS_PER_S, Bound::RatioMin(5.0))]))
}

/// Rows 15 and 16.
fn groups() -> Vec<Scenario> {
    let settle = |protocol: Protocol| {
        let title = format!("100 members over 1,000 partitions, one joins or leaves, {} protocol", protocol.name());
        let work = Work::Settle { members: 100, partitions: 1_000, protocol };
        let goals = vec![goal(SETTLES, Bound::RatioMax(0.5))];
        scenario(15, format!("group-settle-{}", protocol.name()), title, work, goals)
    };
    let title = "1,000 groups of one member, a heartbeat every 3 s each";
    let live = scenario(16, "groups-1000", title, Work::Groups(1_000), vec![goal(CPU_SHARE, Bound::AtMost(0.05))]);
    vec![quick(settle(Protocol::Classic)), settle(Protocol::Consumer), quick(live)]
}

/// Row 17.
fn quic() -> Vec<Scenario> {
    let title = "frames of 1 MB through one stream of QUIC into memory, a core a side";
    let streams = scenario(17, "quic-streams", title, Work::Streams, vec![goal(MB_PER_S, Bound::AtLeast(1_100.0))]);
    let gateway = |name, what: &str, work, goal| {
        let title = format!("through the gateway, against plain TCP: {what}");
        Scenario { ours: GATEWAY, rival: Some(RINGLOG), ..scenario(17, name, title, work, vec![goal]) }
    };
    let cpu = goal(GATEWAY_CPU_PER_GB, Bound::AtMost(1.2));
    let fetch = |max_bytes| Work::Fetch { max_bytes, consumers: 1 };
    vec![
        Scenario { ours: TRANSPORT, rival: None, ..quick(streams) },
        gateway("quic-produce", "produce 1 MB, 1 connection, 5 in flight", Work::Produce(SINGLE_1MB), cpu),
        gateway("quic-fetch", "fetch 1 MB from memory", fetch(1_000_000), cpu),
        gateway("quic-latency", "fetch 1 KB from memory", fetch(1_000), goal(P50, Bound::MoreMax(150.0))),
    ]
}

/// Row 18.
fn cluster() -> Vec<Scenario> {
    use ClusterWork::{Busy, Idle, InTurn, Keyed, Partitions, PowerCuts, RandomKills};
    let one = |name: &str, title: &str, work, goals: &[Goal]| {
        scenario(18, format!("cluster-{name}"), title, Work::Cluster(work), goals.to_vec())
    };
    let at_most = |metric, max| goal(metric, Bound::AtMost(max));
    let never = |metric| goal(metric, Bound::Never);
    // Three replicas share one disk: 0.9 of a third.
    let throughput = goal(MB_PER_S, Bound::RatioMinOrDisk { ratio: 1.5, disk: 0.3 });
    vec![
        one(
            "produce",
            "produce 16 KB to 3 replicas, acks=all, 64 connections, 6 partitions",
            ClusterWork::Produce(Produce { partitions: 6, ..CLOSED }),
            &[goal(MB_PER_CPU_S, Bound::RatioMin(3.0)), throughput],
        ),
        one(
            "keyed",
            "keyed producers and consumers at a fixed rate, 1 KB records, 100 partitions, 3 replicas, acks=all",
            Keyed,
            &[goal(RECORDS_PER_CPU_S, Bound::RatioMin(3.0)), goal(P99, Bound::RatioMax(1.0))],
        ),
        one("kill", "kill -9 of each node in turn", InTurn(Fault::Kill), &[at_most(GAP, 1_500.0)]),
        one(
            "freeze",
            "SIGSTOP of each node in turn, request timeout of 2 s",
            InTurn(Fault::Freeze { timeout_ms: 2_000 }),
            &[at_most(NEW_LEADER, 2_000.0), at_most(GAP, 3_000.0)],
        ),
        one(
            "restart",
            "planned restart of each node in turn",
            InTurn(Fault::Restart),
            &[at_most(GAP, 300.0), never(ERRORS)],
        ),
        one("busy", "healthy nodes for an hour with both cores full", Busy, &[never(FENCED)]),
        one(
            "random-kills",
            "kill -9 of a random node every 3 s for 10 minutes",
            RandomKills,
            &[LOST, DUPLICATED, REORDERED].map(never),
        ),
        // Kafka does not fsync, so it guarantees nothing here.
        Scenario {
            rival: None,
            ..one(
                "power-cuts",
                "all nodes lose their power together, 100 times",
                PowerCuts,
                &[LOST, DUPLICATED, REORDERED].map(never),
            )
        },
        one(
            "10k",
            "kill -9 of a node with 10,000 partitions, from its fencing on",
            Partitions,
            &[at_most(SERVING, 2_000.0)],
        ),
        one("idle", "resident memory of the largest of three idle nodes", Idle, &[at_most(RESIDENT, 50.0)]),
    ]
}

/// Row 18. Ringlog is compared with itself.
fn idle_partitions() -> [Scenario; 3] {
    [3, 9, 30].map(|thousands| {
        let title =
            format!("CPU per acks=all record on three nodes, beside {thousands},000 idle partitions and beside none");
        let work = Work::Cluster(ClusterWork::IdlePartitions(thousands * 1_000));
        let goals = vec![goal(IDLE_PARTITION_FACTOR, Bound::AtMost(1.3))];
        Scenario { rival: None, ..scenario(18, format!("cluster-beside-{thousands}k"), title, work, goals) }
    })
}

/// Row 19.
fn transactions() -> Vec<Scenario> {
    use TransactionWork::{LightProducers, Producers, Seen, Streams};
    let one = |name, title, work, metric, bound| {
        scenario(19, name, title, Work::Transactions(work), vec![goal(metric, bound)])
    };
    vec![
        one(
            "txn-1",
            "transactions of 10 records over 3 partitions, one Java producer",
            Producers(1),
            TRANSACTIONS_PER_S,
            Bound::RatioMin(3.0),
        ),
        one(
            "txn-64",
            "transactions of 10 records over 3 partitions, 64 Java producers",
            Producers(64),
            TRANSACTIONS_PER_S,
            Bound::RatioMin(5.0),
        ),
        one(
            "txn-64-light",
            "the same requests of 64 producers, sent by the bench's generator",
            LightProducers(64),
            TRANSACTIONS_PER_S,
            Bound::RatioMin(5.0),
        ),
        one(
            "txn-seen",
            "from the beginning of a transaction until a `read_committed` consumer has all of it",
            Seen,
            P99,
            Bound::RatioMax(0.3),
        ),
        one(
            "txn-streams",
            "Kafka Streams counts words with `exactly_once_v2`",
            Streams,
            RECORDS_PER_S,
            Bound::RatioMin(1.5),
        ),
    ]
}

/// Row 20.
fn json() -> [Scenario; 4] {
    let cases =
        [(Codec::Lz4, true, 3.0), (Codec::Lz4, false, 8.0), (Codec::Zstd, true, 2.0), (Codec::Zstd, false, 8.0)];
    cases.map(|(codec, is_validated, ratio)| {
        let (suffix, setting) = if is_validated { ("", "") } else { ("-unvalidated", ", compression.validate=false") };
        let title = format!("produce JSON events with {}, 64 connections, 4 partitions{setting}", codec.name());
        let goals = vec![goal(RECORDS_PER_CPU_S, Bound::RatioMin(ratio))];
        scenario(20, format!("json-{}{suffix}", codec.name()), title, Work::Json(Json { codec, is_validated }), goals)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_row_has_a_goal_and_every_name_is_unique() {
        let all = all();
        let rows: BTreeSet<u8> = all.iter().filter(|s| !s.goals.is_empty()).map(|s| s.row).collect();
        assert_eq!(rows, (1..=20).collect());
        let names: BTreeSet<&str> = all.iter().map(|s| s.name.as_str()).collect();
        assert_eq!(names.len(), all.len());
        assert!(names.iter().all(|n| n.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')));
    }

    #[test]
    fn a_quick_run_covers_every_single_node_row() {
        let rows: BTreeSet<u8> = all().iter().filter(|s| s.quick).map(|s| s.row).collect();
        assert_eq!(rows, (1..=17).collect());
    }

    #[test]
    fn relative_goals_have_a_rival() {
        for s in all() {
            assert!(s.rival.is_some() || s.goals.iter().all(|g| !g.is_ratio()), "{}", s.name);
            assert_ne!(Some(s.ours), s.rival, "{}", s.name);
        }
    }
}
