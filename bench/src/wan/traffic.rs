//! Records on their way: written at the near end, and waited for by consumers at the far one. Both ends have one clock.

use super::Failure;
use super::line::Line;
use crate::frames::{self, FetchTemplate, Led};
use crate::load::ask_on;
use crate::peers::regions::Regions;
use protocol::batch::iter_batches;
use protocol::messages::FetchResponse;
use protocol::{ErrorCode, Reader};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

/// Its first partition is quiet, the others are busy.
pub const TOPIC: &str = "wan";
/// Of that topic.
pub const PARTITIONS: usize = 9;

const BATCH_BYTES: usize = 16 << 10;
const RECORD_BYTES: usize = 1_000;
/// The quiet partition gets one record of 100 bytes so often.
const QUIET_GAP: Duration = Duration::from_millis(20);
/// The least and the most that waits at the near end while the line is kept full, in bytes.
const BACKLOG: (f64, f64) = (1e6, 32e6);

/// When a log came to end where.
type Growth = Vec<(Instant, i64)>;
/// That of each partition.
type Ends = [Growth; PARTITIONS];

/// How fast the busy partitions are written.
#[derive(Clone, Copy, Debug)]
pub(super) enum Pace {
    /// So that some seconds' worth always wait.
    Full,
    /// Bytes a second.
    Even(f64),
}

pub(super) struct Traffic {
    producer: TcpStream,
    consumers: Vec<TcpStream>,
    /// A request for the quiet partition, and one with a batch for each of the others.
    requests: [Vec<u8>; 2],
    /// Of such a batch.
    records: i64,
    record_bytes: f64,
    sent: Ends,
    arrived: Arc<Mutex<Ends>>,
}

impl Traffic {
    pub(super) fn begin(line: &Line, regions: &Regions) -> Result<Traffic, Failure> {
        let now_ms = SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as i64;
        let ((quiet, _), (busy, records)) =
            (frames::batch(1, 100, now_ms), frames::batch(BATCH_BYTES, RECORD_BYTES, now_ms));
        let all: Vec<Led> = (0..PARTITIONS as i32)
            .map(|partition| Led { topic: TOPIC.to_owned(), partition, leader: 0, in_sync: 1 })
            .collect();
        let all: Vec<&Led> = all.iter().collect();
        let requests = [frames::produce_to_each(&all[..1], &quiet)?, frames::produce_to_each(&all[1..], &busy)?];
        let (arrived, mut consumers) = (Arc::<Mutex<Ends>>::default(), Vec::new());
        for partition in 0..PARTITIONS {
            let socket = line.far.within(|| Ok(TcpStream::connect(regions.far)?))?;
            let (template, arrived) =
                (FetchTemplate::new(&regions.copy, partition as i32, 4 << 20, 500)?, Arc::clone(&arrived));
            consumers.push(socket.try_clone()?);
            std::thread::spawn(move || {
                consume(socket, template, |end| lock(&arrived)[partition].push((Instant::now(), end)))
            });
        }
        let producer = line.near.within(|| Ok(TcpStream::connect(regions.near)?))?;
        let record_bytes = busy.len() as f64 / records as f64;
        Ok(Traffic {
            producer,
            consumers,
            requests,
            records: records as i64,
            record_bytes,
            sent: Ends::default(),
            arrived,
        })
    }

    /// Writes for so long.
    pub(super) fn run(&mut self, pace: Pace, time: Duration) -> Result<(), Failure> {
        let (began, before) = (Instant::now(), self.sent_bytes());
        let mut quiet_at = began;
        while began.elapsed() < time {
            let now = Instant::now();
            let is_due = match pace {
                Pace::Even(bytes_per_s) => self.sent_bytes() - before < bytes_per_s * (now - began).as_secs_f64(),
                Pace::Full => {
                    let arrived = self.arrived_bytes(now);
                    let recent = arrived - self.arrived_bytes(now - Duration::from_secs(1));
                    self.sent_bytes() - arrived < (3.0 * recent).clamp(BACKLOG.0, BACKLOG.1)
                }
            };
            if now >= quiet_at {
                quiet_at += QUIET_GAP;
                self.write(0, 0..1, 1)?;
            } else if is_due {
                self.write(1, 1..PARTITIONS, self.records)?;
            } else {
                std::thread::sleep(Duration::from_millis(2));
            }
        }
        Ok(())
    }

