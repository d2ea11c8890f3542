//! A shard's uploads and downloads. Each ends in bounded time, and its owner then polls the result, or forgets it.
//!
//! After a failure the shard *falls back*: for a while it neither uploads nor accepts references. Then it simply tries again, so
//! an outage delays some records by one timeout per backoff.

use super::traffic::Traffic;
use crate::config::relay::RelaySettings;
use crate::io::{Now, Timer};
use crate::metadata::MetadataImage;
use protocol::Uuid;
use protocol::internal::calls::zones::Fallback;
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, VecDeque};
use tiering::relay::{Body, Location, OBJECT_BYTES, Piece, RelayReply, RelayTask, SWEEP_AGE_MS, Terms};
use tiering::request::Failure;
use tiering::task::{Reply, Task};

/// Marks the relay's tickets among those of the tiering service.
pub(crate) const TICKET_BIT: u64 = 1 << 63;

const BACKOFF_MS_MIN: u64 = 500;
const BACKOFF_MS_MAX: u64 = 10_000;
/// A failure this soon after a backoff belongs to the same outage.
const OUTAGE_GAP_MS: u64 = 5_000;
/// The service has its own timeouts. A shard waits this much longer, in case the service's thread is starved.
const SLACK_MS: u64 = 500;

const COLLECT_INTERVAL_MS: u64 = 5_000;
const SWEEP_INTERVAL_MS: u64 = 30_000;
/// The last topic's objects are too young for the next sweep, and the sweeping broker may change.
const FREQUENT_SWEEPS_AFTER_USE_MS: u64 = 300_000;
/// While no topic uses the feature.
const RARE_SWEEP_INTERVAL_MS: u64 = 3_600_000;
/// The last process may have left objects, even if no topic uses the feature any more. They are old enough by then.
const FIRST_RARE_SWEEP_MS: u64 = SWEEP_AGE_MS + 15_000;

/// The bodies that a shard downloads or holds at a time. Further downloads wait, in order.
const DOWNLOAD_BYTES_MAX: usize = 32 << 20;

/// The node's cache of sections.
const CACHE_BYTES: usize = 64 << 20;

/// Identifies one piece's upload, or one download.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct TransferId(u64);

/// Calling order: start transfers, [`Transfers::drive`], then [`Transfers::poll_task`] until it returns `None`.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    pub(crate) settings: RelaySettings,
    pub(crate) traffic: Traffic,
    last_id: u64,
    /// What the next [`Transfers::drive`] sends.
    new_uploads: VecDeque<((TransferId, Uuid), Piece)>,
    new_downloads: VecDeque<(TransferId, Vec<(Uuid, Location)>)>,
    /// The size of each download that has begun and is in `downloads`.
    download_bytes: FxHashMap<TransferId, usize>,
    outbox: VecDeque<(u64, Task)>,
    /// By ticket, with their deadlines.
    in_flight: BTreeMap<u64, (InFlight, u64)>,
    /// Each transfer that its owner has not polled or forgotten, with its result once it has one.
    uploads: FxHashMap<TransferId, Option<Option<Location>>>,
    downloads: FxHashMap<TransferId, Option<Option<Vec<Body>>>>,
    outage: Option<Outage>,
    /// When to send [`RelayTask::Collect`]; `None` while the service holds nothing of this shard.
    collect_ms: Option<u64>,
    /// When the next sweep is due if they are frequent, and if not.
    next_sweeps_ms: Option<(u64, u64)>,
    frequent_sweeps_until_ms: u64,
}

#[derive(Debug)]
enum InFlight {
    Upload(Vec<(TransferId, Uuid)>),
    Download(TransferId, Vec<(Uuid, Location)>),
    Cleanup,
}

#[derive(Debug)]
struct Outage {
    since_ms: u64,
    /// The end of the current backoff.
    until_ms: u64,
    backoff_ms: u64,
    cause: String,
}

impl Transfers {
    /// Whether to upload batches, and to accept references.
    pub(crate) fn is_available(&self, now_ms: u64) -> bool {
        self.outage.as_ref().is_none_or(|outage| now_ms >= outage.until_ms)
    }

    pub(crate) fn fallback(&self, now_ms: u64) -> Option<Fallback> {
        let outage = self.outage.as_ref().filter(|outage| now_ms < outage.until_ms + OUTAGE_GAP_MS)?;
        Some(Fallback { for_ms: now_ms.saturating_sub(outage.since_ms), cause: outage.cause.clone() })
    }

    pub(super) fn upload(&mut self, topic: Uuid, piece: Piece) -> TransferId {
        let id = self.next_id();
        self.uploads.insert(id, None);
        self.new_uploads.push_back(((id, topic), piece));
        id
    }

