//! Two clusters and the WAN link between them. One follows the other. The link fails while both are running, the
//! follower is promoted, and both accept records. The link returns, and the old primary keeps its divergent tail until
//! the operator truncates it. The same then happens in the other direction, and long runs do both twice. The run ends
//! with a switchover over a working link.
//!
//! With tiered storage both regions share one `bucket`. `mishaps` are the faults that need an operator.
//!
//! The runs check that:
//!
//! - the logs and topic settings converge, and the follower never has a group offset without the output that was
//!   committed with it;
//! - overlapping and chained exactly-once jobs have whole transactions and one result for each input, under both
//!   transaction protocols;
//! - no promotion succeeds while the other quorum responds or denies access;
//! - the former primary keeps everything it acknowledged until its divergent tail is explicitly truncated.

mod bucket;
pub(crate) mod failback;
mod job;
mod mishaps;
mod pipeline;
mod refusal;
pub(crate) mod scripts;

use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure};
use crate::clients::offsets::fetch_one;
use crate::clients::tiering::HEAD_START_MS;
use crate::cluster::process::PORT;
use crate::faults::{copies, nemesis};
use crate::plan::Feature;
use crate::scene::Scene;
use broker::metadata::MetadataImage;
use broker::metadata::region::{CUT, PEER, ROLE, RegionRole, generation_of};
use protocol::batch::{BatchBuilder, iter_batches};
use protocol::messages::FindCoordinatorRequest;
use protocol::messages::create_topics::CreateTopicsRequest;
use protocol::messages::produce::ProduceRequest;
use protocol::region::{CUT_CONSISTENT, CUT_PENDING, SHADOW_TRANSACTIONS};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

const TOPIC: &str = "t";
const PARTITIONS: i32 = 2;
const GROUP: &str = "group";

/// Leader epoch and checksum of each batch, by partition and offset. A batch has one record.
type Log = BTreeMap<(i32, i64), (i32, u32)>;

/// The state that the main script and the producers share. Arrays are indexed by region.
#[derive(Default)]
struct Shared {
    /// The checksum of each acknowledged batch, by partition and offset.
    acknowledged: [RefCell<BTreeMap<(i32, i64), u32>>; 2],
    /// All nodes of the region know that it is a follower, and no promotion has been requested.
    is_read_only: [Cell<bool>; 2],
    /// No new write may begin. `writing` counts those in flight.
    is_paused: Cell<bool>,
    writing: Cell<u32>,
    /// Where the exactly-once job runs.
    job_region: Cell<Option<usize>>,
    pipeline_region: Cell<Option<usize>>,
}

pub(crate) async fn run(mut me: Actor) -> Checked {
    let (scene, shared) = (Rc::clone(&me.scene), Rc::new(Shared::default()));
    let (latency_ms, lost_ppm) = (me.pick(&[1, 20, 50]), me.pick(&[0, 0, 10_000, 20_000]));
    change_wan_links(&scene, |link| {
        (link.latency_ns, link.lost_ppm) = (latency_ms * 1_000_000..latency_ms * 1_050_000, lost_ppm)
    });
    let deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
    while image(&scene, 0)
        .is_none_or(|image| [TOPIC, pipeline::STREAM, pipeline::STATE].iter().any(|name| image.topic(name).is_none()))
    {
        ensure!(me.now() < deadline, "stuck: no topic can be made");
        me.sleep(200).await;
        let replication_factor = ids(&scene, 0).len() as i16;
        let compacted = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")];
        let tiered = bucket::draw_configs(&mut me);
        let topics = [
            (TOPIC, PARTITIONS, &tiered[..]),
            (pipeline::STREAM, pipeline::STREAM_PARTITIONS, &tiered),
            (pipeline::STATE, 1, &compacted),
        ];
        let topics = topics
            .map(|(name, count, configs)| requests::create_topic(name, count, replication_factor, configs).topics)
            .concat();
        me.call(1, 5, &CreateTopicsRequest { topics, timeout_ms: 2_000, validate_only: false }).await?;
    }
    for region in [0, 1] {
        Actor::spawn(&scene, &format!("the writer of region {region}"), |me| write(me, region, Rc::clone(&shared)));
    }
    Actor::spawn(&scene, "the job", |me| job::run(me, Rc::clone(&shared)));
    Actor::spawn(&scene, "the auditor", |me| job::audit(me, Rc::clone(&shared)));
    // Every drawn plan is at least this long. The quick tier's shorter runs fail over with only the first job.
    for job in pipeline::JOBS.into_iter().filter(|_| scene.plan.seconds >= 10) {
        Actor::spawn(&scene, &format!("job {}", job.id), |me| pipeline::run(me, job, Rc::clone(&shared)));
    }
    if scene.plan.has(Feature::Tiered) {
        me.sleep(HEAD_START_MS).await;
    }
    let rollback = copies::inject(&mut me).await?;
    Actor::spawn(&scene, "the nemesis", nemesis::inject);
    crate::faults::bucket::spawn(&scene);
    me.sleep_about(1_000).await;
    set(&mut me, 1, &[(ROLE, "follower"), (PEER, &addresses(&scene, 0))], RegionRole::follows).await?;
    for first in [0, 1].repeat(if scene.plan.seconds >= 25 { 2 } else { 1 }) {
        follow(&mut me, first, &shared).await?;
        fail_over_and_rejoin(&mut me, first, &shared).await?;
    }
    switch_over(&mut me, &shared).await?;
    scene.is_ending.set(true);
    if let Some(copy) = rollback {
        copy.roll_back(&me).await?;
    }
    Ok(())
}

