//! An operator's [inspection of a replica, and skipping of its corrupt batches](protocol::damage), while it serves.
//!
//! Both are passes of the replica's [repair](crate::partition::repair), so what another replica supplies is never lost. An inspection reads the log
//! back first, and ends once a pass has found the bounds of all damage. A skip gives up only the offsets that the operator has seen.
//! Each replica skips for itself: they differ at most in the gaps that none of them could read, so no salvage epoch is needed.

use crate::partition::replica::{Health, Partition, Role};
use crate::partition::{PartitionKey, Partitions};
use crate::store::{KnownTransactions, RepairError, Storage};
use protocol::damage::Damage;
use std::ops::Range;

/// Passes that may fail. Another replica may be busy with its own.
const FAILURES_MAX: u8 = 8;
/// Between those passes, in milliseconds.
const RETRY_MS: u64 = 250;
/// Replicas that one shard lists.
const LISTED_MAX: usize = 1_000;

/// A replica's last inspection or skip.
#[derive(Debug, Default)]
pub(in crate::partition) struct Rescue {
    stage: Stage,
    /// The offsets that a skip may give up.
    accepted: Option<Vec<Range<i64>>>,
    failures: u8,
    /// The running pass began before the rescue.
    is_pass_stale: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Reading,
    Repairing,
    Ended(Option<String>),
}

impl<S: Storage> Partitions<S> {
    /// The replicas that are known to need a repair.
    pub(crate) fn damaged_replicas(&self) -> Vec<PartitionKey> {
        let suspects = self.store.logs_with_read_errors();
        let faulty = self.by_key.iter().filter(|(_, it)| it.health != Health::Good || suspects.contains(&it.log));
        faulty.filter(|(_, it)| self.store.needs_repair(it.log)).map(|(key, _)| *key).take(LISTED_MAX).collect()
    }

    /// Begins an inspection, unless a skip is running.
    pub(crate) fn start_inspection(&mut self, key: PartitionKey) {
        let Some(partition) = self.by_key.get_mut(&key).filter(|it| it.accepted_offsets().is_none()) else { return };
        partition.rescue = Some(Box::default());
        self.store.start_verification(partition.log);
    }

    /// Begins to give up these offsets.
    pub(crate) fn start_skip_corrupt(&mut self, key: PartitionKey, accepted: Vec<Range<i64>>) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        partition.rescue = Some(Box::new(Rescue { accepted: Some(accepted), ..Rescue::default() }));
        self.begin_rescue_passes(key);
    }

    /// Advances an inspection, and reports on the replica.
    pub(crate) fn poll_inspection(&mut self, key: PartitionKey) -> Option<Damage> {
        let Partition { log, ref rescue, .. } = *self.by_key.get(&key)?;
        if rescue.as_ref().is_some_and(|rescue| rescue.stage == Stage::Reading) {
            match self.store.is_verification_done(log) {
                _ if self.store.is_fenced(log) => self.begin_rescue_passes(key),
                Some(true) => self.begin_rescue_passes(key),
                Some(false) => {}
                None => self.store.start_verification(log),
            }
        }

        let partition = self.by_key.get(&key)?;
        let mut damage = self.damage_of(partition);
        match partition.rescue.as_ref().map(|rescue| &rescue.stage) {
            Some(Stage::Ended(error)) => damage.error.clone_from(error),
            Some(Stage::Reading | Stage::Repairing) => damage.is_busy = true,
            None => damage.error = Some("the replica was opened again meanwhile".to_owned()),
        }
        Some(damage)
    }

    /// Whether this broker leads an internal partition that its coordinator could not load, and that is readable by now.
    pub(crate) fn needs_reload(&self, key: PartitionKey) -> bool {
        self.by_key.get(&key).is_some_and(|partition| {
            matches!(&partition.role, Role::Leader(leader) if leader.wants_successor)
                && !self.replays.contains_key(&partition.log)
                && !self.store.needs_repair(partition.log)
        })
    }

    fn damage_of(&self, partition: &Partition<S::Chunk>) -> Damage {
        let mut damage = Damage::default();
        damage.is_damaged = self.store.needs_repair(partition.log);
        damage.offsets = partition.offsets.start..partition.offsets.end;
        damage.unreadable = self.store.damaged_offsets(partition.log).unwrap_or_default();
        damage
    }

    fn begin_rescue_passes(&mut self, key: PartitionKey) {
        self.schedule_repair(key);
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        let Some(rescue) = &mut partition.rescue else { return };
        rescue.stage = match &mut partition.repair {
            Some(repair) => {
                rescue.is_pass_stale = repair.due_ms().is_none();
                repair.retry_now();
                Stage::Repairing
            }
            None if partition.health == Health::OutOfService || self.store.is_fenced(partition.log) => Stage::Ended(
                Some("the replica is out of service for another cause, which the broker's log names".to_owned()),
            ),
            None => Stage::Ended(None),
        };
        self.needs_review = true;
    }

    /// Call it once the repair has handled the end of a pass.
    pub(in crate::partition) fn rescue_pass_ended(&mut self, key: PartitionKey, result: &Result<(), RepairError>) {
        let Some(partition) = self.by_key.get(&key).filter(|partition| partition.rescue.is_some()) else { return };
        let (damage, is_surveyed) = (self.damage_of(partition), self.store.damaged_offsets(partition.log).is_some());
        let Some(Partition { rescue: Some(rescue), repair, .. }) = self.by_key.get_mut(&key) else { return };
        if rescue.stage != Stage::Repairing {
            return;
        }

        let is_stale = std::mem::take(&mut rescue.is_pass_stale);
        let is_done = is_surveyed && !is_stale && !damage.overlaps(rescue.accepted.as_deref().unwrap_or_default());
        rescue.failures += u8::from(result.is_err());
        match (repair, result) {
            (Some(_), Err(error)) if !is_done && rescue.failures >= FAILURES_MAX => {
                rescue.stage = Stage::Ended(Some(error.to_string()));
            }
            (Some(repair), _) if !is_done => repair.retry_by(self.now_ms + RETRY_MS),
            _ => rescue.stage = Stage::Ended(None),
        }
        // Recovery may have found records that the damage had hidden.
        self.commit(key);
    }
}

impl<C> Partition<C> {
    /// While a skip is running.
    fn accepted_offsets(&self) -> Option<&[Range<i64>]> {
        self.rescue.as_ref().filter(|rescue| rescue.stage == Stage::Repairing)?.accepted.as_deref()
    }

    /// The arguments of `Storage::skip_damage`, if its next repair pass is a skip.
    pub(in crate::partition) fn due_skip(&self) -> Option<(KnownTransactions, Vec<Range<i64>>)> {
        let accepted =
            self.accepted_offsets().filter(|_| self.repair.as_ref().is_some_and(|it| it.due_ms().is_some()))?;
        let mut known = self.known_transactions();
        // A log in service has seen all of its markers while they were intact.
        if self.health < Health::Fenced {
            known.upto = self.offsets.end;
        }
        Some((known, accepted.to_vec()))
    }
}
