//! One fetch session: its partitions, what the client has of each, and which of them the next fetch reads.

use super::fair::FairQueue;
use super::idle::{IdlePartitions, Outbox};
use super::{FetchOutcome, FetchPosition, INITIAL_EPOCH, Requester, SentOffsets, TopicPartition, TopicRef, next_epoch};
use crate::connections::sender::FetchSender;
use crate::io::ShardId;
use crate::limits::QUIET_FETCHES_MAX;
use crate::memory::Charge;
use crate::partition::PartitionKey;
use crate::partition::fetch::idle::{IdleFetch, WatchId};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug)]
struct Cached {
    want: FetchPosition,
    told: Option<SentOffsets>,
    /// Where the answers to a follower ended, since its last fetch that continued none.
    end: Option<(i64, i32)>,
    /// That of the last answer, which `told` forgets where the answer was urgent.
    high_watermark: i64,
    /// Its key in `Session::active`, which it keeps while it is idle.
    turn: u64,
    /// Consecutive responses that left it out.
    quiet_count: u8,
    /// While it is idle.
    watch: Option<WatchId>,
}

#[derive(Debug)]
pub(crate) struct Session {
    pub(super) epoch: i32,
    pub(super) by_id: bool,
    /// A follower or an observer opened it.
    pub(super) is_privileged: bool,
    pub(super) created_ms: u64,
    pub(super) used_ms: u64,
    /// For whom the idle partitions were authorized and read; `None` if that has to be repeated.
    pub(super) requester: Option<Requester>,
    /// The gather of the latest fetch, if that may be waiting.
    pub(crate) gather: Option<u64>,
    /// Each is either active or idle.
    parts: BTreeMap<TopicPartition, Cached>,
    /// Partitions that had records go to the end, so that a full response does not starve the others.
    active: BTreeMap<u64, TopicPartition>,
    /// Overrides that order for a follower region's bulk queue.
    pub(crate) fair_queue: Option<Box<FairQueue>>,
    pub(crate) idle: IdlePartitions,
    /// Active partitions that may become idle after the current response.
    pub(super) quiet: Vec<(TopicPartition, FetchPosition, SentOffsets)>,
    next_turn: u64,
    pub(super) charge: Charge,
}

impl Session {
    pub(super) fn new(id: i32, sender: &FetchSender, topic: &TopicRef, now_ms: u64) -> Session {
        Session {
            epoch: next_epoch(INITIAL_EPOCH),
            by_id: matches!(topic, TopicRef::Id(_)),
            is_privileged: sender.is_node(),
            created_ms: now_ms,
            used_ms: now_ms,
            requester: None,
            gather: None,
            parts: BTreeMap::new(),
            active: BTreeMap::new(),
            fair_queue: matches!(sender, FetchSender::Observer).then(Box::default),
            idle: IdlePartitions::new(id),
            quiet: Vec::new(),
            next_turn: 0,
            charge: Charge::default(),
        }
    }

    /// The number of partitions.
    pub(super) fn len(&self) -> usize {
        self.parts.len()
    }

    /// The partitions to read, in order. A fetch that `continues` those before it was sent before their responses arrived, and is
    /// treated as if the follower had them.
    pub(crate) fn in_turn(&mut self, continues: bool) -> Vec<(TopicPartition, FetchPosition)> {
        assert_eq!(self.active.len() + self.idle.len(), self.parts.len(), "a partition is either active or idle");
        let is_quiet_queue = self.requester.as_ref().is_some_and(|it| it.sender == FetchSender::QuietObserver);
        let wanted = |place: &TopicPartition| {
            let cached = self.parts.get_mut(place)?;
            let mut want = cached.want;
            if continues {
                marks::reached!("leader: a fetch continued the one before it");
                (want.fetch_offset, want.last_fetched_epoch) =
                    cached.end.unwrap_or((want.fetch_offset, want.last_fetched_epoch));
                want.high_watermark = want.high_watermark.max(cached.high_watermark);
            } else {
                cached.end = None;
                // After a rewind its records may be withheld. Only a response that names it moves it to a bulk queue.
                cached.told.take_if(|told| is_quiet_queue && want.fetch_offset < told.high_watermark);
            }
            Some((place.clone(), want))
        };
        let mut places: Vec<_> = self.active.values().filter_map(wanted).collect();
        if let Some(queue) = &self.fair_queue {
            // After an outage all ranks are equal, and the shortest backlog goes first.
            places.sort_by_cached_key(|(place, want)| {
                (queue.rank(place), self.parts[place].high_watermark.saturating_sub(want.fetch_offset))
            });
        }
        places
    }

