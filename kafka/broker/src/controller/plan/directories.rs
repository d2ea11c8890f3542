//! Partitions that wait for a log directory.
//!
//! A broker may return without the directory that had a replica: its volume is not mounted, its disk was replaced, or
//! the directory is an older copy. If another replica leads, the broker copies the partition again. Otherwise the
//! replica stays eligible, but assigned to a directory that its broker lacks, so no election chooses it. The partition
//! is then offline until another eligible replica leads, that directory returns, or an unclean election abandons it.
//!
//! A directory id does not distinguish a copy from its original. So if the broker has lost its [`History`] too, the
//! replica is assigned to the directory *as its last process left it*: the directory id XOR that process's incarnation
//! id. Only a broker that has both gets the replica back. If the directory's
//! [generation](crate::controller::generations) reveals the copy, the id is XORed with the range of generations that
//! the original can have. This needs no new record format.

use super::Plan;
use crate::controller::elect::{self, Election};
use crate::controller::generations::{Generation, Generations};
use crate::controller::history::History;
use crate::metadata::PartitionImage;
use crate::metadata::features::{GENERATIONS_SINCE, RINGLOG_REPLICATION, RINGLOG_VERSION};
use crate::metadata::image::{LOST_DIRECTORY, UNASSIGNED_DIRECTORY, directory_of, was_in_sync};
use protocol::Uuid;
use protocol::btree::CollectBTree;
use protocol::messages::RegisterBrokerRecord;
use std::collections::BTreeSet;

/// The most partitions that a warning lists.
const NAMED_MAX: usize = 10;
/// A broker epoch is an offset in the metadata log, so it fits into these bits.
const EPOCH_MASK: u128 = (1 << 40) - 1;

/// The log directories with which a process registers.
struct RegisteredDirectories<'a> {
    directories: &'a [Uuid],
    /// `None` for a broker that sends no history.
    incarnations: Option<BTreeSet<Uuid>>,
    is_outdated: bool,
    generations: Option<&'a Generations>,
    /// The directories that are behind the generation that they had reached, with that generation.
    rolled_back: Generations,
    broker_epoch: i64,
}

impl<'a> RegisteredDirectories<'a> {
    fn new(registration: &'a RegisterBrokerRecord<'_>, history: Option<&'a History>) -> Self {
        RegisteredDirectories {
            directories: &registration.log_dirs,
            incarnations: history.map(|it| it.incarnations.iter().copied().collect_set()),
            is_outdated: history.is_some_and(|it| it.is_outdated),
            generations: history.map(|it| &it.generations),
            rolled_back: Generations::default(),
            broker_epoch: registration.broker_epoch,
        }
    }

    /// Whether a directory of the previous registration is gone, or is not as that process left it.
    fn lacks(&self, directory: &Uuid) -> bool {
        self.is_outdated || !self.directories.contains(directory) || self.rolled_back.0.contains_key(directory)
    }

    /// The directory that the id `awaited` encodes, if this broker has it in the awaited state.
    fn resolve(&self, awaited: Uuid) -> Option<Uuid> {
        let incarnations = self.incarnations.as_ref()?;
        self.directories.iter().copied().find(|directory| {
            let (mark, generation) = (xor(awaited, *directory), self.generations.and_then(|it| it.0.get(directory)));
            incarnations.contains(&mark) || generation.is_some_and(|it| is_in_range(*it, mark))
        })
    }

    /// The id that encodes the original of a rolled-back directory.
    fn original_of(&self, directory: Uuid) -> Option<Uuid> {
        Some(xor(directory, range(*self.rolled_back.0.get(&directory)?, self.broker_epoch)))
    }

    /// The new assignment of a replica that was in `directory` under the registration `old`, if it stays eligible.
    fn reassign(&self, old: &RegisterBrokerRecord<'_>, directory: Uuid) -> Option<Uuid> {
        let is_assigned = ![Uuid::ZERO, UNASSIGNED_DIRECTORY, LOST_DIRECTORY].contains(&directory);
        if is_assigned && !old.log_dirs.contains(&directory) {
            let is_outdated = self.is_outdated && self.directories.contains(&directory);
            let kept = self.original_of(directory).or((!is_outdated).then_some(directory));
            return self.resolve(directory).or(kept);
        }

        // A replica without an assignment may have been in any of them.
        let missing = old.log_dirs.iter().copied().find(|it| (!is_assigned || *it == directory) && self.lacks(it))?;
        let has_lost_history = old.features.iter().any(|it| it.name == RINGLOG_REPLICATION)
            && self.incarnations.as_ref().is_some_and(|all| !all.contains(&old.incarnation_id));
        self.original_of(missing).or(Some(if has_lost_history { xor(missing, old.incarnation_id) } else { missing }))
    }
}

