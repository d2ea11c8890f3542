//! Performs a restore with the requests of `ringlog restore`, and reads the new cluster back.
//!
//! The new cluster is a scene of its own, with a copy of the bucket. So it sees an old cluster that has vanished in the
//! middle of its work, and the old one's run goes on.

use super::{Restore, RestoredLog, await_restore, complete, service_of};
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure, key_of, name_of};
use crate::clients::ledger::{self, Attempt, LEDGER_TOPIC};
use crate::clients::offsets::fetch_one;
use crate::clients::router::Router;
use crate::clients::tiering::ENABLE;
use crate::clients::transactor;
use crate::faults::nemesis;
use crate::plan::{Feature, Links, Plan};
use crate::scene::Scene;
use broker::PartitionKey;
use broker::internal::{EVER_TIERED, RESTORE_CLIENT_ID, RestoreStep};
use broker::metadata::INTERNAL_TOPICS;
use broker::metadata::region::generation_of;
use broker::partition::ReplicaState;
use protocol::ErrorCode;
use protocol::batch::{Marker, NO_TIMESTAMP, iter_batches, patch};
use protocol::messages::{DeleteRecordsRequest, FetchRequest, IncrementalAlterConfigsRequest, ProduceRequest};
use std::rc::Rc;
use tiering::bucket::Condition;

const CLUSTER_ID: &str = "a-restored-cluster-000";
/// Added to a node's id in the trace.
const HOST_IDS: i32 = 10;
/// An append ends with the batch that reaches this size.
const APPEND_BYTES: usize = 32 << 10;
const TIMEOUT_MS: i32 = 2_000;
/// The backup cannot change under this restore, so any value serves.
const FINGERPRINT: u64 = 1;

/// One group's offset in one partition.
struct Committed<'a> {
    group: &'a str,
    topic: &'a str,
    index: i32,
    offset: i64,
}

impl Restore {
    /// Restores the bucket of `old`, which must not have changed since `self` was computed. `audit` checks the
    /// transactions of the new cluster, if the restore guarantees that they are atomic.
    pub(crate) fn restore_into_new_cluster(
        self,
        old: &Scene,
        audit: impl AsyncFnOnce(&mut Actor) -> Checked + 'static,
    ) -> Checked {
        tracing::info!("the backup is restored into a new cluster");
        old.count_fault("Restore".to_owned());
        let scene = new_scene(old)?;
        Actor::spawn(&scene, "the restore", async move |mut me| {
            me.client_id = RESTORE_CLIENT_ID;
            me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
            Actor::spawn(&me.scene, "the nemesis", nemesis::inject);
            Actor::spawn(&me.scene, "the truces", hold_faults_at_times);
            self.write(&mut me).await?;

            me.scene.are_faults_paused.set(true);
            me.scene.is_ending.set(true);
            me.client_id = "sim";
            me.disconnect();
            me.until(WAIT_TIMEOUT_MS, check_caught_up).await?;
            self.read_back(&mut me).await?;
            if self.is_consistent() {
                audit(&mut me).await?;
            }
            self.continue_and_back_up(&mut me).await
        });
        crate::run::play(&scene, &mut |_| ()).map_err(|error| format!("restored cluster: {error}").into())
    }

