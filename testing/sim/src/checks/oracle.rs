//! The oracle of a cluster. It learns from the responses to clients, and also from the nodes' metadata and replica
//! offsets, so that it detects a bug before a second fault turns it into data loss.

use super::tier::{Surroundings, partition_of};
use super::{Catalog, Checked, Group, Log, SharePartition, Tier, ensure};
use crate::bucket::Event;
use crate::node::{Ended, Node};
use crate::plan::{Feature, Plan};
use broker::PartitionKey;
use broker::metadata::image::directory_of;
use broker::metadata::{MetadataImage, PartitionImage};
use engine::io::sim::Chance;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use tiering::memory::MemoryBucket;

#[derive(Default)]
pub(crate) struct Oracle {
    /// The newest metadata that any node has acted on.
    pub(crate) newest: Arc<MetadataImage>,
    pub(crate) producer_ids: BTreeSet<i64>,
    images: BTreeMap<i64, Arc<MetadataImage>>,
    /// The version that each node was last seen with.
    versions: BTreeMap<i32, i64>,
    /// The active controller of each quorum epoch.
    controllers: BTreeMap<i32, i32>,
    logs: BTreeMap<PartitionKey, Log>,
    /// The remote tier of each log that is tiered, or may become so.
    pub(crate) tiers: BTreeMap<PartitionKey, Tier>,
    pub(crate) groups: BTreeMap<String, Group>,
    pub(crate) shares: BTreeMap<PartitionKey, SharePartition>,
    pub(crate) catalog: Catalog,
    /// Numbers the sessions of producers and share consumers.
    pub(crate) session_count: u32,
    /// It does not know all writes to the logs or to the bucket, so replicas and manifests are not checked.
    pub(crate) has_foreign_logs: bool,
    is_single: bool,
    has_clock_faults: bool,
    has_backup: bool,
    /// Logs that the single node has not recovered since its process ended.
    recovering: Vec<PartitionKey>,
    /// Its flushes that had failed when it last ended.
    failed_flushes: u64,
}

pub(crate) fn key_of(state: &PartitionImage) -> PartitionKey {
    PartitionKey { topic: state.topic_id, index: state.partition_id }
}

impl Oracle {
    pub(crate) fn new(plan: &Plan) -> Oracle {
        Oracle {
            is_single: plan.is_single(),
            has_clock_faults: plan.has_clock_faults(),
            has_backup: plan.has(Feature::Backup),
            ..Oracle::default()
        }
    }

    /// For a cluster that starts from copies of the disks, made now. Its producers get other numbers than the
    /// original's.
    pub(crate) fn fork(&self) -> Oracle {
        Oracle {
            newest: Arc::clone(&self.newest),
            controllers: self.controllers.clone(),
            logs: self.logs.clone(),
            tiers: self.tiers.clone(),
            session_count: self.session_count + (1 << 20),
            is_single: self.is_single,
            has_clock_faults: self.has_clock_faults,
            has_backup: self.has_backup,
            ..Oracle::default()
        }
    }

    /// The single node's process has ended. Each log is checked as soon as it is back, before it takes a write.
    pub(crate) fn expect_recovery(&mut self, node: &Node, ended: Ended) {
        // A failed flush loses what it covered, as a power cut does.
        let failed = node.machine.struck().into_iter().find(|it| it.0 == Chance::SyncError).map_or(0, |it| it.1);
        let ended = if std::mem::replace(&mut self.failed_flushes, failed) < failed { Ended::PowerCut } else { ended };

        self.recovering = self.newest.partitions().map(key_of).collect();
        self.logs.values_mut().for_each(|log| log.recovers_from = log.recovers_from.max(Some(ended)));
        self.record_damage(node);
    }

    /// Marks the logs whose files the disk has silently corrupted.
    pub(crate) fn record_damage(&mut self, node: &Node) {
        for path in node.machine.damaged() {
            self.logs_with(&path).for_each(|log| log.is_damaged = true);
        }
    }

