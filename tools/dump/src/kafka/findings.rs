//! The warnings that Kafka's tool prints to standard error after all files, with the same text and order.

use std::fmt;
use std::path::{Path, PathBuf};

/// The kind of problem found in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// An index entry points to the wrong batch.
    Mismatch,
    /// A time index entry's timestamp differs from the batch's.
    Time,
    /// The timestamps of a time index are out of order.
    TimeOrder,
    /// An index entry has an offset that is not the last offset of any batch.
    NotFound,
    /// Offsets are missing in a log, as after compaction.
    Gap,
}

/// The findings of all files.
#[derive(Debug, Default)]
pub(super) struct Findings {
    found: Vec<(Kind, PathBuf, String)>,
}

impl Findings {
    /// Records a finding with the two values that conflict.
    pub(super) fn add(&mut self, kind: Kind, path: &Path, one: i64, other: i64) {
        let text = match kind {
            Kind::Mismatch => format!("  Index offset: {one}, log offset: {other}"),
            Kind::Time => format!("  Index timestamp: {one}, log timestamp: {other}"),
            Kind::TimeOrder => format!("  Index timestamp: {one}, Previously indexed timestamp: {other}"),
            Kind::NotFound => format!("Indexed offset: {one}, found log offset: {other}"),
            Kind::Gap => format!("  {one} is followed by {other}"),
        };
        self.found.push((kind, std::path::absolute(path).unwrap_or_else(|_| path.to_owned()), text));
    }

    /// Whether any finding is something other than an offset gap.
    pub(super) fn are_bad(&self) -> bool {
        self.found.iter().any(|(kind, ..)| *kind != Kind::Gap)
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut found: Vec<_> = self.found.iter().collect();
        found.sort_by_key(|(kind, path, _)| (*kind, path));
        for of_file in found.chunk_by(|one, other| (one.0, &one.1) == (other.0, &other.1)) {
            let (kind, path, _) = of_file[0];
            let title = match kind {
                Kind::Mismatch => "Mismatches in :",
                Kind::Time => "Found timestamp mismatch in :",
                Kind::TimeOrder => "Found out of order timestamp in :",
                Kind::NotFound => "The following indexed offsets are not found in :",
                Kind::Gap => "Non-consecutive offsets in ",
            };
            writeln!(f, "{title}{}", path.display())?;
            of_file.iter().try_for_each(|(_, _, text)| writeln!(f, "{text}"))?;
        }
        Ok(())
    }
}
