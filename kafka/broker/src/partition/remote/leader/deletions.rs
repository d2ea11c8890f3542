//! Holds DeleteRecords back until the backup has the records, so that a restore at an earlier time finds them.

use crate::backup::DELETION_WAIT_MS_MAX;
use crate::io::Offset;
use crate::partition::PartitionKey;
use crate::partition::remote::Tiering;
use crate::store::Storage;

/// The highest log start offset that has been requested of a leader, and not reached yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct HeldDeletion {
    offset: Offset,
    /// The end of the longest-waiting client's wait, in monotonic milliseconds. Without a client, the deletion waits as long as
    /// retention does.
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
            return offset;
        }

        marks::reached!("tiering: DeleteRecords waited for the backup");
        let leaders = &mut self.state.leaders;
        let earlier = leaders.held_deletions.get(&key);
        let deadline_ms = is_urgent.then_some(self.replicas.now_ms + DELETION_WAIT_MS_MAX);
        let held = HeldDeletion {
            offset: earlier.map_or(offset, |held| held.offset.max(offset)),
            deadline_ms: earlier.and_then(|held| held.deadline_ms).or(deadline_ms),
        };
        leaders.held_deletions.insert(key, held);
        if is_urgent {
            leaders.next_recheck_ms = 0;
            self.backup.set_awaited(true);
        }
        released
    }

    /// Carries the held deletions out, as far as the backup has their records or they have waited long enough.
    pub(super) fn release_deletions(&mut self) {
        for (key, held) in std::mem::take(&mut self.state.leaders.held_deletions) {
            let Ok(partition) = self.replicas.led_partition(&key, -1) else { continue };
            let mut released = self.deletable_end(key).min(held.offset);
            if released < held.offset && held.deadline_ms.is_some_and(|it| it <= self.replicas.now_ms) {
                let (name, index, last) = (&partition.name, key.index, held.offset.0 - 1);
                tracing::warn!(
                    "{name}-{index}: deleting the records {released} to {last}, which the backup still lacks"
                );
                released = held.offset;
            }

            if released < held.offset {
                self.state.leaders.held_deletions.insert(key, held);
            }
            self.raise_log_start(key, released);
        }
        self.backup.set_awaited(self.state.leaders.held_deletions.values().any(|held| held.deadline_ms.is_some()));
    }

    /// A leader that resigns fails the waiting requests, and the offsets may mean other records when it leads again.
    pub(in crate::partition::remote) fn drop_deletion_unless_leader(&mut self, key: PartitionKey) {
        if self.replicas.table.get(&key).is_none_or(|partition| !partition.status.is_leader())
            && let Some(held) = self.state.leaders.held_deletions.get_mut(&key)
        {
            // The next check removes it, and ends the stream's urgency.
            held.offset = Offset(0);
        }
    }

    /// The records below this offset are deleted already, or need not wait for the backup.
    fn deletable_end(&self, key: PartitionKey) -> Offset {
        let Some(partition) = self.replicas.table.get(&key) else { return Offset::MAX };
        let is_held = partition.is_backed_up() && !marks::planted!("tiering: DeleteRecords overtakes the backup");
        let hold = self.backup_hold(key).filter(|_| is_held);
        hold.map_or(Offset::MAX, |hold| Offset(hold).max(partition.offsets.log_start()))
    }
}
