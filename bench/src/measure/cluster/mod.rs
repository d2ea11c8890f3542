//! Three-node scenarios, under load and with faults. [`nodes`] observes the cluster, and [`producer`] is the client
//! that runs during the faults.

mod idle_partitions;
mod keyed;
mod nodes;
mod producer;

use super::drive::of_side;
use super::produce::{TOPIC, load_line};
use super::{Job, MeasureError, SETTLE, restart};
use crate::disk;
use crate::machine::{self, Ticks};
use crate::peers::Broker;
use crate::peers::cluster::NODES;
use crate::scenario::{ClusterWork, Fault, Produce, Timing};
use nix::sys::signal::Signal;
use nodes::Cluster;
use producer::Producer;
use rigs::disk::{Disk, FileSystem};
use serde_json::{Value, json};
use std::hash::{BuildHasher, RandomState};
use std::process::Command;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

const ALL: [usize; NODES] = [0, 1, 2];

/// The interval between random kills.
const KILL_EVERY: Duration = Duration::from_secs(3);

/// The longest downtime of a randomly killed node. Ringlog restarts before it is fenced in some cases, and after in
/// others.
const DOWN_MS_MAX: u64 = 2_000;

/// The number of spinning threads per CPU.
const SPINNERS: usize = 2;
/// The longest that a cluster works between two power cuts, in milliseconds.
const POWERED_MS_MAX: u64 = 1_000;
/// The size of each node's disk in the power loss scenario. The backing file is sparse.
const DISK_BYTES: u64 = 8 << 30;

pub(super) fn run(job: &Job<'_>, work: &ClusterWork) -> Result<Value, MeasureError> {
    let disks = if *work == ClusterWork::PowerCuts { make_disks(job)? } else { Vec::new() };
    let cluster = &mut Cluster::start(job, &disks)?;
    let figures = match work {
        ClusterWork::Produce(load) => produce(job, cluster, load),
        ClusterWork::Keyed => keyed::run(job, cluster),
        ClusterWork::InTurn(fault) => in_turn(job, cluster, *fault),
        ClusterWork::Busy => busy(job, cluster),
        ClusterWork::RandomKills => random_kills(job, cluster),
        ClusterWork::PowerCuts => power_cuts(job, cluster, &disks),
        ClusterWork::Partitions => partitions(job, cluster),
        ClusterWork::Idle => idle(cluster),
        ClusterWork::IdlePartitions(count) => idle_partitions::run(job, cluster, *count),
    };
    let figures = figures.and_then(|figures| cluster.check_alive().map(|()| figures));
    let is_clean = |figures: &Value| {
        ["errors", "fenced", "lost", "doubled", "reordered"].iter().all(|key| figures[key].as_u64().unwrap_or(0) == 0)
    };
    if !figures.as_ref().is_ok_and(is_clean) {
        for (id, node) in cluster.nodes.iter().enumerate() {
            let kept = std::env::temp_dir().join(format!("{}-{}.log", job.contender.id(), node.address.port()));
            if std::fs::copy(node.log(), &kept).is_ok() {
                println!("    the output of node {id} is in {}", kept.display());
            }
        }
    }
    figures
}

/// Starts a cluster with one topic. Returns the nodes and the leader of each partition.
pub(super) fn with_topic(job: &Job<'_>, partitions: i32) -> Result<(Vec<Broker>, Vec<usize>), MeasureError> {
    let mut cluster = Cluster::start(job, &[])?;
    cluster.create((TOPIC.to_owned(), partitions))?;
    let leaders = cluster.settle(&ALL)?.iter().map(|info| info.leader).collect();
    Ok((cluster.nodes, leaders))
}

fn produce(job: &Job<'_>, cluster: &mut Cluster, load: &Produce) -> Result<Value, MeasureError> {
    cluster.create((TOPIC.to_owned(), load.partitions))?;
    let all = cluster.settle(&ALL)?;
    let leaders: Vec<String> = all.iter().map(|info| cluster.nodes[info.leader].address.to_string()).collect();
    // All replicas together may take half of what is free.
    let free = disk::free_bytes(&job.context.dir) / NODES as u64;
    let line = format!("{} --leaders {} {}", load_line(load), leaders.join(","), job.window(free / 6, free / 3));
    let mut figures = of_side(job.drive_all(&cluster.nodes, &line)?, "writes");
    figures["mb_per_cpu_s"] = json!(figures["cpu_s_per_gb"].as_f64().map(|cpu_s| 1e3 / cpu_s));
    Ok(figures)
}

