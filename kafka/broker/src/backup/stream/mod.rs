//! One shard's backup stream: the objects with the committed batches that no extent has yet.
//! `kafka/tiering/BACKUP.md` explains the design.
//!
//! ```text
//!        an interval begins, with a new leader            result
//! Idle -------------------------------------> Surveying --------> Reading ------> Writing ---+
//!  ^ +----- an interval begins, or the last object was full -------^                        |
//!  +-----------------------------------------------------------------------------------------+
//! ```
//!
//! A *survey* reads each partition's newest progress from all streams, so that a new leader continues where its
//! predecessor stopped. The tiering leaders report their partitions when those change. So a produce does no
//! work for the stream, and an idle shard has no timer. This module is the state machine; `partition/backup.rs` reads
//! the logs and sends the requests.

mod draft;
mod results;
#[cfg(test)]
mod tests;
mod track;
mod urgency;

pub(crate) use results::StreamCall;
pub(crate) use track::LogState;
pub(crate) use urgency::Urgency;

use crate::io::{Now, PartitionKey};
use crate::store::ReadFault;
use draft::Draft;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use tiering::journal::{NewObject, Progress, StreamId};
use tiering::request::RemotePartition;
use track::Track;

/// The number of intervals for which object footers still list a partition that this shard no longer leads.
const RETIRED_INTERVALS: u64 = 20;

/// The average number of intervals between garbage collections in the cluster. Shards do not coordinate them.
const COLLECTION_INTERVALS: u64 = 30;

/// A stream's first garbage collection is at a random time within this many intervals, because the shards of a cluster
/// often start together.
const FIRST_COLLECTION_INTERVALS: u64 = 240;

/// Retention waits for a record to reach the bucket for so many intervals, but at least this long. An outage must not fill
/// the disks.
const HOLD_INTERVALS: u64 = 10;
const HOLD_MS_MIN: u64 = 60_000;

/// The interval between objects while a request or a stop waits for the stream.
const URGENT_INTERVAL_MS: u64 = 250;

/// The longest wait of DeleteRecords and DeleteTopics for the backup. An operator must be able to free disks during an outage.
pub(crate) const DELETION_WAIT_MS_MAX: u64 = 5_000;

/// See the module comment. Times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(crate) struct BackupStream {
    cluster_id: Arc<str>,
    tracks: BTreeMap<PartitionKey, Track>,
    /// The last progress of the partitions that have moved away, with the time at which they did.
    retired: BTreeMap<RemotePartition, (Progress, u64)>,
    /// `None` until the first survey.
    cursor: Option<Cursor>,
    phase: Phase,
    /// Some partition may have something to write in the next interval.
    is_awake: bool,
    next_interval_ms: u64,
    /// When the last interval began.
    last_interval_ms: u64,
    /// The partitions that have not reached their targets. Each read moves one to the back.
    backlog: VecDeque<PartitionKey>,
    /// The next interval writes an object even without changes.
    needs_object: bool,
    /// A failure was logged, and no object was written since.
    is_paused: bool,
    urgency: Urgency,
    /// The node is stopping.
    is_ending: bool,
    /// A DeleteRecords request is waiting.
    is_awaited: bool,
}

/// The stream's identity in the bucket, and how far it has got.
#[derive(Debug)]
struct Cursor {
    id: StreamId,
    next_sequence: u64,
    /// `None` while a collection is in flight.
    next_collection_ms: Option<u64>,
    /// The stream has written since its last garbage collection. Only then is another due, so an idle cluster makes no
    /// request.
    has_written: bool,
    /// The last one has left retired objects. Their deletion needs only a listing.
    has_retired: bool,
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Idle,
    Surveying,
    Reading(Draft),
    AwaitingRead(Draft, Read),
    Writing,
}

/// A read for the next section.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Read {
    pub(crate) key: PartitionKey,
    pub(crate) leader_epoch: i32,
    pub(crate) offsets: Range<i64>,
    pub(crate) size_bytes_max: usize,
}