/// The first region yields, and its follower is promoted once it has caught up. No record is lost, and no tail
/// diverges.
async fn switch_over(me: &mut Actor, shared: &Shared) -> Checked {
    let scene = Rc::clone(&me.scene);
    me.sleep_about(1_000).await;
    set(me, 0, &[(ROLE, "yielding"), (PEER, &addresses(&scene, 1))], |role| role == RegionRole::Yielding).await?;
    quiesce(me, shared).await;
    check_has_acknowledged(&read_converged_log(me).await?, shared, 0)?;
    shared.is_read_only[0].set(true);
    shared.is_read_only[1].set(false);
    resume(&scene, shared);
    set(me, 1, &[(ROLE, "promoted")], |role| !role.follows()).await?;
    me.sleep_about(2_000).await;
    quiesce(me, shared).await;
    let log = read_converged_log(me).await?;
    check_has_acknowledged(&log, shared, 0).and(check_has_acknowledged(&log, shared, 1))?;
    bucket::audit_backup(me, 1, &log).await
}

fn addresses(scene: &Scene, region: usize) -> String {
    let all = ids(scene, region).into_iter().map(|id| format!("{}:{PORT}", scene.node(id).machine.address()));
    all.collect::<Vec<_>>().join(",")
}

/// Replicates from the region `first` through faults and an outage of the WAN link.
async fn follow(me: &mut Actor, first: usize, shared: &Shared) -> Checked {
    let (scene, second) = (Rc::clone(&me.scene), 1 - first);
    shared.job_region.set(Some(first));
    shared.pipeline_region.set(Some(first));
    change_retention(me, first).await?;
    mishaps::inject(me).await?;
    me.sleep(scene.plan.seconds * 100).await;
    bucket::restore_running(me, first)?;
    change_wan_links(&scene, |link| link.is_cut = true);
    let outage_ms = me.pick(&[100, 2_000, 12_000]);
    change_retention(me, first).await?;
    me.sleep(outage_ms).await;
    change_wan_links(&scene, |link| link.is_cut = false);
    me.sleep_about(1_000).await;
    quiesce(me, shared).await;
    let log = read_converged_log(me).await?;
    check_has_acknowledged(&log, shared, first)?;
    bucket::audit_backup(me, first, &log).await?;
    me.until(WAIT_TIMEOUT_MS, |scene| {
        let retention = [0, 1].map(|region| Some(image(scene, region)?.topic(TOPIC)?.settings.retention_ms));
        ensure!(retention[0] == retention[1], "settings differ: retention.ms is {retention:?}");
        Ok(())
    })
    .await?;
    let deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
    loop {
        let offsets = [committed(me, first).await?, committed(me, second).await?];
        if offsets[0].is_some() && (offsets[0] == offsets[1] || offsets[0] == Some(-1)) {
            break;
        }
        ensure!(me.now() < deadline, "offsets differ: the group has {offsets:?}");
        me.sleep(300).await;
    }
    // The follower cannot distinguish an offset beyond the log end from one whose records are still in flight.
    for step in 0..3 {
        loop {
            // The marker of a transaction that times out can still move the end.
            let end = read_settled_log(me, first).await?.keys().filter(|(partition, _)| *partition == 0).count() as i64;
            let (offset, copy) = [(0, 0), (end + 1_000, end), (end, end)][step];
            if committed(me, first).await? == Some(offset) && committed(me, second).await? == Some(copy) {
                break;
            }
            ensure!(me.now() < deadline, "offset ahead: region {second} does not come to {copy} for {offset}");
            commit(me, first, offset).await?;
            me.sleep(500).await;
        }
    }
    let is_denied = ids(&scene, first).len() == 1 && me.rng.coin();
    if is_denied {
        refusal::deny(me, first).await?;
    }
    let before = image(&scene, second).map(|image| image.end_offset());
    set(me, second, &[(ROLE, "promoting")], |_| true).await?;
    me.wait_for(WAIT_TIMEOUT_MS, "the promotion is not decided", |scene| {
        image(scene, second)
            .is_some_and(|it| Some(it.end_offset()) > before && it.region_role() != RegionRole::Promoting)
    })
    .await?;
    ensure!(
        role(&scene, second) == Some(RegionRole::Follower),
        "split: region {second} is promoted while the other's quorum answers"
    );
    if is_denied {
        refusal::allow(me, first).await?;
    }
    shared.is_read_only[second].set(true);
    resume(&scene, shared);
    Ok(())
}