/// Applies the fault to each node in turn. The active controller keeps its role until its turn, so it is hit too.
fn in_turn(job: &Job<'_>, cluster: &mut Cluster, fault: Fault) -> Result<Value, MeasureError> {
    let (signal, settings) = match fault {
        Fault::Kill => (Signal::SIGKILL, None),
        Fault::Restart => (Signal::SIGTERM, None),
        Fault::Freeze { timeout_ms } => (Signal::SIGSTOP, Some(format!("request.timeout.ms={timeout_ms}"))),
    };
    let mut producer = Producer::start(job, cluster, settings)?;
    let (mut gaps_ms, mut leaders_ms) = (Vec::new(), Vec::new());
    for id in ALL {
        cluster.settle(&[id])?;
        producer.gap_ms()?;
        let begin = Instant::now();
        cluster.down = Some(id);
        cluster.nodes[id].signal(signal);
        cluster.await_new_leaders()?;
        leaders_ms.push(begin.elapsed().as_millis() as u64);
        let down_ms = producer.gap_ms()?;
        if signal == Signal::SIGSTOP {
            cluster.nodes[id].signal(Signal::SIGCONT);
        } else {
            cluster.await_exit(id)?;
            cluster.nodes[id].kill_and_restart()?;
        }
        cluster.down = None;
        cluster.settle(&[])?;
        gaps_ms.push(down_ms.max(producer.gap_ms()?));
    }
    let mut figures = producer.finish()?;
    figures["gap_ms"] = json!(gaps_ms.iter().max());
    figures["new_leader_ms"] = json!(leaders_ms.iter().max());
    figures["by_node"] = json!({"gap_ms": gaps_ms, "new_leader_ms": leaders_ms});
    Ok(figures)
}

fn busy(job: &Job<'_>, cluster: &mut Cluster) -> Result<Value, MeasureError> {
    let mut producer = Producer::start(job, cluster, None)?;
    let (begin, ticks) = (Instant::now(), Ticks::now());
    match &job.context.busy_with {
        Some(command) => run_on_all_cpus(job, command)?,
        None => spin(job),
    }
    let seconds = begin.elapsed().as_secs();
    let (machine_busy, _) = Ticks::now().shares_since(&ticks);
    let gap_ms = producer.gap_ms()?;
    let mut figures = producer.finish()?;
    figures["fenced"] = json!(cluster.fencings(&ALL));
    figures["gap_ms"] = json!(gap_ms);
    figures["machine_busy"] = json!(machine_busy);
    figures["busy_with"] = json!(job.context.busy_with);
    figures["shortened"] = shortened(seconds, Timing::FULL.busy_s, "s");
    Ok(figures)
}

fn spin(job: &Job<'_>) {
    let (seconds, begin) = (job.timing().busy_s, Instant::now());
    thread::scope(|scope| {
        for cpu in Vec::from_iter(job.context.cpus.all().iter()).repeat(SPINNERS) {
            scope.spawn(move || {
                // A thread that cannot be pinned spins on another CPU, which `machine_busy` reveals.
                let _ = machine::pin(cpu);
                while begin.elapsed().as_secs() < seconds {}
            });
        }
    });
}

/// The exit status is ignored. If the command exits early, the run is reported as shortened.
fn run_on_all_cpus(job: &Job<'_>, command: &str) -> Result<(), MeasureError> {
    let ended = Command::new("taskset").args(["-c", &job.context.cpus.all().to_string(), "sh", "-c", command]).status();
    ended.map(drop).map_err(|error| MeasureError::Load { program: command.into(), reason: error.to_string() })
}

fn random_kills(job: &Job<'_>, cluster: &mut Cluster) -> Result<Value, MeasureError> {
    let producer = Producer::start(job, cluster, None)?;
    let (seconds, random) = (job.timing().kills_s, RandomState::new());
    let kills = seconds.div_ceil(KILL_EVERY.as_secs());
    for kill in 0..kills {
        cluster.check_alive()?;
        let (begin, drawn) = (Instant::now(), random.hash_one(kill));
        let node = &mut cluster.nodes[drawn as usize % NODES];
        node.signal(Signal::SIGKILL);
        sleep(Duration::from_millis((drawn >> 32) % DOWN_MS_MAX));
        node.kill_and_restart()?;
        sleep(KILL_EVERY.saturating_sub(begin.elapsed()));
    }
    cluster.settle(&[])?;
    let mut figures = producer.finish()?;
    figures["kills"] = json!(kills);
    figures["shortened"] = shortened(seconds, Timing::FULL.kills_s, "s");
    Ok(figures)
}

