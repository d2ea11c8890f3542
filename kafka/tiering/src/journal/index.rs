//! Finds the sections that continue a partition's extents, for a restore.
//!
//! After two unclean elections in a row, a footer that lands late can leave a gap, which the next extent closes.

use super::{Footer, Newest, Progress, Run, Writer};
use crate::format::Span;
use crate::request::RemotePartition;
use crate::summary::Summary;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// All footers of a journal. It takes about 80 bytes per section.
#[derive(Debug, Default)]
pub struct Index {
    newest: Newest,
    sections: BTreeMap<RemotePartition, BTreeMap<Writer, Vec<Piece>>>,
    damaged: Vec<String>,
}

/// A section, or a part of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// The key of its object.
    pub key: Arc<str>,
    /// Batches may leave gaps in them, and the first batch may begin below them.
    pub offsets: Range<i64>,
    /// The whole section.
    pub span: Span,
}

/// Where the records of a partition are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// From the log start offset to the end of the backup.
    pub offsets: Range<i64>,
    /// The offsets to read from extents. They begin at the log start offset, and may be empty.
    pub extents: Range<i64>,
    /// The rest, in order and without duplicates.
    pub pieces: Vec<Piece>,
    /// The offsets that the journal should have, but lacks.
    pub missing: Vec<Range<i64>>,
}

impl Index {
    /// The footers of one stream must be added in order.
    pub(crate) fn add(&mut self, key: &str, footer: Footer) {
        let key: Arc<str> = key.into();
        for section in footer.sections {
            let writer = Writer { leader_epoch: section.leader_epoch, stream: footer.stream };
            let piece = Piece { key: Arc::clone(&key), offsets: section.offsets, span: section.span };
            self.sections.entry(section.partition).or_default().entry(writer).or_default().push(piece);
        }
        self.newest.add(footer.progress);
    }

    pub(crate) fn add_damaged(&mut self, problem: String) {
        self.damaged.push(problem);
    }

    /// Why footers could not be used, each with its key. Their sections are not in the index.
    pub fn damaged(&self) -> &[String] {
        &self.damaged
    }

    /// What the partition's latest writer has reported.
    pub fn progress(&self, partition: &RemotePartition) -> Option<&Progress> {
        self.newest.get(partition)
    }

    /// Combines the journal with a manifest. The manifest must have been read after this index, or it may lack extents whose
    /// journal objects were already deleted.
    pub fn plan(&self, partition: &RemotePartition, manifest: &Summary) -> Plan {
        // Batches of a later epoch show that a leader without a footer has written the manifest. The journal is then
        // either covered by it, or has diverged.
        let is_current =
            |it: &&Progress| manifest.epochs.last().is_none_or(|last| last.epoch <= it.writer.leader_epoch);
        let progress = self.progress(partition);
        let log_start = progress.map_or(0, |progress| progress.log_start).max(manifest.offsets.start);
        let extents = log_start..manifest.offsets.end.max(log_start);
        let mut plan = Plan { offsets: extents.clone(), extents, pieces: Vec::new(), missing: Vec::new() };

        if let Some(progress) = progress.filter(is_current) {
            self.add_runs(&mut plan, partition, &progress.runs);
            plan.skip_to(progress.end());
        }
        plan
    }

    /// Continues `plan` with the sections of `runs`.
    pub(crate) fn add_runs(&self, plan: &mut Plan, partition: &RemotePartition, runs: &[Run]) {
        for run in runs {
            let sections = self.sections.get(partition).and_then(|by_writer| by_writer.get(&run.writer));
            let mut sections = Vec::from_iter(sections.into_iter().flatten());
            sections.sort_by_key(|section| section.offsets.start);
            for section in sections {
                let start = section.offsets.start.max(run.offsets.start).max(plan.offsets.end);
                let end = section.offsets.end.min(run.offsets.end);
                if start < end {
                    plan.skip_to(start);
                    plan.pieces.push(Piece { offsets: start..end, ..section.clone() });
                    plan.offsets.end = end;
                }
            }
            plan.skip_to(run.offsets.end);
        }
    }
}

impl Plan {
    /// Drops the offsets from `end` on.
    pub(crate) fn truncate(&mut self, end: i64) {
        let end = end.clamp(self.offsets.start, self.offsets.end);
        self.pieces.retain(|piece| piece.offsets.start < end);
        self.missing.retain(|offsets| offsets.start < end);
        let last_pieces = self.pieces.last_mut().map(|piece| &mut piece.offsets);
        for offsets in
            [&mut self.offsets, &mut self.extents].into_iter().chain(last_pieces).chain(self.missing.last_mut())
        {
            offsets.end = offsets.end.min(end);
        }
    }

    fn skip_to(&mut self, offset: i64) {
        if offset > self.offsets.end {
            self.missing.push(self.offsets.end..offset);
            self.offsets.end = offset;
        }
    }
}