    async fn write(&self, me: &mut Actor) -> Checked {
        let (source, generation) = (self.directory.clone(), self.cut.generation);
        send(me, &[RestoreStep::Begin { source, generation, fingerprint: FINGERPRINT }]).await?;
        let mut inherited_ends = Vec::new();
        for (key, log) in self.user_logs() {
            inherited_ends.push(self.inherit(&me.scene, key, log)?);
        }
        for topic in self.backup.snapshot.topics.iter().filter(|it| !INTERNAL_TOPICS.contains(&it.name.as_str())) {
            send(me, &[RestoreStep::topic(topic)]).await?;
        }

        for ((key, log), inherited_end) in self.user_logs().zip(inherited_ends) {
            let has_adopted = |scene: &Scene| leader(scene, key).is_some_and(|(_, it)| it.offsets.end >= inherited_end);
            let missing = format!("no leader of {}-{} begins at {inherited_end}", log.topic, key.index);
            me.wait_for(WAIT_TIMEOUT_MS, &missing, has_adopted).await?;
            append_all(me, key, &log.topic, |end, leader_epoch| Ok(log.batches_from(end, leader_epoch))).await?;
            set_log_start(me, key, log).await?;
        }

        send(me, &[RestoreStep::Cut(FINGERPRINT)]).await?;
        for (key, revocations) in &self.cut.revocations {
            let log = &self.logs[key];
            append_all(me, *key, &log.topic, |end, leader_epoch| {
                let done_count = usize::try_from(end - log.offsets.end).map_err(|_| "lost: a log has shrunk")?;
                let mut marker = revocations.get(done_count).cloned().unwrap_or_default();
                if !marker.is_empty() {
                    patch(&mut marker, end, leader_epoch);
                }
                Ok(marker)
            })
            .await?;
        }
        for committed in self.offsets() {
            commit(me, &committed).await?;
        }
        send(me, &[RestoreStep::clients(&self.backup.snapshot), vec![RestoreStep::Finish]].concat()).await
    }

    /// Claims the manifest of a tiered partition, and copies it for the new cluster. Returns the end of that copy.
    fn inherit(&self, scene: &Scene, key: PartitionKey, log: &RestoredLog) -> Checked<i64> {
        let topic = self.backup.snapshot.topics.iter().find(|it| it.id == key.topic.0).ok_or("a log has no topic")?;
        let value = |key: &str| topic.configs.iter().find(|it| it.key == key).map(|it| it.value.as_str());
        let extents = &log.source.plan.extents;
        if value(EVER_TIERED).is_none() || value(ENABLE) != Some("true") || extents.is_empty() {
            return Ok(0);
        }

        let (service, mut partition) = (service_of(scene), log.source.partition.clone());
        let end_max = self.cut.first_revoked.get(&key).map_or(extents.end, |first| extents.end.min(*first));
        complete(service.claim_manifest(&partition))?;
        match &log.past {
            Some(past) => complete(service.inherit_past_manifest(past, CLUSTER_ID, end_max))?,
            None => complete(service.inherit_manifest(&partition, CLUSTER_ID, end_max))?,
        }
        partition.topic.cluster_id = CLUSTER_ID.into();
        Ok(complete(service.find_backup_log(&Default::default(), partition))?.manifest.offsets.end)
    }

    /// Every replica serves the batches of the backup, and every group has its offsets.
    async fn read_back(&self, me: &mut Actor) -> Checked {
        for (key, log) in self.user_logs() {
            let wanted = records(&log.batches);
            let last_epoch = iter_batches(&log.batches).flatten().map(|batch| batch.leader_epoch()).max();
            ensure!(
                last_epoch.is_none_or(|epoch| generation_of(epoch) < me.scene.image().generation()),
                "{}-{} has the leader epoch {last_epoch:?}, which the new cluster can assign again",
                log.topic,
                key.index
            );
            for id in me.scene.image().partition(key).ok_or("a partition is not restored")?.replicas.clone() {
                let found = records(&fetch_all(me, id, key, log).await?);
                let first = found.iter().zip(&wanted).position(|(found, wanted)| found != wanted);
                let at = first.unwrap_or(found.len().min(wanted.len()));
                ensure!(
                    found == wanted,
                    "{}-{} on node {id} has the offset, epoch and checksum {:?} instead of {:?}",
                    log.topic,
                    key.index,
                    found.get(at),
                    wanted.get(at)
                );
            }
        }

        let deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
        for Committed { group, topic, index, offset } in self.offsets() {
            let found = loop {
                if let Some(to) = me.find_coordinator(group, 0).await?
                    && let Some(found) = fetch_one(me, to, &requests::offset_fetch(group, topic, index)).await?
                {
                    break found;
                }
                ensure!(me.now() < deadline, "stuck: the offsets of group {group} cannot be read");
                me.sleep(100).await;
            };
            ensure!(found == offset, "group {group} is at {found} of {topic}-{index} instead of {offset}");
        }
        Ok(())
    }

