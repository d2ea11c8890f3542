//! What the applied records have shown of each partition's past, for judging a replica that was away.
//!
//! A snapshot does not have it, so a node may know less than another. Without it, a replica's files are kept.

use super::{MetadataImage, RECOVERING};
use crate::io::PartitionKey;
use protocol::Uuid;
use protocol::messages::PartitionChangeRecord;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What became of a replica that has left the ISR since the last unclean election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Absence {
    /// The leader has all of its committed records.
    Behind,
    /// In addition, a completed reassignment has removed it, which verifies a remaining replica first.
    Released,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Past {
    /// The leader epoch before the first change that was seen.
    first_epoch: Option<i32>,
    /// The leader epoch of the last unclean election.
    unclean_epoch: Option<i32>,
    /// By broker id.
    absences: Vec<(i32, Absence)>,
}

/// By topic id and partition index. It is no part of the metadata, so all histories are equal.
#[derive(Clone, Debug, Default)]
pub(super) struct History(Arc<BTreeMap<Uuid, Arc<BTreeMap<i32, Past>>>>);

impl PartialEq for History {
    fn eq(&self, _: &History) -> bool {
        true
    }
}

impl History {
    fn of(&self, key: PartitionKey) -> Option<&Past> {
        self.0.get(&key.topic)?.get(&key.index)
    }

    fn set(&mut self, key: PartitionKey, past: Past) {
        if self.of(key).unwrap_or(&Past::default()) != &past {
            Arc::make_mut(Arc::make_mut(&mut self.0).entry(key.topic).or_default()).insert(key.index, past);
        }
    }

    pub(super) fn forget_partition(&mut self, key: PartitionKey) {
        self.set(key, Past::default());
    }

    pub(super) fn forget_topic(&mut self, id: Uuid) {
        if self.0.contains_key(&id) {
            Arc::make_mut(&mut self.0).remove(&id);
        }
    }
}

impl MetadataImage {
    /// The leader epoch of the partition's last unclean election, if one is known.
    pub(crate) fn unclean_epoch(&self, key: PartitionKey) -> Option<i32> {
        self.history.of(key)?.unclean_epoch
    }

    /// All of the partition's elections after this leader epoch are known.
    pub(crate) fn history_epoch(&self, key: PartitionKey) -> Option<i32> {
        self.history.of(key).and_then(|past| past.first_epoch).or_else(|| Some(self.partition(key)?.leader_epoch))
    }

    /// `None` if the broker is in sync, or is not known to have been since the last unclean election.
    pub(crate) fn absence(&self, key: PartitionKey, broker: i32) -> Option<Absence> {
        self.history.of(key)?.absences.iter().find(|(id, _)| *id == broker).map(|(_, absence)| *absence)
    }

    /// Call it before `change` is applied.
    pub(super) fn note_history(&mut self, change: &PartitionChangeRecord) {
        let key = PartitionKey { topic: change.topic_id, index: change.partition_id };
        let Some(old) = self.partition(key) else { return };
        let mut past = self.history.of(key).cloned().unwrap_or_default();
        past.first_epoch.get_or_insert(old.leader_epoch);

        let recovery_state =
            if change.leader_recovery_state < 0 { old.leader_recovery_state } else { change.leader_recovery_state };
        if change.leader >= 0 && change.leader != old.leader && recovery_state == RECOVERING {
            let past = Past { unclean_epoch: Some(old.leader_epoch.saturating_add(1)), absences: Vec::new(), ..past };
            return self.history.set(key, past);
        }

        let (isr, replicas) =
            (change.isr.as_ref().unwrap_or(&old.isr), change.replicas.as_ref().unwrap_or(&old.replicas));
        past.absences.retain(|(id, _)| !isr.contains(id) && (old.replicas.contains(id) || !replicas.contains(id)));
        past.absences.extend(old.isr.iter().filter(|id| !isr.contains(id)).map(|id| (*id, Absence::Behind)));
        for (id, absence) in &mut past.absences {
            let was_leaving = old.removing_replicas.contains(id) && !old.adding_replicas.contains(id);
            if was_leaving && !replicas.contains(id) && self.has_reports(old) {
                *absence = Absence::Released;
            }
        }
        self.history.set(key, past);
    }
}
