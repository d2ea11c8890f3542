//! The closed-loop load: a thread for each publisher and worker, while the caller's thread warms up, measures and
//! drains.

use super::ledger::Ledger;
use super::{MESSAGE_BYTES, Message, Queue, TIMEOUT, WORKERS};
use crate::peers::Broker;
use crate::transactors::Failure;
use crate::warm_up::{WarmUp, compiler_cpu_s};
use nix::time::{ClockId, clock_gettime};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Publishers pause at this many undelivered batches, so that both sides run at the same rate.
const BACKLOG_BATCHES: u64 = 4 * WORKERS as u64;

/// For a broker without a JIT compiler to wait for.
const WARM_UP_S: u32 = 3;

/// One run.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// Messages per publish, per delivery and per acknowledgement.
    pub batch: u16,
    /// Of a share group's topic. With one, all workers contend for it; with 16, each has its own.
    pub partitions: i32,
    /// The limit on the warm-up, which only a JVM can reach.
    pub warm_up_s_max: u32,
    /// How long to measure.
    pub seconds: u32,
}

/// The result of a run in which every message was delivered once and acknowledged.
#[derive(Clone, Debug)]
pub struct Figures {
    /// Messages per CPU-second of the broker, without its JIT compiler, in each measured second.
    pub per_cpu_s_samples: Vec<f64>,
    /// The same over the whole measurement.
    pub per_cpu_s: f64,
    /// Messages per second.
    pub per_s: f64,
    /// The broker's use of its core, 0 to 1.
    pub broker_busy: f64,
    /// The load's use of its core.
    pub load_busy: f64,
    /// The JIT compiler's use of the broker's core.
    pub compiler_busy: f64,
    /// All messages, including those of the warm-up.
    pub verified: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    #[default]
    Joining,
    Running,
    Draining,
    Stopped,
}

#[derive(Default)]
struct State {
    phase: Phase,
    joined: usize,
    ledger: Ledger,
    failure: Option<Failure>,
}

struct Load<'a> {
    queue: &'a dyn Queue,
    broker: &'a Broker,
    plan: &'a Plan,
    state: Mutex<State>,
    may_publish: Condvar,
}

struct Sample {
    at: Instant,
    delivered: f64,
    broker_cpu_s: f64,
    compiler_cpu_s: f64,
    load_cpu_s: f64,
}

pub(super) fn run(queue: &dyn Queue, broker: &Broker, plan: &Plan) -> Result<Figures, Failure> {
    let load = &Load { queue, broker, plan, state: Mutex::default(), may_publish: Condvar::new() };
    let samples = std::thread::scope(|scope| {
        for index in 0..WORKERS {
            scope.spawn(move || load.record(load.work(index)));
            scope.spawn(move || load.record(load.publish(index)));
        }
        let samples = load.conduct();
        load.enter(Phase::Stopped);
        samples
    })?;

    let verified = load.checked()?.ledger.published();
    wait_until("the broker still reports unacknowledged messages", || queue.is_drained())?;

    let (first, last) = (&samples[0], &samples[samples.len() - 1]);
    let per_s = |of: fn(&Sample) -> f64| (of(last) - of(first)) / (last.at - first.at).as_secs_f64();
    Ok(Figures {
        per_cpu_s_samples: samples.windows(2).map(|pair| pair[1].per_cpu_s(&pair[0])).collect(),
        per_cpu_s: last.per_cpu_s(first),
        per_s: per_s(|it| it.delivered),
        broker_busy: per_s(|it| it.broker_cpu_s),
        load_busy: per_s(|it| it.load_cpu_s),
        compiler_busy: per_s(|it| it.compiler_cpu_s),
        verified,
    })
}