    /// The new cluster accepts writes, and its own backup eventually has the old records, including the inherited ones.
    async fn continue_and_back_up(&self, me: &mut Actor) -> Checked {
        let (deadline, mut router) = (me.now().plus_millis(WAIT_TIMEOUT_MS), Router::new(1));
        for (key, log) in self.user_logs() {
            while !router.write(me, key, TIMEOUT_MS).await? {
                ensure!(me.now() < deadline, "stuck: {}-{} takes no writes", log.topic, key.index);
            }
        }

        let check = |later: &Restore| -> Checked {
            for (key, log) in self.user_logs() {
                let (name, index) = (&log.topic, key.index);
                let later = later.logs.get(&key).filter(|it| it.offsets.end > log.offsets.end);
                let later = later.ok_or_else(|| format!("its backup lacks the new record of {name}-{index}"))?;
                ensure!(
                    records(&later.batches).starts_with(&records(&log.batches)),
                    "its backup of {name}-{index} differs"
                );
            }
            Ok(())
        };
        await_restore(me, &me.scene.image(), |later| Ok(check(later))).await.map(drop)
    }

    fn user_logs(&self) -> impl Iterator<Item = (PartitionKey, &RestoredLog)> {
        let logs = self.logs.iter().filter(|(_, log)| !INTERNAL_TOPICS.contains(&log.topic.as_str()));
        logs.map(|(key, log)| (*key, log))
    }

    /// The committed offsets of all groups except share groups.
    fn offsets(&self) -> impl Iterator<Item = Committed<'_>> {
        self.cut.groups.iter().filter(|group| !group.is_share_group).flat_map(move |group| {
            group.offsets.iter().filter_map(move |it| {
                let topic = &self.backup.snapshot.topics.iter().find(|topic| topic.id == it.topic_id)?.name;
                Some(Committed { group: &group.name, topic, index: it.index, offset: it.offset })
            })
        })
    }
}

impl RestoredLog {
    /// What to append to a log that ends at `end`; nothing once it is complete.
    fn batches_from(&self, end: i64, leader_epoch: i32) -> Vec<u8> {
        let mut batches = Vec::new();
        for batch in iter_batches(&self.batches).flatten().filter(|batch| batch.next_offset() > end) {
            if batches.len() >= APPEND_BYTES {
                break;
            }
            batches.extend_from_slice(batch.bytes());
        }

        // A marker lets a log without further batches continue at its old end.
        if batches.is_empty() && end < self.offsets.end {
            let marker = Marker { is_commit: false, coordinator_epoch: 0 };
            batches = marker.to_batch(Marker::GAP_PRODUCER_ID, 0, NO_TIMESTAMP);
            patch(&mut batches, self.offsets.end - 1, if end == 0 { 0 } else { leader_epoch });
        }
        batches
    }
}

/// A `read_committed` consumer finds the transactions that the restored offsets count, once and in order.
pub(super) async fn audit_ledger(me: &mut Actor) -> Checked {
    if me.scene.image().topic(LEDGER_TOPIC).is_none() {
        return Ok(());
    }
    let offsets = transactor::offsets(me).await?;
    ledger::audit(me, &offsets).await
}