/// An action that [`BackupStream::poll`] returns for the caller to perform.
#[derive(Debug)]
pub(crate) enum Action {
    /// Then call [`BackupStream::handle_result`].
    Survey,
    /// Then call [`BackupStream::handle_read`].
    Read(Read),
    /// Then call [`BackupStream::handle_result`].
    Write(NewObject),
    /// Then call [`BackupStream::handle_result`].
    Collect,
    /// As `Collect`, when nothing was written since the last one.
    Expire,
}

/// The settings that the stream depends on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The backup interval. Garbage collection and the expiry of retired partitions are measured in it.
    pub(crate) interval_ms: u64,
    /// The interval between stream objects. It is at most `interval_ms`.
    pub(crate) write_interval_ms: u64,
    pub(crate) object_bytes_max: usize,
}

impl BackupStream {
    /// Records the log state of a partition that this shard leads. One that has never had a record is not in the
    /// backup.
    pub(crate) fn observe(&mut self, key: PartitionKey, id: &RemotePartition, log: LogState, now_ms: u64) {
        let is_same = |track: &Track| track.leader_epoch() == log.leader_epoch && track.partition() == id;
        if !self.tracks.get(&key).is_some_and(is_same) {
            self.retire(key, now_ms);
        }
        if log.high_watermark == 0 {
            return;
        }

        let track = self.tracks.entry(key).or_insert_with(|| {
            self.cluster_id = Arc::clone(&id.topic.cluster_id);
            Track::new(id.clone(), log)
        });
        track.observe(log, now_ms);
        self.is_awake |= track.has_work();
    }

    /// This shard no longer leads the partition, or its log has changed in another way than by appends.
    pub(crate) fn retire(&mut self, key: PartitionKey, now_ms: u64) {
        if let Some(progress) = self.tracks.remove(&key).and_then(Track::retire) {
            self.retired.insert(progress.partition.clone(), (progress, now_ms));
        }
    }

    /// This shard no longer leads the partition, whose log was committed up to `end`. A node that is stopping still writes
    /// those records, because the next leader may be stopping too, or there may be none.
    /// Otherwise it returns false, and the caller retires the partition.
    pub(crate) fn depose(&mut self, key: PartitionKey, end: impl FnOnce(i32) -> i64) -> bool {
        let Some(track) = self.tracks.get_mut(&key).filter(|track| self.is_ending && track.is_placed()) else {
            return false;
        };
        track.depose(end(track.leader_epoch()));
        self.is_awake |= track.has_work();
        true
    }

    /// The leader epoch and the committed end of a partition that [`BackupStream::depose`] has kept.
    pub(crate) fn deposed(&self, key: PartitionKey) -> Option<(i32, i64)> {
        let track = self.tracks.get(&key)?;
        Some((track.leader_epoch(), track.deposed_end()?))
    }

    /// Takes the pending request for a restore point. Returns whether it is a new one, which begins the next interval now.
    pub(crate) fn apply_point_request(&mut self, pending: Option<u64>, now_ms: u64) -> bool {
        let is_new = self.urgency.update(pending, now_ms);
        if is_new {
            self.next_interval_ms = 0;
        }
        is_new
    }

    /// The node is stopping, so the next interval begins now, and the following ones are short.
    pub(crate) fn begin_ending(&mut self) {
        (self.is_ending, self.next_interval_ms) = (true, 0);
    }

    /// Says whether a DeleteRecords request is waiting for the stream.
    pub(crate) fn set_awaited(&mut self, is_awaited: bool) {
        self.is_awaited = is_awaited;
        if is_awaited {
            self.next_interval_ms = self.next_interval_ms.min(self.last_interval_ms + URGENT_INTERVAL_MS);
        }
    }

    /// Whether a request or a stop is waiting for the stream.
    pub(crate) fn is_urgent(&self, now_ms: u64) -> bool {
        self.is_ending || self.is_awaited || self.urgency.is_urgent(now_ms)
    }

