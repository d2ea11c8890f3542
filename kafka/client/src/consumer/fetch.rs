//! Prefetches from the partition leaders while earlier records are delivered, and handles fetch errors.

use super::assign::PartitionKey;
use super::decode::CompletedFetch;
use super::{BLOCK_MAX, Consumer, PAUSE, Reset};
use crate::failure::Failure;
use crate::{Error, FetchFrom, FetchLimits, Fetched, Isolation, Pipe, await_any, fetch_request};
use protocol::ErrorCode;
use protocol::messages::FetchRequest;
use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

/// Fetching pauses while more than this many bytes wait for delivery.
const PREFETCH_BYTES_MAX: usize = 16 << 20;

/// A fetch without a response after this time counts as failing, long before it times out.
const OVERDUE: Duration = Duration::from_secs(3);

/// Partitions with their fetch offsets.
type FetchPositions = Vec<(PartitionKey, i64)>;

/// One connection per leader, each with at most one fetch in flight.
#[derive(Default)]
pub(super) struct Fetcher {
    pipes: HashMap<i32, Pipe<FetchRequest<'static>>>,
    /// The partitions and send time of the fetch in flight, by leader.
    in_flight: BTreeMap<i32, (FetchPositions, Instant)>,
    /// The number of requests sent so far, by leader.
    sent: HashMap<i32, usize>,
}

impl Fetcher {
    /// A broker fills a response in the order of the request, so partitions take turns at the front (KIP-74).
    fn rotate(&mut self, leader: i32, wanted: &mut FetchPositions) {
        let sent = self.sent.entry(leader).or_default();
        let first = *sent % wanted.len().max(1);
        wanted.rotate_left(first);
        *sent += 1;
    }
}