/// An empty cluster with a copy of the old one's bucket. Its processes are killed if the old ones were.
fn new_scene(old: &Scene) -> Checked<Rc<Scene>> {
    let nodes = if old.plan.is_single() { 1 } else { 3 };
    let mut features = [Feature::Tiered, Feature::Backup].into_iter().collect::<std::collections::BTreeSet<_>>();
    features.extend((nodes > 1 && old.plan.has(Feature::Kill)).then_some(Feature::Kill));
    let seed = old.plan.rng("new cluster").next_u64();
    let plan = Plan { seed, features, nodes, voters: nodes, far_nodes: 0, links: Links::Tcp, ..old.plan.clone() };

    let scene = Scene::new(&plan);
    scene.set_clocks(old.world.wall_ms());
    scene.oracle.borrow_mut().has_foreign_logs = true;
    // The restore may lack any transaction, but it must not add one.
    scene.attempts.replace(old.attempts.borrow().iter().map(|it| Attempt { counts: false, ..*it }).collect());
    for node in scene.nodes.borrow_mut().iter_mut() {
        node.host_id += HOST_IDS;
        node.setup.broker.cluster_id = Some(CLUSTER_ID.to_owned());
    }

    let (from, to) = (old.bucket.objects(), scene.bucket.objects());
    for key in from.keys() {
        to.put_now(&key, from.object(&key).unwrap_or_default(), &Condition::None)?;
    }
    Ok(Rc::new(scene))
}

/// A step of the restore may need every node, so its deadline must include a time without faults.
async fn hold_faults_at_times(me: Actor) -> Checked {
    let began = me.now();
    while !me.scene.is_ending.get() {
        let phase = me.now().since(began).as_millis() as u64 / (WAIT_TIMEOUT_MS / 3);
        me.scene.are_faults_paused.set(phase % 2 == 1);
        me.sleep(100).await;
    }
    Ok(())
}

async fn send(me: &mut Actor, steps: &[RestoreStep]) -> Checked {
    let resources = steps.iter().map(RestoreStep::encode).collect();
    send_steps(me, &IncrementalAlterConfigsRequest { resources, validate_only: false }).await
}

/// Repeats a request to the controller until all its steps have succeeded.
pub(crate) async fn send_steps(me: &mut Actor, request: &IncrementalAlterConfigsRequest<'_>) -> Checked {
    let deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
    loop {
        let to = me.any_node();
        let reply = me.call(to, 1, request).await?;
        let results = reply.as_ref().map(|it| it.read().responses);
        if results.as_ref().is_some_and(|all| all.iter().all(|it| it.error_code == 0)) {
            return Ok(());
        }
        ensure!(me.now() < deadline, "stuck: steps get {results:?}");
        me.sleep(100).await;
    }
}

/// Appends what `next` returns for the log's end and leader epoch until that is nothing, and waits until all of it is
/// committed.
async fn append_all(
    me: &mut Actor,
    key: PartitionKey,
    topic: &str,
    next: impl Fn(i64, i32) -> Checked<Vec<u8>>,
) -> Checked {
    let (mut deadline, mut refusal) = (me.now().plus_millis(WAIT_TIMEOUT_MS), None);
    loop {
        ensure!(me.now() < deadline, "stuck: {topic}-{} is not written: {refusal:?}", key.index);
        if let Some((to, replica)) = leader(&me.scene, key) {
            let end = replica.offsets.end;
            let batches = next(end, replica.leader_epoch)?;
            if batches.is_empty() && replica.high_watermark >= end {
                return Ok(());
            }

            let mut request =
                ProduceRequest { timeout_ms: TIMEOUT_MS, ..requests::produce(topic, key.index, &batches) };
            request.topic_data[0].partition_data[0].mirror_at = end;
            if !batches.is_empty()
                && let Some(reply) = me.call(to, 12, &request).await?
            {
                let result = &reply.read().responses[0].partition_responses[0];
                if result.error_code == 0 {
                    deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
                    continue;
                }
                refusal = Some(format!("{} at offset {end}, {:?}", name_of(result.error_code), result.error_message));
            }
        }
        me.sleep(50).await;
    }
}

