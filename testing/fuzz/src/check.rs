//! Checks each input for panics and against the memory and time limits.

use std::panic::catch_unwind;
use std::time::{Duration, Instant};

use crate::Target;
use crate::coverage::Coverage;
use crate::meter::{peak_bytes, thread_time};

/// The time limit for each [`TIMED_BYTES`] of an input.
pub const INPUT_TIME_MAX: Duration = Duration::from_millis(10);
/// See [`INPUT_TIME_MAX`].
pub const TIMED_BYTES: usize = 64 * 1024;
/// An input counts as slow only if it is slow in this many runs, by the thread's CPU time.
const SLOW_REPEATS: usize = 4;

/// The value of `slower` that disables the time limit.
pub const UNTIMED: u32 = u32::MAX;

/// What one input cost.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    /// Bytes that were held at the peak.
    pub peak_bytes: usize,
    /// The peak as a fraction of the memory limit.
    pub memory_share: f64,
    /// Its run time. For a slow input, the fastest of several runs.
    pub time: Duration,
    /// Whether it added coverage.
    pub is_new: bool,
}

/// The time limit for `len` bytes, in an environment that is `slower` times slower than an optimized build on an idle
/// machine.
#[must_use]
pub fn time_allowed(target: &Target, len: usize, slower: u32) -> Duration {
    target.time.unwrap_or(INPUT_TIME_MAX) * len.div_ceil(TIMED_BYTES).max(1) as u32 * slower
}

/// Runs one input, and fails if it panics or exceeds a limit. An input that takes longer than `retime_above` is timed
/// again by CPU time, which excludes other processes. For `slower`, see [`time_allowed`].
pub fn check(
    target: &Target,
    input: &[u8],
    coverage: &mut Coverage,
    retime_above: Duration,
    slower: u32,
) -> Result<Cost, String> {
    let begin = Instant::now();
    let mut panicked = false;
    coverage.begin();
    let peak = peak_bytes(|| panicked = catch_unwind(|| (target.fuzz)(input)).is_err());
    let mut time = begin.elapsed();
    if panicked {
        return Err("it panicked".into());
    }
    let is_new = coverage.is_new();
    let allowed = target.memory.allowed_bytes(input.len());
    if peak > allowed {
        return Err(format!("{} bytes of input took {peak} bytes of memory, {allowed} allowed", input.len()));
    }
    let limit = time_allowed(target, input.len(), slower);
    if slower != UNTIMED && time > limit.min(retime_above) {
        time = best_of(target, input, limit);
        if time > limit {
            return Err(format!("{} bytes of input took {time:?} at best, {limit:?} allowed", input.len()));
        }
    }
    Ok(Cost { peak_bytes: peak, memory_share: peak as f64 / allowed as f64, time, is_new })
}

/// The lowest CPU time of several runs.
fn best_of(target: &Target, input: &[u8], enough: Duration) -> Duration {
    let mut best = Duration::MAX;
    for _ in 0..SLOW_REPEATS {
        let begin = thread_time();
        (target.fuzz)(input);
        best = best.min(thread_time() - begin);
        if best <= enough {
            break;
        }
    }
    best
}