impl Consumer<'_> {
    /// Sends fetches, waits up to `wait` for responses, and handles those that have arrived.
    pub(super) fn fetch(&mut self, wait: Option<Duration>) -> Result<(), Failure> {
        self.send_fetches()?;
        if let Some(wait) = wait {
            if self.fetcher.in_flight.is_empty() {
                std::thread::sleep(PAUSE.min(wait));
            } else {
                await_any(self.fetcher.pipes.values(), None, wait);
            }
        }
        self.receive_responses()?;
        self.report_stalls();
        self.send_fetches()
    }

    pub(super) fn report_stalls(&mut self) {
        for notice in self.stalls.poll(Instant::now(), |place| Some(self.positions.get(place)?.fetch)) {
            self.sink.notice(notice);
        }
    }

    /// Sends a fetch to each leader that has none in flight.
    fn send_fetches(&mut self) -> Result<(), Failure> {
        if self.queue.iter().map(CompletedFetch::size_bytes).sum::<usize>() > PREFETCH_BYTES_MAX {
            return Ok(());
        }
        let mut by_leader: BTreeMap<i32, FetchPositions> = BTreeMap::new();
        let mut has_leaderless = false;
        for (place, position) in &self.positions {
            if position.until.is_some_and(|until| position.fetch >= until) {
                continue;
            }
            match self.cluster.leader(&place.0, place.1) {
                Ok(leader) if self.fetcher.in_flight.contains_key(&leader) || self.stalls.is_backing_off(place) => {}
                Ok(leader) => by_leader.entry(leader).or_default().push((place.clone(), position.fetch)),
                Err(error) => {
                    has_leaderless = true;
                    self.stalls.fail(place, explain(&error), Instant::now());
                }
            }
        }
        if has_leaderless {
            self.refreshed_at = None;
        }
        by_leader.into_iter().try_for_each(|(leader, wanted)| self.send_fetch(leader, wanted))
    }

    fn send_fetch(&mut self, leader: i32, mut wanted: FetchPositions) -> Result<(), Failure> {
        self.fetcher.rotate(leader, &mut wanted);
        let max_wait = self.plan.limits.max_wait.min(BLOCK_MAX);
        let limits = FetchLimits { max_wait, ..self.plan.limits };
        let timeout = max_wait + self.client.settings().request_timeout;
        let from = wanted.iter().map(|((topic, partition), offset)| FetchFrom {
            topic,
            partition: *partition,
            offset: *offset,
        });
        let request = fetch_request(&from.collect::<Vec<_>>(), &limits);
        let pipes = &mut self.fetcher.pipes;
        let sent = match pipes.get_mut(&leader) {
            Some(pipe) => pipe.send(&request, timeout).map(|_| ()),
            None => self.client.pipe(leader).and_then(|mut pipe| {
                let sent = pipe.send(&request, timeout).map(|_| ());
                pipes.insert(leader, pipe);
                sent
            }),
        };
        self.fetcher.in_flight.insert(leader, (wanted, Instant::now()));
        sent.or_else(|error| self.handle_disconnect(leader, error))
    }

    /// Handles the responses that have arrived, without blocking.
    fn receive_responses(&mut self) -> Result<(), Failure> {
        let leaders: Vec<i32> = self.fetcher.in_flight.keys().copied().collect();
        for leader in leaders {
            let Some(pipe) = self.fetcher.pipes.get_mut(&leader) else { continue };
            match pipe.progress() {
                Ok(None) => {
                    let (wanted, sent_at) = &self.fetcher.in_flight[&leader];
                    if sent_at.elapsed() >= OVERDUE {
                        let why = format!("broker {leader} has not responded for {} s", sent_at.elapsed().as_secs());
                        wanted.iter().for_each(|(place, _)| self.stalls.fail(place, why.clone(), Instant::now()));
                    }
                }
                Ok(Some((_, reply))) => {
                    let Some((wanted, _)) = self.fetcher.in_flight.remove(&leader) else { continue };
                    let response = reply.read();
                    Error::check(response.error_code, None, || "fetch".to_owned())?;
                    let rows = Fetched::all(&response);
                    // Next to another partition's records, an empty result may only mean that the response was full.
                    let has_room = rows.iter().all(|row| row.records.is_empty()) && response.throttle_time_ms == 0;
                    for row in rows {
                        self.track_stall(&row, &wanted, has_room);
                        self.handle_partition(row, &wanted)?;
                    }
                }
                Err(error) => self.handle_disconnect(leader, error)?,
            }
        }
        Ok(())
    }

    /// Drops the connection to a leader after an error. If the error is transient, schedules a metadata refresh.
    fn handle_disconnect(&mut self, leader: i32, error: Error) -> Result<(), Failure> {
        self.fetcher.pipes.remove(&leader);
        for (place, _) in self.fetcher.in_flight.remove(&leader).iter().flat_map(|(wanted, _)| wanted) {
            self.stalls.fail(place, explain(&error), Instant::now());
        }
        if !error.is_transient() {
            return Err(error.into());
        }
        self.refreshed_at = None;
        std::thread::sleep(PAUSE);
        Ok(())
    }

    /// Begins or ends a partition's stall.
    fn track_stall(&mut self, row: &Fetched, wanted: &FetchPositions, has_room: bool) {
        let Some((place, offset)) = wanted.iter().find(|(place, _)| place.1 == row.partition && place.0 == row.topic)
        else {
            return;
        };
        let end = if self.plan.limits.isolation == Isolation::ReadCommitted {
            row.last_stable_offset
        } else {
            row.high_watermark
        };
        if let Some(error) = row.error.as_ref().filter(|error| error.code() != Some(ErrorCode::OffsetOutOfRange)) {
            self.stalls.fail(place, explain(error), Instant::now());
        } else if !row.records.is_empty() || *offset >= end {
            self.stalls.end(place).into_iter().for_each(|notice| self.sink.notice(notice));
        } else if has_room {
            let why = format!("the leader returns no records, although the log ends at {end}; see its log");
            self.stalls.fail(place, why, Instant::now());
        }
    }

    fn handle_partition(&mut self, row: Fetched, wanted: &FetchPositions) -> Result<(), Failure> {
        let place = (row.topic.clone(), row.partition);
        let fetch_offset = wanted.iter().find(|(wanted, _)| *wanted == place).map(|(_, offset)| *offset);
        // Ignore a stale response: the partition may have been revoked, or its position changed, since the request.
        let Some(position) = self.positions.get_mut(&place).filter(|position| Some(position.fetch) == fetch_offset)
        else {
            return Ok(());
        };
        let Some(error) = &row.error else {
            let completed = CompletedFetch::open(row, position.fetch)?;
            position.fetch = completed.next();
            if !completed.is_empty() {
                self.queue.push_back(completed);
            }
            return Ok(());
        };
        match error.code() {
            Some(ErrorCode::OffsetOutOfRange) => self.out_of_range(&place),
            // The leader changed or the topic was deleted. Fresh metadata shows which.
            _ if error.is_retriable() || error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                self.refreshed_at = None;
                std::thread::sleep(PAUSE);
                Ok(())
            }
            _ => Err(row.error.map_or_else(|| Failure::failed("fetch"), Failure::from)),
        }
    }

    pub(super) fn out_of_range(&mut self, place: &PartitionKey) -> Result<(), Failure> {
        let fetch_offset = self.positions.get(place).map_or(0, |position| position.fetch);
        let (topic, partition) = place;
        if self.plan.reset == Reset::None {
            let text = format!("{topic}-{partition} has no offset {fetch_offset}, and auto.offset.reset is none");
            return Err(Failure::failed(text));
        }
        let places = [place.clone()];
        let offset = self.list_offsets(&places, self.reset_target())?.get(place).copied().unwrap_or(0);
        self.sink.notice(format!("{topic}-{partition} has no offset {fetch_offset}; resetting to {offset}"));
        if let Some(position) = self.positions.get_mut(place) {
            (position.fetch, position.next) = (offset, offset);
        }
        Ok(())
    }
}

/// Why a partition cannot be read, and where to look.
fn explain(error: &Error) -> String {
    match error.code() {
        Some(code @ (ErrorCode::CorruptMessage | ErrorCode::KafkaStorageError)) => {
            format!("a segment is corrupt, missing or unreadable ({code}); see the leader's log")
        }
        Some(code @ ErrorCode::LeaderNotAvailable) => {
            format!("it has no leader ({code}); see `ringlog cluster status`")
        }
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_leaders_partitions_take_turns_at_the_front() {
        let mut fetcher = Fetcher::default();
        let firsts = [1, 2, 1, 2, 1].map(|leader| {
            let mut wanted = vec![(("t".to_owned(), 0), 0), (("t".to_owned(), 1), 0)];
            fetcher.rotate(leader, &mut wanted);
            wanted[0].0.1
        });
        assert_eq!(firsts, [0, 0, 1, 1, 0]);
    }
}
