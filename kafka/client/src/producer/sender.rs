//! The producer's network side. It keeps one pipe per leader and fills it up to the in-flight limit. A request carries
//! at most one batch per partition.

use super::accumulator::Accumulator;
use super::batch::RequestId;
use super::send_error::{Recovery, SendError};
use super::{ProducerSettings, Totals};
use crate::failure::Failure;
use crate::{Client, Error, Pipe, ProduceTo, Produced, Topic, await_any, produce_request};
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use protocol::messages::{ProduceRequest, ProduceResponse};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::os::fd::BorrowedFd;
use std::time::{Duration, Instant};

/// A leader gets no further requests while this many bytes wait to be written to its socket.
const UNSENT_BYTES_MAX: usize = 4 << 20;

type Accumulators = BTreeMap<i32, Accumulator>;
type ProducePipe = Pipe<ProduceRequest<'static>>;

/// Sends the accumulators' batches to their leaders, and passes the responses back.
pub(super) struct Sender {
    /// The timeout for a Produce response.
    response_timeout: Duration,
    /// The highest Produce version for connections that are opened from now on.
    pub(super) version_max: i16,
    /// By leader.
    pipes: BTreeMap<i32, ProducePipe>,
    /// Whether the user was told that a leader cannot be reached.
    is_unreachable: bool,
    notice: Option<String>,
}

impl Sender {
    pub(super) fn new(response_timeout: Duration) -> Self {
        Sender { response_timeout, version_max: i16::MAX, pipes: BTreeMap::new(), is_unreachable: false, notice: None }
    }

    /// Whether all requests have been written to their sockets.
    pub(super) fn is_idle(&self) -> bool {
        self.unsent_bytes() == 0
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        self.pipes.values().map(Pipe::unsent_bytes).sum()
    }

    /// When the next request times out.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.pipes.values().filter_map(Pipe::deadline).min()
    }

    /// Waits until a pipe can make progress or `input` is readable. Returns whether `input` is readable.
    pub(super) fn wait(&self, input: Option<BorrowedFd<'_>>, timeout: Duration) -> bool {
        await_any(self.pipes.values(), input, timeout)
    }

    /// The pending notice for the user, if any.
    pub(super) fn take_notice(&mut self) -> Option<String> {
        self.notice.take()
    }

    /// Handles the responses that have arrived. Returns true after an error that a metadata refresh may fix.
    pub(super) fn read(
        &mut self,
        accumulators: &mut Accumulators,
        settings: &ProducerSettings,
        totals: &mut Totals,
    ) -> bool {
        let mut broken = Vec::new();
        let mut needs_metadata = false;
        for (&leader, pipe) in &mut self.pipes {
            loop {
                match pipe.progress() {
                    Ok(None) => break,
                    Ok(Some((correlation_id, reply))) => {
                        let request_id = RequestId { leader, correlation_id };
                        needs_metadata |= handle_response(request_id, &reply.read(), accumulators, settings, totals);
                    }
                    Err(error) => {
                        broken.push((leader, error));
                        break;
                    }
                }
            }
        }
        needs_metadata |= !broken.is_empty();
        broken
            .into_iter()
            .for_each(|(leader, error)| self.handle_disconnect(leader, error, accumulators, settings, totals));
        needs_metadata
    }

    /// Sends the batches that are ready. Returns true if a leader is unknown or unreachable.
    pub(super) fn send(
        &mut self,
        client: &mut Client,
        topic: &Topic,
        accumulators: &mut Accumulators,
        settings: &ProducerSettings,
        totals: &mut Totals,
    ) -> bool {
        let (now, timeout) = (Instant::now(), self.response_timeout);
        let mut needs_metadata = false;
        for (leader, partitions) in by_leader(topic, accumulators, now) {
            let pipe = leader.ok_or_else(|| no_leader(&topic.name)).and_then(|leader| self.pipe(client, leader));
            let outcome = pipe
                .and_then(|(leader, pipe)| fill((leader, pipe, timeout), &partitions, accumulators, settings, totals));
            if let Err(error) = outcome {
                needs_metadata = true;
                match (leader, &error) {
                    (Some(leader), Error::Lost { .. }) => {
                        self.handle_disconnect(leader, error, accumulators, settings, totals)
                    }
                    _ => self.unreachable(error, &partitions, accumulators, now + settings.retry_backoff),
                }
            }
        }
        needs_metadata
    }

    fn pipe(&mut self, client: &mut Client, leader: i32) -> Result<(i32, &mut ProducePipe), Error> {
        let pipe = match self.pipes.entry(leader) {
            Entry::Occupied(there) => there.into_mut(),
            Entry::Vacant(place) => {
                let pipe = place.insert(client.pipe(leader)?.up_to_version(self.version_max));
                if std::mem::take(&mut self.is_unreachable) {
                    self.notice = Some("the cluster is reachable again".to_owned());
                }
                pipe
            }
        };
        Ok((leader, pipe))
    }

    /// Drops a failed connection. The outcome of its in-flight batches is unknown.
    fn handle_disconnect(
        &mut self,
        leader: i32,
        error: Error,
        accumulators: &mut Accumulators,
        settings: &ProducerSettings,
        totals: &mut Totals,
    ) {
        self.pipes.remove(&leader);
        self.report_unreachable(&error);
        if settings.acks == 0 {
            self.notice = Some(format!("{error}; with acks=0 it is unknown which of the last records were written"));
        }
        let outcome = Err(SendError::from(error));
        let now = Instant::now();
        let is_match = |request_id: RequestId| request_id.leader == leader;
        accumulators
            .values_mut()
            .for_each(|accumulator| accumulator.handle_response(is_match, &outcome, now, settings, totals));
    }

    fn unreachable(&mut self, error: Error, partitions: &[i32], accumulators: &mut Accumulators, until: Instant) {
        self.report_unreachable(&error);
        let failure = Failure::from(error);
        for partition in partitions {
            if let Some(accumulator) = accumulators.get_mut(partition) {
                accumulator.back_off(until, &failure);
            }
        }
    }

    fn report_unreachable(&mut self, error: &Error) {
        if !std::mem::replace(&mut self.is_unreachable, true) {
            self.notice = Some(format!("{error}; trying again"));
        }
    }
}