    pub(super) fn put(&mut self, place: TopicPartition, want: FetchPosition, outbox: &mut Outbox) {
        match self.parts.get_mut(&place) {
            Some(cached) if cached.want == want => {}
            Some(cached) => {
                cached.end.take_if(|_| want.current_leader_epoch != cached.want.current_leader_epoch);
                (cached.want, cached.quiet_count) = (want, 0);
                if let Some(watch) = cached.watch {
                    self.idle.unwatch(watch, outbox);
                    self.activate(place);
                }
            }
            None => {
                let turn = self.next_turn;
                self.next_turn += 1;
                self.active.insert(turn, place.clone());
                let cached =
                    Cached { want, told: None, end: None, high_watermark: -1, turn, quiet_count: 0, watch: None };
                self.parts.insert(place, cached);
            }
        }
    }

    pub(super) fn forget(&mut self, place: &TopicPartition, outbox: &mut Outbox) {
        self.fair_queue.iter_mut().for_each(|queue| queue.forget(place));
        match self.parts.remove(place) {
            Some(Cached { watch: Some(watch), .. }) => self.idle.unwatch(watch, outbox),
            Some(Cached { turn, .. }) => _ = self.active.remove(&turn),
            None => {}
        }
    }

    /// Whether the response has to include the partition; if so, remembers that it did.
    pub(super) fn tell(&mut self, place: &TopicPartition, news: FetchOutcome) -> bool {
        let Some(cached) = self.parts.get_mut(place) else { return news.is_trouble };
        let must = news.is_trouble || news.has_records || cached.told != Some(news.told);
        cached.told = (!news.is_trouble).then_some(news.told);
        cached.high_watermark = news.told.high_watermark;
        if news.has_records {
            cached.end = news.end;
            self.active.remove(&cached.turn);
            cached.turn = self.next_turn;
            self.next_turn += 1;
            self.active.insert(cached.turn, place.clone());
        }

        // Until the follower confirms the records in flight, the offset to read depends on whether a fetch continues.
        let is_confirmed =
            cached.end.is_none_or(|end| end == (cached.want.fetch_offset, cached.want.last_fetched_epoch));
        cached.quiet_count = if must || !is_confirmed { 0 } else { cached.quiet_count + 1 };
        if cached.quiet_count == QUIET_FETCHES_MAX {
            cached.quiet_count = 0;
            self.quiet.push((place.clone(), cached.want, news.told));
        }
        must
    }

    pub(super) fn watch(
        &mut self,
        place: TopicPartition,
        location: (ShardId, PartitionKey),
        fetch: IdleFetch,
        outbox: &mut Outbox,
    ) {
        let Some(cached) = self.parts.get_mut(&place) else { return };
        assert!(self.active.remove(&cached.turn).is_some(), "{place:?} is idle already");
        (cached.watch, cached.end) = (Some(self.idle.watch(place, location, fetch, outbox)), None);
    }

    /// Has fetches read a partition again whose watch has ended. Returns what the client wants and has of it.
    pub(super) fn activate(&mut self, place: TopicPartition) -> Option<(FetchPosition, SentOffsets)> {
        let cached = self.parts.get_mut(&place)?;
        assert!(cached.watch.take().is_some(), "{place:?} is active already");
        self.active.insert(cached.turn, place);
        Some((cached.want, cached.told?))
    }

    pub(super) fn activate_all(&mut self, outbox: &mut Outbox) {
        for place in self.idle.unwatch_all(outbox) {
            self.activate(place);
        }
    }
}
