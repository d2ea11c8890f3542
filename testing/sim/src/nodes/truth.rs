//! What must be true of a cluster. It learns from what clients are told and, to see a fault before a second one makes a loss of it,
//! from the nodes' metadata and the offsets of their replicas.

use super::node::Node;
use broker::PartitionKey;
use broker::metadata::image::directory_of;
use broker::metadata::{MetadataImage, PartitionImage};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// The error is a broken promise: its kind, a colon, and the facts.
pub(super) type Checked<T = ()> = Result<T, Box<dyn std::error::Error>>;

macro_rules! ensure {
    ($holds:expr, $($text:tt)+) => {
        let holds: bool = $holds;
        if !holds {
            return Err(format!($($text)+).into());
        }
    };
}
pub(super) use ensure;

/// Names a record. Its value begins with these two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RecordId {
    /// Its producer id, or a negative number for a run of batches with acks=1.
    pub(super) producer: i64,
    pub(super) serial: i64,
}

impl RecordId {
    /// Most records share a few keys, and some have one of their own, which compaction must keep.
    pub(super) fn key(self) -> String {
        if self.serial % 11 == 10 {
            format!("{}/{}", self.producer, self.serial)
        } else {
            (self.serial % 7).to_string()
        }
    }
}

#[derive(Default)]
pub(super) struct Truth {
    /// The newest metadata that any node has acted on.
    pub(super) newest: Arc<MetadataImage>,
    pub(super) producer_ids: BTreeSet<i64>,
    images: BTreeMap<i64, Arc<MetadataImage>>,
    /// The version that each node was last seen with.
    versions: BTreeMap<i32, i64>,
    /// By the quorum's epoch.
    controllers: BTreeMap<i32, i32>,
    logs: BTreeMap<PartitionKey, Log>,
}

/// The one log that all replicas of a partition are copies of.
#[derive(Default)]
pub(super) struct Log {
    pub(super) name: String,
    pub(super) compacts: bool,
    /// Records below may be deleted.
    pub(super) deletable: i64,
    /// The highest start of any replica.
    pub(super) start: i64,
    /// Everything below was acknowledged, read, or below a high watermark.
    pub(super) committed: i64,
    /// Offsets that were corrupt on every replica.
    pub(super) given_up: Vec<i64>,
    /// By offset, with the leader epoch once it was read.
    records: BTreeMap<i64, (RecordId, Option<i32>)>,
    offsets: BTreeMap<RecordId, i64>,
    /// Offsets that a replica has passed over.
    compacted: BTreeSet<i64>,
    /// By leader epoch.
    leaders: BTreeMap<i32, i32>,
}

pub(super) fn key_of(state: &PartitionImage) -> PartitionKey {
    PartitionKey { topic: state.topic_id, index: state.partition_id }
}

impl Truth {
    pub(super) fn log(&mut self, key: PartitionKey) -> &mut Log {
        self.logs.entry(key).or_default()
    }

