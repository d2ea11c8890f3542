//! A second cluster starts from copies of all disks, with the same bucket. It must change nothing there, serve none of
//! the records that the original has appended since, delete nothing because the bucket has it, and report the conflict.
//! The original's checks stay in force.
//!
//! The copy has a scene of its own, with the oracle as it was when the disks were copied, so the usual checks apply to
//! it.

use super::disasters::blackout;
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::bucket::COPY_HOST_IDS;
use crate::checks::{Checked, ensure, key_of};
use crate::clients::backup::{self, complete, service_of};
use crate::clients::router::Router;
use crate::clients::{consumer, tiering};
use crate::cluster::process::NEVER;
use crate::node::Ended;
use crate::plan::{Feature, Links, Plan, pick};
use crate::run::Loop;
use crate::scene::Scene;
use ::tiering::history::Token;
use ::tiering::keys;
use ::tiering::request::{RemotePartition, RemoteTopic};
use broker::PartitionKey;
use broker::internal::{BucketStep, EVER_TIERED, History};
use broker::metadata::MetadataImage;
use protocol::messages::IncrementalAlterConfigsRequest;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

const CLONE: &str = "the clone";
/// The most that the copy's clock lags behind its original's.
const LAG_MS: u64 = 5;
/// The copy's metadata log may have one more token than any node has acted on, and the copy also knows the one after
/// that.
const RENEWAL_COUNT: usize = 3;
/// Longer than those renewals take after a call that hangs, and the copy's run after them.
const SETTLE_MS: u64 = 300_000;
/// Enough writes to fill several segments.
const WRITE_COUNT: usize = 60;
/// How long the copy is watched after it has reported the conflict: longer than a retention check and a backup
/// interval.
const WATCH_MS: u64 = 3_000;

/// When a copy starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// At once, from snapshots, so that it has the original's current tokens.
    Twin,
    /// While the original runs, once that has renewed its history.
    Clone,
    /// After the original has ended. It then continues as a new history.
    Rollback,
}

/// A cluster whose disks have been copied, and that has not started yet.
pub(crate) struct DiskCopy {
    scene: Rc<Scene>,
    /// The written tokens that the original has been seen with since, beginning with the copy's own.
    tokens: Vec<Token>,
}

/// Copies the disks of a healthy cluster, or of the first region, if the seed says so. Returns the copy that is kept
/// for [`DiskCopy::roll_back`].
pub(crate) async fn inject(me: &mut Actor) -> Checked<Option<DiskCopy>> {
    let rng = &mut me.scene.plan.rng("copies");
    let start = pick(rng, &[None, None, None, Some(Start::Twin), Some(Start::Clone), Some(Start::Rollback)]);
    let Some(start) = start.filter(|_| me.scene.plan.has(Feature::Tiered) && !me.scene.plan.is_garbled) else {
        return Ok(None);
    };
    if start == Start::Twin {
        return run_twin(me).await.map(|()| None);
    }
    let Some(copy) = DiskCopy::take(me, rng.coin()).await? else { return Ok(None) };
    me.scene.count_fault(format!("{start:?}"));
    if start == Start::Rollback {
        return Ok(Some(copy));
    }
    Actor::spawn(&me.scene, CLONE, async |me| copy.run_clone(&me).await);
    Ok(None)
}

/// The original must keep renewing its history meanwhile. If it stopped, the twin would pass for its restart.
async fn run_twin(me: &Actor) -> Checked {
    let written = |scene: &Scene| History::of(&newest_image(scene)).written;
    if written(&me.scene).is_none() {
        return Ok(());
    }
    let were_faults_paused = me.scene.are_faults_paused.replace(true);
    me.wait_for(WAIT_TIMEOUT_MS, "a change does not end", |scene| scene.disruption_count.get() == 0).await?;
    // The deletion of a topic may have scheduled the end of a single node.
    me.scene.world.end_not();
    for _ in 0..2 {
        let before = written(&me.scene);
        me.wait_for(SETTLE_MS, "the history is not renewed", |it| written(it).is_some_and(|it| Some(it) != before))
            .await?;
    }

    if let Some(copy) = DiskCopy::take(me, false).await? {
        me.scene.count_fault("Twin".to_owned());
        copy.run(me, Start::Twin).await?;
    }
    me.scene.are_faults_paused.set(were_faults_paused);
    Ok(())
}

/// The faults must have ended, because they may keep the original from renewing its history.
pub(crate) async fn await_clone(me: &Actor) -> Checked {
    me.wait_for(2 * SETTLE_MS, "the clone does not end", |scene| scene.running.borrow().iter().all(|it| it != CLONE))
        .await
}