/// The partitions with a sendable batch, by leader. The partition with the oldest batch comes first.
fn by_leader(topic: &Topic, accumulators: &Accumulators, now: Instant) -> BTreeMap<Option<i32>, Vec<i32>> {
    let mut ready: Vec<(Instant, i32)> = accumulators
        .iter()
        .filter_map(|(&partition, accumulator)| accumulator.sendable(now).map(|batch| (batch.created_at, partition)))
        .collect();
    ready.sort_unstable();
    let mut by_leader: BTreeMap<Option<i32>, Vec<i32>> = BTreeMap::new();
    for (_, partition) in ready {
        let at = topic.partitions.binary_search_by_key(&partition, |known| known.index);
        let leader = at.ok().and_then(|at| topic.partitions[at].leader);
        by_leader.entry(leader).or_default().push(partition);
    }
    by_leader
}

/// Sends requests to one leader until it reaches the in-flight limit, or no batch is left.
fn fill(
    (leader, pipe, timeout): (i32, &mut ProducePipe, Duration),
    partitions: &[i32],
    accumulators: &mut Accumulators,
    settings: &ProducerSettings,
    totals: &mut Totals,
) -> Result<(), Error> {
    let now = Instant::now();
    while pipe.in_flight_count() < settings.in_flight_max && pipe.unsent_bytes() < UNSENT_BYTES_MAX {
        let mut bytes = 0;
        let mut batches = Vec::new();
        for partition in partitions {
            let Some(batch) = accumulators.get(partition).and_then(|accumulator| accumulator.sendable(now)) else {
                continue;
            };
            bytes += batch.bytes.len();
            // The first batch is sent whatever its size, so that an oversized one cannot block its partition.
            if bytes > settings.max_request_size && !batches.is_empty() {
                break;
            }
            batches.push(ProduceTo { topic: &settings.topic, partition: *partition, batch: &batch.bytes });
        }
        if batches.is_empty() {
            return Ok(());
        }
        let sent: Vec<i32> = batches.iter().map(|to| to.partition).collect();
        let mut request = produce_request(settings.acks, settings.request_timeout, &batches);
        request.transactional_id = settings.transaction.as_ref().map(|it| it.id.as_str().into());
        let correlation_id = match settings.acks {
            0 => pipe.send_only(&request)?,
            _ => pipe.send(&request, timeout)?,
        };
        for partition in &sent {
            let Some(accumulator) = accumulators.get_mut(partition) else { continue };
            match settings.acks {
                0 => accumulator.sent_without_acks(totals),
                _ => accumulator.sent(RequestId { leader, correlation_id }),
            }
        }
    }
    Ok(())
}

/// Passes each partition's result to its accumulator. Returns true if an error suggests that the metadata is stale.
fn handle_response(
    request_id: RequestId,
    response: &ProduceResponse<'_>,
    accumulators: &mut Accumulators,
    settings: &ProducerSettings,
    totals: &mut Totals,
) -> bool {
    let now = Instant::now();
    let mut needs_metadata = false;
    let mut outcomes: BTreeMap<i32, Result<(), SendError>> =
        Produced::all(response).into_iter().map(|row| (row.partition, outcome(row.result))).collect_map();
    let is_match = |other: RequestId| other == request_id;
    for (partition, accumulator) in
        accumulators.iter_mut().filter(|(_, accumulator)| accumulator.has_in_flight(is_match))
    {
        let missing = || Err(SendError::from(no_leader(&settings.topic)));
        let outcome = outcomes.remove(partition).unwrap_or_else(missing);
        needs_metadata |= matches!(&outcome, Err(error) if error.recovery == Recovery::Retry);
        accumulator.handle_response(is_match, &outcome, now, settings, totals);
    }
    needs_metadata
}

fn outcome(result: Result<i64, Error>) -> Result<(), SendError> {
    match result {
        // An earlier attempt was written, and only its response was lost.
        Err(error) if error.code() == Some(ErrorCode::DuplicateSequenceNumber) => Ok(()),
        result => result.map(|_| ()).map_err(SendError::from),
    }
}

fn no_leader(topic: &str) -> Error {
    Error::refused(ErrorCode::LeaderNotAvailable, format!("topic `{topic}`"))
}
