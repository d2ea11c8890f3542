//! Lightweight transactional producers. Each sends what Kafka's Java producer sends with transaction version 2
//! (KIP-890): one Produce for all its partitions, then EndTxn.

use crate::load::cpu_time;
use crate::stats::Latency;
use protocol::ErrorCode;
use protocol::batch::BatchBuilder;
use protocol::client::Api;
use protocol::messages::{FindCoordinatorRequest, ProduceRequest};
use requests::Transactional;
use rigs::wire::Connection;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::ops::Range;
use std::time::{Duration, Instant};

/// Partitions that a transaction writes to.
pub const PARTITIONS: i32 = 3;
const RECORDS: i32 = 10;
const VALUE: [u8; 100] = [7; 100];
/// How long one request may take, with its retries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The Java producer's pause after CONCURRENT_TRANSACTIONS.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// Why a run failed.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// The parameters of one run against a single-node cluster.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The broker.
    pub address: SocketAddr,
    /// It has [`PARTITIONS`] partitions.
    pub topic: String,
    /// The number of producers. Each has its own transactional id, connection and thread.
    pub producers: usize,
    /// The length of the warm-up, which is not measured.
    pub warm_up: Duration,
    /// The length of the measurement.
    pub duration: Duration,
}

/// Commits transactions back to back. `on_begin` is called when the warm-up is over.
pub fn run(plan: &Plan, on_begin: impl FnOnce()) -> Result<Value, Failure> {
    let producers = (0..plan.producers).map(|n| Producer::connect(plan, n)).collect::<Result<Vec<_>, _>>()?;
    let from = Instant::now() + plan.warm_up;
    let (window, seconds) = (from..from + plan.duration, plan.duration.as_secs_f64());
    std::thread::scope(|scope| {
        let threads: Vec<_> = producers.into_iter().map(|it| scope.spawn(|| it.transact_until(&window))).collect();
        std::thread::sleep(plan.warm_up);
        on_begin();
        let (before, mut latency, mut count) = (cpu_time(), Latency::default(), 0_u32);
        for thread in threads {
            for took in thread.join().map_err(|_| "a producer has panicked")?? {
                latency.record(took);
                count += 1;
            }
        }
        Ok(json!({
            "seconds": seconds,
            "generator_busy": (cpu_time() - before).as_secs_f64() / seconds,
            "transactions_per_s": f64::from(count) / seconds,
            "p50_us": latency.at(50.0),
            "p99_us": latency.at(99.0),
        }))
    })
}

struct Producer<'a> {
    topic: &'a str,
    id: String,
    connection: Connection,
    producer_id: i64,
    epoch: i16,
}

impl Producer<'_> {
    fn connect(plan: &Plan, number: usize) -> Result<Producer<'_>, Failure> {
        let (connection, id) =
            (Connection::open_with_timeout(plan.address, REQUEST_TIMEOUT)?, format!("bench-{number}"));
        let mut it = Producer { topic: &plan.topic, id: id.clone(), connection, producer_id: -1, epoch: -1 };
        // This makes the broker create `__transaction_state`.
        let find = FindCoordinatorRequest { key: id.as_str().into(), key_type: 1, ..Default::default() };
        it.call(3, &find, |response| (response.error_code, ()))?;
        let init = requests::init_producer_id(&id, 60_000);
        (it.producer_id, it.epoch) = it.call(5, &init, |it| (it.error_code, (it.producer_id, it.producer_epoch)))?;
        Ok(it)
    }

    /// Runs transactions until `window` ends, and returns the durations of those that ended within it.
    fn transact_until(mut self, window: &Range<Instant>) -> Result<Vec<Duration>, Failure> {
        let mut counted = Vec::new();
        while Instant::now() < window.end {
            let began = Instant::now();
            self.transact()?;
            counted.extend(window.contains(&Instant::now()).then(|| began.elapsed()));
        }
        Ok(counted)
    }

    fn transact(&mut self) -> Result<(), Failure> {
        let (id, now_ms) = (self.id.clone(), client::time::now_ms());
        let batches = [0, 1, 2].map(|index| {
            let mut builder = BatchBuilder::new().producer(self.producer_id, self.epoch, 0).transactional();
            for _ in (index..RECORDS).step_by(PARTITIONS as usize) {
                builder.append(now_ms, None, Some(&VALUE), &[]);
            }
            (index, builder.build())
        });
        let entries = batches.iter().map(|(index, batch)| (self.topic, *index, batch.as_slice()));
        let produce = ProduceRequest { transactional_id: Some(id.as_str().into()), ..requests::produce_many(entries) };
        self.call(12, &produce, |response| {
            let mut codes = response.responses.iter().flat_map(|it| &it.partition_responses).map(|it| it.error_code);
            (codes.find(|code| *code != 0).unwrap_or(0), ())
        })?;
        let end = Transactional(&id, (self.producer_id, self.epoch)).end(true);
        (self.producer_id, self.epoch) =
            self.call(5, &end, |it| (it.error_code, (it.producer_id, it.producer_epoch)))?;
        Ok(())
    }

    /// Sends a request, and retries it after retriable errors. `read` extracts the response's error code and result.
    fn call<Q: Api, T>(
        &mut self,
        version: i16,
        request: &Q,
        read: impl Fn(Q::Response<'_>) -> (i16, T),
    ) -> Result<T, Failure> {
        let end = Instant::now() + REQUEST_TIMEOUT;
        loop {
            let (code, wanted) = read(self.connection.call(version, request)?.read());
            match ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError) {
                ErrorCode::None => return Ok(wanted),
                code if code.is_retriable() && Instant::now() < end => std::thread::sleep(RETRY_BACKOFF),
                code => return Err(format!("{:?} of {} was answered by {code}", Q::KEY, self.id).into()),
            }
        }
    }
}
