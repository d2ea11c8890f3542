//! The timing of a run: the open-loop schedule, the measurement window, and the generator's CPU utilization.

use super::plan::Window;
use crate::warm_up::WarmUp;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::time::{ClockId, clock_gettime};
use std::io;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

/// When the open-loop requests of one thread are due, and from which of its senders.
///
/// The senders of all threads take turns, so the threads together keep one even rate.
pub(super) struct Schedule {
    interval_s: f64,
    senders: usize,
    /// The numbers of this thread's senders, in ascending order.
    own: Vec<usize>,
    count: usize,
}

impl Schedule {
    /// `per_s` is the rate of all `senders` together.
    pub(super) fn new(per_s: f64, senders: usize, own: Vec<usize>) -> Schedule {
        Schedule { interval_s: 1.0 / per_s, senders, own, count: 0 }
    }

    /// When the next request is due, from the start of the run. `None` for a thread without senders.
    pub(super) fn peek(&self) -> Option<Duration> {
        let round = self.count.checked_div(self.own.len())?;
        let number = round * self.senders + self.own[self.count % self.own.len()];
        Some(Duration::from_secs_f64(self.interval_s * number as f64))
    }

    /// Takes the next request if it is due: the index of its sender among this thread's, and its time.
    pub(super) fn pop_due(&mut self, begin: Instant, now: Instant) -> Option<(usize, Instant)> {
        let due = self.peek().map(|after| begin + after).filter(|due| *due <= now)?;
        let sender = self.count % self.own.len();
        self.count += 1;
        Some((sender, due))
    }
}

/// Sleeps until `poll` has an event or `duration` has passed. epoll's own timeout is in whole milliseconds.
///
/// Spinning would use up a virtual machine's CPU quota, and the host would then freeze the broker and its disk too.
pub(super) fn sleep(poll: &mio::Poll, duration: Duration) -> io::Result<()> {
    if duration.is_zero() {
        return Ok(());
    }
    match ppoll(&mut [PollFd::new(poll.registry().as_fd(), PollFlags::POLLIN)], Some(duration.into()), None) {
        Ok(_) | Err(Errno::EINTR) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Decides when the measurement window begins and ends.
pub(super) struct WindowClock {
    window: Window,
    begin: Instant,
    counting_since: Option<Instant>,
    /// The responses per second so far, if the warm-up lasts until the rate is flat.
    warm_up: Option<WarmUp>,
}

impl WindowClock {
    pub(super) fn new(window: Window, begin: Instant) -> WindowClock {
        WindowClock { window, begin, counting_since: None, warm_up: None }
    }

    pub(super) fn until_flat(window: Window, begin: Instant, jvm_pids: &[u32]) -> WindowClock {
        WindowClock { warm_up: Some(WarmUp::new(jvm_pids.to_vec())), ..WindowClock::new(window, begin) }
    }

    /// Returns true exactly once: when the warm-up has met its minimums, or reached one of its limits.
    pub(super) fn begins(&mut self, now: Instant, responses: u64, bytes: u64) -> bool {
        if self.counting_since.is_some() {
            return false;
        }
        let (w, lasted) = (&self.window, now - self.begin);
        if let Some(warm_up) = self.warm_up.as_mut().filter(|it| (it.rates.len() as u64) < lasted.as_secs()) {
            let earlier: f64 = warm_up.rates.iter().sum();
            warm_up.sample(now, responses as f64 - earlier);
        }

        let is_flat = self.warm_up.as_ref().is_none_or(WarmUp::is_done);
        let warm = lasted >= w.warm_up && responses >= w.warm_up_requests && is_flat;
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

/// The calling thread's CPU utilization. The thread sleeps when it is idle, so its CPU time is its busy time.
pub(super) struct Busy {
    cpu_from: Duration,
}

impl Busy {
    pub(super) fn new() -> Busy {
        Busy { cpu_from: thread_cpu_time() }
    }

    pub(super) fn share(&self, elapsed: Duration) -> f64 {
        thread_cpu_time().saturating_sub(self.cpu_from).as_secs_f64() / elapsed.as_secs_f64().max(1e-9)
    }
}

fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map(Duration::from).unwrap_or_default()
}

/// CPU time of this process.
pub(crate) fn cpu_time() -> Duration {
    clock_gettime(ClockId::CLOCK_PROCESS_CPUTIME_ID).map(Duration::from).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_schedules_of_several_threads_interleave_to_one_rate() {
        let begin = Instant::now();
        let due = |own: &[usize]| {
            let mut schedule = Schedule::new(1.0, 3, own.to_vec());
            let all = std::iter::from_fn(|| schedule.pop_due(begin, begin + Duration::from_secs(5)));
            all.map(|(sender, due)| (sender, (due - begin).as_secs())).collect::<Vec<_>>()
        };
        assert_eq!(due(&[0, 2]), [(0, 0), (1, 2), (0, 3), (1, 5)]);
        assert_eq!(due(&[1]), [(0, 1), (0, 4)]);
        assert!(due(&[]).is_empty());
    }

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
    fn a_warm_up_respects_its_minimums_and_limits() {
        let begin = Instant::now();
        let window = Window {
            warm_up: Duration::from_secs(2),
            warm_up_requests: 100,
            warm_up_max: Duration::from_secs(5),
            warm_up_bytes_max: 1_000,
            duration: Duration::from_secs(3),
            bytes_max: 50,
        };
        let begins = |s: u64, responses, bytes| {
            WindowClock::new(window, begin).begins(begin + Duration::from_secs(s), responses, bytes)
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