    /// The backup is off. What is in flight completes, and nothing follows it.
    pub(crate) fn stop(&mut self) {
        self.tracks.clear();
        self.retired.clear();
        if let Some(stream) = &mut self.cursor {
            (stream.has_written, stream.has_retired) = (false, false);
        }
    }

    /// The cluster whose partitions the stream has.
    pub(crate) fn cluster_id(&self) -> &Arc<str> {
        &self.cluster_id
    }

    /// See [`Track::backed_up_end`].
    pub(crate) fn backed_up_end(&self, key: PartitionKey, leader_epoch: i32) -> Option<i64> {
        self.tracks.get(&key).filter(|track| track.leader_epoch() == leader_epoch)?.backed_up_end()
    }

    /// Retention must keep the records of a led partition from this offset on, because the bucket lacks them.
    pub(crate) fn retention_hold(&self, key: PartitionKey, now_ms: u64, interval_ms: u64) -> Option<i64> {
        let Some(track) = self.tracks.get(&key) else { return Some(0) };
        let wait_ms = interval_ms.saturating_mul(HOLD_INTERVALS).max(HOLD_MS_MIN);
        let has_waited = track.behind_since_ms().is_some_and(|since_ms| now_ms.saturating_sub(since_ms) >= wait_ms);
        (!has_waited).then(|| track.backed_up_end().unwrap_or(0))
    }

    /// The partitions that the stream has.
    pub(crate) fn keys(&self) -> impl Iterator<Item = PartitionKey> {
        self.tracks.keys().copied()
    }

    /// The stream's newest object may have deleted records, and can go only once another follows it.
    pub(crate) fn require_object(&mut self) {
        (self.needs_object, self.is_awake) = (true, true);
    }

    /// Retired objects await their deletion, so another collection is due even if nothing is written.
    pub(crate) fn require_expiry(&mut self) {
        if let Some(stream) = &mut self.cursor {
            stream.has_retired = !self.tracks.is_empty();
        }
    }

    /// What the last footer says of each partition that this shard leads.
    pub(crate) fn listed(&self) -> impl Iterator<Item = (PartitionKey, &Progress)> {
        self.tracks.iter().filter_map(|(key, track)| Some((*key, track.listed()?)))
    }

    /// For how long the oldest committed record that the bucket lacks has been waiting.
    pub(crate) fn lag_ms(&self, now_ms: u64) -> u64 {
        self.tracks.values().filter_map(Track::behind_since_ms).min().map_or(0, |ms| now_ms.saturating_sub(ms))
    }

    /// When [`BackupStream::poll`] is due.
    #[inline]
    pub(crate) fn next_deadline(&self) -> u64 {
        let write_ms = match self.phase {
            Phase::Idle if !self.backlog.is_empty() => 0,
            Phase::Idle if self.is_awake => self.next_interval_ms,
            Phase::Reading(_) => 0,
            Phase::Idle | Phase::Surveying | Phase::AwaitingRead(..) | Phase::Writing => u64::MAX,
        };
        write_ms.min(self.collection_ms())
    }

    fn collection_ms(&self) -> u64 {
        let stream = self.cursor.as_ref().filter(|stream| stream.has_written || stream.has_retired);
        stream.and_then(|stream| stream.next_collection_ms).unwrap_or(u64::MAX)
    }

