//! A leader's side of forwarded requests. It downloads their batches, passes them to its replicas in the order of their
//! connection, and collects the results.

use super::transfers::{TransferId, Transfers};
use super::wire::{Forward, Verdict};
use super::{Output, Outputs};
use crate::io::{ConnId, Origin, PartitionKey, Timer};
use crate::metadata::{MetadataImage, PartitionImage};
use crate::partition::request::{PartitionRequest, PartitionResponse, ReplyTo};
use crate::request::Header;
use crate::store::Chunk;
use protocol::ErrorCode;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// The [`ReplyTo::slot`]s of forwarded parts. No client's request has that many partitions.
pub(crate) const SLOTS: Range<u32> = 1 << 30..1 << 31;

/// How long the replicas may take. It is below a producer's `request.timeout.ms`.
pub(super) const WAIT_MS: u64 = 20_000;

/// How long a message waits for the metadata that makes this broker a leader. If its batch were rejected, the next could overtake it.
const METADATA_WAIT_MS: u64 = 3_000;

#[derive(Debug)]
pub(crate) struct Inbound<C> {
    /// The connections that have waiting messages, or refuse them.
    entries: BTreeMap<ConnId, Entry<C>>,
    /// By request id, which is also the order of their deadlines.
    running: BTreeMap<u64, Running<C>>,
    last_id: u64,
}

#[derive(Debug)]
struct Entry<C> {
    waiting: VecDeque<Waiting<C>>,
    /// A download has failed, and the entry has not sent that message again yet.
    is_refusing: bool,
}

#[derive(Debug)]
struct Waiting<C> {
    origin: Origin,
    header: Header,
    forward: Forward<C>,
    received_ms: u64,
    download: Option<TransferId>,
}

#[derive(Debug)]
struct Running<C> {
    origin: Origin,
    header: Header,
    results: Vec<Option<Result<PartitionResponse<C>, ErrorCode>>>,
    missing: usize,
    deadline_ms: u64,
}

impl<C: Chunk> Inbound<C> {
    pub(super) fn new() -> Self {
        Inbound { entries: BTreeMap::new(), running: BTreeMap::new(), last_id: 0 }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.running.is_empty()
    }

    /// Queues a message, and starts its download at once.
    pub(crate) fn receive(
        &mut self,
        origin: Origin,
        header: Header,
        forward: Forward<C>,
        transfers: &mut Transfers,
        now_ms: u64,
    ) {
        let pieces = Vec::from_iter(forward.parts.iter().filter_map(|(key, request)| match request {
            PartitionRequest::Produce(params) => Some((key.topic, **params.location.as_ref()?)),
            _ => None,
        }));
        let download = (!pieces.is_empty()).then(|| transfers.download(pieces));
        let entry =
            self.entries.entry(origin.conn).or_insert_with(|| Entry { waiting: VecDeque::new(), is_refusing: false });
        entry.waiting.push_back(Waiting { origin, header, forward, received_ms: now_ms, download });
    }

    /// The entry has told its clients that the outcome is unknown, so they may have moved on. What has not begun never does.
    pub(crate) fn handle_closed(&mut self, conn: ConnId, transfers: &mut Transfers) {
        let waiting = self.entries.remove(&conn).into_iter().flat_map(|entry| entry.waiting);
        waiting.filter_map(|message| message.download).for_each(|id| transfers.forget(id));
    }

    /// Handles a replica's result, whose slot is among [`SLOTS`].
    pub(crate) fn handle_result(&mut self, reply_to: ReplyTo, result: PartitionResponse<C>, outputs: &mut Outputs<C>) {
        let Some(running) = self.running.get_mut(&reply_to.request_id) else { return };
        if running.results[(reply_to.slot - SLOTS.start) as usize].replace(Ok(result)).is_none() {
            running.missing -= 1;
        }
        if running.missing == 0 {
            outputs.extend(self.running.remove(&reply_to.request_id).map(Running::into_response));
        }
    }

