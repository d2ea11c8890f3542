//! The times of a run: when open-loop requests are due, when the counted window begins and ends, how busy the generator is.

use super::plan::{Pace, Plan, Window};
use crate::warm_up::WarmUp;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::time::{ClockId, clock_gettime};
use std::io;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

/// When open-loop requests are due, and on which connection.
pub(super) struct Schedule {
    begin: Instant,
    interval: Duration,
    connections: usize,
    count: u32,
}

impl Schedule {
    pub(super) fn new(plan: &Plan, begin: Instant) -> Option<Schedule> {
        let writers = plan.writers.as_ref()?;
        let Pace::Open { per_s } = writers.pace else { return None };
        // The default slack would wake this thread up to 50 µs late, which would count as latency.
        let _ = nix::sys::prctl::set_timerslack(1);
        Some(Schedule {
            begin,
            interval: Duration::from_secs_f64(1.0 / per_s),
            connections: writers.connections,
            count: 0,
        })
    }

    /// Sleeps until the next request is due, `poll` has an event, or `at_most` has passed. epoll's own timeout is in whole milliseconds.
    ///
    /// Spinning would use up a virtual machine's CPU quota, and the host would then freeze the broker and its disk too.
    pub(super) fn sleep(&self, poll: &mio::Poll, at_most: Duration) -> io::Result<()> {
        let left = (self.begin + self.interval * self.count).saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Ok(());
        }
        match ppoll(
            &mut [PollFd::new(poll.registry().as_fd(), PollFlags::POLLIN)],
            Some(left.min(at_most).into()),
            None,
        ) {
            Ok(_) | Err(Errno::EINTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn next_due(&mut self, now: Instant) -> Option<(usize, Instant)> {
        let due = self.begin + self.interval * self.count;
        if due > now {
            return None;
        }
        let conn = self.count as usize % self.connections;
        self.count += 1;
        Some((conn, due))
    }
}

/// When the counted window begins and ends.
pub(super) struct WindowClock {
    window: Window,
    begin: Instant,
    counting_since: Option<Instant>,
    /// Responses in each second of a warm-up that lasts until they are flat.
    warm_up: Option<WarmUp>,
}

impl WindowClock {
    pub(super) fn new(window: Window, begin: Instant) -> WindowClock {
        WindowClock { window, begin, counting_since: None, warm_up: None }
    }

    pub(super) fn until_flat(window: Window, begin: Instant, jvm_pids: &[u32]) -> WindowClock {
        WindowClock { warm_up: Some(WarmUp::new(jvm_pids.to_vec())), ..WindowClock::new(window, begin) }
    }

    /// True once: when the warm-up has lasted long enough and enough was answered in it.
    pub(super) fn begins(&mut self, now: Instant, answered: u64, bytes: u64) -> bool {
        if self.counting_since.is_some() {
            return false;
        }
        let (w, lasted) = (&self.window, now - self.begin);
        if let Some(warm_up) = self.warm_up.as_mut().filter(|it| (it.rates.len() as u64) < lasted.as_secs()) {
            let earlier: f64 = warm_up.rates.iter().sum();
            warm_up.sample(now, answered as f64 - earlier);
        }

        let is_flat = self.warm_up.as_ref().is_none_or(WarmUp::is_done);
        let warm = lasted >= w.warm_up && answered >= w.warm_up_requests && is_flat;
        let begins = warm || lasted >= w.warm_up_max || bytes >= w.warm_up_bytes_max;
        if begins {
            self.counting_since = Some(now);
        }
        begins
    }

    pub(super) fn ends(&self, now: Instant, bytes: u64) -> bool {
        let over = |since: Instant| now - since >= self.window.duration || bytes >= self.window.bytes_max;
        self.counting_since.is_some_and(over)
    }
}

/// How busy the generator is. It sleeps when it has nothing to do, so its CPU time tells.
pub(super) struct Busy {
    cpu_from: Duration,
}

impl Busy {
    pub(super) fn new() -> Busy {
        Busy { cpu_from: cpu_time() }
    }

    pub(super) fn share(&self, elapsed: Duration) -> f64 {
        cpu_time().saturating_sub(self.cpu_from).as_secs_f64() / elapsed.as_secs_f64().max(1e-9)
    }
}

/// CPU time of this process.
pub(crate) fn cpu_time() -> Duration {
    clock_gettime(ClockId::CLOCK_PROCESS_CPUTIME_ID).map(Duration::from).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rising_rate_extends_the_warm_up_to_its_limit() {
        let warm_after_s = |responses: fn(u64) -> u64| {
            let begin = Instant::now();
            let mut clock = WindowClock::until_flat(Window::default(), begin, &[]);
            (0..100).find(|s| clock.begins(begin + Duration::from_secs(*s), responses(*s), 0))
        };
        assert_eq!(warm_after_s(|s| 1_000 * s), Some(6));
        assert_eq!(warm_after_s(|s| s.pow(3)), Some(60));
    }

    #[test]
    fn a_warm_up_takes_its_time_and_its_work_but_not_for_ever() {
        let begin = Instant::now();
        let window = Window {
            warm_up: Duration::from_secs(2),
            warm_up_requests: 100,
            warm_up_max: Duration::from_secs(5),
            warm_up_bytes_max: 1_000,
            duration: Duration::from_secs(3),
            bytes_max: 50,
        };
        let begins = |s: u64, answered, bytes| {
            WindowClock::new(window, begin).begins(begin + Duration::from_secs(s), answered, bytes)
        };
        assert!(!begins(1, 100, 0), "too early");
        assert!(!begins(2, 99, 0), "too little work");
        assert!(begins(2, 100, 0));
        assert!(begins(5, 0, 0), "long enough");
        assert!(begins(0, 0, 1_000), "the disk is not filled by warming up");
        let mut clock = WindowClock::new(window, begin);
        assert!(!clock.ends(begin + Duration::from_secs(60), 60), "it has not begun");
        assert!(clock.begins(begin + Duration::from_secs(2), 100, 0));
        assert!(!clock.begins(begin + Duration::from_secs(3), 100, 0), "it begins once");
        assert!(!clock.ends(begin + Duration::from_secs(4), 49));
        assert!(clock.ends(begin + Duration::from_secs(4), 50));
        assert!(clock.ends(begin + Duration::from_secs(5), 0));
    }
}
