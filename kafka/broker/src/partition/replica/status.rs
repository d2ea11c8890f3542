//! The states of a replica, in four dimensions. [`ReplicaStatus`] says how they combine.
//!
//! **[`Role`]** follows the metadata. A replica opens as a follower, and each new leader epoch makes it a `Follower` or the `Leader`.
//!
//! ```text
//! Follower <--- new leader epoch ---> Leader --- storage dropped replicated records ---> SteppingDown
//!                                       ^
//!                                       +--- after an unclean election ---> CatchingUp
//! ```
//!
//! **[`Health`]** only gets worse, in the order of its variants, except through a repair. `LoadFailed` is set only when the replica opens.
//! From `NeedsMoveToStray` on there is no way back: the replica is replaced, or waits for a restart.
//!
//! ```text
//! faults:   Healthy ---> Damaged ---> Unwritable ---> NeedsMoveToStray ---> LogDirOffline      (a fault may skip steps)
//! repairs:  Healthy <--- Damaged <--- Unwritable
//! ```
//!
//! **[`TruncationState`]** is `Truncating` from a truncation request until storage has made the truncation durable.
//!
//! **[`Completeness`]** becomes `Confirmed` when the replica is in the ISR, and `Unconfirmed` whenever its log is recovered from disk.
//!
//! A replica [serves](ReplicaStatus::is_serving) unless it is catching up, stepping down, truncating, or at least `Unwritable`.
//! For a partition's only replica, `is_serving` ignores the health. If that is `LoadFailed`, requests still get KAFKA_STORAGE_ERROR.
//!
//! Transient disk conditions are in [`DiskState`](super::disk::DiskState). Other fields of [`Partition`](super::Partition) hold the
//! progress of a repair, the state of tiered storage, a wait for the schema registry, and the region's state: read-only, being restored
//! from a backup, or an observer (a leader that replicates from another region).

use super::metadata::PartitionMetadata;
use crate::io::{LeaderEpoch, Offset};
use crate::partition::replication::follower::Follower;
use crate::replication::leader::Leader;
use crate::replication::report::ReportedCompleteness;

/// The replica's part in replication.
#[derive(Debug)]
pub(crate) enum Role {
    /// A replica is also a follower while the partition has no leader.
    Follower(Follower),
    Leader(Leader),
    /// A leader whose storage has dropped records that followers may already have. Reusing their offsets in the same
    /// leader epoch would make the logs diverge undetectably, so it serves nothing until the controller starts a new
    /// epoch.
    SteppingDown(Leader),
    /// A leader that was elected uncleanly, and first copies the records that only the bucket has (`repair/catch_up`).
    CatchingUp(Leader),
}

/// The condition of the replica's log, from best to worst.
///
/// The engine has its own `LogStatus`, which the broker learns only from storage's events and refusals:
///
/// | `LogStatus` | In the broker |
/// |---|---|
/// | `Unwritable` | `Health::Unwritable` or worse, once `StorageEvent::Unwritable` has arrived |
/// | `Truncating`, at the broker's request | [`TruncationState::Truncating`]; any health |
/// | `Draining`, `Suspended`, or `Truncating` after a shortage | Appends fail (see [`DiskState`](super::disk::DiskState)); any health |
/// | `Switching` | Appends are blocked and retried; any health |
/// | `Deleting` | The replica is closed |
/// | `Online` | Any health: `Damaged` logs accept appends, and only the broker sets `NeedsMoveToStray`, `LogDirOffline` and `LoadFailed` |
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Health {
    Healthy,
    /// Some records are unreadable. The replica keeps serving while it is [repaired](crate::partition::repair).
    Damaged,
    /// The log accepts no appends after an I/O error or corruption, and acknowledged records may be missing.
    /// It must be repaired, or replaced by a new copy of the leader's.
    Unwritable,
    /// The log is readable, but replication cannot resume from it, so it must be replaced. It is moved to a `-stray` directory
    /// rather than deleted, because it may be the only copy besides the leader's.
    NeedsMoveToStray,
    /// Its log directory has failed while the broker was running: Kafka's offline replica. It is neither repaired nor replaced.
    LogDirOffline,
    /// The log, its producer state or its log directory could not be read at startup. Its contents are unknown, which is not the
    /// same as empty.
    LoadFailed,
}

