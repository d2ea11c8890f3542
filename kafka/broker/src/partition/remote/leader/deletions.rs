//! Holds DeleteRecords back until the backup has the records, so that a restore at an earlier time finds them.

use crate::backup::stream::DELETION_WAIT_MS_MAX;
use crate::io::Offset;
use crate::partition::PartitionKey;
use crate::partition::remote::Tiering;
use crate::store::Storage;

/// A log start offset that has been requested of a leader, and not reached yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct HeldDeletion {
    offset: Offset,
    /// The end of its client's wait, in monotonic milliseconds. Without a client, it waits as long as retention does.
    deadline_ms: Option<u64>,
}

impl<S: Storage> Tiering<'_, S> {
    /// Returns how far a leader's log start offset may advance towards `offset` now. The rest follows, unless the leader
    /// changes. If `is_urgent`, the stream writes at once.
    pub(in crate::partition) fn hold_back_deletion(
        &mut self,
        key: PartitionKey,
        offset: Offset,
        is_urgent: bool,
    ) -> Offset {
        let released = self.deletable_end(key).min(offset);
        if released == offset {
            self.warn_unless_backed_up(key, offset);
            return offset;
        }

        marks::reached!("tiering: DeleteRecords waited for the backup");
        let (leaders, now_ms) = (&mut self.state.leaders, self.replicas.now_ms);
        let held = leaders.held_deletions.entry(key).or_default();
        held.retain(|earlier| earlier.deadline_ms.is_some() || earlier.offset > offset);
        held.push(HeldDeletion { offset, deadline_ms: is_urgent.then_some(now_ms + DELETION_WAIT_MS_MAX) });
        if is_urgent {
            leaders.next_recheck_ms = 0;
            self.backup.set_awaited(true);
        }
        released
    }

    /// Carries the held deletions out, as far as the backup has their records or they have waited long enough.
    pub(super) fn release_deletions(&mut self) {
        for (key, mut held) in std::mem::take(&mut self.state.leaders.held_deletions) {
            let (deletable_end, now_ms) = (self.deletable_end(key), self.replicas.now_ms);
            let reach = |it: &HeldDeletion| {
                if it.deadline_ms.is_some_and(|ms| ms <= now_ms) { it.offset } else { it.offset.min(deletable_end) }
            };
            let released = held.iter().map(reach).max();
            let Some(released) = released.filter(|_| self.replicas.led_partition(&key, -1).is_ok()) else { continue };

            held.retain(|it| it.offset > released);
            self.state.leaders.held_deletions.extend((!held.is_empty()).then_some((key, held)));
            self.warn_unless_backed_up(key, released);
            self.raise_log_start(key, released);
        }
        let mut held = self.state.leaders.held_deletions.values().flatten();
        self.backup.set_awaited(held.any(|it| it.deadline_ms.is_some()));
    }

    /// A leader that resigns fails the waiting requests, and the offsets may mean other records when it leads again.
    pub(in crate::partition::remote) fn drop_deletions_unless_leader(&mut self, key: PartitionKey) {
        // The entry stays until the next check, which also ends the stream's urgency.
        if let Some(held) = self.state.leaders.held_deletions.get_mut(&key)
            && self.replicas.table.get(&key).is_none_or(|partition| !partition.status.is_leader())
        {
            held.clear();
        }
    }

    /// The records below this offset are deleted already, or need not wait for the backup.
    fn deletable_end(&self, key: PartitionKey) -> Offset {
        let Some(partition) = self.replicas.table.get(&key) else { return Offset::MAX };
        let is_held = partition.is_backed_up() && !marks::injected_bug!("tiering: DeleteRecords overtakes the backup");
        let hold = self.backup_hold(key).filter(|_| is_held);
        hold.map_or(Offset::MAX, |hold| Offset(hold).max(partition.offsets.log_start()))
    }

    /// The records below `end` are about to be deleted.
    fn warn_unless_backed_up(&self, key: PartitionKey, Offset(end): Offset) {
        let Some(partition) = self.replicas.table.get(&key).filter(|partition| partition.is_backed_up()) else {
            return;
        };
        let backed_up_end = self.backup.backed_up_end(key, partition.metadata.leader_epoch().0);
        let (name, first) = (&partition.name, backed_up_end.unwrap_or(0).max(partition.offsets.log_start().0));
        if first < end {
            tracing::warn!(
                "{name}-{}: deleting the records {first} to {}, which the backup may lack",
                key.index,
                end - 1
            );
        }
    }
}
