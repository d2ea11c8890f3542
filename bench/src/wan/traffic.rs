//! An open-loop load on some partitions: one thread produces at the near end, and another consumes the copy at the far
//! end. Both have the same clock.

use super::line::Link;
use super::progress::Progress;
use super::{Failure, lock};
use crate::frames::{self, PartitionInfo};
use crate::load::send_request_on;
use crate::peers::regions::Regions;
use protocol::batch::iter_batches;
use protocol::messages::fetch::{FetchRequest, FetchResponse};
use std::net::{Shutdown, TcpStream};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Its first partition is quiet, the others are busy.
pub const TOPIC: &str = "wan";
/// Of that topic, unless a case has more.
pub const PARTITIONS: usize = 9;

/// Partitions in one Produce request.
const REQUEST_PARTITIONS: usize = 8;
/// The consumer's pause between fetches, per partition, which bounds what it costs the broker.
const FETCH_PAUSE: Duration = Duration::from_micros(100);

/// The threads end when this is dropped.
pub(super) struct Traffic {
    state: Arc<Mutex<State>>,
    sockets: [TcpStream; 2],
}

/// All amounts are bytes of batches.
#[derive(Default)]
struct State {
    record_bytes: u64,
    bytes_per_s: f64,
    /// Due at once, whatever the rate.
    backlog: u64,
    /// Per partition, like `arrived`.
    sent: Vec<Progress>,
    arrived: Vec<Progress>,
    /// Of all partitions together.
    delivered: Progress,
    source_delay: Duration,
    /// Why the first of the threads ended.
    failure: Option<String>,
}

/// An incompressible batch with the current time.
pub(super) struct Batch {
    pub(super) bytes: Vec<u8>,
    records: u64,
}

impl Batch {
    pub(super) fn new(batch_bytes: usize, record_bytes: usize) -> Batch {
        let (bytes, records) = frames::batch(batch_bytes, record_bytes, client::time::now_ms());
        Batch { bytes, records: records as u64 }
    }

    /// Its size, rounded down to whole bytes per record.
    pub(super) fn counted_bytes(&self) -> u64 {
        self.bytes.len() as u64 / self.records * self.records
    }
}

impl Traffic {
    /// Writes `batch` once to each partition, and again in turn as [`Traffic::offer`] says.
    pub(super) fn start(
        link: &Link,
        regions: &Regions,
        partitions: Range<usize>,
        batch: Batch,
    ) -> Result<Traffic, Failure> {
        let producer = link.near.within(|| Ok(TcpStream::connect(regions.near)?))?;
        let consumer = link.far.within(|| Ok(TcpStream::connect(regions.far)?))?;
        let (empty, backlog) =
            (vec![Progress::default(); partitions.len()], partitions.len() as u64 * batch.counted_bytes());
        let record_bytes = batch.counted_bytes() / batch.records;
        let state = Arc::new(Mutex::new(State {
            record_bytes,
            backlog,
            sent: empty.clone(),
            arrived: empty,
            ..State::default()
        }));
        let traffic = Traffic { state, sockets: [producer.try_clone()?, consumer.try_clone()?] };

        let (copy, copied) = (regions.copy.clone(), partitions.clone());
        traffic.spawn(move |state| produce(producer, partitions, &batch, state));
        traffic.spawn(move |state| consume(consumer, &copy, copied, state));
        Ok(traffic)
    }

    /// Writes `backlog` bytes before it returns, and at this rate from then on.
    pub(super) fn offer(&self, backlog: u64, bytes_per_s: f64) -> Result<(), Failure> {
        lock(&self.state).backlog = backlog;
        while lock(&self.state).backlog > 0 {
            lock(&self.state).check()?;
            sleep(Duration::from_millis(10));
        }
        lock(&self.state).bytes_per_s = bytes_per_s;
        Ok(())
    }

    /// The longest time from due to acknowledged since the last call. That part of a lag is the source host's, not the
    /// link's.
    pub(super) fn take_source_delay(&self) -> Duration {
        std::mem::take(&mut lock(&self.state).source_delay)
    }

    /// Stops writing, and waits until everything has arrived exactly once.
    pub(super) fn drain(&self, timeout: Duration) -> Result<(), Failure> {
        let start = Instant::now();
        lock(&self.state).bytes_per_s = 0.0;
        loop {
            sleep(Duration::from_millis(10));
            let state = lock(&self.state);
            state.check()?;
            let unequal =
                state.sent.iter().zip(&state.arrived).filter(|(sent, copy)| sent.total() != copy.total()).count();
            if unequal == 0 && state.backlog == 0 {
                return Ok(());
            } else if start.elapsed() > timeout {
                return Err(format!("{unequal} partitions differ from their copies after {timeout:?}").into());
            }
        }
    }

    pub(super) fn undelivered_bytes(&self) -> u64 {
        let state = lock(&self.state);
        state.sent.iter().map(Progress::total).sum::<u64>().saturating_sub(state.delivered.total())
    }