impl Load<'_> {
    fn conduct(&self) -> Result<Vec<Sample>, Failure> {
        wait_until("not all workers have joined", || Ok(self.checked()?.joined == WORKERS))?;
        self.enter(Phase::Running);

        let (mut warm_up, mut last) = (WarmUp::new(vec![self.broker.pid()]), self.next_sample()?);
        let is_jvm = last.compiler_cpu_s > 0.0;
        let seconds_max = if is_jvm { self.plan.warm_up_s_max } else { self.plan.warm_up_s_max.min(WARM_UP_S) };
        while warm_up.rates.len() + 1 < seconds_max as usize && !warm_up.is_done() {
            let sample = self.next_sample()?;
            warm_up.sample(sample.at, sample.per_cpu_s(&last));
            last = sample;
        }

        let mut samples = vec![last];
        for _ in 0..self.plan.seconds {
            samples.push(self.next_sample()?);
        }

        self.enter(Phase::Draining);
        wait_until("published messages are still undelivered", || Ok(self.checked()?.ledger.backlog() == 0))?;
        Ok(samples)
    }

    fn next_sample(&self) -> Result<Sample, Failure> {
        std::thread::sleep(Duration::from_secs(1));
        let compiler_cpu_s = compiler_cpu_s(self.broker.pid());
        let load_cpu_s = Duration::from(clock_gettime(ClockId::CLOCK_PROCESS_CPUTIME_ID)?).as_secs_f64();
        let delivered = self.checked()?.ledger.delivered() as f64;
        Ok(Sample { at: Instant::now(), delivered, broker_cpu_s: self.broker.cpu_s(), compiler_cpu_s, load_cpu_s })
    }

    fn publish(&self, index: usize) -> Result<(), Failure> {
        let mut publisher = self.queue.publisher(index)?;
        let mut messages = Vec::from_iter((0..self.plan.batch).map(|_| incompressible()));
        let backlog_max = BACKLOG_BATCHES * u64::from(self.plan.batch);
        let must_wait = |it: &mut State| {
            it.phase == Phase::Joining || (it.phase == Phase::Running && it.ledger.backlog() >= backlog_max)
        };
        loop {
            let mut state =
                self.may_publish.wait_while(self.state(), must_wait).unwrap_or_else(PoisonError::into_inner);
            if state.phase > Phase::Running {
                return Ok(());
            }
            let sequences = state.ledger.publish(messages.len());
            drop(state);

            for (message, sequence) in messages.iter_mut().zip(sequences) {
                message[..8].copy_from_slice(&sequence.to_be_bytes());
            }
            publisher.publish(&messages)?;
        }
    }

    fn work(&self, index: usize) -> Result<(), Failure> {
        let (mut worker, mut received) = (self.queue.worker(index, self.plan.batch)?, Vec::new());
        self.state().joined += 1;

        while self.state().phase != Phase::Stopped {
            worker.next_batch(&mut received)?;
            if received.len() > usize::from(self.plan.batch) {
                return Err(
                    format!("a worker requested {} messages and got {}", self.plan.batch, received.len()).into()
                );
            }
            let mut state = self.state();
            received.drain(..).try_for_each(|sequence| state.ledger.deliver(sequence))?;
            drop(state);
            self.may_publish.notify_one();
        }
        worker.close()
    }

    fn enter(&self, phase: Phase) {
        self.state().phase = phase;
        self.may_publish.notify_all();
    }

    fn record(&self, outcome: Result<(), Failure>) {
        if let Err(failure) = outcome {
            self.state().failure.get_or_insert(failure);
        }
    }

    /// The state, unless a thread has failed.
    fn checked(&self) -> Result<MutexGuard<'_, State>, Failure> {
        let mut state = self.state();
        state.failure.take().map_or(Ok(state), Err)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Sample {
    /// A JVM that has run for hours compiles nothing, so compiling does not count against it.
    fn per_cpu_s(&self, before: &Sample) -> f64 {
        let compiling_s = (self.compiler_cpu_s - before.compiler_cpu_s).max(0.0);
        (self.delivered - before.delivered) / (self.broker_cpu_s - before.broker_cpu_s - compiling_s)
    }
}

fn incompressible() -> Message {
    let random = RandomState::new();
    std::array::from_fn::<_, MESSAGE_BYTES, _>(|index| random.hash_one(index) as u8)
}

pub(super) fn wait_until(otherwise: &str, mut holds: impl FnMut() -> Result<bool, Failure>) -> Result<(), Failure> {
    let begin = Instant::now();
    while !holds()? {
        if begin.elapsed() > TIMEOUT {
            return Err(format!("{otherwise} after {} s", TIMEOUT.as_secs()).into());
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}
