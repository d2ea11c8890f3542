//! The core of `ringlog cluster recover`, which the simulator runs too. The report and the confirmation belong to the command.
//!
//! The survivor's metadata can be older than the brokers' logs, so the command skips 10,000 leader epochs and four
//! billion producer ids. It does not check the partitions' logs. Kafka and releases before 0.4 cannot send their
//! metadata to the survivor, and Kafka and earlier releases apply retention during an unfinished recovery. After
//! `--finish`, a node with a snapshot of newer metadata cannot join until you move its `__cluster_metadata-0` out of
//! the log directory.

use super::quorum_log::{Inspected, Membership, QuorumLog};
use broker::controller::recovery;
use broker::internal::Recovery;
use broker::metadata::MetadataImage;
use broker::metadata::replay::Replay;
use engine::shard::Io;
use raft::{DiskOp, OffsetAndEpoch, ReplicaKey, Voter, VoterSet};
use std::io;
use std::path::Path;

/// The metadata log of a stopped controller that has outlived its quorum.
pub struct Survivor {
    inspected: Inspected,
    replay: Replay,
}

impl Survivor {
    /// Reads the log in the log directory `data`, and changes nothing. Fails if it lacks records that the node had acknowledged.
    pub async fn read(io: &Io, data: &Path) -> io::Result<Survivor> {
        let inspected = Inspected::read(io, data).await?;
        if let Some(reason) = inspected.incompleteness() {
            return Err(io::Error::other(reason));
        }

        let replay = inspected.replay(recovery::empty_image()).map_err(io::Error::other)?;
        if replay.image().end_offset() == 0 {
            return Err(io::Error::other("the metadata log is empty"));
        }
        Ok(Survivor { inspected, replay })
    }

    /// The metadata at the end of the log, committed or not.
    pub fn image(&self) -> &MetadataImage {
        self.replay.image()
    }

    /// Of several survivors, the one with the greatest end has the most complete log.
    pub fn end(&self) -> OffsetAndEpoch {
        self.inspected.end()
    }

    /// Whether the log names only this voter, no recovery was interrupted, and no broker may have newer metadata.
    pub fn is_recovered(&self, key: ReplicaKey) -> bool {
        self.is_only_voter(key) && !self.inspected.is_half_recovered() && !self.may_be_restored()
    }

    /// Whether the log already names only this voter.
    pub fn is_only_voter(&self, key: ReplicaKey) -> bool {
        self.image().quorum().voters() == [(key.id, key.directory_id)]
    }

    /// Whether this is the only voter of a cluster with other brokers, and no recovery is under way. If it was restored from a backup,
    /// they have newer metadata, which its own log cannot tell.
    pub fn may_be_restored(&self) -> bool {
        matches!(self.image().quorum().voters()[..], [(id, _)] if self.has_other_brokers(id))
            && !self.image().is_recovering()
            && self.inspected.before_recovery().1.is_none()
    }

    fn has_other_brokers(&self, id: i32) -> bool {
        self.image().brokers().iter().any(|broker| *broker != id)
    }

    /// Whether a completed run has to be repeated: a node has appeared with newer metadata, or before the first election the operator
    /// names other nodes as `lost`.
    pub fn needs_another_run(&self, lost: &[i32]) -> bool {
        self.unfinished().is_some_and(|it| {
            let is_same = it.lost.iter().all(|id| lost.contains(id)) && lost.iter().all(|id| it.lost.contains(id));
            !it.refused.is_empty() || !(lost.is_empty() || is_same)
        })
    }

    /// The recovery that another run would continue. One that has served without refusing a node is never continued.
    pub fn unfinished(&self) -> Option<Recovery> {
        let (end, _) = self.inspected.before_recovery();
        self.image().recovery().filter(|it| !it.refused.is_empty() || it.last_epoch >= end.epoch)
    }

    /// What a run on node `id` records, except for the epochs. `None` if no other node can have newer metadata.
    pub fn recovery(&self, id: i32, lost: &[i32]) -> Option<Recovery> {
        let ((included, first_forced), quorum) = (self.inspected.before_recovery(), self.image().quorum());
        let mut recovery = self.unfinished().unwrap_or_else(|| {
            let mut new = Recovery::default();
            (new.included, new.first_epoch) = (included, first_forced.unwrap_or(i32::MAX));
            if first_forced.is_some() || quorum.voters().is_empty() {
                new.voters.extend(quorum.last_election_voters());
            } else {
                new.voters.extend(quorum.voters().into_iter().map(|(id, _)| id));
            }
            new
        });
        recovery.voters.append(&mut recovery.refused);
        recovery.lost.clear();
        recovery.lost.extend(lost);

        let was_alone = recovery.voters.iter().eq([&id]) && first_forced.is_none() && !self.image().is_recovering();
        (!was_alone || self.has_other_brokers(id)).then_some(recovery)
    }

    /// Makes `voter` the only voter, durably, after the nodes `lost` have lost their disks.
    ///
    /// An interruption leaves the old voters or the new one, and the call can be repeated.
    pub async fn force(self, io: &Io, voter: Voter, lost: &[i32]) -> io::Result<()> {
        let (end, is_void) = (self.end(), !self.inspected.meets_snapshot());
        let is_done = self.is_recovered(voter.key) && !self.needs_another_run(lost);
        let unfinished = self.recovery(voter.key.id, lost);
        let voters = VoterSet::new(vec![voter]).map_err(io::Error::other)?;

        // Opening flushes what an interrupted run has left in the page cache.
        let (mut log, found) = QuorumLog::resume(io, self.inspected, None).await?;
        if is_done {
            return Ok(());
        }
        if is_void {
            log.run(DiskOp::Reset(end.offset)).await?;
        }

        // The voters come first. Under the old ones, a record of the new epoch could win an election for this stale log.
        let ([save_state, mut append, flush], end) = raft::force_voters(&found.state, end, &voters, io.wall().0);
        if let DiskOp::Append(batches) = &mut append {
            batches.extend(match unfinished {
                Some(mut unfinished) => {
                    unfinished.first_epoch = unfinished.first_epoch.min(end.epoch);
                    broker::internal::unfinished_recovery_batches(&self.replay, &unfinished, end)
                }
                None => recovery::batches(&self.replay, lost, end),
            });
        }
        log.run(save_state).await?;
        log.run(append).await?;
        log.note_membership(Membership { kraft_version: 1, is_only_voter: true });
        if !marks::injected_bug!("recover: report success before the flush") {
            log.run(flush).await?;
        }
        Ok(())
    }
}
