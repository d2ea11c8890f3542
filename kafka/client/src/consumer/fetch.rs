//! Fetching from leaders, ahead of what is printed, and what to do when one does not give what was asked for.

use super::assign::Place;
use super::decode::Chunk;
use super::{Consumer, PAUSE, Reset, STEP};
use crate::failure::Failure;
use crate::{Error, FetchFrom, FetchLimits, Fetched, Isolation, Pipe, await_any, fetch_request};
use protocol::ErrorCode;
use protocol::messages::FetchRequest;
use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

/// Bytes that came and were not printed beyond which nothing more is asked for.
const AHEAD_MAX: usize = 16 << 20;

/// A fetch without a response after this time counts as failing, long before it times out.
const OVERDUE: Duration = Duration::from_secs(3);

/// Where partitions are read from.
type FetchPositions = Vec<(Place, i64)>;

/// A connection to each leader that is read from, with one request on its way.
#[derive(Default)]
pub(super) struct Fetcher {
    pipes: HashMap<i32, Pipe<FetchRequest<'static>>>,
    /// What each was asked for, and when.
    asked: BTreeMap<i32, (FetchPositions, Instant)>,
    /// Requests sent to each so far.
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
    /// Asks leaders for what is next and takes what has come; waits for that so long, or not at all.
    pub(super) fn fetch(&mut self, wait: Option<Duration>) -> Result<(), Failure> {
        self.ask()?;
        if let Some(wait) = wait {
            if self.fetcher.asked.is_empty() {
                std::thread::sleep(PAUSE.min(wait));
            } else {
                await_any(self.fetcher.pipes.values(), None, wait);
            }
        }
        self.take_answers()?;
        self.report_stalls();
        self.ask()
    }

    pub(super) fn report_stalls(&mut self) {
        for notice in self.stalls.poll(Instant::now(), |place| Some(self.positions.get(place)?.fetch)) {
            self.sink.notice(notice);
        }
    }

    /// Sends a request to each leader that has none.
    fn ask(&mut self) -> Result<(), Failure> {
        if self.queue.iter().map(Chunk::size_bytes).sum::<usize>() > AHEAD_MAX {
            return Ok(());
        }
        let mut by_leader: BTreeMap<i32, FetchPositions> = BTreeMap::new();
        let mut is_headless = false;
        for (place, position) in &self.positions {
            if position.until.is_some_and(|until| position.fetch >= until) {
                continue;
            }
            match self.cluster.leader(&place.0, place.1) {
                Ok(leader) if self.fetcher.asked.contains_key(&leader) || self.stalls.is_backing_off(place) => {}
                Ok(leader) => by_leader.entry(leader).or_default().push((place.clone(), position.fetch)),
                Err(error) => {
                    is_headless = true;
                    self.stalls.fail(place, explain(&error), Instant::now());
                }
            }
        }
        if is_headless {
            self.refreshed = None;
        }
        by_leader.into_iter().try_for_each(|(leader, wanted)| self.ask_one(leader, wanted))
    }

    fn ask_one(&mut self, leader: i32, mut wanted: FetchPositions) -> Result<(), Failure> {
        self.fetcher.rotate(leader, &mut wanted);
        let max_wait = self.plan.limits.max_wait.min(STEP);
        let limits = FetchLimits { max_wait, ..self.plan.limits };
        let within = max_wait + self.client.settings().request_timeout;
        let from = wanted.iter().map(|((topic, partition), offset)| FetchFrom {
            topic,
            partition: *partition,
            offset: *offset,
        });
        let request = fetch_request(&from.collect::<Vec<_>>(), &limits);
        let pipes = &mut self.fetcher.pipes;
        let sent = match pipes.get_mut(&leader) {
            Some(pipe) => pipe.send(&request, within).map(|_| ()),
            None => self.client.pipe(leader).and_then(|mut pipe| {
                let sent = pipe.send(&request, within).map(|_| ());
                pipes.insert(leader, pipe);
                sent
            }),
        };
        self.fetcher.asked.insert(leader, (wanted, Instant::now()));
        sent.or_else(|error| self.broke(leader, error))
    }

