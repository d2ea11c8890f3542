//! Partition leader election and replica eligibility: one pure function that every partition change goes through, like
//! Kafka's `PartitionChangeBuilder`.
//!
//! | The leader is | Chosen among |
//! |---|---|
//! | the preferred one if requested, else the current one, else the first replica | the ISR |
//! | the first replica; it becomes the ISR | the eligible leader replicas (KIP-966), if the ISR is empty |
//! | the last leader, if it still has its directory | all replicas, if the ISR and the eligible set are empty |
//! | the first running replica | all replicas, in an unclean election |
//!
//! The last three rows are Kafka's rules, for partitions with a replica that does not report its log. If all replicas
//! report their logs, as Ringlog brokers do, the partition stays without a leader here, and `compare` elects one by
//! comparing those logs.

use super::compare::Choice;
use crate::metadata::image::{LOST_DIRECTORY, RECOVERING, UNASSIGNED_DIRECTORY, directory_of};
use crate::metadata::{MetadataImage, PartitionImage, TopicImage};
use protocol::messages::PartitionChangeRecord;

/// The type of an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// Elect a leader only if the current one cannot lead.
    AsNeeded,
    /// Elect the first replica if it is in sync.
    Preferred,
    /// Elect any replica rather than leave the partition offline.
    Unclean,
    /// Like `AsNeeded`, but this broker may have lost records, so its replica is no longer an eligible leader replica.
    Without(i32),
}

impl Election {
    /// Kafka's name for the released variant: a leader is elected only if the partition has no valid one.
    pub(crate) const ONLINE: Election = Election::AsNeeded;
}

/// The state that follows `old`, given the replicas and ISR proposed in `new`, and the brokers' state in `image`.
pub fn elect(
    image: &MetadataImage,
    topic: &TopicImage,
    old: &PartitionImage,
    new: PartitionImage,
    election: Election,
) -> PartitionImage {
    decide(image, topic, old, new, election, None)
}

