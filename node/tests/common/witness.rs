//! Measures the produce and fetch latency of a well-behaved client. It measures in windows, so that one stall of a
//! shared machine is not blamed on the broker.

use super::{Broker, Client, timing};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The number of requests in a window. Its p99 excludes the slowest one or two.
const REQUESTS: usize = 150;

/// The number of windows in a measurement. The result is the median of their p99 latencies.
fn windows() -> usize {
    if timing::is_measured() { 5 } else { 1 }
}

/// A well-behaved client with its own topic.
pub struct Witness {
    pub client: Client,
    topic: String,
    produced: i64,
}

impl Witness {
    pub fn new(broker: &Broker, topic: &str) -> Witness {
        Witness { client: broker.client_with_topic(topic, 1), topic: topic.to_owned(), produced: 0 }
    }

    /// Produces a record with acks=all and fetches it back.
    pub fn is_served(&mut self) {
        assert_eq!(self.client.produce(&self.topic, 0, &["x"]), (0, self.produced));
        assert_eq!(self.client.fetch(&self.topic, 0, self.produced).1, ["x"]);
        self.produced += 1;
    }

    fn window(&mut self) -> Duration {
        let mut waits = Vec::new();
        let requests = if timing::is_measured() { REQUESTS } else { REQUESTS / 5 };
        for _ in 0..requests {
            let begin = Instant::now();
            self.is_served();
            waits.push(begin.elapsed());
        }
        waits.sort_unstable();
        waits[(waits.len() * 99 / 100).saturating_sub(1)]
    }
}

/// A witness whose latency is compared with its own before the disturbance, and with that of an undisturbed broker's
/// client.
pub struct Comparison {
    pub witness: Witness,
    /// The median of the windows' p99 of one produce and fetch, before the disturbance.
    before: Duration,
    control: Witness,
    _undisturbed: Broker,
}

impl Comparison {
    /// Starts the second broker, warms `broker` up through the topic `honest`, and measures it.
    pub fn begin(broker: &Broker, driver: &str) -> Comparison {
        let mut witness = Witness::new(broker, "honest");
        let undisturbed = Broker::owning(super::tmpfs_dir(), &["--io", driver]);
        let control = Witness::new(&undisturbed, "control");

        (0..200).for_each(|_| witness.is_served());
        let before = median((0..windows()).map(|_| witness.window()).collect());
        Comparison { witness, before, control, _undisturbed: undisturbed }
    }

    /// Reports the p99, and returns the figures as text. The baseline is the larger of the p99 before the disturbance
    /// and the control's p99, which is measured on the same machine at the same time.
    pub fn report_p99(&mut self, case: &str) -> String {
        let Comparison { witness, before, control, .. } = self;
        let (ours, theirs): (Vec<_>, Vec<_>) = (0..windows()).map(|_| (witness.window(), control.window())).unzip();
        let (ours, theirs) = (median(ours), median(theirs));
        timing::report_with_baseline("p99", case, ours, theirs.max(*before));
        format!(
            "honest p99 {before:.2?} before, {ours:.2?} beside them (a broker without them, in the same seconds: {theirs:.2?})"
        )
    }
}

/// Sets a flag on drop, even during a panic, so that background threads stop.
pub struct StopOnDrop<'a>(pub &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn median(mut values: Vec<Duration>) -> Duration {
    values.sort_unstable();
    values[values.len() / 2]
}
