//! When a JVM is warm: its rate has stopped rising and its JIT compiler is nearly idle. Callers bound the wait.
//!
//! The rate alone is not enough. On one core it stays level for many seconds while the compiler takes half of the CPU.

use crate::peers::process::stat_cpu_s;
use std::fs;
use std::time::Instant;

/// The part of a core that compiler threads may use in a warm JVM.
pub(crate) const COMPILER_SHARE_MAX: f64 = 0.1;

/// Fewest samples in a period. Single seconds are too noisy, because of garbage collection.
const PERIOD_MIN: usize = 3;

/// Growth from one period to the next that still counts as flat.
const GROWTH_MAX: f64 = 1.03;

/// Takes a sample about once per second.
pub(crate) struct WarmUp {
    pids: Vec<u32>,
    pub(crate) rates: Vec<f64>,
    compiler_cpu_s: Vec<(Instant, f64)>,
}

impl WarmUp {
    /// Watches the compilers of these local processes, if they have any.
    pub(crate) fn new(pids: Vec<u32>) -> WarmUp {
        WarmUp { pids, rates: Vec::new(), compiler_cpu_s: Vec::new() }
    }

    pub(crate) fn sample(&mut self, now: Instant, rate: f64) {
        self.rates.push(rate);
        self.compiler_cpu_s.push((now, self.pids.iter().copied().map(compiler_cpu_s).sum()));
    }

    pub(crate) fn is_done(&self) -> bool {
        let [.., (since, before), _, _, (now, after)] = self.compiler_cpu_s[..] else { return false };
        after - before <= COMPILER_SHARE_MAX * (now - since).as_secs_f64() && is_flat(&self.rates)
    }
}

/// CPU seconds of HotSpot's compiler threads; 0 for any other program.
pub(crate) fn compiler_cpu_s(pid: u32) -> f64 {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let stats = threads.filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok());
    stats.filter(|stat| stat.contains(" CompilerThre")).map(|stat| stat_cpu_s(&stat)).sum()
}

/// Compares the last quarter with the one before it, so that a slow rise is not lost in the noise.
fn is_flat(rates: &[f64]) -> bool {
    let mut periods = rates.rchunks_exact(PERIOD_MIN.max(rates.len() / 4)).map(|period| period.iter().sum::<f64>());
    periods.next().zip(periods.next()).is_some_and(|(last, before)| last > 0.0 && last <= before * GROWTH_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_rate_is_flat_once_it_stops_rising() {
        assert!(is_flat(&[10.0, 50.0, 99.0, 101.0, 100.0, 103.0, 98.0, 102.0]));
        assert!(!is_flat(&[10.0, 20.0, 40.0, 60.0, 80.0, 70.0]), "one slow second");
        assert!(!is_flat(&(100..140).map(f64::from).collect::<Vec<_>>()), "a slow rise");
        assert!(!is_flat(&[100.0; 5]), "too few samples");
        assert!(!is_flat(&[0.0; 6]), "a stall");
    }

    #[test]
    fn a_busy_compiler_extends_a_flat_warm_up() {
        let begin = Instant::now();
        for (share, is_done) in [(0.5, false), (0.05, true)] {
            let compiler_cpu_s = (0..6).map(|s| (begin + Duration::from_secs(s), s as f64 * share)).collect();
            assert_eq!(WarmUp { pids: Vec::new(), rates: vec![100.0; 6], compiler_cpu_s }.is_done(), is_done);
        }
    }
}
