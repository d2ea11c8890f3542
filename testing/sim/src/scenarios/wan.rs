//! A follower region behind a saturated link with a round-trip time of 100 ms. A quiet partition must stay current, the
//! link must stay full, and the busy partitions must get fair shares.

use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure, key_of};
use crate::cluster::process::{PORT, Phase};
use crate::node::Node;
use crate::plan::{Links, Plan};
use crate::scene::Scene;
use broker::metadata::region::{PEER, ROLE};
use engine::log::LogLimits;
use protocol::batch::BatchBuilder;
use protocol::messages::create_topics::CreateTopicsRequest;
use protocol::messages::produce::ProduceRequest;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// The load begins after this time.
const IDLE_MS: u64 = 2_000;
/// Goodput counts after this time. Lag counts throughout.
const WARM_UP_MS: u64 = IDLE_MS + 4_000;

#[derive(Clone, Copy, Debug)]
struct Case {
    links: Links,
    mbit: u64,
    lost_ppm: u64,
    leaders: usize,
    shards: usize,
    busy: usize,
    /// The busy partitions take these in turn.
    batch_bytes: &'static [usize],
    seconds: u64,
}

const BASE: Case = Case {
    links: Links::Quic,
    mbit: 10,
    lost_ppm: 0,
    leaders: 1,
    shards: 1,
    busy: 48,
    batch_bytes: &[10_000],
    seconds: 20,
};

#[test]
fn beside_48_busy_partitions() {
    check(Case { seconds: 6, ..BASE });
}

#[test]
fn over_tcp() {
    check(Case { links: Links::Tcp, seconds: 6, ..BASE });
}

#[test]
#[ignore = "full tier: slow"]
fn beside_1000_busy_partitions() {
    check(Case { busy: 1_000, ..BASE });
}

#[test]
#[ignore = "full tier: slow"]
fn with_several_shards_and_leaders() {
    check(Case { leaders: 3, shards: 2, ..BASE });
}

#[test]
#[ignore = "full tier: slow"]
fn with_large_and_mixed_batches() {
    check(Case { busy: 8, batch_bytes: &[1_000_000], seconds: 60, ..BASE });
    check(Case { busy: 12, batch_bytes: &[500_000, 10_000, 3_000], seconds: 40, ..BASE });
}

#[test]
#[ignore = "full tier: slow"]
fn beside_one_busy_partition_with_packet_loss() {
    check(Case { busy: 1, mbit: 100, lost_ppm: 10_000, batch_bytes: &[100_000], seconds: 6, ..BASE });
}

#[test]
#[ignore = "full tier: slow"]
fn at_one_gigabit() {
    check(Case { mbit: 1_000, batch_bytes: &[100_000], seconds: 2, ..BASE });
}

fn check(case: Case) {
    let (nodes, voters) = (case.leaders + 1, case.leaders);
    let plan = Plan { features: BTreeSet::new(), nodes, voters, far_nodes: 1, links: case.links, ..Plan::draw(1) };
    // Coarser steps of virtual time would limit the packet rate.
    let plan = (1..).map(|seed| Plan { seed, ..plan.clone() }).find(|it| crate::run::step_ns(it) == 1_000_000).unwrap();
    let scene = Rc::new(Scene::new(&plan));
    for node in scene.nodes.borrow_mut().iter_mut() {
        node.machine.faults(|faults| faults.disk_latency_ns = 20_000..200_000);
        let setup = &mut node.setup;
        setup.log_limits = LogLimits { spares_max: 0, ..LogLimits::default() };
        (setup.shards, setup.network_bytes, setup.broker.fetch_session_slots) = (case.shards, 256 << 20, 1_000);
        let cluster = node.cluster_settings().unwrap();
        (cluster.num_replica_fetchers, cluster.replica_fetch_max_bytes) = (None, 1 << 20);
    }

    let machines = Vec::from_iter(scene.nodes.borrow().iter().map(|node| node.machine.clone()));
    let (primary, follower) = machines.split_at(case.leaders);
    for (from, to) in primary.iter().flat_map(|it| [(it, &follower[0]), (&follower[0], it)]) {
        from.link(to, |link| (link.latency_ns, link.lost_ppm) = (50_000_000..50_000_001, case.lost_ppm));
    }
    scene.world.limit_bandwidth(primary, follower, case.mbit * 125_000, Duration::from_millis(100));

    Actor::spawn(&scene, "the test", async move |mut me| {
        set_up(&mut me, case).await?;
        Actor::spawn(&me.scene, "the load", |me| overload(me, case));
        measure(&mut me, case).await
    });
    crate::run::play(&scene, &mut |_| ()).unwrap();
}

async fn set_up(me: &mut Actor, case: Case) -> Checked {
    let is_up = |node: &Node| node.process.as_ref().is_some_and(|it| it.phase() == Phase::Serving);
    me.wait_for(WAIT_TIMEOUT_MS, "a node has not started", |scene| scene.nodes.borrow().iter().all(is_up)).await?;
    let topics = [("quiet", 1), ("busy", case.busy as i32)]
        .map(|(name, count)| requests::create_topic(name, count, 1, &[]).topics);
    me.call(1, 5, &CreateTopicsRequest { topics: topics.concat(), timeout_ms: 2_000, validate_only: false }).await?;

    let peer = format!("{}:{PORT}", me.scene.node(1).machine.address());
    me.call(case.leaders as i32 + 1, 1, &requests::set_configs(4, "", &[(ROLE, "follower"), (PEER, &peer)])).await?;
    me.sleep(8_000).await;
    Ok(())
}