    /// Starts the messages that are ready, and ends those that are overdue.
    pub(crate) fn drive(
        &mut self,
        image: &MetadataImage,
        transfers: &mut Transfers,
        timer: &mut Timer,
        outputs: &mut Outputs<C>,
    ) {
        let mut ready = Vec::new();
        self.entries.retain(|_, entry| {
            while let Some(message) = entry.poll_ready(image, transfers, timer, outputs) {
                ready.push(message);
            }
            entry.is_refusing || !entry.waiting.is_empty()
        });
        ready.into_iter().for_each(|message| self.start(message, image, timer, outputs));

        while let Some(oldest) = self.running.first_entry().filter(|it| timer.is_due(it.get().deadline_ms)) {
            outputs.push_back(oldest.remove().into_response());
        }
    }

    fn start(&mut self, message: Waiting<C>, image: &MetadataImage, timer: &mut Timer, outputs: &mut Outputs<C>) {
        let Waiting { origin, header, forward, .. } = message;
        self.last_id += 1;
        let mut running =
            Running { origin, header, results: Vec::new(), missing: 0, deadline_ms: timer.after(WAIT_MS) };
        for (slot, (key, request)) in SLOTS.zip(forward.parts) {
            let is_accepted = state_for(image, key, forward.entry).is_some();
            running.results.push((!is_accepted).then_some(Err(ErrorCode::NotLeaderOrFollower)));
            if is_accepted {
                running.missing += 1;
                outputs.push_back(Output::Submit(
                    ReplyTo { shard: origin.shard, request_id: self.last_id, slot },
                    key,
                    request,
                ));
            }
        }

        if running.missing == 0 {
            outputs.push_back(running.into_response());
        } else {
            self.running.insert(self.last_id, running);
        }
    }
}

impl<C: Chunk> Entry<C> {
    /// The next message that can be executed, with its batches complete.
    fn poll_ready(
        &mut self,
        image: &MetadataImage,
        transfers: &mut Transfers,
        timer: &mut Timer,
        outputs: &mut Outputs<C>,
    ) -> Option<Waiting<C>> {
        loop {
            let next = self.waiting.front_mut()?;
            self.is_refusing &= !next.forward.is_resent;
            let is_not_led = |(key, _): &(_, _)| {
                state_for(image, *key, next.forward.entry).is_none_or(|it| it.leader != image.settings().node_id)
            };
            if self.is_refusing {
                next.download.into_iter().for_each(|id| transfers.forget(id));
            } else if image.end_offset() < next.forward.metadata_offset && next.forward.parts.iter().any(is_not_led) {
                if !timer.is_due(next.received_ms + METADATA_WAIT_MS) {
                    return None;
                }
                outputs.push_back(Output::Close(
                    next.origin,
                    "it forwards requests for partitions that this broker does not lead yet",
                ));
                self.is_refusing = true;
            } else if let Some(id) = next.download {
                match transfers.poll_download(id)? {
                    Some(bodies) => {
                        next.complete(&bodies);
                        return self.waiting.pop_front();
                    }
                    None => self.is_refusing = true,
                }
            } else {
                return self.waiting.pop_front();
            }

            let Waiting { origin, header, .. } = self.waiting.pop_front()?;
            outputs.push_back(Output::Respond(origin, header, Verdict::<C>::SendDirectly.encode()));
        }
    }
}

/// A partition's state, if `entry` may forward to it. One that has left the ISR may have been paused with a request that its
/// client has since retried elsewhere, and followed with newer ones.
fn state_for(image: &MetadataImage, key: PartitionKey, entry: i32) -> Option<&PartitionImage> {
    let topic = image.topic_by_id(key.topic).filter(|topic| !topic.internal)?;
    topic.partition(key.index).filter(|state| state.isr.contains(&entry))
}

impl<C: Chunk> Waiting<C> {
    /// Joins each header with its body.
    fn complete(&mut self, bodies: &[tiering::relay::Body]) {
        let headers = self.forward.parts.iter_mut().filter_map(|(_, request)| match request {
            PartitionRequest::Produce(params) if params.location.is_some() => Some(&mut params.records),
            _ => None,
        });
        headers.zip(bodies).for_each(|(records, body)| *records = C::from_vec([&records[..], &body[..]].concat()));
    }
}

impl<C: Chunk> Running<C> {
    fn into_response(self) -> Output<C> {
        let results = self.results.into_iter().map(|result| result.unwrap_or(Err(ErrorCode::RequestTimedOut)));
        Output::Respond(self.origin, self.header, Verdict::Results(results.collect()).encode())
    }
}
