//! The memory use of a broker process, as the kernel reports it.

use super::Broker;

/// How much hostile input may raise a broker's peak RSS, in KiB.
pub const PEAK_GROWTH_MAX_KIB: u64 = if cfg!(debug_assertions) { 9 << 10 } else { 8 << 10 };

/// Turns transparent huge pages off for this process and the brokers that it starts. With them, RSS grows in steps of 2
/// MiB, also whenever khugepaged runs, so the peak would depend on how long the test takes.
pub(super) fn disable_huge_pages() {
    nix::sys::prctl::set_thp_disable(true).expect("any process may do that");
}

impl Broker {
    /// The peak RSS, in KiB.
    pub fn peak_kib(&self) -> u64 {
        self.status_kib("VmHWM:")
    }

    /// The current RSS, in KiB.
    pub fn resident_kib(&self) -> u64 {
        self.status_kib("VmRSS:")
    }

    /// The number of open file descriptors.
    pub fn descriptors(&self) -> usize {
        std::fs::read_dir(format!("/proc/{}/fd", self.pid())).expect("it runs").count()
    }

    fn status_kib(&self, name: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid())).expect("it runs");
        let line = status.lines().find(|line| line.starts_with(name)).expect("Linux counts it");
        line.split_whitespace().nth(1).and_then(|number| number.parse().ok()).expect("a number of kB")
    }

    /// How far the peak is above `before`. The kernel sums per-thread counters lazily, so the peak can appear to fall.
    pub fn peak_growth_kib(&self, before: u64) -> u64 {
        self.peak_kib().saturating_sub(before)
    }

    /// The peak must be at most [`PEAK_GROWTH_MAX_KIB`] above `before`. `cause` names what happened since.
    #[track_caller]
    pub fn assert_peak_bounded(&self, before: u64, cause: &str) {
        let moved = self.peak_growth_kib(before);
        println!("{cause} moved the peak by {moved} KiB");
        assert!(moved <= PEAK_GROWTH_MAX_KIB, "{cause} moved the peak by {moved} KiB from {before} KiB");
    }
}