    pub(crate) fn download(&mut self, pieces: Vec<(Uuid, Location)>) -> TransferId {
        let id = self.next_id();
        self.downloads.insert(id, None);
        self.new_downloads.push_back((id, pieces));
        id
    }

    /// The result of an upload that has ended. It has no location if the piece must go directly.
    pub(super) fn poll_upload(&mut self, id: TransferId) -> Option<Option<Location>> {
        self.uploads.get(&id)?.as_ref()?;
        self.uploads.remove(&id)?
    }

    /// The result of a download that has ended: one body for each location, or none after a failure.
    pub(crate) fn poll_download(&mut self, id: TransferId) -> Option<Option<Vec<Body>>> {
        self.downloads.get(&id)?.as_ref()?;
        self.download_bytes.remove(&id);
        self.downloads.remove(&id)?
    }

    pub(crate) fn forget(&mut self, id: TransferId) {
        self.uploads.remove(&id);
        self.downloads.remove(&id);
        self.download_bytes.remove(&id);
    }

    #[inline]
    pub(crate) fn poll_task(&mut self) -> Option<(u64, Task)> {
        self.outbox.pop_front()
    }

    pub(crate) fn window_ms(&self) -> u64 {
        self.settings.window_ms
    }

    /// Starts or extends a fallback. The failures of concurrent transfers count once.
    pub(crate) fn fall_back(&mut self, cause: String, now_ms: u64) {
        marks::reached!("relay: a shard fell back to direct transfers");
        match self.outage.as_mut().filter(|outage| now_ms < outage.until_ms + OUTAGE_GAP_MS) {
            Some(outage) if now_ms < outage.until_ms => {}
            Some(outage) => {
                // One slow request is no news.
                if outage.backoff_ms == BACKOFF_MS_MIN {
                    tracing::warn!(
                        "replication.path=bucket: records cross zones directly until the bucket works: {cause}"
                    );
                }
                let backoff_ms = (2 * outage.backoff_ms).min(BACKOFF_MS_MAX);
                *outage = Outage { until_ms: now_ms + backoff_ms, backoff_ms, cause, ..*outage };
            }
            None => {
                let until_ms = now_ms + BACKOFF_MS_MIN;
                self.outage = Some(Outage { since_ms: now_ms, until_ms, backoff_ms: BACKOFF_MS_MIN, cause });
            }
        }
    }

    /// Handles the service's result for a ticket with [`TICKET_BIT`].
    pub(crate) fn handle_reply(&mut self, ticket: u64, result: Result<Reply, Failure>, node_id: i32, now_ms: u64) {
        let Some((task, _)) = self.in_flight.remove(&ticket) else { return };
        match (task, result) {
            (InFlight::Upload(pieces), Ok(Reply::Relay(RelayReply::Uploaded { locations, object_bytes }))) => {
                assert_eq!(pieces.len(), locations.len(), "each piece has a location");
                for ((id, topic), location) in pieces.into_iter().zip(locations) {
                    self.traffic.count_upload(topic, &location, object_bytes);
                    self.uploads.entry(id).and_modify(|result| *result = Some(Some(location)));
                }
            }
            (InFlight::Download(id, pieces), Ok(Reply::Relay(RelayReply::Downloaded(bodies)))) => {
                assert_eq!(pieces.len(), bodies.len(), "each location has a body");
                pieces.iter().for_each(|(topic, location)| self.traffic.count_download(*topic, location, node_id));
                self.downloads.entry(id).and_modify(|result| *result = Some(Some(bodies)));
            }
            (InFlight::Cleanup, result) => {
                if matches!(result, Ok(Reply::Relay(RelayReply::Collected { has_more: true }))) {
                    self.collect_ms.get_or_insert(now_ms + COLLECT_INTERVAL_MS);
                }
                return;
            }
            (task, Ok(Reply::Relay(RelayReply::TooLittle))) => return self.end_without_result(task),
            (task, result) => {
                let cause = result.map_or_else(|it| it.to_string(), |_| "the reply does not match the task".to_owned());
                self.fall_back(cause, now_ms);
                self.end_without_result(task);
            }
        }
        self.collect_ms.get_or_insert(now_ms + COLLECT_INTERVAL_MS);
    }

    /// Ends the transfers that are overdue. Call it before their owners poll.
    pub(crate) fn expire(&mut self, timer: &mut Timer) {
        let overdue = Vec::from_iter(self.in_flight.extract_if(.., |_, (_, deadline_ms)| timer.is_due(*deadline_ms)));
        for (_, (task, _)) in overdue {
            self.fall_back("the bucket's client does not respond in time".to_owned(), timer.now_ms);
            self.end_without_result(task);
            self.collect_ms.get_or_insert(timer.now_ms + COLLECT_INTERVAL_MS);
        }
    }