/// Whether storage is truncating the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TruncationState {
    Idle,
    /// Storage is truncating the log, so the log end offset is unknown.
    Truncating,
}

/// Whether the log is known to hold every record that this replica has acknowledged. Elections compare this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Completeness {
    /// The replica has been in the ISR at least once since its log was recovered.
    Confirmed,
    Unconfirmed {
        /// The tail of the log may have been lost, for example in a crash.
        is_suspect: bool,
        /// The log replaces one that was moved to a `-stray` directory.
        is_partial_copy: bool,
    },
}

/// The state of one replica. The module comment has each dimension's transitions.
///
/// No value of one dimension rules out a value of another, because the controller, the disk and the leader change them independently.
/// A follower can be elected while it truncates, a log can fail during its truncation, and a replica of any health stays the leader
/// and in the ISR until the metadata says otherwise. Only transitions are restricted, and the methods assert that:
///
/// - A replica opens as an `Unconfirmed` follower that is not truncating, and is `Healthy`, `Unwritable` or `LoadFailed`.
/// - It never becomes `LoadFailed` later.
/// - No truncation begins while it is truncating or stepping down.
/// - Only an `Unwritable` log is recovered again and becomes `Damaged`, and only a `Damaged` one becomes `Healthy`.
#[derive(Debug)]
pub(crate) struct ReplicaStatus {
    role: Role,
    health: Health,
    truncation: TruncationState,
    completeness: Completeness,
    /// The last leader epoch in which the replica was in the ISR, or found no divergence from its leader's log.
    matched_epoch: LeaderEpoch,
}

impl ReplicaStatus {
    /// The status of a replica that was just opened.
    pub(crate) fn new(health: Health, completeness: Completeness) -> Self {
        debug_assert!(
            matches!(health, Health::Healthy | Health::Unwritable | Health::LoadFailed),
            "opened as {health:?}"
        );
        debug_assert!(completeness != Completeness::Confirmed, "only ISR membership verifies a log");
        ReplicaStatus {
            role: Role::Follower(Follower::default()),
            health,
            truncation: TruncationState::Idle,
            completeness,
            matched_epoch: LeaderEpoch::NONE,
        }
    }

    /// Whether the replica may take part in replication now. A partition's only replica serves what it can whatever its health,
    /// since no other can take over.
    #[inline]
    pub(crate) fn is_serving(&self, metadata: &PartitionMetadata) -> bool {
        !self.is_truncating()
            && matches!(self.role, Role::Leader(_) | Role::Follower(_))
            && (self.health < Health::Unwritable || !metadata.is_replicated())
    }

    #[inline]
    pub(crate) fn role(&self) -> &Role {
        &self.role
    }

    /// Whether the metadata names this replica as the leader. It need not be serving.
    #[inline]
    pub(crate) fn is_leader(&self) -> bool {
        self.as_leader().is_some()
    }

    #[inline]
    pub(crate) fn is_stepping_down(&self) -> bool {
        matches!(self.role, Role::SteppingDown(_))
    }

    pub(crate) fn is_catching_up(&self) -> bool {
        matches!(self.role, Role::CatchingUp(_))
    }

    #[inline]
    pub(crate) fn as_leader(&self) -> Option<&Leader> {
        match &self.role {
            Role::Leader(leader) | Role::SteppingDown(leader) | Role::CatchingUp(leader) => Some(leader),
            Role::Follower(_) => None,
        }
    }

    pub(crate) fn as_leader_mut(&mut self) -> Option<&mut Leader> {
        match &mut self.role {
            Role::Leader(leader) | Role::SteppingDown(leader) | Role::CatchingUp(leader) => Some(leader),
            Role::Follower(_) => None,
        }
    }

    pub(crate) fn as_follower_mut(&mut self) -> Option<&mut Follower> {
        match &mut self.role {
            Role::Follower(follower) => Some(follower),
            Role::Leader(_) | Role::SteppingDown(_) | Role::CatchingUp(_) => None,
        }
    }

    /// Whether it leads an internal partition that its coordinator could not load.
    pub(crate) fn wants_handover(&self) -> bool {
        self.as_leader().is_some_and(|leader| leader.wants_handover)
    }