    fn write(&mut self, request: usize, partitions: std::ops::Range<usize>, records: i64) -> Result<(), Failure> {
        let now = Instant::now();
        if frames::acknowledged(&ask_on(&mut self.producer, &self.requests[request])?)?.len() < partitions.len() {
            return Err("the near broker has refused records".into());
        }
        self.sent[partitions].iter_mut().for_each(|ends| ends.push((now, end_of(ends) + records)));
        Ok(())
    }

    /// Waits until all has arrived, once; when that was.
    pub(super) fn drain(&self, within: Duration) -> Result<Instant, Failure> {
        let began = Instant::now();
        loop {
            let arrived = lock(&self.arrived);
            let (have, wanted) =
                (arrived.each_ref().map(|ends| end_of(ends)), self.sent.each_ref().map(|ends| end_of(ends)));
            if have == wanted {
                return Ok(arrived.iter().filter_map(|ends| ends.last()).map(|(at, _)| *at).max().unwrap_or(began));
            } else if began.elapsed() > within || have.iter().zip(&wanted).any(|(have, wanted)| have > wanted) {
                return Err(format!("the partitions end at {wanted:?}, and their copies at {have:?}").into());
            }
            drop(arrived);
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Of the busy partitions' batches.
    pub(super) fn sent_bytes(&self) -> f64 {
        self.sent[1..].iter().map(|ends| end_of(ends)).sum::<i64>() as f64 * self.record_bytes
    }

    /// The same at the far end, by `at`.
    pub(super) fn arrived_bytes(&self, at: Instant) -> f64 {
        let by_then = |ends: &Growth| end_of(&ends[..ends.partition_point(|(when, _)| *when <= at)]);
        lock(&self.arrived)[1..].iter().map(by_then).sum::<i64>() as f64 * self.record_bytes
    }

    /// Bytes a second that the busy partitions got `during` a time: the slope of the line that fits their growth best. A copier that
    /// delivers in lumps would otherwise gain or lose one at either end.
    pub(super) fn goodput(&self, during: std::ops::Range<Instant>) -> f64 {
        const POINTS: u32 = 1_000;
        let (step, middle) = ((during.end - during.start) / POINTS, f64::from(POINTS) / 2.0);
        let (mut rise, mut run) = (0.0, 0.0);
        for point in 0..=POINTS {
            let away = f64::from(point) - middle;
            rise += away * self.arrived_bytes(during.start + step * point);
            run += away * away;
        }
        rise / run / step.as_secs_f64()
    }

    /// For each partition, p50 and p99 in milliseconds from writing to arrival, of what was written `during` and has arrived.
    pub(super) fn lags(&self, during: std::ops::Range<Instant>) -> Vec<[f64; 2]> {
        let of = |(sent, arrived): (&Growth, &Growth)| {
            let lag = |(at, end): &(Instant, i64)| {
                Some(arrived.get(arrived.partition_point(|(_, have)| have < end))?.0 - *at)
            };
            let mut all: Vec<Duration> = sent.iter().filter(|(at, _)| during.contains(at)).filter_map(lag).collect();
            all.sort();
            [50, 99].map(|percent| all.get(all.len() * percent / 100).map_or(f64::NAN, |lag| lag.as_secs_f64() * 1e3))
        };
        self.sent.iter().zip(lock(&self.arrived).iter()).map(of).collect()
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        self.consumers.iter().for_each(|socket| drop(socket.shutdown(Shutdown::Both)));
    }
}

fn lock(ends: &Mutex<Ends>) -> MutexGuard<'_, Ends> {
    ends.lock().unwrap_or_else(PoisonError::into_inner)
}

fn end_of(ends: &[(Instant, i64)]) -> i64 {
    ends.last().map_or(0, |(_, end)| *end)
}

/// Reads one partition until its connection ends, or a batch is damaged or out of place: then the rest never arrives.
fn consume(mut socket: TcpStream, mut template: FetchTemplate, arrived: impl Fn(i64)) -> Option<()> {
    let mut offset = 0;
    loop {
        let answer = ask_on(&mut socket, template.at(offset)).ok()?;
        let answer = FetchResponse::decode(&mut Reader::new(answer.get(4..)?), frames::FETCH_VERSION).ok()?;
        let part = answer.responses.first()?.partitions.first()?;
        if part.error_code != ErrorCode::None.code() {
            std::thread::sleep(Duration::from_millis(100));
        }
        for batch in iter_batches(part.records.bytes().unwrap_or_default()).map_while(Result::ok) {
            offset = (batch.base_offset() == offset && batch.check_crc().is_ok()).then(|| batch.next_offset())?;
        }
        arrived(offset);
    }
}
