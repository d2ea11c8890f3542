//! Measures recovery after a SIGKILL under load: the time from process start until every partition has a leader, and an
//! evenly spread sample accepts records.
//!
//! With many partitions, it also measures the idle memory per non-empty partition.

use super::{Job, MeasureError, SETTLE, wait_until};
use crate::frames;
use crate::load::send_request;
use crate::peers::Broker;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// The partitions of the large logs. Each has 1 GB in a full run, so all data is in active segments, which recovery
/// must scan.
const PARTITIONS: i32 = 20;

/// The most partitions per topic. Kafka rejects 10,000 in one request.
const TOPIC_PARTITIONS: i32 = 1_000;

/// How many partitions of a topic must accept a record before it counts as ready.
const PROBED_PARTITIONS: i32 = 16;

/// How long a start may take, in seconds.
const READY_TIMEOUT_S: u64 = 900;

/// The wait for an idle broker to release memory. Ringlog checks for idle resources every ten seconds.
const IDLE: Duration = Duration::from_secs(30);

/// A topic and its partitions.
pub(super) type Topic = (String, i32);

pub(super) fn logs(job: &Job<'_>) -> Result<Value, MeasureError> {
    let mut broker = job.start()?;
    let topics = [("restart".to_owned(), PARTITIONS)];
    job.topic(&broker, &topics[0].0, PARTITIONS, None)?;
    let bytes = job.timing().restart_bytes;
    job.fill(&broker, &topics[0].0, PARTITIONS, 64_000, bytes)?;
    let mut figures = killed_under_load(job, &mut broker, &topics)?;
    figures["log_gb"] = json!(bytes as f64 / 1e9);
    Ok(figures)
}

pub(super) fn partitions(job: &Job<'_>, partitions: i32) -> Result<Value, MeasureError> {
    let mut broker = job.start()?;
    std::thread::sleep(SETTLE);
    let empty = broker.usage().resident;
    let topics = topics_of(partitions);
    let begin = Instant::now();
    for (topic, partitions) in &topics {
        job.topic(&broker, topic, *partitions, None)?;
    }
    let created = begin.elapsed().as_secs_f64();
    let begin = Instant::now();
    for (topic, partitions) in &topics {
        job.drive(&broker, &seed_partitions_line(topic, *partitions))?;
    }
    let written = begin.elapsed().as_secs_f64();
    std::thread::sleep(IDLE);
    let resident = broker.usage().resident;
    let mut figures = killed_under_load(job, &mut broker, &topics)?;
    let each = resident.saturating_sub(empty) as f64 / 1024.0 / f64::from(partitions);
    figures["created_s"] = json!(created);
    figures["first_records_s"] = json!(written);
    figures["kib_per_partition"] = json!(each);
    figures["resident_before_mb"] = json!(resident as f64 / 1e6);
    Ok(figures)
}

/// Divides `partitions` among topics that are small enough for any broker.
pub(super) fn topics_of(partitions: i32) -> Vec<Topic> {
    let count = (partitions / TOPIC_PARTITIONS).max(1);
    (0..count).map(|n| (format!("restart-{n}"), partitions / count)).collect()
}

/// Waits until all partitions of a topic have a leader.
pub(super) fn await_leaders(broker: &Broker, topic: &Topic) -> Result<(), MeasureError> {
    let (metadata, expected) = (frames::metadata(&topic.0)?, usize::try_from(topic.1).unwrap_or(0));
    wait_until("a new topic's leaders", READY_TIMEOUT_S, Duration::from_millis(2), || {
        let leaders = send_request(broker.address, &metadata).ok().and_then(|response| frames::leaders(&response).ok());
        Ok((leaders == Some(expected)).then_some(()))
    })
}

/// The load generator's command line that writes a record or two to each partition, so that none is empty.
pub(super) fn seed_partitions_line(topic: &str, partitions: i32) -> String {
    let bytes = u64::try_from(partitions).unwrap_or(0) * 2 * 170;
    let load = format!("produce --topic {topic} --partitions {partitions} --connections 50 --batch 1 --record 100");
    format!("{load} --warm-up 0 --seconds 300 --bytes-max {bytes}")
}

fn killed_under_load(job: &Job<'_>, broker: &mut Broker, topics: &[Topic]) -> Result<Value, MeasureError> {
    std::thread::scope(|scope| {
        let address = broker.address;
        let load = scope.spawn(move || produce_until_disconnected(address, &topics[0]));
        std::thread::sleep(Duration::from_millis(1_500));
        let begin = broker.kill_and_restart();
        // The load ends when its connection breaks.
        let acknowledged = load.join().unwrap_or(0);
        let ready = ready_after(broker, topics, begin?)?;
        let resident = broker.usage().resident;
        Ok(json!({"ready_s": ready.as_secs_f64(), "acknowledged_before_kill": acknowledged,
            "resident_mb": resident as f64 / 1e6, "durability": job.contender.durability()}))
    })
}

/// Produces to partitions in turn until the connection breaks; returns how many batches were acknowledged.
fn produce_until_disconnected(address: std::net::SocketAddr, (topic, partitions): &Topic) -> u64 {
    let (batch, _) = frames::batch(16_000, 1_000, 0);
    let Ok(mut socket) = std::net::TcpStream::connect(address) else { return 0 };
    let mut count = 0;
    for partition in (0..*partitions).cycle() {
        let Ok(request) = frames::produce(topic, partition, -1, &batch) else { return count };
        match crate::load::send_request_on(&mut socket, &request).map(|response| frames::produced(&response)) {
            Ok(Ok(_)) => count += 1,
            Ok(Err(_)) | Err(_) => return count,
        }
    }
    count
}

fn ready_after(broker: &Broker, topics: &[Topic], begin: Instant) -> Result<Duration, MeasureError> {
    for topic in topics {
        let probe = ReadinessProbe::of(topic)?;
        while !probe.is_ready(broker) {
            if begin.elapsed() > Duration::from_secs(READY_TIMEOUT_S) {
                return Err(MeasureError::Timeout { what: "a start after SIGKILL".into(), seconds: READY_TIMEOUT_S });
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }
    Ok(begin.elapsed())
}

/// The requests that must succeed before a topic counts as ready.
struct ReadinessProbe {
    metadata: Vec<u8>,
    leaders: usize,
    produce: Vec<Vec<u8>>,
}

impl ReadinessProbe {
    fn of((topic, partitions): &Topic) -> Result<ReadinessProbe, MeasureError> {
        let (batch, _) = frames::batch(1, 100, 0);
        let step = usize::try_from(partitions / PROBED_PARTITIONS).unwrap_or(1).max(1);
        let produce = (0..*partitions).step_by(step).map(|p| frames::produce(topic, p, -1, &batch));
        Ok(ReadinessProbe {
            metadata: frames::metadata(topic)?,
            leaders: usize::try_from(*partitions).unwrap_or(0),
            produce: produce.collect::<Result<_, _>>()?,
        })
    }

    fn is_ready(&self, broker: &Broker) -> bool {
        let has_leaders = |response: Vec<u8>| frames::leaders(&response).is_ok_and(|n| n == self.leaders);
        let is_acknowledged = |response: Vec<u8>| frames::produced(&response).is_ok();
        send_request(broker.address, &self.metadata).is_ok_and(has_leaders)
            && self.produce.iter().all(|request| send_request(broker.address, request).is_ok_and(is_acknowledged))
    }
}