    #[inline]
    pub(crate) fn health(&self) -> Health {
        self.health
    }

    #[inline]
    pub(crate) fn is_truncating(&self) -> bool {
        self.truncation == TruncationState::Truncating
    }

    /// A leader rejects its followers' fetches meanwhile, so their silence says nothing about the network.
    pub(crate) fn is_preparing_log(&self) -> bool {
        self.is_truncating() || self.is_catching_up()
    }

    /// Whether the replica has been in the ISR since its log was recovered.
    pub(crate) fn has_been_in_isr(&self) -> bool {
        self.completeness == Completeness::Confirmed
    }

    /// [`Completeness`] as it is reported to the controller.
    pub(crate) fn reported_completeness(&self) -> ReportedCompleteness {
        match self.completeness {
            Completeness::Confirmed => ReportedCompleteness::Confirmed,
            Completeness::Unconfirmed { is_suspect: false, .. } => ReportedCompleteness::Recovered,
            Completeness::Unconfirmed { is_suspect: true, .. } => ReportedCompleteness::Suspect,
        }
    }

    pub(crate) fn is_partial_copy(&self) -> bool {
        matches!(self.completeness, Completeness::Unconfirmed { is_partial_copy: true, .. })
    }

    pub(crate) fn matched_epoch(&self) -> LeaderEpoch {
        self.matched_epoch
    }

    /// Starts a leader epoch as a follower.
    pub(crate) fn become_follower(&mut self) {
        self.role = Role::Follower(Follower::default());
    }

    /// Starts a leader epoch as the leader. Being elected again does not make an unloadable internal log loadable.
    pub(crate) fn become_leader(&mut self, epoch_start_offset: Offset) {
        let mut leader = Leader::new(epoch_start_offset);
        leader.wants_handover = self.wants_handover();
        self.role = Role::Leader(leader);
    }

    /// Stops a leader from serving for the rest of its epoch.
    pub(crate) fn step_down(&mut self) {
        if let Role::Leader(leader) | Role::CatchingUp(leader) = &mut self.role {
            self.role = Role::SteppingDown(std::mem::take(leader));
        }
    }

    /// Stops a new leader from serving until [`ReplicaStatus::finish_catch_up`].
    pub(crate) fn begin_catch_up(&mut self) {
        if let Role::Leader(leader) = &mut self.role {
            self.role = Role::CatchingUp(std::mem::take(leader));
        }
    }

    /// The leader's own epoch begins at `log_end`.
    pub(crate) fn finish_catch_up(&mut self, log_end: Offset, now_ms: u64) {
        if let Role::CatchingUp(leader) = &mut self.role {
            leader.handle_truncation(log_end);
            leader.restart_follower_timers(now_ms);
            self.role = Role::Leader(std::mem::take(leader));
        }
    }

    /// The metadata shows the replica in the ISR. Its log matches that of the leader of `leader_epoch`.
    pub(crate) fn confirm_in_sync(&mut self, leader_epoch: LeaderEpoch) {
        self.completeness = Completeness::Confirmed;
        self.matched_epoch = leader_epoch;
    }

    /// A fetch response in `leader_epoch` has shown no divergence.
    pub(crate) fn confirm_log_matches(&mut self, leader_epoch: LeaderEpoch) {
        self.matched_epoch = leader_epoch;
    }

    /// Storage has accepted a truncation request.
    pub(crate) fn begin_truncation(&mut self) {
        debug_assert!(
            !self.is_truncating() && !self.is_stepping_down(),
            "only a serving replica handles fetch responses"
        );
        self.truncation = TruncationState::Truncating;
    }

    /// The truncation is durable, and the log ends at `log_end`.
    pub(crate) fn finish_truncation(&mut self, log_end: Offset) {
        self.truncation = TruncationState::Idle;
        match &mut self.role {
            Role::Leader(leader) | Role::SteppingDown(leader) | Role::CatchingUp(leader) => {
                leader.handle_truncation(log_end)
            }
            Role::Follower(follower) => follower.handle_truncation(log_end),
        }
    }