/// Fails the WAN link, promotes the follower of `old`, and then makes `old` follow the new primary.
async fn fail_over_and_rejoin(me: &mut Actor, old: usize, shared: &Shared) -> Checked {
    let (scene, new) = (Rc::clone(&me.scene), 1 - old);
    await_baseline(me, new).await?;
    me.sleep_about(2_000).await;
    // The link fails node by node, so that partitions end at different times.
    let region = me.pick(&[old, new]);
    for near in ids(&scene, region) {
        for far in ids(&scene, 1 - region) {
            scene.change_link([near, far], |link| link.is_cut = true);
        }
        me.sleep_about(1_000).await;
    }
    shared.pipeline_region.set(None);
    if let (Some(offset), Some(log)) = (committed(me, new).await?, read(me, new).await?) {
        let is_committed = |id: i32| {
            image(&scene, new).and_then(|it| scene.replica(id, crate::checks::key_of(&it.topic(TOPIC)?.partitions[0])))
        };
        let end =
            ids(&scene, new).into_iter().filter_map(is_committed).map(|it| it.offsets.end).max().unwrap_or(i64::MAX);
        ensure!(
            offset <= end,
            "offset ahead: region {new} has {offset} for a log that ends at {end}, with {} batches",
            log.len()
        );
    }
    // A packet that was still in flight would rightly count as a sign of life.
    me.sleep(200).await;
    shared.is_read_only[new].set(false);
    fail_over(me, new).await?;
    shared.pipeline_region.set(Some(new));
    me.sleep(scene.plan.seconds * 100).await;
    change_wan_links(&scene, |link| link.is_cut = false);
    wait_through_faults(me, |scene| {
        ensure!(role(scene, old).is_some_and(RegionRole::follows), "split: region {old} stays writable");
        Ok(())
    })
    .await?;
    shared.job_region.set(None);
    me.sleep(4_000).await;
    quiesce(me, shared).await;
    let (kept, taken) = (read_settled_log(me, old).await?, read_settled_log(me, new).await?);
    check_has_acknowledged(&kept, shared, old)?;
    check_has_acknowledged(&taken, shared, new)?;
    let generation = image(&scene, new).map_or(0, |image| image.generation());
    for (at, batch) in taken.iter().filter(|(_, (epoch, _))| generation_of(*epoch) < generation) {
        ensure!(
            kept.get(at) == Some(batch),
            "copy differs: region {new} has {batch:?} at {at:?}, and the other {:?}",
            kept.get(at)
        );
    }
    resume(&scene, shared);
    set(me, old, &[(ROLE, "cutting")], |role| role == RegionRole::Cutting).await?;
    me.sleep_about(1_000).await;
    quiesce(me, shared).await;
    check_has_acknowledged(&read_converged_log(me).await?, shared, new)?;
    let (mut least_lag, mut deadline) = (u64::MAX, me.now().plus_millis(WAIT_TIMEOUT_MS));
    while let Err(violation) = pipeline::check(me, new).await?.and(pipeline::check(me, old).await?) {
        let reports = Vec::from_iter(ids(&scene, old).into_iter().flat_map(|id| scene.node(id).region_reports()));
        // A log that is replicated from scratch, one batch per fetch, can take longer than the timeout.
        if let Some(report) = reports.iter().find(|report| report.lag_records < least_lag) {
            (least_lag, deadline) = (report.lag_records, me.now().plus_millis(WAIT_TIMEOUT_MS));
        }
        ensure!(me.now() < deadline, "after failback: {violation}; the follower reports {reports:?}");
        pipeline::reset_orphans(me, old).await?;
        me.sleep(1_000).await;
    }
    set(me, old, &[(ROLE, "follower")], |role| role == RegionRole::Follower).await?;
    shared.acknowledged[old].take();
    shared.is_read_only[old].set(true);
    resume(&scene, shared);
    Ok(())
}