    pub(super) fn delivered(&self) -> Result<Progress, Failure> {
        let state = lock(&self.state);
        state.check().map(|()| state.delivered.clone())
    }

    /// When each batch of the window was due, and when it arrived.
    pub(super) fn batches(&self, window: &Range<Instant>) -> Result<Vec<(Instant, Option<Instant>)>, Failure> {
        let (state, mut batches) = (lock(&self.state), Vec::new());
        for (sent, arrived) in state.sent.iter().zip(&state.arrived) {
            batches.extend(sent.during(window).iter().map(|(due, total)| (*due, arrived.reached(*total))));
        }
        state.check().map(|()| batches)
    }

    fn spawn(&self, work: impl FnOnce(&Mutex<State>) -> Result<(), Failure> + Send + 'static) {
        let state = Arc::clone(&self.state);
        std::thread::spawn(move || {
            if let Err(error) = work(&state) {
                lock(&state).failure.get_or_insert(error.to_string());
            }
        });
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        self.sockets.iter().for_each(|socket| drop(socket.shutdown(Shutdown::Both)));
    }
}

impl State {
    fn check(&self) -> Result<(), Failure> {
        self.failure.as_ref().map_or(Ok(()), |why| Err(format!("the load has failed: {why}").into()))
    }
}

/// A batch counts as sent when it was due, so a stalled broker delays the samples instead of thinning them.
fn produce(
    mut socket: TcpStream,
    partitions: Range<usize>,
    batch: &Batch,
    shared: &Mutex<State>,
) -> Result<(), Failure> {
    let info = |index| PartitionInfo { topic: TOPIC.to_owned(), partition: index as i32, leader: 0, isr_size: 1 };
    let all: Vec<PartitionInfo> = partitions.clone().map(info).collect();
    let mut due = Instant::now();
    for group in Vec::from_iter(&all).chunks(REQUEST_PARTITIONS).cycle() {
        let mut state = loop {
            sleep(due - Instant::now());
            let state = lock(shared);
            state.check()?;
            if state.backlog > 0 || state.bytes_per_s > 0.0 {
                break state;
            }
            due = Instant::now() + Duration::from_millis(10);
        };

        for info in group {
            state.sent[info.partition as usize - partitions.start].add(due, batch.counted_bytes());
        }
        let bytes = group.len() as u64 * batch.counted_bytes();
        let next = if state.backlog > 0 {
            Instant::now()
        } else {
            due + Duration::from_secs_f64(bytes as f64 / state.bytes_per_s)
        };
        state.backlog = state.backlog.saturating_sub(bytes);
        drop(state);

        if frames::acknowledged(&send_request_on(&mut socket, &frames::produce_to_each(group, &batch.bytes)?)?)?.len()
            < group.len()
        {
            return Err("the source broker has refused records".into());
        }
        let mut state = lock(shared);
        state.source_delay = state.source_delay.max(due.elapsed());
        due = next;
    }
    Ok(())
}

/// Reads until the connection ends, or a batch is corrupt or out of order.
fn consume(mut socket: TcpStream, topic: &str, partitions: Range<usize>, state: &Mutex<State>) -> Result<(), Failure> {
    let from_start = partitions.clone().map(|index| (topic, index as i32, 0));
    let mut request = FetchRequest { max_wait_ms: 500, min_bytes: 1, ..requests::fetch_many(from_start, 4 << 20) };
    loop {
        let response = send_request_on(&mut socket, &frames::frame(frames::FETCH_VERSION, &request)?)?;
        let (now, mut pause) = (Instant::now(), FETCH_PAUSE * partitions.len() as u32);
        let response = FetchResponse::decode(&mut frames::body(&response)?, frames::FETCH_VERSION)?;
        for part in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let index = (part.partition_index as usize).wrapping_sub(partitions.start);
            let wanted = request.topics[0].partitions.get_mut(index).ok_or("a response for another partition")?;
            if part.error_code != 0 {
                // The copy does not exist yet.
                pause = Duration::from_millis(100);
            }
            for batch in iter_batches(part.records.bytes().unwrap_or_default()).map_while(Result::ok) {
                if batch.base_offset() != wanted.fetch_offset || batch.check_crc().is_err() {
                    let (partition, offset) = (wanted.partition, wanted.fetch_offset);
                    return Err(format!("partition {partition} has no valid batch at {offset}").into());
                }
                // MirrorMaker rebuilds batches, so records are counted, at their size in the source.
                let records = (batch.next_offset() - wanted.fetch_offset) as u64;
                wanted.fetch_offset = batch.next_offset();
                let mut state = lock(state);
                let bytes = records * state.record_bytes;
                state.arrived[index].add(now, bytes);
                state.delivered.add(now, bytes);
            }
        }
        sleep(pause);
    }
}