/// A compacted topic rejects DeleteRecords, and merely begins with a gap.
async fn set_log_start(me: &mut Actor, key: PartitionKey, log: &RestoredLog) -> Checked {
    let request = requests::delete_records(&log.topic, key.index, log.offsets.start);
    let request = DeleteRecordsRequest { timeout_ms: TIMEOUT_MS, ..request };
    let (deadline, mut code) = (me.now().plus_millis(WAIT_TIMEOUT_MS), None);
    while log.offsets.start > 0 && code != Some(0) && code != Some(ErrorCode::PolicyViolation.code()) {
        ensure!(me.now() < deadline, "stuck: {request:?} gets {:?}", code.map(name_of));
        me.sleep(50).await;
        if let Some((to, _)) = leader(&me.scene, key) {
            code = me.call(to, 2, &request).await?.map(|it| it.read().topics[0].partitions[0].error_code);
        }
    }
    Ok(())
}

async fn commit(me: &mut Actor, Committed { group, topic, index, offset }: &Committed<'_>) -> Checked {
    let request = requests::offset_commit(group, topic, *index, *offset);
    let (deadline, mut code) = (me.now().plus_millis(WAIT_TIMEOUT_MS), None);
    loop {
        if let Some(to) = me.find_coordinator(group, 0).await? {
            code = me.call(to, 8, &request).await?.map(|it| it.read().topics[0].partitions[0].error_code);
        }
        if code == Some(0) {
            return Ok(());
        }
        ensure!(me.now() < deadline, "stuck: the commit of group {group} gets {:?}", code.map(name_of));
        me.sleep(100).await;
    }
}

/// The batches that node `id` serves for the offsets of `log`.
async fn fetch_all(me: &mut Actor, id: i32, key: PartitionKey, log: &RestoredLog) -> Checked<Vec<u8>> {
    let (mut offset, mut batches) = (log.offsets.start, Vec::new());
    let (mut deadline, mut code) = (me.now().plus_millis(WAIT_TIMEOUT_MS), None);
    while offset < log.offsets.end {
        ensure!(
            me.now() < deadline,
            "stuck: node {id} has {code:?} for offset {offset} of {}-{}",
            log.topic,
            key.index
        );
        let request = requests::fetch_by_id(key.topic, key.index, offset, 1 << 20);
        let reply = me.call(id, 13, &FetchRequest { max_wait_ms: 200, min_bytes: 1, ..request }).await?;
        let response = reply.as_ref().map(|it| it.read());
        let part = response.as_ref().and_then(|it| it.responses.first()?.partitions.first());
        code = part.map(|it| name_of(it.error_code));

        let (before, bytes) = (offset, part.and_then(|it| it.records.bytes()).unwrap_or_default());
        for batch in iter_batches(bytes).map_while(Result::ok) {
            batch.check_crc()?;
            batches.extend_from_slice(batch.bytes());
            offset = batch.next_offset();
        }
        if offset > before {
            deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
        } else {
            me.sleep(50).await;
        }
    }
    Ok(batches)
}

/// The offset, leader epoch and checksum of each batch that has records.
fn records(batches: &[u8]) -> Vec<(i64, i32, u32)> {
    let batches = iter_batches(batches).flatten().filter(|batch| !batch.is_control() && batch.record_count() > 0);
    batches.map(|batch| (batch.base_offset(), batch.leader_epoch(), batch.crc())).collect()
}

fn leader(scene: &Scene, key: PartitionKey) -> Option<(i32, ReplicaState)> {
    let id = scene.image().partition(key).map(|state| state.leader).filter(|id| *id >= 0)?;
    Some((id, scene.replica(id, key).filter(|replica| replica.leads && replica.is_well)?))
}

/// The faults are over, and all replicas of each partition serve the same offsets.
fn check_caught_up(scene: &Scene) -> Checked {
    ensure!(scene.disruption_count.get() == 0, "a fault is under way");
    scene.check_healthy()?;
    for state in scene.image().partitions() {
        let end = leader(scene, key_of(state)).map(|(_, replica)| replica.offsets.end);
        let high_watermark = |id: &i32| scene.replica(*id, key_of(state)).map(|replica| replica.high_watermark);
        ensure!(state.replicas.iter().all(|id| high_watermark(id) == end), "{state:?} is not committed up to {end:?}");
    }
    Ok(())
}