async fn await_baseline(me: &mut Actor, region: usize) -> Checked {
    wait_through_faults(me, |scene| {
        let shadow = image(scene, region).and_then(|image| image.topic(SHADOW_TRANSACTIONS).cloned());
        ensure!(
            shadow.is_some_and(|it| it.overrides.contains_key("region.baselines")),
            "region {region} has no baseline"
        );
        Ok(())
    })
    .await
}

/// Promotes the region through the faults, with or without `--force`, and checks its cut.
async fn fail_over(me: &mut Actor, region: usize) -> Checked {
    let count = me.pick(&[1, 2]);
    let values = &[(ROLE, "promoting"), (CUT, CUT_PENDING)][..count];
    if let Err(violation) = set(me, region, values, |role| !role.follows()).await {
        // A handshake that the outage has interrupted makes the primary look alive. The refusal tells the operator to
        // retry.
        if role(&me.scene, region) != Some(RegionRole::Follower) {
            return Err(violation);
        }
        set(me, region, values, |role| !role.follows()).await?;
    }
    let were_faults_paused = me.scene.are_faults_paused.replace(true);
    pipeline::check(me, region).await??;
    me.scene.are_faults_paused.set(were_faults_paused);

    let image = image(&me.scene, region).unwrap_or_default();
    let outcome = image.region_value(CUT);
    ensure!(outcome == Some(CUT_CONSISTENT), "no cut: region {region} reports {outcome:?}");
    Ok(())
}

/// The value is too large for anything to expire.
async fn change_retention(me: &mut Actor, region: usize) -> Checked {
    let value = ((1 << 40) + me.rng.below(1_000)).to_string();
    let to = me.pick(&ids(&me.scene, region));
    me.call(to, 1, &requests::set_configs(2, TOPIC, &[("retention.ms", &value)])).await.map(drop)
}

/// Produces to a region whatever its role is, and commits the offset that it has reached.
async fn write(mut me: Actor, region: usize, shared: Rc<Shared>) -> Checked {
    for serial in 0_u64.. {
        me.sleep_about(if shared.is_read_only[region].get() { 500 } else { 80 }).await;
        if me.scene.is_ending.get() {
            break;
        }
        let index = me.rng.below(PARTITIONS as u64) as i32;
        let Some(to) = leader(&me.scene, region, (TOPIC, index)).filter(|_| !shared.is_paused.get()) else { continue };
        let value = format!("{region} {serial:0>width$}", width = me.pick(&[1, 2_000]));
        let batch = me.scene.batch(BatchBuilder::new(), None, Some(value.as_bytes()));
        let was_read_only = shared.is_read_only[region].get();
        shared.writing.update(|count| count + 1);
        if let Some(offset) = send(&mut me, to, 9, requests::produce(TOPIC, index, &batch)).await? {
            ensure!(
                !(was_read_only && shared.is_read_only[region].get()),
                "split: region {region} takes a record while it follows"
            );
            let crc = iter_batches(&batch).flatten().next().map_or(0, |batch| batch.crc());
            shared.acknowledged[region].borrow_mut().insert((index, offset), crc);
            if index == 0 {
                commit(&mut me, region, offset + 1).await?;
            }
        }
        shared.writing.update(|count| count - 1);
    }
    Ok(())
}

/// Sends one batch, and returns its offset if it is acknowledged.
async fn send(me: &mut Actor, to: i32, version: i16, request: ProduceRequest<'_>) -> Checked<Option<i64>> {
    let request = ProduceRequest { timeout_ms: 2_000, ..request };
    let Some(reply) = me.call(to, version, &request).await? else { return Ok(None) };
    let result = &reply.read().responses[0].partition_responses[0];
    Ok((result.error_code == 0).then_some(result.base_offset))
}

