//! When a hot log starts its next commit: with [its producer's next batches](crate::log::group_commit), or in the
//! [shard's next round](crate::log::commit_rounds).

use super::LogSet;
use crate::log::config::LogId;
use crate::log::group_commit::{ENOUGH_BYTES, GroupCommit};
use crate::log::state::{Health, Log};
use crate::log::writer::Writer;
use crate::time::Mono;
use std::time::Duration;

impl LogSet {
    /// Until when the next write of `writer`, of `bytes`, waits.
    pub(super) fn commit_waits_until(&mut self, log: &Log, writer: &Writer, bytes: u64) -> Option<Mono> {
        if !matches!(log.health, Health::Good) || writer.closed || self.closing.get() {
            return None;
        }
        if bytes >= ENOUGH_BYTES || !self.takes_part_in_rounds(log) {
            self.rounds.handle_other_io(self.now);
        } else if self.rounds.is_active() {
            return self.rounds.join(self.now);
        }
        log.group_commit.waits_until(self.now, writer.unwritten_batches(), bytes)
    }

    /// A commit of the log has ended, and its writer does not know yet.
    pub(super) fn commit_ended(&mut self, id: LogId, now: Mono, latency: Duration) {
        let log = self.logs.get_mut(id.0 as usize).and_then(Option::as_deref_mut);
        let Some(log) = log.filter(|log| log.flushes() && log.rate.is_hot(&self.rate)) else { return };
        let Some(writer) = log.writers.back() else { return };
        log.group_commit = GroupCommit::after_commit(now, latency, writer.unwritten_batches());
        self.ended_commits.push((id, latency, writer.unwritten_batches() - writer.unsubmitted_batches()));
    }

    /// Called after the turn's appends: a quiet shard reads the requests that arrived during a commit only when that ends.
    pub(super) fn sample_commits(&mut self) {
        while let Some((id, latency, committed_batches)) = self.ended_commits.pop() {
            let Some(log) = self.log_mut(id) else { continue };
            let arrived_batches = log.writers.back().map_or(0, Writer::unsubmitted_batches);
            log.pace.handle_commit(arrived_batches);
            if self.log(id).is_some_and(|log| self.takes_part_in_rounds(log)) {
                self.rounds.handle_commit(self.now, latency, committed_batches, arrived_batches);
            }
        }
    }

    /// In a cluster, producers wait for followers too, so arrivals during a commit do not show whether they are blocked.
    fn takes_part_in_rounds(&self, log: &Log) -> bool {
        log.flushes() && !log.is_replicated() && log.pace.is_own() && log.rate.is_hot(&self.rate)
    }
}