    /// Takes the answers that are there.
    fn take_answers(&mut self) -> Result<(), Failure> {
        let leaders: Vec<i32> = self.fetcher.asked.keys().copied().collect();
        for leader in leaders {
            let Some(pipe) = self.fetcher.pipes.get_mut(&leader) else { continue };
            match pipe.progress() {
                Ok(None) => {
                    let (wanted, sent_at) = &self.fetcher.asked[&leader];
                    if sent_at.elapsed() >= OVERDUE {
                        let why = format!("broker {leader} has not responded for {} s", sent_at.elapsed().as_secs());
                        wanted.iter().for_each(|(place, _)| self.stalls.fail(place, why.clone(), Instant::now()));
                    }
                }
                Ok(Some((_, answer))) => {
                    let Some((wanted, _)) = self.fetcher.asked.remove(&leader) else { continue };
                    let response = answer.read();
                    Error::check(response.error_code, None, || "fetch".to_owned())?;
                    let rows = Fetched::all(&response);
                    // Next to another partition's records, an empty result may only mean that the response was full.
                    let has_room = rows.iter().all(|row| row.records.is_empty()) && response.throttle_time_ms == 0;
                    for row in rows {
                        self.note_outcome(&row, &wanted, has_room);
                        self.take(row, &wanted)?;
                    }
                }
                Err(error) => self.broke(leader, error)?,
            }
        }
        Ok(())
    }

    /// A leader that cannot be read from: another look at the cluster says what there is to do.
    fn broke(&mut self, leader: i32, error: Error) -> Result<(), Failure> {
        self.fetcher.pipes.remove(&leader);
        for (place, _) in self.fetcher.asked.remove(&leader).iter().flat_map(|(wanted, _)| wanted) {
            self.stalls.fail(place, explain(&error), Instant::now());
        }
        if !error.is_transient() {
            return Err(error.into());
        }
        self.refreshed = None;
        std::thread::sleep(PAUSE);
        Ok(())
    }

    /// Begins or ends a partition's stall.
    fn note_outcome(&mut self, row: &Fetched, wanted: &FetchPositions, has_room: bool) {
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

    fn take(&mut self, row: Fetched, wanted: &FetchPositions) -> Result<(), Failure> {
        let place = (row.topic.clone(), row.partition);
        let asked = wanted.iter().find(|(wanted, _)| *wanted == place).map(|(_, offset)| *offset);
        // It may have been given up meanwhile, or be read from elsewhere since.
        let Some(position) = self.positions.get_mut(&place).filter(|position| Some(position.fetch) == asked) else {
            return Ok(());
        };
        let Some(error) = &row.error else {
            let chunk = Chunk::open(row, position.fetch)?;
            position.fetch = chunk.next();
            if !chunk.is_empty() {
                self.queue.push_back(chunk);
            }
            return Ok(());
        };
        match error.code() {
            Some(ErrorCode::OffsetOutOfRange) => self.out_of_range(&place),
            // The leader moved, or the topic is gone; a new picture of the cluster tells which.
            _ if error.is_retriable() || error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                self.refreshed = None;
                std::thread::sleep(PAUSE);
                Ok(())
            }
            _ => Err(row.error.map_or_else(|| Failure::failed("fetch"), Failure::from)),
        }
    }

    pub(super) fn out_of_range(&mut self, place: &Place) -> Result<(), Failure> {
        let asked = self.positions.get(place).map_or(0, |position| position.fetch);
        let (topic, partition) = place;
        if self.plan.reset == Reset::None {
            let text = format!("{topic}-{partition} has no offset {asked}, and auto.offset.reset is none");
            return Err(Failure::failed(text));
        }
        let places = [place.clone()];
        let offset = self.points(&places, self.reset_point())?.get(place).copied().unwrap_or(0);
        self.sink.notice(format!("{topic}-{partition} has no offset {asked}; resetting to {offset}"));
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