impl DiskCopy {
    /// Copies stopped nodes, or else takes snapshots of running ones at one moment. `None` if the cluster has no
    /// history yet.
    pub(crate) async fn take(me: &Actor, is_cold: bool) -> Checked<Option<DiskCopy>> {
        let (old, image) = (&me.scene, newest_image(&me.scene));
        let Some(token) = History::of(&image).written else { return Ok(None) };
        let ids = Vec::from_iter(old.ids().into_iter().filter(|id| old.plan.region_of(*id) == 0));
        let were_faults_paused = old.are_faults_paused.replace(true);
        if is_cold {
            me.stop(&ids).await?;
        }

        tracing::info!(is_cold, "the disks are copied");
        let scene = Rc::new(copy_scene(old, &ids));
        if is_cold {
            me.start(&ids);
            me.wait_for(WAIT_TIMEOUT_MS, "the nodes do not start", |it| ids.iter().all(|id| it.node(*id).is_serving()))
                .await?;
        }
        old.are_faults_paused.set(were_faults_paused);

        // A node that stops may still renew the history.
        let token = History::of(&newest_image(old)).written.unwrap_or(token);
        Ok(Some(DiskCopy { scene, tokens: vec![token] }))
    }

    pub(crate) async fn run_clone(mut self, me: &Actor) -> Checked {
        self.await_renewals(me).await?;
        self.run(me, Start::Clone).await
    }

    /// Ends the original for good.
    pub(crate) async fn roll_back(mut self, me: &Actor) -> Checked {
        self.await_renewals(me).await?;
        blackout(me).await?;
        self.run(me, Start::Rollback).await
    }

    /// Runs the copy to its end, in step with the scene of `me`.
    pub(crate) async fn run(self, me: &Actor, start: Start) -> Checked {
        tracing::info!("the copy starts as a {start:?}");
        let scene = self.scene;
        scene.world.advance_to(me.now());
        scene.set_clocks(me.scene.world.wall_ms());
        Actor::spawn(&scene, "the copy's operator", move |me| operate(me, start));

        let mut copy = Loop::new(&scene);
        while !copy.has_ended() {
            me.sleep(LAG_MS).await;
            let played = copy.run_until(&scene, me.now(), &mut |_| ());
            // This is the more specific violation, so it is reported first.
            let write = me.scene.bucket.foreign_write();
            ensure!(write.is_none(), "overwritten: a {start:?} has changed its original's directory with {write:?}");
            played.map_err(|error| format!("{start:?}: {error}"))?;
        }
        Ok(())
    }

    async fn await_renewals(&mut self, me: &Actor) -> Checked {
        let mut deadline = NEVER;
        while self.tokens.len() <= RENEWAL_COUNT {
            ensure!(me.now() < deadline, "stuck: the history is not renewed after {:?}", self.tokens);
            if me.scene.is_ending.get() {
                deadline = deadline.min(me.now().plus_millis(SETTLE_MS));
            }
            me.sleep(100).await;
            let written = History::of(&newest_image(&me.scene)).written;
            let highest = self.tokens.last().map(|token| token.offset);
            self.tokens.extend(written.filter(|token| Some(token.offset) > highest));
        }
        Ok(())
    }
}

/// Nodes with the files and settings of `ids`, and other random numbers.
fn copy_scene(old: &Scene, ids: &[i32]) -> Scene {
    let mut features = old.plan.features.clone();
    features.retain(|it| ![Feature::Quic, Feature::BadDatagrams, Feature::AddressChanges].contains(it));
    let seed = old.plan.rng("copy").next_u64();
    let plan = Plan { seed, features, nodes: ids.len(), far_nodes: 0, links: Links::Tcp, ..old.plan.clone() };

    let scene = Scene::with_bucket(&plan, Some(&old.bucket));
    scene.are_faults_paused.set(true);
    scene.attempts.replace(old.attempts.borrow().clone());
    scene.oracle.replace(old.oracle.borrow().fork());
    // The oracle does not model the logs of a region.
    scene.oracle.borrow_mut().has_foreign_logs = old.plan.far_nodes > 0;
    for id in ids {
        let (original, mut node) = (old.node(*id), scene.node(*id));
        node.restore(&original.back_up());
        (node.setup, node.directories) = (original.setup.clone(), original.directories.clone());
        node.host_id += COPY_HOST_IDS;
        // Reads of tiered records may fail, because the original deletes their extents.
        node.may_be_damaged = true;
    }
    if old.plan.is_single() {
        scene.oracle.borrow_mut().expect_recovery(&scene.node(1), Ended::Killed);
    }
    scene
}