    pub(crate) fn logs_with(&mut self, file: &Path) -> impl Iterator<Item = &mut Log> {
        self.logs.values_mut().filter(move |log| log.has_file(file))
    }

    pub(crate) fn has_damage(&self) -> bool {
        self.logs.values().any(|log| log.is_damaged)
    }

    pub(crate) fn log(&mut self, key: PartitionKey) -> &mut Log {
        self.logs.entry(key).or_default()
    }

    pub(crate) fn tiered_logs(&self) -> impl Iterator<Item = (&Log, &Tier)> {
        self.tiers.iter().filter_map(|(key, tier)| Some((self.logs.get(key)?, tier)))
    }

    /// A node has called the bucket, or the bucket has executed a call.
    pub(crate) fn observe_bucket(&mut self, event: &Event, objects: &MemoryBucket, nodes: &[Node]) -> Checked {
        let (Event::Sent(call) | Event::Executed(call, _)) = event;
        // A topic that was deleted in the turn of its creation has no log.
        let Some((key, log)) = partition_of(call).and_then(|(key, _)| Some((key, self.logs.get(&key)?))) else {
            return Ok(());
        };
        if self.has_foreign_logs || (self.has_backup && !log.is_tiered()) {
            return Ok(());
        }
        ensure!(log.is_tiered(), "not tiered: {} has {call}", log.name);
        let (now, wall_ms) = (nodes[0].machine.now(), self.wall_ms(nodes));
        let tier = self.tiers.entry(key).or_default();
        // The sender may be gone by the time that its call takes effect.
        if matches!(event, Event::Sent(_)) {
            tier.observe_replicas(key, nodes);
        }

        let topic_exists = self.newest.partition(key).is_some();
        tier.handle(key, event, &Surroundings { objects, log, topic_exists, now, wall_ms })
    }

    /// The time on all nodes; `None` if their clocks may be wrong.
    fn wall_ms(&self, nodes: &[Node]) -> Option<i64> {
        (!self.has_clock_faults).then(|| nodes[0].machine.wall_ms())
    }

