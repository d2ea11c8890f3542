//! The time and the random numbers that the service takes from its host.

use futures_util::future::LocalBoxFuture;

/// Timers and randomness. The simulator's are seeded.
pub trait Clock {
    /// Monotonic time, in milliseconds.
    fn now_ms(&self) -> u64;

    /// Completes once [`Clock::now_ms`] has reached `at_ms`.
    fn sleep_until(&self, at_ms: u64) -> LocalBoxFuture<'static, ()>;

    /// A random number, for object names and for jitter.
    fn random(&self) -> u64;
}