    /// Sends the new transfers to the service, and has it delete what has expired.
    pub(crate) fn drive(&mut self, image: &MetadataImage, now: Now, timer: &mut Timer) {
        let RelaySettings { window_ms, timeout_ms, .. } = self.settings;
        while let Some((first, piece)) = self.new_uploads.pop_front() {
            let (mut size_bytes, mut ids, mut pieces) = (piece.bytes.len(), vec![first], vec![piece]);
            while let Some((id, piece)) =
                self.new_uploads.pop_front_if(|(_, it)| size_bytes + it.bytes.len() <= OBJECT_BYTES)
            {
                size_bytes += piece.bytes.len();
                ids.push(id);
                pieces.push(piece);
            }
            let deadline_ms = timer.after(window_ms + timeout_ms + SLACK_MS);
            self.send(image, now, RelayTask::Upload(pieces), InFlight::Upload(ids), deadline_ms);
        }

        while let Some((id, pieces)) =
            self.new_downloads.pop_front_if(|_| self.download_bytes.values().sum::<usize>() < DOWNLOAD_BYTES_MAX)
        {
            if !self.downloads.contains_key(&id) {
                continue;
            }
            self.download_bytes.insert(id, pieces.iter().map(|(_, location)| location.range().len()).sum());
            let task = RelayTask::Download(pieces.iter().map(|(_, location)| *location).collect());
            self.send(image, now, task, InFlight::Download(id, pieces), timer.after(timeout_ms + SLACK_MS));
        }

        if self.collect_ms.take_if(|ms| timer.is_due(*ms)).is_some() {
            self.send(image, now, RelayTask::Collect, InFlight::Cleanup, u64::MAX);
        }
    }

    /// Call it on one shard of each broker that may change the bucket. It needs no wake-up of its own.
    pub(crate) fn sweep_if_due(&mut self, image: &MetadataImage, now: Now, has_topics: bool) {
        if has_topics {
            self.frequent_sweeps_until_ms = now.mono_ms + FREQUENT_SWEEPS_AFTER_USE_MS;
        }
        let is_frequent = now.mono_ms < self.frequent_sweeps_until_ms;
        let (frequent_ms, rare_ms) =
            *self.next_sweeps_ms.get_or_insert((now.mono_ms + SWEEP_INTERVAL_MS, now.mono_ms + FIRST_RARE_SWEEP_MS));
        if now.mono_ms < if is_frequent { frequent_ms } else { rare_ms } {
            return;
        }
        self.next_sweeps_ms = Some((now.mono_ms + SWEEP_INTERVAL_MS, now.mono_ms + RARE_SWEEP_INTERVAL_MS));

        let sweeper = image.brokers().into_iter().filter(|id| image.is_unfenced(*id) && image.has_bucket(*id)).min();
        if sweeper == Some(image.settings().node_id) {
            self.send(image, now, RelayTask::Sweep, InFlight::Cleanup, u64::MAX);
        }
    }

    fn send(&mut self, image: &MetadataImage, now: Now, task: RelayTask, in_flight: InFlight, deadline_ms: u64) {
        let RelaySettings { window_ms, timeout_ms, bytes_per_s_min, .. } = self.settings;
        let terms = Terms {
            cluster_id: image.cluster_id().unwrap_or_default().into(),
            node_id: image.settings().node_id,
            wall_ms: now.wall_ms,
            window_ms,
            // A follower sends no fetch while it waits for a download, and must not be taken for unreachable.
            timeout_ms: timeout_ms.min(image.settings().cluster().peer_timeout_ms() / 2),
            bytes_per_s_min,
            cache_bytes: CACHE_BYTES,
        };
        let ticket = TICKET_BIT | self.next_id().0;
        self.in_flight.insert(ticket, (in_flight, deadline_ms));
        self.outbox.push_back((ticket, Task::Relay(terms, task)));
    }

    fn end_without_result(&mut self, task: InFlight) {
        match task {
            InFlight::Upload(pieces) => {
                pieces.into_iter().for_each(|(id, _)| _ = self.uploads.entry(id).and_modify(|it| *it = Some(None)));
            }
            // Those that wait for memory end too, or their timeouts would add up.
            InFlight::Download(id, _) => {
                for id in self.new_downloads.drain(..).map(|(id, _)| id).chain([id]) {
                    self.downloads.entry(id).and_modify(|it| *it = Some(None));
                }
            }
            InFlight::Cleanup => {}
        }
    }

    fn next_id(&mut self) -> TransferId {
        self.last_id += 1;
        TransferId(self.last_id)
    }
}