fn make_disks(job: &Job<'_>) -> Result<Vec<Disk>, MeasureError> {
    let refused = |reason| MeasureError::Load { program: "a disk whose power can be cut".into(), reason };
    FileSystem::Ext4.missing().map_or(Ok(()), |reason| Err(refused(reason)))?;
    // The mount table has absolute paths.
    let dir = job.context.dir.canonicalize().map_err(|error| refused(error.to_string()))?;
    rigs::disk::remove_leftovers(&dir)?;
    ALL.iter().map(|_| Ok(Disk::make_sized(&dir, FileSystem::Ext4, DISK_BYTES)?)).collect()
}

/// Each power cut waits until every partition accepts records again, but not until the ISR is complete.
fn power_cuts(job: &Job<'_>, cluster: &mut Cluster, disks: &[Disk]) -> Result<Value, MeasureError> {
    let mut producer = Producer::start(job, cluster, None)?;
    let (cuts, random) = (job.timing().power_cuts, RandomState::new());
    for cut in 0..cuts {
        sleep(Duration::from_millis(random.hash_one(cut) % POWERED_MS_MAX));
        cluster.check_alive()?;
        // Freeze all nodes first, so that none sees another fail.
        cluster.nodes.iter_mut().for_each(|node| node.signal(Signal::SIGSTOP));
        disks.iter().try_for_each(Disk::cut_power)?;
        cluster.nodes.iter_mut().for_each(|node| node.signal(Signal::SIGKILL));
        disks.iter().try_for_each(Disk::power_up)?;
        cluster.nodes.iter_mut().try_for_each(|node| node.kill_and_restart().map(drop))?;
        producer.gap_ms()?;
    }
    cluster.settle(&[])?;
    let mut figures = producer.finish()?;
    figures["cuts"] = json!(cuts);
    figures["shortened"] = shortened(cuts, Timing::FULL.power_cuts, "cuts");
    Ok(figures)
}

/// Metadata show the fencing and the new leaders at once, so the moment of the fencing is taken from the controller's
/// log.
fn partitions(job: &Job<'_>, cluster: &mut Cluster) -> Result<Value, MeasureError> {
    const KILLED: usize = 0;
    restart::topics_of(job.timing().cluster_partitions).into_iter().try_for_each(|topic| cluster.create(topic))?;
    sleep(SETTLE);
    let all = cluster.settle(&ALL)?;
    let its = || all.iter().filter(|info| info.leader == KILLED);
    let (healthy_fenced, before) = (cluster.fencings(&ALL), cluster.fencings(&[KILLED]));
    let killed = Instant::now();
    cluster.down = Some(KILLED);
    cluster.nodes[KILLED].signal(Signal::SIGKILL);
    let is_fenced = |c: &Cluster| (c.fencings(&[KILLED]) > before).then(Instant::now);
    let fenced = before.map(|_| cluster.until("the fencing", is_fenced)).transpose()?;
    let since_ms = |begin: Instant| begin.elapsed().as_millis() as u64;
    cluster.await_new_leaders()?;
    let moved_ms = fenced.map(since_ms);
    cluster.write_to(its().map(|info| (info.topic.clone(), info.partition)).collect())?;
    Ok(json!({"serving_ms": fenced.map(since_ms), "moved_ms": moved_ms, "since_kill_ms": since_ms(killed),
        "leaders_moved": its().count(), "fenced": healthy_fenced,
        "shortened": shortened(all.len() as u64, Timing::FULL.cluster_partitions as u64, "partitions")}))
}

/// The topic proves that the nodes are one cluster.
fn idle(cluster: &mut Cluster) -> Result<Value, MeasureError> {
    cluster.create((TOPIC.to_owned(), 1))?;
    sleep(SETTLE);
    let cpu_s = || cluster.nodes.iter().map(|node| node.usage().cpu_s).sum::<f64>() / NODES as f64;
    let before = cpu_s();
    sleep(SETTLE);
    let resident = cluster.nodes.iter().map(|node| node.usage().resident).max().unwrap_or(0);
    Ok(json!({"resident_mb": resident as f64 / 1e6, "cpu_share": (cpu_s() - before) / SETTLE.as_secs_f64()}))
}

/// The report's note for a run that was shorter than its goal requires, or null for a full run.
fn shortened(done: u64, required: u64, unit: &str) -> Value {
    json!((done < required).then(|| format!("{done} of {required} {unit}")))
}
