//! A log directory on a disk into which the test injects faults while the broker runs.

use super::{Broker, DRIVERS, temp_dir};
use faultfs::{FaultFs, RuleId};
use std::path::PathBuf;

/// The fields drop in order, so the disk is unmounted before its directory is removed.
pub struct FaultyDisk {
    pub faults: FaultFs,
    _dir: tempfile::TempDir,
}

impl FaultyDisk {
    /// `None`, with a skip recorded, where this process may not mount.
    pub fn mount() -> Option<FaultyDisk> {
        if !skips::require(skips::Need::Fuse) {
            return None;
        }
        let dir = temp_dir();
        let backing = dir.path().join("backing");
        std::fs::create_dir(&backing).expect("new");
        let faults = FaultFs::mount(&backing, &dir.path().join("mounted")).expect("FUSE is available");
        Some(FaultyDisk { faults, _dir: dir })
    }

    /// A new disk for each of [`DRIVERS`], mounted when its turn comes.
    pub fn for_each_driver() -> impl Iterator<Item = (&'static str, FaultyDisk)> {
        DRIVERS.into_iter().map_while(|driver| Some((driver, FaultyDisk::mount()?)))
    }

    /// The broker's log directory.
    pub fn data(&self) -> PathBuf {
        self.faults.path().join("data")
    }

    /// A broker on this disk.
    pub fn start(&self, driver: &str) -> Broker {
        Broker::start(&self.data(), &["--io", driver])
    }

    /// Partition 0 of `topic`, as a new broker on this disk serves it.
    pub fn read_back(&self, driver: &str, topic: &str) -> Vec<String> {
        super::read_back(&self.data(), &["--io", driver], topic)
    }

    /// Kills `broker`, loses what was not flushed, and starts another.
    pub fn restart_after_power_cut(&self, broker: Broker, driver: &str) -> Broker {
        broker.kill();
        self.faults.cut_power().expect("the underlying directory works");
        self.start(driver)
    }

    /// Waits until a fault rule has fired.
    pub fn await_fault(&self, rule: RuleId) {
        super::until(|| self.faults.struck(rule) > 0, &format!("{rule:?} strikes"));
    }
}