    /// Lowers the health to `health`. Returns false if it was no better than that.
    pub(crate) fn degrade(&mut self, health: Health) -> bool {
        debug_assert!(health != Health::LoadFailed, "a log is loaded only when its replica opens");
        let is_worse = health > self.health;
        self.health = self.health.max(health);
        is_worse
    }

    /// A repair has run recovery on the unwritable log again, which now ends at `log_end`.
    pub(crate) fn handle_recovery(&mut self, log_end: Offset) {
        debug_assert_eq!(self.health, Health::Unwritable);
        // The same fault may have hit the end of the log, where it looks like a torn write.
        self.completeness = Completeness::Unconfirmed { is_suspect: true, is_partial_copy: self.is_partial_copy() };
        if let Some(leader) = self.as_leader_mut() {
            leader.handle_truncation(log_end);
        }
    }

    /// Storage accepts appends again after [`ReplicaStatus::handle_recovery`]. The repair continues.
    pub(crate) fn mark_writable(&mut self) {
        assert_eq!(self.health, Health::Unwritable);
        self.health = Health::Damaged;
    }

    /// The repair has left no damage.
    pub(crate) fn finish_repair(&mut self) {
        assert_eq!(self.health, Health::Damaged);
        self.health = Health::Healthy;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECOVERED: Completeness = Completeness::Unconfirmed { is_suspect: false, is_partial_copy: false };

    fn is_serving(status: &ReplicaStatus) -> bool {
        status.is_serving(&PartitionMetadata::replicated())
    }

    #[test]
    fn a_leader_that_steps_down_serves_again_only_in_a_new_epoch() {
        let mut status = ReplicaStatus::new(Health::Healthy, RECOVERED);
        status.step_down();
        assert!(matches!(status.role(), Role::Follower(_)) && is_serving(&status));

        status.become_leader(Offset(5));
        status.step_down();
        assert!(status.is_leader() && !is_serving(&status));
        status.become_leader(Offset(3));
        assert!(matches!(status.role(), Role::Leader(_)) && is_serving(&status));

        status.step_down();
        status.become_follower();
        assert!(!status.is_leader() && is_serving(&status));
    }

    #[test]
    fn a_replica_that_is_elected_while_truncating_starts_its_epoch_at_the_new_log_end() {
        let mut status = ReplicaStatus::new(Health::Healthy, RECOVERED);
        status.begin_truncation();
        status.become_leader(Offset(9));
        assert!(!is_serving(&status));

        status.finish_truncation(Offset(4));
        assert!(is_serving(&status));
        assert_eq!(status.as_leader().unwrap().epoch_start_offset(), Offset(4));
    }

    #[test]
    fn health_improves_only_through_a_repair() {
        let mut status = ReplicaStatus::new(Health::Healthy, RECOVERED);
        assert!(status.degrade(Health::Unwritable) && !status.degrade(Health::Damaged));
        assert!(status.health() == Health::Unwritable && !is_serving(&status));
        assert!(status.is_serving(&PartitionMetadata::new(LeaderEpoch(0))), "a sole replica keeps serving");

        status.handle_recovery(Offset(0));
        status.mark_writable();
        assert!(status.health() == Health::Damaged && is_serving(&status));
        status.finish_repair();
        assert_eq!(status.health(), Health::Healthy);

        assert!(!ReplicaStatus::new(Health::LoadFailed, RECOVERED).degrade(Health::LogDirOffline));
    }

    #[test]
    fn only_isr_membership_confirms_a_log() {
        let partial_copy = Completeness::Unconfirmed { is_suspect: false, is_partial_copy: true };
        let mut status = ReplicaStatus::new(Health::Unwritable, partial_copy);
        status.confirm_log_matches(LeaderEpoch(1));
        assert_eq!((status.reported_completeness(), status.is_partial_copy()), (ReportedCompleteness::Recovered, true));
        status.handle_recovery(Offset(0));
        assert_eq!((status.reported_completeness(), status.is_partial_copy()), (ReportedCompleteness::Suspect, true));
        status.confirm_in_sync(LeaderEpoch(2));
        assert_eq!(
            (status.reported_completeness(), status.is_partial_copy()),
            (ReportedCompleteness::Confirmed, false)
        );
    }
}