/// Like [`elect`], but with the leader that a comparison of the replicas' logs has chosen, if `choice` is set. That
/// leader's broker is active.
pub(super) fn decide(
    image: &MetadataImage,
    topic: &TopicImage,
    old: &PartitionImage,
    mut new: PartitionImage,
    election: Election,
    choice: Option<&Choice>,
) -> PartitionImage {
    // Replicas that are fenced, shutting down or on a failed log directory leave the ISR.
    new.isr = new.isr.iter().copied().filter(|id| image.is_usable(&new, *id)).collect();
    if !awaits_intact_replica(image, &new) {
        finish_reassignment(topic, &mut new);
    }
    // The former ISR members and eligible leader replicas have every committed record, because the high watermark does
    // not advance while the ISR is under min ISR.
    let mut eligible: Vec<i32> = old.isr.iter().chain(old.eligible_leader_replicas.iter().flatten()).copied().collect();
    eligible.retain(|id| new.replicas.contains(id) && !new.isr.contains(id));
    if image.has_elr() && !marks::injected_bug!("controller: keep a replica eligible that lost its disk") {
        eligible.retain(|id| election != Election::Without(*id));
    }
    eligible.retain(|id| choice.is_none_or(|choice| !choice.behind.contains(id)));

    // Look for a clean leader: in the ISR first, then among the eligible leader replicas.
    let is_not_lost = |id: &i32| directory_of(&new, *id) != LOST_DIRECTORY;
    let usable = || new.replicas.iter().copied().filter(|id| image.is_usable(&new, *id));
    let preferred = new.replicas.first().copied().filter(|_| election == Election::Preferred);
    let chosen = choice.map(|choice| choice.leader);
    let in_sync =
        chosen.into_iter().chain(preferred).chain([old.leader]).chain(usable()).find(|id| new.isr.contains(id));
    let elects_by_log_comparison = election != Election::Unclean && image.compares_logs(&new);
    let clean = in_sync
        .or(chosen.filter(|_| choice.is_some_and(|choice| choice.is_clean)))
        .or_else(|| usable().find(|id| !elects_by_log_comparison && eligible.contains(id)));

    // Otherwise look for an unclean one: the last known leader, then any replica if data loss is permitted.
    let last_leader = usable().find(|id| eligible.is_empty() && old.last_known_elr.as_deref() == Some(&[*id]));
    let allows_data_loss = election == Election::Unclean
        || topic.settings.unclean_leader_election_enable
        || marks::injected_bug!("controller: elect any replica rather than none");
    let running = new.replicas.iter().copied().filter(|id| image.is_active(*id) && is_not_lost(id));
    let by_kafkas_rules = last_leader.or_else(|| usable().chain(running).next().filter(|_| allows_data_loss));
    let unclean = chosen.or(by_kafkas_rules.filter(|_| {
        !elects_by_log_comparison || marks::injected_bug!("controller: elect any replica rather than none")
    }));

    // Once there is a clean leader, a replica that was reported lost or whose directory is missing stops being
    // eligible, so that it can be replicated again from that leader.
    let is_missing = |id: &i32| {
        image.is_directory_missing(&new, *id)
            && !marks::injected_bug!("controller: keep a replica eligible that lost its disk")
    };
    eligible.retain(|id| (is_not_lost(id) && !is_missing(id)) || clean.is_none());

    // A leader from outside the ISR becomes its only member. After an unclean election no other replica is eligible.
    new.leader = clean.or(unclean).unwrap_or(-1);
    if new.leader >= 0 && in_sync.is_none() {
        marks::reached!("controller: a replica outside the ISR was elected");
        new.isr = vec![new.leader];
        eligible.retain(|id| *id != new.leader && clean.is_some());
        if clean.is_none() {
            new.leader_recovery_state = RECOVERING;
        }
        if !image.is_usable(&new, new.leader) {
            let leader = new.leader;
            assign_directory(&mut new, leader, UNASSIGNED_DIRECTORY);
        }
    }
    if !image.has_elr() && new.isr.is_empty() {
        // Without eligible leader replicas (KIP-966), the last members stay in the ISR.
        new.isr.clone_from(&eligible);
    }

    // Once the ISR is back at min ISR, the high watermark advances without the other replicas, so they cease to be
    // eligible.
    let keeps_eligible = image.has_elr()
        && (new.isr.len() < topic.min_isr_of_original(&new)
            || marks::injected_bug!("controller: keep replicas eligible while commits go on"))
        && !eligible.is_empty();
    eligible.sort_unstable();
    new.eligible_leader_replicas = keeps_eligible.then_some(eligible);
    if new.leader >= 0 {
        new.last_known_elr = None;
    } else if old.leader >= 0 && image.has_elr() {
        new.last_known_elr = Some(vec![old.leader]);
    }

    assert!(new.leader < 0 || new.isr.contains(&new.leader), "the leader is not in the ISR: {new:?}");
    let mut eligible = new.eligible_leader_replicas.iter().flatten();
    assert!(eligible.all(|id| new.replicas.contains(id) && !new.isr.contains(id)), "wrong eligible replicas: {new:?}");
    new
}

/// Whether an [`Election::AsNeeded`] is certain to change nothing. This check is much cheaper than running the
/// election.
pub(super) fn is_stable(image: &MetadataImage, partition: &PartitionImage) -> bool {
    let PartitionImage { isr, adding_replicas, removing_replicas, eligible_leader_replicas, last_known_elr, .. } =
        partition;
    isr.contains(&partition.leader)
        && isr.iter().all(|id| image.is_usable(partition, *id))
        && (adding_replicas.is_empty() && removing_replicas.is_empty())
        && (eligible_leader_replicas.is_none() && last_known_elr.is_none())
}

/// Whether the partition can do without the replica on `broker`: another replica is the leader or a candidate, and this
/// replica cannot be elected before it has caught up.
pub fn is_dispensable(partition: &PartitionImage, broker: i32) -> bool {
    let eligible = [&partition.eligible_leader_replicas, &partition.last_known_elr].into_iter().flatten().flatten();
    let mut candidates = partition.isr.iter().chain(eligible).peekable();
    candidates.peek().is_some() && candidates.all(|id| *id != broker)
}

