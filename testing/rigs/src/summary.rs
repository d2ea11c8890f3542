//! What a run found, as one line of text and as JSON.

use crate::check::{Class, Violation};
use crate::disk::FileSystem;
use crate::read_back::Report;
use crate::trial::{Fault, Phase};
use std::fmt;
use std::time::Duration;

/// The totals of a run.
#[derive(Clone, Debug)]
pub struct Summary {
    /// Which faults.
    pub fault: Fault,
    /// The nodes' durability setting.
    pub durability: String,
    /// Faults that happened.
    pub faults: u64,
    /// The number of faults during startup.
    pub starts: u64,
    /// The number of faults during a clean shutdown.
    pub stops: u64,
    /// The number of partitions read whose first records retention had deleted.
    pub shortened: u64,
    /// Missing records that were acknowledged after a power cut, when no real client could have received the response.
    pub late_lost: u64,
    /// Acknowledged records that were looked for after a fault, each counted once.
    pub checked: u64,
    /// Records read, counting every read.
    pub read: u64,
    /// Records that were acknowledged, consumed or committed, and are missing.
    pub lost: u64,
    /// Records that are in a log twice.
    pub duplicated: u64,
    /// Records out of order or at the wrong offset.
    pub reordered: u64,
    /// Records that no producer sent.
    pub phantom: u64,
    /// Other violations, such as a failed start or an unexpected error code.
    pub other: u64,
    /// How long it took.
    pub time: Duration,
}

impl Summary {
    /// An empty summary.
    pub fn new(fault: Fault, durability: &str) -> Summary {
        Summary {
            fault,
            durability: durability.to_owned(),
            faults: 0,
            starts: 0,
            stops: 0,
            shortened: 0,
            late_lost: 0,
            checked: 0,
            read: 0,
            lost: 0,
            duplicated: 0,
            reordered: 0,
            phantom: 0,
            other: 0,
            time: Duration::ZERO,
        }
    }

    /// Counts a fault.
    pub fn count(&mut self, phase: Phase) {
        self.faults += 1;
        match phase {
            Phase::Start => self.starts += 1,
            Phase::Stop => self.stops += 1,
            Phase::Load => {}
        }
    }

    /// Adds the result of a check.
    pub fn add(&mut self, report: &Report) {
        self.checked += report.newly_checked;
        self.read += report.read;
        self.shortened += report.shortened;
        self.late_lost += report.late_lost;
        for (class, count) in report.violations.iter().map(Violation::class) {
            *match class {
                Class::Lost => &mut self.lost,
                Class::Duplicated => &mut self.duplicated,
                Class::Reordered => &mut self.reordered,
                Class::Phantom => &mut self.phantom,
                Class::Other => &mut self.other,
            } += count;
        }
    }

    /// Whether there was no violation.
    pub fn is_clean(&self) -> bool {
        self.lost + self.duplicated + self.reordered + self.phantom + self.other == 0
    }

    /// The same as one JSON object.
    pub fn json(&self) -> String {
        serde_json::json!({
            "fault": fault_name(self.fault), "durability": self.durability, "faults": self.faults,
            "at_start": self.starts, "in_stop": self.stops, "partitions_shortened": self.shortened,
            "late_and_gone": self.late_lost,
            "acknowledged_records_checked": self.checked, "records_read": self.read, "lost": self.lost,
            "duplicated": self.duplicated, "reordered": self.reordered, "phantom": self.phantom, "other": self.other,
            "seconds": self.time.as_secs_f64(),
        })
        .to_string()
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { faults, durability, checked, lost, duplicated, reordered, phantom, other, starts, stops, .. } =
            self;
        let (name, seconds) = (fault_name(self.fault), self.time.as_secs_f64());
        write!(
            f,
            "{faults} x {name} ({starts} at start, {stops} in a clean stop), durability={durability}: \
             {checked} acknowledged records checked, {lost} lost, {duplicated} duplicated, {reordered} reordered, \
             {phantom} phantom, {other} other violations, {seconds:.1} s"
        )
    }
}

fn fault_name(fault: Fault) -> &'static str {
    match fault {
        Fault::Kill => "kill -9",
        Fault::PowerCut(FileSystem::Ext4) => "power cut on ext4",
        Fault::PowerCut(FileSystem::Xfs) => "power cut on xfs",
    }
}