impl Plan {
    /// Runs the elections for a broker whose registration has just changed from `old` to `new`. `has_all_records` means
    /// that the broker itself knows of no data loss.
    pub(super) fn elect_after_registration(
        &mut self,
        old: Option<&RegisterBrokerRecord<'_>>,
        new: &RegisterBrokerRecord<'_>,
        history: Option<&History>,
        has_all_records: bool,
    ) {
        let id = new.broker_id;
        if old.is_some_and(|it| !keeps_generations(it)) {
            // Whatever is stored predates a downgrade, or a return to Kafka, which removes the probe files.
            Generations::default().store(self, id);
        }

        let rolled_back = history.map(|it| it.generations.rolled_back(&self.image, id)).unwrap_or_default();
        let registered = RegisteredDirectories { rolled_back, ..RegisteredDirectories::new(new, history) };
        let is_rolled_back = !registered.rolled_back.0.is_empty();
        if has_all_records && !is_rolled_back && !self.is_awaited(new, history) {
            return self.elect_all(Election::ONLINE, |partition| partition.replicas.contains(&id));
        } else if is_rolled_back {
            // The copy has a history of its own from here on.
            Generations::default().store(self, id);
        }

        let before = self.image.clone();
        let old = old.filter(|it| !it.log_dirs.is_empty());
        let old = old.filter(|_| !marks::injected_bug!("controller: ignore which directory had a replica"));

        let mut waiting = Vec::new();
        for partition in before.partitions().filter(|it| it.replicas.contains(&id)) {
            if has_all_records && !registered.lacks(&directory_of(partition, id)) {
                self.change_partition(partition, partition.clone(), Election::ONLINE);
                continue;
            }

            // A replica that may have lost records stays eligible only if no other replica leads. Any other is
            // recopied.
            let is_needed = was_in_sync(partition, id) && (partition.leader < 0 || partition.isr == [id]);
            let kept = old.filter(|_| is_needed).and_then(|old| registered.reassign(old, directory_of(partition, id)));
            let Some(directory) = kept else {
                self.change_partition(partition, partition.clone(), Election::Without(id));
                continue;
            };

            let has_returned = new.log_dirs.contains(&directory);
            if !has_returned {
                waiting.push(format!("{}-{}", before.topic_name(partition.topic_id), partition.partition_id));
            }
            // A log that has returned may still lack its end, which only a comparison would notice.
            let is_unchecked = has_returned && partition.replicas.len() > 1 && !before.compares_logs(partition);
            let election = if is_unchecked { Election::Without(id) } else { Election::ONLINE };
            self.move_to_directory(partition, id, directory, election);
        }

        if !waiting.is_empty() {
            marks::reached!("controller: a partition waited for a log directory");
            let cause = if registered.is_outdated || is_rolled_back { "with an outdated copy of" } else { "without" };
            self.warn(format!(
                "broker {id} has started {cause} the log directory that had its in-sync replicas of {}{}. They stay offline \
                 unless another in-sync replica returns. Restart the broker with that directory, or give up its records with an \
                 unclean leader election",
                waiting[..waiting.len().min(NAMED_MAX)].join(", "),
                if waiting.len() > NAMED_MAX { format!(" and {} more", waiting.len() - NAMED_MAX) } else { String::new() },
            ));
        }
    }

    /// Whether a partition waits for a log directory that this process has.
    pub(crate) fn is_awaited(&self, new: &RegisterBrokerRecord<'_>, history: Option<&History>) -> bool {
        let (id, registered) = (new.broker_id, RegisteredDirectories::new(new, history));
        let waiting = self.image.partitions().filter(|it| self.image.awaits_directory(it, id));
        let mut directories = waiting.map(|it| directory_of(it, id));
        directories.any(|it| registered.directories.contains(&it) || registered.resolve(it).is_some())
    }

    /// Makes the replicas that a broker reported lost, before it found `failed` to be the cause, wait for that directory.
    pub(super) fn await_failed_directory(&mut self, id: i32, failed: Uuid) {
        let before = self.image.clone();
        let is_needed = |it: &&PartitionImage| it.leader < 0 && was_in_sync(it, id);
        for partition in before.partitions().filter(is_needed).filter(|it| directory_of(it, id) == LOST_DIRECTORY) {
            self.move_to_directory(partition, id, failed, Election::ONLINE);
        }
    }

    fn move_to_directory(&mut self, partition: &PartitionImage, id: i32, directory: Uuid, election: Election) {
        let mut wanted = partition.clone();
        elect::assign_directory(&mut wanted, id, directory);
        self.change_partition(partition, wanted, election);
    }
}

fn keeps_generations(broker: &RegisterBrokerRecord<'_>) -> bool {
    broker.features.iter().any(|it| it.name == RINGLOG_VERSION && it.max_supported_version >= GENERATIONS_SINCE)
}

/// The generations from `first` up to the registration `end_epoch`, after which only the copy was used.
///
/// ```text
/// zero 16 bits | first broker epoch 40 | first count 32 | end epoch 40
/// ```
fn range(first: Generation, end_epoch: i64) -> Uuid {
    let epoch = |epoch: i64| u128::from(epoch.unsigned_abs()) & EPOCH_MASK;
    Uuid(((epoch(first.broker_epoch) << 72) | (u128::from(first.count) << 40) | epoch(end_epoch)).to_be_bytes())
}

/// False if `range` is random bytes, whose first epoch is beyond any real one.
fn is_in_range(generation: Generation, range: Uuid) -> bool {
    let bits = u128::from_be_bytes(range.0);
    let first = Generation { broker_epoch: (bits >> 72) as i64, count: (bits >> 40) as u32 };
    first <= generation && generation.broker_epoch < (bits & EPOCH_MASK) as i64
}

fn xor(one: Uuid, other: Uuid) -> Uuid {
    Uuid((u128::from_be_bytes(one.0) ^ u128::from_be_bytes(other.0)).to_be_bytes())
}