/// The record that changes `old` into `new`.
pub fn change(old: &PartitionImage, new: &PartitionImage) -> PartitionChangeRecord {
    fn changed<T: Clone + PartialEq>(old: &T, new: &T) -> Option<T> {
        (old != new).then(|| new.clone())
    }
    let unchanged = PartitionChangeRecord::default();
    // Setting the leader field bumps the leader epoch, which fences the fetches of a removed replica.
    let has_new_epoch = old.leader != new.leader || old.replicas.iter().any(|id| !new.replicas.contains(id));
    let replicas = changed(&old.replicas, &new.replicas);
    let has_directories = !new.directories.is_empty() && (replicas.is_some() || old.directories != new.directories);
    PartitionChangeRecord {
        partition_id: old.partition_id,
        topic_id: old.topic_id,
        isr: changed(&old.isr, &new.isr),
        leader: if has_new_epoch { new.leader } else { unchanged.leader },
        replicas,
        removing_replicas: changed(&old.removing_replicas, &new.removing_replicas),
        adding_replicas: changed(&old.adding_replicas, &new.adding_replicas),
        leader_recovery_state: changed(&old.leader_recovery_state, &new.leader_recovery_state)
            .unwrap_or(unchanged.leader_recovery_state),
        directories: has_directories.then(|| new.directories.clone()),
        eligible_leader_replicas: changed(&old.eligible_leader_replicas, &new.eligible_leader_replicas)
            .map(Option::unwrap_or_default),
        last_known_elr: changed(&old.last_known_elr, &new.last_known_elr).map(Option::unwrap_or_default),
    }
}

/// Sets the log directory of a broker's replica.
pub fn assign_directory(partition: &mut PartitionImage, broker: i32, directory: protocol::Uuid) {
    let of = |id: &i32| if *id == broker { directory } else { directory_of(partition, *id) };
    partition.directories = partition.replicas.iter().map(of).collect();
}

/// Ends a reassignment, and removes the replicas in `removed`.
pub fn end_reassignment(partition: &mut PartitionImage, removed: &[i32]) {
    let pairs = partition.replicas.iter().zip(&partition.directories);
    partition.directories = pairs.filter(|(id, _)| !removed.contains(id)).map(|(_, directory)| *directory).collect();
    partition.replicas.retain(|id| !removed.contains(id));
    partition.isr.retain(|id| !removed.contains(id));
    (partition.adding_replicas, partition.removing_replicas) = (Vec::new(), Vec::new());
}

/// Whether a reassignment completes only when a remaining replica reports its log intact. Being in sync does not rule
/// out corruption, and the replicas to be removed may have the only good copy. An unregistered broker's copy is already
/// lost.
fn awaits_intact_replica(image: &MetadataImage, partition: &PartitionImage) -> bool {
    partition.removing_replicas.iter().any(|id| image.broker(*id).is_some()) && image.has_reports(partition)
}

/// Removes the old replicas once the new ones are in sync, and the ISR is large enough without them.
pub(super) fn finish_reassignment(topic: &TopicImage, partition: &mut PartitionImage) {
    let PartitionImage { adding_replicas: adding, removing_replicas: removing, .. } = &*partition;
    if (adding.is_empty() && removing.is_empty()) || adding.iter().any(|id| !partition.isr.contains(id)) {
        return;
    }
    let mut done = partition.clone();
    end_reassignment(&mut done, removing);
    let needed = if adding.len() < removing.len() { done.replicas.len() } else { topic.min_isr(&done) };
    if done.isr.len() >= needed.min(partition.isr.len()).max(1) {
        *partition = done;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_of_a_leaderless_partition_is_dispensable_only_if_another_is_the_candidate() {
        let none = PartitionImage { leader: -1, replicas: vec![1, 2, 3], ..Default::default() };
        let waiting =
            PartitionImage { eligible_leader_replicas: Some(vec![1]), last_known_elr: Some(vec![2]), ..none.clone() };
        assert_eq!([1, 2, 3].map(|id| is_dispensable(&waiting, id)), [false, false, true]);
        assert!(!is_dispensable(&none, 3));
    }
}