    /// Checks after a node's turn that each epoch has one leader, and each metadata version one content.
    pub(crate) fn observe(&mut self, node: &Node) -> Checked {
        let id = node.id;
        if !self.recovering.is_empty() && node.is_serving() {
            for key in std::mem::take(&mut self.recovering) {
                match node.replica(key).filter(|it| it.is_well) {
                    Some(replica) => {
                        self.record_damage(node);
                        self.log(key).recovered(replica.offsets.end)?;
                    }
                    None => self.recovering.push(key),
                }
            }
        }

        if let Some(epoch) = node.process.as_ref().and_then(|process| process.brokers().next()?.controller_epoch()) {
            let first = *self.controllers.entry(epoch).or_insert(id);
            ensure!(first == id, "two controllers: {first} and {id} in epoch {epoch}");
        }
        let Some(image) = node.image().filter(|it| self.versions.insert(id, it.end_offset()) != Some(it.end_offset()))
        else {
            return Ok(());
        };
        let (version, first) =
            (image.end_offset(), self.images.entry(image.end_offset()).or_insert_with(|| Arc::clone(image)));
        let is_same = first.members() == image.members()
            && first.quorum().epoch == image.quorum().epoch
            && first
                .topics()
                .map(|it| (&it.partitions, &it.overrides))
                .eq(image.topics().map(|it| (&it.partitions, &it.overrides)));
        ensure!(is_same, "metadata differs: node {id} at version {version}");
        if version <= self.newest.end_offset() {
            return Ok(());
        }
        let old = std::mem::replace(&mut self.newest, Arc::clone(image));
        for (topic, state) in image.topics().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it))) {
            let before = old.partition(key_of(state));
            if before == Some(state) {
                continue;
            }
            let mut new = Log::new(topic, state.partition_id);
            new.is_only_copy = self.is_single;
            // A damaged directory may outlive its topic, because the node cannot tell whose it is.
            new.is_damaged = self.logs.values().any(|log| log.is_damaged && log.name == new.name);
            let log = self.logs.entry(key_of(state)).or_insert(new);
            let PartitionImage { leader, leader_epoch, replicas, isr, eligible_leader_replicas: elr, .. } = state;
            let (name, committed, offline) = (&log.name, log.committed, image.offline_replicas(state));
            tracing::info!(
                leader,
                leader_epoch,
                ?replicas,
                ?isr,
                ?elr,
                ?offline,
                min_isr = topic.min_isr(state),
                committed,
                "{name}"
            );
            ensure!(before.is_none_or(|it| it.partition_epoch < state.partition_epoch), "metadata went back: {name}");
            log.is_led(*leader_epoch, *leader)?;
        }
        Ok(())
    }

    /// A log start offset that was set since the last inspection may be lost with the process, but already be in the
    /// backup.
    pub(crate) fn observe_last_starts(&mut self, node: &Node) {
        for (key, log) in &mut self.logs {
            if let Some(replica) = node.replica(*key).filter(|it| it.is_well && it.leads) {
                log.record_undone_start(replica.offsets.start);
            }
        }
    }

    /// Every replica that can be elected has flushed all that is committed, and none has deleted more than it may.
    pub(crate) fn inspect(&mut self, key: PartitionKey, nodes: &[Node]) -> Checked {
        let Some(state) = self.newest.partition(key).filter(|_| !self.has_foreign_logs) else { return Ok(()) };
        let wall_ms = self.wall_ms(nodes);
        let log = self.logs.entry(key).or_default();
        if log.is_tiered() {
            self.tiers.entry(key).or_default().observe_replicas(key, nodes);
        }
        // A damaged replica is reported here, because the cluster would re-replicate it and so hide the bug. One case
        // is excused: if tiering is disabled and enabled again, a leader whose metadata lags may clear a manifest that
        // a follower relies on.
        let is_excused = |node: &Node| node.may_be_damaged || (log.may_lose_its_tier() && node.lacks_start(key));
        for node in nodes.iter().filter(|node| !is_excused(node)) {
            ensure!(
                node.replica(key).is_none_or(|it| it.is_well) && !node.lacks_start(key),
                "damaged: {} on node {}, whose disk works",
                log.name,
                node.id
            );
        }
        if log.is_damaged || log.recovers_from.is_some() {
            return Ok(());
        }

        let replicas: Vec<_> =
            nodes.iter().filter_map(|node| Some((node, node.replica(key).filter(|it| it.is_well)?))).collect();
        log.committed = replicas.iter().map(|(_, it)| it.high_watermark).fold(log.committed, i64::max);
        for (node, replica) in replicas {
            let (id, Log { name, committed, .. }) = (node.id, &*log);
            if node.has_lost_data && !state.isr.contains(&id) {
                continue;
            }
            let is_eligible =
                state.isr.iter().chain(state.eligible_leader_replicas.iter().flatten()).any(|it| *it == id)
                    && (self.is_single || node.directories.contains(&directory_of(state, id)));
            ensure!(
                !is_eligible || replica.offsets.durable >= *committed,
                "not replicated: {name} is committed up to {committed}, and node {id}, which can be elected, has {replica:?}"
            );
            ensure!(
                replica.offsets.start <= log.deletable.min(*committed),
                "deleted: {name} on node {id} has {replica:?}"
            );
            log.start = log.start.max(replica.offsets.start);
            if let Some(tier) = self.tiers.get(&key).filter(|_| !node.has_lost_data && !node.lacks_start(key)) {
                tier.check_local_start(log, id, node.local_start(key).unwrap_or(0))?;
                log.check_retention(replica.offsets.start, wall_ms).map_err(|error| format!("{error}; {tier}"))?;
            }
            if replica.leads {
                log.is_led(replica.leader_epoch, id)?;
            }
        }
        Ok(())
    }
}
