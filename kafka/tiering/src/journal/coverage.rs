//! Decides which journal objects are still needed, as far as footers show it.

use super::{Progress, Writer};
use crate::request::RemotePartition;
use std::collections::BTreeMap;

/// The progress of each partition's latest writer, among the footers that were read.
#[derive(Debug, Default)]
pub(crate) struct Newest(BTreeMap<RemotePartition, Progress>);

impl Newest {
    /// The footers of one stream must be added in order.
    pub(crate) fn add(&mut self, progress: Vec<Progress>) {
        for progress in progress {
            match self.0.get_mut(&progress.partition) {
                Some(known) if known.writer > progress.writer => {}
                Some(known) => *known = progress,
                None => drop(self.0.insert(progress.partition.clone(), progress)),
            }
        }
    }

    pub(crate) fn get(&self, partition: &RemotePartition) -> Option<&Progress> {
        self.0.get(partition)
    }

    pub(crate) fn into_vec(self) -> Vec<Progress> {
        self.0.into_values().collect()
    }

    /// Whether a later writer has listed the partition.
    pub(crate) fn supersedes(&self, progress: &Progress) -> bool {
        self.get(&progress.partition).is_some_and(|newest| newest.writer > progress.writer)
    }

    /// Whether a section of `writer` that ends at `end` has only records that are deleted, in extents, or no longer in the
    /// log. A section that a later writer merely does not use stays, because a third writer may have continued it.
    pub(crate) fn covers(&self, partition: &RemotePartition, writer: Writer, end: i64) -> bool {
        self.get(partition).filter(|newest| newest.writer >= writer).is_some_and(|newest| {
            let needed_end = if newest.writer > writer { end.min(newest.log_end) } else { end };
            needed_end <= newest.covered_end()
        })
    }
}