fn ids(scene: &Scene, region: usize) -> Vec<i32> {
    scene.ids().into_iter().filter(|id| scene.plan.region_of(*id) == region).collect()
}

/// Changes both directions of every link between the regions.
fn change_wan_links(scene: &Scene, change: impl Fn(&mut engine::io::sim::SimLink)) {
    for (near, far) in ids(scene, 0).into_iter().flat_map(|near| ids(scene, 1).into_iter().map(move |far| (near, far)))
    {
        scene.change_link([near, far], &change);
    }
}

/// The newest metadata that a node of the region acts on.
fn image(scene: &Scene, region: usize) -> Option<Arc<MetadataImage>> {
    ids(scene, region)
        .into_iter()
        .filter_map(|id| scene.node(id).image().cloned())
        .max_by_key(|image| image.end_offset())
}

fn role(scene: &Scene, region: usize) -> Option<RegionRole> {
    image(scene, region).map(|image| image.region_role())
}

fn leader(scene: &Scene, region: usize, (topic, index): (&str, i32)) -> Option<i32> {
    Some(image(scene, region)?.topic(topic)?.partition(index)?.leader).filter(|id| *id >= 0)
}

/// Sets a region's configs, retrying until that succeeds, and waits until its role satisfies `is_right`.
async fn set(me: &mut Actor, region: usize, values: &[(&str, &str)], is_right: fn(RegionRole) -> bool) -> Checked {
    tracing::info!("region {region} gets {values:?}");
    let (request, deadline) = (requests::set_configs(4, "", values), me.now().plus_millis(WAIT_TIMEOUT_MS));
    // Faults are paused, because delayed or duplicated operator requests are not the subject of this test.
    let were_faults_paused = me.scene.are_faults_paused.replace(true);
    while me.scene.disruption_count.get() > 0 {
        me.sleep(100).await;
    }
    me.until(WAIT_TIMEOUT_MS, |scene| check_healthy(scene, region)).await?;
    loop {
        let to = me.pick(&ids(&me.scene, region));
        if let Some(reply) = me.call(to, 1, &request).await?
            && reply.read().responses[0].error_code == 0
        {
            break;
        }
        ensure!(me.now() < deadline, "stuck: region {region} takes no {values:?}");
        me.sleep(200).await;
    }
    me.scene.are_faults_paused.set(were_faults_paused);
    wait_through_faults(me, |scene| {
        ensure!(
            role(scene, region).is_some_and(is_right),
            "region {region} is {:?} after {values:?}",
            role(scene, region)
        );
        Ok(())
    })
    .await
}

/// Waits for a condition while faults continue. It may need some seconds without faults, so they are paused after 10 s.
async fn wait_through_faults(me: &mut Actor, check: impl Fn(&Scene) -> Checked) -> Checked {
    if me.until(10_000, &check).await.is_ok() {
        return Ok(());
    }
    let were_faults_paused = me.scene.are_faults_paused.replace(true);
    let checked = me.until(WAIT_TIMEOUT_MS, &check).await;
    me.scene.are_faults_paused.set(were_faults_paused);
    checked
}

/// Checks that all nodes of a region are active and have the same metadata version.
fn check_healthy(scene: &Scene, region: usize) -> Checked {
    let newest = image(scene, region).unwrap_or_default();
    for id in ids(scene, region) {
        ensure!(newest.is_active(id) && scene.node(id).version() == newest.end_offset(), "node {id} does not serve");
    }
    Ok(())
}

/// Pauses faults and writes, and waits for those in progress.
async fn quiesce(me: &Actor, shared: &Shared) {
    me.scene.are_faults_paused.set(true);
    shared.is_paused.set(true);
    while me.scene.disruption_count.get() + shared.writing.get() > 0 {
        me.sleep(100).await;
    }
    // Messages that the faults have delayed may still take effect.
    me.sleep(2_000).await;
}

fn resume(scene: &Scene, shared: &Shared) {
    scene.are_faults_paused.set(false);
    shared.is_paused.set(false);
}