    /// A node has had a turn: an epoch has one leader, and a version of the metadata one content.
    pub(super) fn observe(&mut self, node: &Node) -> Checked {
        let id = node.id;
        if let Some(epoch) = node.process.as_ref().and_then(|process| process.brokers().next()?.controller_epoch()) {
            let first = *self.controllers.entry(epoch).or_insert(id);
            ensure!(first == id, "two controllers: {first} and {id} in epoch {epoch}");
        }
        let Some(image) = node.image().filter(|it| self.versions.insert(id, it.version()) != Some(it.version())) else {
            return Ok(());
        };
        let (version, first) =
            (image.version(), self.images.entry(image.version()).or_insert_with(|| Arc::clone(image)));
        let is_same = first.members() == image.members()
            && first.quorum().epoch == image.quorum().epoch
            && first
                .topics()
                .map(|it| (&it.partitions, &it.overrides))
                .eq(image.topics().map(|it| (&it.partitions, &it.overrides)));
        ensure!(is_same, "metadata differs: node {id} at version {version}");
        if version <= self.newest.version() {
            return Ok(());
        }
        let old = std::mem::replace(&mut self.newest, Arc::clone(image));
        for (topic, state) in image.topics().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it))) {
            let before = old.topic_by_id(topic.id).and_then(|topic| topic.partition(state.partition_id));
            if before == Some(state) {
                continue;
            }
            let log = self.logs.entry(key_of(state)).or_insert_with(|| Log {
                name: format!("{}-{}", topic.name, state.partition_id),
                compacts: topic.overrides.contains_key("cleanup.policy"),
                deletable: if topic.overrides.contains_key("retention.bytes") { i64::MAX } else { 0 },
                ..Log::default()
            });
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

    /// Every replica that can be elected has flushed all that is committed, and none has deleted more than it may.
    pub(super) fn inspect(&mut self, key: PartitionKey, nodes: &[Node]) -> Checked {
        let Some(state) = self.newest.topic_by_id(key.topic).and_then(|topic| topic.partition(key.index)) else {
            return Ok(());
        };
        let log = self.logs.entry(key).or_default();
        // The cluster would copy it anew, and so hide the fault.
        for node in nodes.iter().filter(|node| !node.may_be_damaged) {
            ensure!(
                node.replica(key).is_none_or(|it| it.is_well) && !node.lacks_start(key),
                "damaged: {} on node {}, whose disk works",
                log.name,
                node.id
            );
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
                    && node.directories.contains(&directory_of(state, id));
            ensure!(
                !is_eligible || replica.offsets.durable >= *committed,
                "not replicated: {name} is committed up to {committed}, and node {id}, which can be elected, has {replica:?}"
            );
            ensure!(
                replica.offsets.start <= log.deletable.min(*committed),
                "deleted: {name} on node {id} has {replica:?}"
            );
            log.start = log.start.max(replica.offsets.start);
            if replica.leads {
                log.is_led(replica.leader_epoch, id)?;
            }
        }
        Ok(())
    }
}

impl Log {
    /// The newest that any node has known of.
    pub(super) fn leader_epoch(&self) -> i32 {
        self.leaders.last_key_value().map_or(-1, |(epoch, _)| *epoch)
    }

    fn is_led(&mut self, epoch: i32, id: i32) -> Checked {
        let first = *self.leaders.entry(epoch).or_insert(id);
        ensure!(first == id, "two leaders: {} has {first} and {id} in epoch {epoch}", self.name);
        Ok(())
    }

    /// A record was acknowledged with acks=all, or read in a batch of that epoch.
    pub(super) fn has(&mut self, offset: i64, id: RecordId, epoch: Option<i32>) -> Checked {
        let (name, known) = (&self.name, self.records.entry(offset).or_insert((id, epoch)));
        known.1 = known.1.or(epoch);
        ensure!(
            *known == (id, epoch.or(known.1)),
            "diverged: {name} had {known:?} at {offset}, and has {id:?} of epoch {epoch:?}"
        );
        self.committed = self.committed.max(offset + 1);
        // As in Kafka, a replica knows nothing of batches that were deleted before it copied the log.
        let other = self.offsets.insert(id, offset).unwrap_or(offset);
        ensure!(
            other == offset || other.min(offset) < self.start,
            "doubled: {name} has {id:?} at {other} and {offset}"
        );
        let neighbours = self.offsets.range(..id).next_back().into_iter().chain(self.offsets.range(id..).nth(1));
        for (other, at) in
            neighbours.filter(|(other, at)| other.producer == id.producer && offset.min(**at) >= self.start)
        {
            ensure!((*other < id) == (*at < offset), "reordered: {name} has {id:?} at {offset} and {other:?} at {at}");
        }
        Ok(())
    }

    /// A replica has no records at these offsets.
    pub(super) fn lacks(&mut self, offsets: Range<i64>, node: i32) -> Checked {
        if offsets.clone().all(|offset| self.given_up.contains(&offset)) {
            return Ok(());
        }
        ensure!(self.compacts, "lost: {} lacks {offsets:?} on node {node}", self.name);
        self.compacted.extend(offsets);
        Ok(())
    }

    /// Once all was read: no replica has lacked the newest record of a key.
    pub(super) fn check_compacted(&self) -> Checked {
        let newest: BTreeMap<String, i64> = self.records.iter().map(|(offset, (id, _))| (id.key(), *offset)).collect();
        let lost = newest.iter().find(|(_, offset)| self.compacted.contains(offset));
        ensure!(lost.is_none(), "lost: {} lacks the newest record of a key, {lost:?}", self.name);
        Ok(())
    }
}
