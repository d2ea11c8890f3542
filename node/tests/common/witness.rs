//! How long an honest client waits: produce and fetch, one after the other, counted in windows, so that one bad moment of a
//! shared machine is not taken for the broker's.

use super::{Broker, Client, timing};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Requests in a window, which its p99 leaves one or two of out.
const REQUESTS: usize = 150;

/// Windows of a measurement; the median of their p99 counts.
fn windows() -> usize {
    if timing::is_measured() { 5 } else { 1 }
}

/// An honest client that has a topic for itself.
pub struct Witness {
    pub client: Client,
    topic: String,
    produced: i64,
}

impl Witness {
    pub fn new(broker: &Broker, topic: &str) -> Witness {
        Witness { client: broker.client_with_topic(topic, 1), topic: topic.to_owned(), produced: 0 }
    }

    /// The control for [`Witness::report_p99`], with its undisturbed broker.
    pub fn control(driver: &str) -> (Broker, Witness) {
        let quiet = Broker::owning(super::memory_folder(), &["--io", driver]);
        let control = Witness::new(&quiet, "control");
        (quiet, control)
    }

    /// Produces a record, which is on the disk then, and reads it.
    pub fn is_served(&mut self) {
        assert_eq!(self.client.produce(&self.topic, 0, &["x"]), (0, self.produced));
        assert_eq!(self.client.fetch(&self.topic, 0, self.produced).1, ["x"]);
        self.produced += 1;
    }

    /// The median of the windows' p99 of one produce and fetch.
    pub fn p99(&mut self) -> Duration {
        median((0..windows()).map(|_| self.window()).collect())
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

    /// Reports the p99. Its baseline is the larger of `before` and the p99 of `control`, a client of an undisturbed broker on the
    /// same machine, in the same seconds.
    pub fn report_p99(&mut self, before: Duration, control: &mut Witness, case: &str) -> P99 {
        let (ours, theirs): (Vec<_>, Vec<_>) = (0..windows()).map(|_| (self.window(), control.window())).unzip();
        let p99 = P99 { beside: median(ours), control: median(theirs) };
        timing::report_with_baseline("p99", case, p99.beside, before.max(p99.control));
        p99
    }
}

/// What honest clients waited in the same seconds.
#[derive(Clone, Copy, Debug)]
pub struct P99 {
    /// Those of the broker that is bothered.
    pub beside: Duration,
    /// Those of another broker.
    pub control: Duration,
}

impl fmt::Display for P99 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.2?} beside them (a broker without them, in the same seconds: {:.2?})", self.beside, self.control)
    }
}

/// Sets a flag when it goes, even by a panic: whoever works meanwhile ends.
pub struct Ends<'a>(pub &'a AtomicBool);

impl Drop for Ends<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn median(mut values: Vec<Duration>) -> Duration {
    values.sort_unstable();
    values[values.len() / 2]
}
