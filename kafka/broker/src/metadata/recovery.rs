//! A recovery of the quorum that the operator has not finished. It is kept in a cluster-wide broker config, which Kafka and earlier
//! releases store and ignore. Deleting the config finishes the recovery.

use super::MetadataImage;
use super::record::{self, Record};
use super::region::generation_of;
use crate::config::resource::ResourceType;
pub use protocol::sickness::RECOVERY_KEY as KEY;
use protocol::sickness::Sickness;
use raft::OffsetAndEpoch;
use std::collections::BTreeSet;
use std::fmt;

/// The config's value after a restore from a backup.
pub(crate) const RESTORED: &str = "restored";

/// Leader elections of one partition that the survivor may have missed. A region's generation has room for a hundred such gaps.
pub(crate) const LEADER_EPOCH_GAP: i32 = 10_000;

/// How many recoveries have raised a partition's `leader_epoch` since its log was written in `log_epoch`.
pub(crate) fn recoveries_since(log_epoch: i32, leader_epoch: i32) -> i32 {
    if generation_of(log_epoch) != generation_of(leader_epoch) {
        return 0;
    }
    (leader_epoch.max(0) - log_epoch.max(0) + LEADER_EPOCH_GAP / 2).max(0) / LEADER_EPOCH_GAP
}

/// Whether the metadata knew the end of `log_epoch` before a recovery. After a repeated one, that is no longer known.
pub(crate) fn is_superseded(log_epoch: i32, leader_epoch: i32) -> bool {
    recoveries_since(log_epoch, leader_epoch) == 1 && log_epoch < leader_epoch - LEADER_EPOCH_GAP
}

/// The config's value, as in `included=7:512 epochs=1007:1007 lost=2,3 voters=1,2,3 refused=`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recovery {
    /// The end of the newest log from before the recovery that this metadata includes.
    pub included: OffsetAndEpoch,
    /// A log that ends in an earlier epoch is from before the recovery.
    pub first_epoch: i32,
    /// The epoch of the recovery's newest records. No controller has led since, while the log ends in it.
    pub last_epoch: i32,
    /// The nodes that have lost their disks.
    pub lost: BTreeSet<i32>,
    /// The voters before the recovery, and any other node that is known to have a metadata log.
    pub voters: BTreeSet<i32>,
    /// The nodes that have come too late with newer metadata. They keep it, and cannot join.
    pub refused: BTreeSet<i32>,
}

impl Recovery {
    /// Whether a log with this end may have committed records that the recovered metadata lacks.
    pub fn lacks(&self, end: OffsetAndEpoch) -> bool {
        end.epoch < self.first_epoch && end > self.included && !marks::injected_bug!("recover: ignore newer metadata")
    }

    /// The nodes, other than the survivor, that should still have a metadata log.
    pub fn awaited(&self, image: &MetadataImage, survivor: i32) -> BTreeSet<i32> {
        let mut nodes = self.voters.clone();
        nodes.extend(image.brokers());
        nodes.retain(|id| *id != survivor && !self.lost.contains(id));
        nodes
    }

    pub(crate) fn record(&self) -> Record {
        record::config(ResourceType::Broker, "", KEY, Some(&self.to_string()))
    }

    fn parse(text: &str) -> Option<Recovery> {
        let field = |name: &str| text.split(' ').find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
        let ids = |name: &str| {
            let mut ids = BTreeSet::new();
            for id in field(name)?.split_terminator(',') {
                ids.insert(id.parse::<i32>().ok()?);
            }
            Some(ids)
        };
        let ((epoch, offset), (first, last)) = (field("included")?.split_once(':')?, field("epochs")?.split_once(':')?);
        Some(Recovery {
            included: OffsetAndEpoch { epoch: epoch.parse().ok()?, offset: offset.parse().ok()? },
            first_epoch: first.parse().ok()?,
            last_epoch: last.parse().ok()?,
            lost: ids("lost")?,
            voters: ids("voters")?,
            refused: ids("refused")?,
        })
    }
}

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Recovery { included, first_epoch, last_epoch, lost, voters, refused } = self;
        write!(f, "included={}:{} epochs={first_epoch}:{last_epoch}", included.epoch, included.offset)?;
        for (name, ids) in [("lost", lost), ("voters", voters), ("refused", refused)] {
            write!(f, " {name}={}", Vec::from_iter(ids.iter().map(i32::to_string)).join(","))?;
        }
        Ok(())
    }
}

impl MetadataImage {
    /// Whether the quorum was recovered or the cluster restored, and the operator has yet to confirm that this metadata is right.
    #[doc(hidden)]
    pub fn is_recovering(&self) -> bool {
        self.layers().cluster.contains_key(KEY) || self.is_restoring()
    }

    /// Which of the two it is.
    #[doc(hidden)]
    pub fn unfinished_recovery(&self) -> Option<Sickness> {
        let is_restore = self.is_restoring() || self.layers().cluster.get(KEY).is_some_and(|value| value == RESTORED);
        let cause = if is_restore { Sickness::RestoreUnfinished } else { Sickness::RecoveryUnfinished };
        self.is_recovering().then_some(cause)
    }

    /// That recovery.
    #[doc(hidden)]
    pub fn recovery(&self) -> Option<Recovery> {
        Recovery::parse(self.layers().cluster.get(KEY)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recovery() -> Recovery {
        Recovery {
            included: OffsetAndEpoch { epoch: 7, offset: 512 },
            first_epoch: 1007,
            last_epoch: 2007,
            lost: [2, 3].into(),
            voters: [1, 2, 3].into(),
            refused: BTreeSet::new(),
        }
    }

    #[test]
    fn the_text_round_trips() {
        let text = "included=7:512 epochs=1007:2007 lost=2,3 voters=1,2,3 refused=";
        assert_eq!((recovery().to_string().as_str(), Recovery::parse(text)), (text, Some(recovery())));
        assert_eq!(Recovery::parse("included=7"), None);
    }

    #[test]
    fn a_repeated_recovery_supersedes_no_log() {
        // The metadata had reached epoch 5, and the logs end in epochs 4, 5 and 6.
        let after = |runs: i32| [4, 5, 6].map(|log_epoch| is_superseded(log_epoch, 5 + runs * LEADER_EPOCH_GAP));
        assert_eq!([0, 1, 2].map(after), [[false; 3], [true, false, false], [false; 3]]);
    }

    #[test]
    fn a_region_failover_is_no_recovery() {
        let leader_epochs = [3, 900, 10_005, 20_005, crate::metadata::region::first_epoch(1)];
        assert_eq!(leader_epochs.map(|leader_epoch| recoveries_since(6, leader_epoch)), [0, 0, 1, 2, 0]);
    }

    #[test]
    fn only_a_later_end_from_before_the_recovery_is_newer() {
        let lacks = |(epoch, offset)| recovery().lacks(OffsetAndEpoch { epoch, offset });
        assert_eq!([(7, 513), (8, 1)].map(lacks), [true; 2]);
        assert_eq!([(0, 0), (6, 900), (7, 512), (1007, 514), (2008, 600)].map(lacks), [false; 5]);
    }
}