/// Writes the same number of bytes to every busy partition, in total 1.5 times the link's bandwidth.
async fn overload(mut me: Actor, case: Case) -> Checked {
    me.sleep(IDLE_MS).await;
    let (start, mut written) = (me.now(), vec![0; case.busy]);
    let batches = Vec::from_iter(case.batch_bytes.iter().map(|bytes| batch(&me, *bytes)));
    while !me.scene.is_ending.get() {
        let due = me.now().since(start).as_millis() as usize * case.mbit as usize * 188 / case.busy;
        let mut parts = Vec::new();
        for ((index, written), batch) in written.iter_mut().enumerate().zip(batches.iter().cycle()) {
            // The partitions are out of phase, so they become busy one after the other.
            while *written + batch.len() * index / case.busy <= due {
                *written += batch.len();
                parts.push((index, &batch[..]));
            }
        }
        if parts.is_empty() {
            me.sleep(20).await;
        }
        produce(&mut me, "busy", &parts).await?;
    }
    Ok(())
}

async fn measure(me: &mut Actor, case: Case) -> Checked {
    let (scene, start, record) = (Rc::clone(&me.scene), me.now(), batch(me, 350));
    let busy_bytes = || {
        let sizes = (0..case.busy).zip(case.batch_bytes.iter().cycle());
        Vec::from_iter(sizes.map(|(index, bytes)| replicated(&scene, "busy", index) * bytes))
    };
    let (mut sent, mut lags, mut warm_bytes) = (Vec::new(), Vec::new(), None);
    while me.now() < start.plus_millis(WARM_UP_MS + case.seconds * 1_000) {
        if me.now() >= start.plus_millis(50 * sent.len() as u64) {
            sent.push(me.now());
            produce(me, "quiet", &[(0, &record)]).await?;
        }
        me.sleep(10).await;
        lags.extend(sent[lags.len()..replicated(&scene, "quiet", 0)].iter().map(|at| me.now().since(*at)));
        if me.now() >= start.plus_millis(WARM_UP_MS) {
            warm_bytes.get_or_insert_with(|| busy_bytes().iter().sum::<usize>());
        }
    }
    scene.is_ending.set(true);

    // Records that have not arrived count with their age.
    lags.extend(sent[lags.len()..].iter().map(|at| me.now().since(*at)));
    lags.sort();
    let (p50, p99) = (lags[lags.len() / 2], lags[lags.len() * 99 / 100]);

    // Congestion control divides the link among the pairs of a leader and a shard, so shares are compared within each.
    let (shares, mut ranges) = (busy_bytes(), BTreeMap::new());
    let [primary, follower] = [1, case.leaders as i32 + 1].map(|id| scene.node(id).image().cloned().unwrap());
    for (state, &bytes) in primary.topic("busy").ok_or("no topic")?.partitions.iter().zip(&shares) {
        let shard = follower.owner(key_of(state).topic, key_of(state).index, case.shards as u16);
        let (least, most) = ranges.entry((state.leader, shard.0)).or_insert((bytes, bytes));
        (*least, *most) = (bytes.min(*least), bytes.max(*most));
    }
    let is_fair =
        ranges.values().all(|&(least, most)| least > 0 && most <= least * 3 / 2 + case.batch_bytes[0].max(128 << 10));
    let percent = (shares.iter().sum::<usize>() - warm_bytes.unwrap()) as u64 / (case.seconds * case.mbit * 1_250);

    let result = format!("{case:?}: lag p50 {p50:.0?}, p99 {p99:.0?}; goodput {percent}%; shares {ranges:?}");
    println!("{result}");
    ensure!(p99 <= Duration::from_secs(1), "the quiet partition lags: {result}");
    ensure!(percent >= 88, "the link is not full: {result}");
    ensure!(is_fair, "the shares are unfair: {result}");
    Ok(())
}

fn batch(me: &Actor, bytes: usize) -> Vec<u8> {
    me.scene.batch(BatchBuilder::new(), None, Some(&vec![7; bytes]))
}

/// Writes one batch to each of these partitions.
async fn produce(me: &mut Actor, topic: &str, parts: &[(usize, &[u8])]) -> Checked {
    let image = me.scene.node(1).image().cloned().ok_or("no image")?;
    let partitions = &image.topic(topic).ok_or("no topic")?.partitions;
    for leader in BTreeSet::from_iter(parts.iter().map(|(index, _)| partitions[*index].leader)) {
        let led = parts.iter().filter(|(index, _)| partitions[*index].leader == leader);
        let entries = led.map(|&(index, batch)| (topic, index as i32, batch));
        let request = ProduceRequest { acks: 1, timeout_ms: 2_000, ..requests::produce_many(entries) };
        let response = me.call(leader, 9, &request).await?.ok_or("a produce request has timed out")?;
        let results = &response.read().responses[0].partition_responses;
        ensure!(results.iter().all(|it| it.error_code == 0), "a produce request has failed: {results:?}");
    }
    Ok(())
}

/// The batches that the follower has on disk.
fn replicated(scene: &Scene, topic: &str, index: usize) -> usize {
    let follower = scene.node(scene.plan.nodes as i32);
    let key = follower.image().and_then(|image| Some(key_of(&image.topic(topic)?.partitions[index])));
    key.and_then(|key| follower.replica(key)).map_or(0, |it| it.offsets.durable as usize)
}
