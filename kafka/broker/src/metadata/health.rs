//! A node's view of its own health, which reaches all shards with the image. `cluster::health` measures it.

use super::clock::ClockHealth;
use crate::log_dirs::DirId;
use protocol::sickness::Sickness;

/// Every change of the health is published to all shards, so free space is given in coarse steps.
pub(crate) const FREE_STEP_PERCENT: u8 = 5;

/// The state of one log directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum DirHealth {
    /// It works.
    #[default]
    Healthy,
    /// Only the reserve is free, or less. Producers are refused.
    Full,
    /// A write or flush does not complete.
    Hanging,
    /// It returns I/O errors, and is offline until a restart.
    Failed,
}

/// What a node knows about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeHealth {
    /// By position in `log.dirs`.
    pub dirs: Vec<DirHealth>,
    /// The free space of each directory's volume, rounded down to [`FREE_STEP_PERCENT`]. Empty with a single directory.
    pub(crate) free_percents: Vec<Option<u8>>,
    /// No controller has responded to its heartbeats for longer than its session lasts.
    pub has_lost_controller: bool,
    /// It is a single node, and a log directory has vanished. If that is its only one, it stays online for reads.
    pub(crate) is_dir_gone: bool,
    /// Recent flushes were slow in some directory.
    pub(crate) is_slow: bool,
    /// A disk hangs, and the controller has fenced the broker. It does not if the other brokers' disks are as slow.
    pub(crate) is_fenced_for_disk: bool,
    /// The [neighbours](crate::cluster::neighbours) that its probes do not reach.
    pub(crate) unreachable: Vec<i32>,
    /// It reaches the controller, and its links to both neighbours are broken.
    pub(crate) has_unreachable_peers: bool,
    /// How its clock compares with the other nodes'.
    pub(crate) clock: ClockHealth,
}

impl NodeHealth {
    /// The state of one directory.
    pub fn of(&self, dir: DirId) -> DirHealth {
        self.dirs.get(usize::from(dir.0)).copied().unwrap_or_default()
    }

    /// Those of the `open` directories that have less than half the emptiest one's share of free space.
    pub(crate) fn dirs_low_on_space(&self, open: &[DirId]) -> Vec<DirId> {
        let free = |dir: &DirId| self.free_percents.get(usize::from(dir.0)).copied().flatten();
        let most = open.iter().filter_map(free).max().unwrap_or(0);
        // Two directories on one volume can differ by a step, since they are not probed at the same time.
        open.iter().copied().filter(|dir| free(dir).is_some_and(|it| 2 * it + FREE_STEP_PERCENT < most)).collect()
    }

    /// Whether this cause holds.
    pub fn suffers(&self, cause: Sickness) -> bool {
        match cause {
            Sickness::DiskHanging => self.has(DirHealth::Hanging),
            Sickness::DiskFailed => self.has(DirHealth::Failed),
            Sickness::DiskFull => self.has(DirHealth::Full),
            Sickness::DirectoryGone => self.is_dir_gone,
            Sickness::NoController => self.has_lost_controller,
            Sickness::CutOff => self.has_unreachable_peers,
            Sickness::DiskSlow => self.is_slow,
            Sickness::ClockSkew => self.clock.is_skewed,
            Sickness::ClockUnconfirmed => self.clock.is_unconfirmed,
            _ => false,
        }
    }

    /// Whether any directory is in this state.
    pub fn has(&self, state: DirHealth) -> bool {
        self.dirs.contains(&state)
    }
}