/// The copy takes other records than the original has at those offsets, and its consumers read all of its history.
async fn operate(mut me: Actor, start: Start) -> Checked {
    me.wait_for(WAIT_TIMEOUT_MS, "the copy does not start", |it| it.nodes.borrow().iter().all(|it| it.is_serving()))
        .await?;
    let has_oracle = !me.scene.oracle.borrow().has_foreign_logs;
    if has_oracle {
        Actor::spawn(&me.scene, "the reader of history", tiering::read_history);
        Actor::spawn(&me.scene, "the consumer", consumer::consume_randomly);
    }
    write(&mut me).await?;

    let is_reported = |scene: &Scene| History::of(&scene.image()).problem.is_some();
    me.wait_for(SETTLE_MS, "the copy does not report the other history", is_reported).await?;
    write(&mut me).await?;
    me.sleep(WATCH_MS).await;
    me.scene.is_ending.set(true);
    if start != Start::Rollback {
        return Ok(());
    }

    begin_new_history(&mut me).await?;
    write(&mut me).await?;
    if has_oracle {
        consumer::audit(&mut me).await?;
    }
    if has_oracle && me.scene.plan.has(Feature::Backup) {
        backup::audit(&me).await?;
    }
    Ok(())
}

async fn write(me: &mut Actor) -> Checked {
    let mut router = Router::new(1);
    for _ in 0..WRITE_COUNT {
        let key = me.any_partition();
        router.write(me, key, 1_000).await?;
    }
    Ok(())
}

/// The steps of `ringlog restore --new-history`.
async fn begin_new_history(me: &mut Actor) -> Checked {
    let old = History::of(&me.scene.image()).directory;
    let directory = keys::fork_directory(keys::cluster_id_of(&old), me.rng.next_u64() as u32);
    me.scene.bucket.permit_copy(&directory);
    send_step(me, &BucketStep::Leave(directory.clone())).await?;
    let is_known = |scene: &Scene| scene.nodes.borrow().iter().all(|it| it.version() == scene.image().end_offset());
    me.wait_for(WAIT_TIMEOUT_MS, "the metadata does not reach all nodes", is_known).await?;

    let (image, service) = (me.scene.image(), service_of(&me.scene));
    for topic in image.topics() {
        let Some(id) = topic.overrides.get(EVER_TIERED).and_then(|it| it.parse::<protocol::Uuid>().ok()) else {
            continue;
        };
        let remote = RemoteTopic { cluster_id: old.as_str().into(), name: (*topic.name).into(), id: id.0 };
        for key in topic.partitions.iter().map(key_of) {
            let partition = RemotePartition { topic: remote.clone(), index: key.index };
            let uploaded = uploaded(&me.scene, key);
            let kept = complete(service.fork_manifest(&partition, &directory, uploaded.clone()))?;
            // The original may have deleted records that the copy had only in the bucket.
            me.scene.log(key).permit_deletion(if kept.is_empty() { uploaded.start } else { kept.start });
        }
    }

    // The oracle has the manifests of the old directory.
    me.scene.oracle.borrow_mut().has_foreign_logs = true;
    send_step(me, &BucketStep::Continue(directory.clone())).await?;
    me.wait_for(SETTLE_MS, "the new history does not begin", |scene| {
        let history = History::of(&scene.image());
        let is_begun =
            history.written.is_some() || !scene.image().topics().any(|it| it.overrides.contains_key(EVER_TIERED));
        history.directory == directory && history.problem.is_none() && is_begun
    })
    .await
}

/// From the highest local log start offset of the copy's replicas to the tiered end of its history.
fn uploaded(scene: &Scene, key: PartitionKey) -> Range<i64> {
    let local_start = scene.nodes.borrow().iter().filter_map(|node| node.local_start(key)).max().unwrap_or(0);
    local_start..scene.tier(key).tiered_end().max(local_start)
}

pub(crate) async fn send_step(me: &mut Actor, step: &BucketStep) -> Checked {
    let request = IncrementalAlterConfigsRequest { resources: vec![step.encode()], validate_only: false };
    backup::send_steps(me, &request).await
}

/// The newest metadata of the first region. It comes from the nodes, because the oracle does not model regions.
fn newest_image(scene: &Scene) -> Arc<MetadataImage> {
    let nodes = scene.nodes.borrow();
    let images = nodes.iter().filter(|node| scene.plan.region_of(node.id) == 0).filter_map(|node| node.image());
    images.max_by_key(|image| image.end_offset()).cloned().unwrap_or_default()
}