/// Waits until both regions serve the same log.
async fn read_converged_log(me: &mut Actor) -> Checked<Log> {
    let deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
    loop {
        let (one, other) = (read_settled_log(me, 0).await?, read_settled_log(me, 1).await?);
        if one == other {
            return Ok(one);
        }
        let first_difference = one.iter().zip(&other).find(|(one, other)| one != other);
        ensure!(
            me.now() < deadline,
            "not level: the regions have {} and {} batches, and part at {first_difference:?}",
            one.len(),
            other.len()
        );
        me.sleep(500).await;
    }
}

fn check_has_acknowledged(log: &Log, shared: &Shared, region: usize) -> Checked {
    for (at, crc) in shared.acknowledged[region].borrow().iter() {
        ensure!(
            log.get(at).is_some_and(|(_, found)| found == crc),
            "lost: what region {region} has acknowledged at {at:?}"
        );
    }
    Ok(())
}

/// Reads a region's whole log, once all its replicas have caught up.
async fn read_settled_log(me: &mut Actor, region: usize) -> Checked<Log> {
    let deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
    let is_caught_up = |scene: &Scene| {
        check_healthy(scene, region)?;
        let image = image(scene, region).unwrap_or_default();
        ensure!(image.topic(TOPIC).is_some(), "region {region} lacks the topic");
        for state in image.topic(TOPIC).iter().flat_map(|topic| &topic.partitions) {
            let replicas: Vec<_> =
                state.replicas.iter().map(|id| scene.replica(*id, crate::checks::key_of(state))).collect();
            let ends: Vec<_> =
                replicas.iter().flat_map(|it| [it.map(|it| it.offsets.end), it.map(|it| it.high_watermark)]).collect();
            ensure!(
                ends.iter().all(|end| end.is_some() && *end == ends[0]),
                "region {region} has {state:?} with {replicas:?}"
            );
        }
        Ok(())
    };
    loop {
        me.until(WAIT_TIMEOUT_MS, is_caught_up).await?;
        if let Some(log) = read(me, region).await? {
            return Ok(log);
        }
        ensure!(me.now() < deadline, "stuck: region {region} cannot be read");
        me.sleep(200).await;
    }
}

/// What a region's leaders serve; `None` after an error.
async fn read(me: &mut Actor, region: usize) -> Checked<Option<Log>> {
    let mut log = Log::new();
    for partition in 0..PARTITIONS {
        let mut fetch_offset = 0;
        loop {
            let Some(to) = leader(&me.scene, region, (TOPIC, partition)) else { return Ok(None) };
            let request = bucket::waiting(&me.scene, requests::fetch(TOPIC, partition, fetch_offset));
            let Some(reply) = me.call(to, 12, &request).await? else { return Ok(None) };
            let part = &reply.read().responses[0].partitions[0];
            if part.error_code != 0 {
                return Ok(None);
            }
            for batch in iter_batches(part.records.bytes().unwrap_or_default()) {
                let batch = batch?;
                ensure!(
                    batch.base_offset() == fetch_offset,
                    "gap: region {region} has {} for {fetch_offset}",
                    batch.base_offset()
                );
                log.insert((partition, fetch_offset), (batch.leader_epoch(), batch.crc()));
                fetch_offset = batch.next_offset();
            }
            if fetch_offset >= part.high_watermark {
                break;
            }
        }
    }
    Ok(Some(log))
}

async fn find_coordinator(me: &mut Actor, region: usize, key: &str, key_type: i8) -> Checked<Option<i32>> {
    let to = me.pick(&ids(&me.scene, region));
    let request = FindCoordinatorRequest { key: key.into(), key_type, ..Default::default() };
    let Some(reply) = me.call(to, 3, &request).await? else { return Ok(None) };
    let found = reply.read();
    Ok((found.error_code == 0).then_some(found.node_id))
}

async fn commit(me: &mut Actor, region: usize, committed_offset: i64) -> Checked {
    let Some(to) = find_coordinator(me, region, GROUP, 0).await? else { return Ok(()) };
    me.call(to, 8, &requests::offset_commit(GROUP, TOPIC, 0, committed_offset)).await.map(drop)
}

/// The group's committed offset in a region; `None` if its coordinator does not return it.
async fn committed(me: &mut Actor, region: usize) -> Checked<Option<i64>> {
    let Some(to) = find_coordinator(me, region, GROUP, 0).await? else { return Ok(None) };
    fetch_one(me, to, &requests::offset_fetch(GROUP, TOPIC, 0)).await
}