    pub(crate) fn poll(&mut self, now: Now, limits: Limits) -> Option<Action> {
        if self.collection_ms() <= now.mono_ms
            && let Some(stream) = &mut self.cursor
        {
            (stream.next_collection_ms, stream.has_retired) = (None, false);
            return Some(if std::mem::take(&mut stream.has_written) { Action::Collect } else { Action::Expire });
        }

        if matches!(self.phase, Phase::Idle) {
            if self.is_awake && now.mono_ms >= self.next_interval_ms {
                let urgent_ms = if self.is_urgent(now.mono_ms) { URGENT_INTERVAL_MS } else { u64::MAX };
                let interval_ms = limits.write_interval_ms.min(urgent_ms);
                (self.last_interval_ms, self.next_interval_ms) = (now.mono_ms, now.mono_ms + interval_ms);
                self.is_awake = false;
                if self.place_first_leaders() {
                    self.phase = Phase::Surveying;
                    return Some(Action::Survey);
                }
                self.begin_interval(now.mono_ms, limits);
            } else if !self.backlog.is_empty() {
                self.begin_object(limits);
            }
        }

        match std::mem::take(&mut self.phase) {
            Phase::Reading(draft) => match self.next_read(&draft) {
                Some(read) => {
                    self.phase = Phase::AwaitingRead(draft, read.clone());
                    Some(Action::Read(read))
                }
                None => self.finish_object(draft, now, limits).map(Action::Write),
            },
            other => {
                self.phase = other;
                None
            }
        }
    }

    /// Sets the starting point of the partitions that cannot have an earlier leader in any stream, so that new topics
    /// need no survey. Returns whether other partitions need one.
    fn place_first_leaders(&mut self) -> bool {
        let mut has_others = false;
        for track in self.tracks.values_mut().filter(|track| track.awaits_placement()) {
            match &self.cursor {
                Some(stream) if track.is_new() && !self.retired.contains_key(track.partition()) => {
                    track.place(stream.id, None)
                }
                _ => has_others = true,
            }
        }
        has_others
    }

    /// `survey` is `None` after a failure. `epoch_end` finds the end of a leader epoch in a partition's log.
    fn handle_survey(
        &mut self,
        survey: Option<(StreamId, &[Progress])>,
        epoch_end: impl Fn(PartitionKey, i32) -> Option<i64>,
        now_ms: u64,
        limits: Limits,
    ) {
        assert!(matches!(self.phase, Phase::Surveying), "one survey is in flight at a time");
        if let Some((id, newest)) = survey {
            let first_collection_ms = now_ms + id.random % (FIRST_COLLECTION_INTERVALS * limits.interval_ms);
            let new = Cursor {
                id,
                next_sequence: 0,
                next_collection_ms: Some(first_collection_ms),
                has_written: false,
                has_retired: false,
            };
            let stream = self.cursor.get_or_insert(new).id;

            for (key, track) in self.tracks.iter_mut().filter(|(_, track)| track.awaits_placement()) {
                let found = newest.binary_search_by(|progress| progress.partition.cmp(track.partition()));
                let predecessor = found.ok().map(|index| &newest[index]);
                track.place(stream, predecessor.and_then(|it| Some((it, epoch_end(*key, it.last_epoch)?))));
            }
        }
        self.begin_interval(now_ms, limits);
    }

    /// Queues the partitions with a backlog. Those still queued from the last interval keep their positions.
    fn begin_interval(&mut self, now_ms: u64, limits: Limits) {
        self.begin_object(limits);
        let queued = BTreeSet::from_iter(self.backlog.iter().copied());
        for (key, track) in &mut self.tracks {
            track.begin_interval(now_ms);
            if track.backlog().is_some() && !queued.contains(key) {
                self.backlog.push_back(*key);
            }
        }
    }

    fn begin_object(&mut self, limits: Limits) {
        self.tracks.values_mut().for_each(Track::begin_object);
        self.phase = Phase::Reading(Draft::new(limits.object_bytes_max));
    }

    fn next_read(&mut self, draft: &Draft) -> Option<Read> {
        let size_bytes_max = draft.next_read_bytes(self.backlog.len())?;
        while let Some(key) = self.backlog.pop_front() {
            if let Some(track) = self.tracks.get(&key)
                && let Some(offsets) = track.backlog()
            {
                return Some(Read { key, leader_epoch: track.leader_epoch(), offsets, size_bytes_max });
            }
        }
        None
    }

    pub(crate) fn pending_read(&self) -> Option<&Read> {
        if let Phase::AwaitingRead(_, read) = &self.phase { Some(read) } else { None }
    }

    /// After an error the partition waits for the next interval, and the others continue.
    pub(crate) fn handle_read(&mut self, bytes: Result<&[u8], ReadFault>) -> Result<(), ReadFault> {
        let Phase::AwaitingRead(mut draft, read) = std::mem::take(&mut self.phase) else {
            unreachable!("each read completes once")
        };
        let track = self.tracks.get_mut(&read.key).filter(|track| track.backlog().as_ref() == Some(&read.offsets));
        let result = track.map_or(Ok(()), |track| {
            let (end, last_epoch) = draft.push(track.partition(), read.leader_epoch, read.offsets, bytes?)?;
            track.extend(end, last_epoch);
            self.backlog.extend(track.backlog().map(|_| read.key));
            Ok(())
        });
        self.phase = Phase::Reading(draft);
        result
    }

    /// The size of the batches that are held for the next object.
    pub(crate) fn draft_bytes(&self) -> usize {
        match &self.phase {
            Phase::Reading(draft) | Phase::AwaitingRead(draft, _) => draft.size_bytes(),
            Phase::Idle | Phase::Surveying | Phase::Writing => 0,
        }
    }

    /// `None` if there is nothing to write.
    fn finish_object(&mut self, draft: Draft, now: Now, limits: Limits) -> Option<NewObject> {
        let has_changes = !self.tracks.is_empty()
            && (self.needs_object || !draft.is_empty() || self.tracks.values().any(Track::has_changes));
        let Some(stream) = self.cursor.as_mut().filter(|_| has_changes) else {
            self.needs_object = false;
            self.end_object();
            return None;
        };

        let mut progress = Vec::from_iter(self.tracks.values().filter_map(Track::finish_object));
        for listed in &progress {
            self.retired.remove(&listed.partition);
        }
        self.retired.retain(|_, (_, since_ms)| now.mono_ms < *since_ms + RETIRED_INTERVALS * limits.interval_ms);
        progress.extend(self.retired.values().map(|(retired, _)| retired.clone()));

        let ((batches, sections), sequence) = (draft.finish(), stream.next_sequence);
        stream.next_sequence += 1;
        self.phase = Phase::Writing;
        Some(NewObject { stream: stream.id, sequence, written_ms: now.wall_ms, batches, sections, progress })
    }

    fn handle_written(&mut self, now_ms: u64) {
        assert!(matches!(self.phase, Phase::Writing), "one object is in flight at a time");
        self.tracks.values_mut().for_each(|track| track.handle_written(now_ms));
        self.needs_object = false;
        if let Some(stream) = &mut self.cursor {
            stream.has_written |= !self.tracks.is_empty();
        }
        self.end_object();
    }

    /// The records are read again in the next interval, so an outage holds no memory.
    fn handle_write_failure(&mut self) {
        assert!(matches!(self.phase, Phase::Writing), "one object is in flight at a time");
        self.tracks.values_mut().for_each(Track::handle_failure);
        self.backlog.clear();
        self.end_object();
    }

    fn end_object(&mut self) {
        self.phase = Phase::Idle;
        self.is_awake = self.needs_object || self.tracks.values().any(Track::has_work);
    }

    /// `stream_count` is `None` after a failure, and the collection is then repeated.
    fn handle_collected(&mut self, stream_count: Option<usize>, now_ms: u64, limits: Limits) {
        let Some(stream) = &mut self.cursor else { unreachable!("only a stream collects") };
        let pause_ms = COLLECTION_INTERVALS * limits.interval_ms * stream_count.unwrap_or(1).max(1) as u64;
        stream.next_collection_ms = Some(now_ms + pause_ms);
        stream.has_written |= stream_count.is_none() && !self.tracks.is_empty();
    }
}
