//! Pending requests, on the shard of their session.
//!
//! Acknowledgements go to all shards at once. A fetch visits them one after another with its remaining budget, because records
//! that are acquired cannot be left out of the response.

use super::Budget;
use super::acquire::Delivery;
use super::limits::LOCK_WAIT_DIVISOR;
use super::message::{Failure, Outbox, PartitionResult, ShareMessage, ShareRequest, ShareResponse, Visit};
use super::sessions::{FINAL_EPOCH, Session, SessionKey, Sessions};
use crate::access::Access;
use crate::limits::SESSION_ABSENT_PARTITIONS_MAX;
use crate::memory::Pool;
use crate::metadata::MetadataImage;
use crate::partition::request::ReplyTo;
use crate::share_state::ShareKey;
use crate::{Chunk, Origin, PartitionKey, ShardId};
use protocol::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What [`Requests`] borrows from its shard.
pub(crate) struct Context<'a, C> {
    pub(crate) now_ms: u64,
    pub(crate) me: ShardId,
    pub(crate) shards: u16,
    pub(crate) image: &'a MetadataImage,
    pub(crate) outbox: &'a mut Outbox<C>,
    pub(crate) session_memory: &'a Pool,
}

impl<C> Context<'_, C> {
    /// The shard of a partition that the client may read.
    fn route(&self, access: &Access<'_>, key: PartitionKey) -> Result<ShardId, ErrorCode> {
        access.topic_ref_by_id(key.topic)?.partition(key.index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        Ok(self.image.owner(key.topic, key.index, self.shards))
    }
}

/// The share sessions of one shard, and their requests. Each request gets exactly one [`ShareMessage::Response`].
#[derive(Debug)]
pub(crate) struct Requests<C> {
    sessions: Sessions,
    pending: BTreeMap<u64, Box<Pending<C>>>,
    /// Monotonic milliseconds and request, for those that wait.
    deadlines: BTreeSet<(u64, u64)>,
    next_id: u64,
}

#[derive(Debug)]
struct Pending<C> {
    request: Box<ShareRequest>,
    refusal: Option<Failure>,
    lock_ms: u64,
    results: BTreeMap<PartitionKey, PartitionResult<C>>,
    /// Partitions whose acknowledgements are not durable yet.
    acknowledging: usize,
    /// The shards that the fetch visits, in order.
    stops: Vec<Stop<C>>,
    /// Until when the request waits for records; 0 once it does not.
    wait_until_ms: u64,
    /// Its entry in [`Requests::deadlines`].
    scheduled_ms: Option<u64>,
}

#[derive(Debug)]
struct Stop<C> {
    shard: ShardId,
    /// `None` while it is at that shard.
    visit: Option<Box<Visit<C>>>,
    /// The shard was not visited yet, or has sent a wake-up since.
    is_due: bool,
    /// The shard may have the fetch in a queue.
    is_queued: bool,
}

impl<C: Chunk> Requests<C> {
    pub(super) fn new() -> Self {
        Requests { sessions: Sessions::default(), pending: BTreeMap::new(), deadlines: BTreeSet::new(), next_id: 0 }
    }

    pub(crate) fn session_count(&self) -> usize {
        self.sessions.0.len()
    }

    pub(super) fn next_deadline(&self) -> Option<u64> {
        self.deadlines.first().map(|(ms, _)| *ms)
    }

    pub(crate) fn handle_request(&mut self, cx: &mut Context<'_, C>, access: &Access<'_>, request: Box<ShareRequest>) {
        self.next_id += 1;
        let (id, mut ends_session) = (self.next_id, request.body.epoch == FINAL_EPOCH);
        let mut pending = Pending::new(request, cx.now_ms);

        match self.sessions.update(cx.image, cx.session_memory, &pending.request, cx.now_ms) {
            Ok(session) => {
                pending.lock_ms = session.config.lock_ms;
                let mut previous = None;
                if let Some(budget) = pending.request.body.budget.filter(|_| !ends_session) {
                    previous = session.fetch.replace(id);
                    pending.refusal = pending.plan_fetch(cx, access, id, session, budget).err();
                    ends_session = pending.refusal.is_some();
                }
                if pending.refusal.is_none() {
                    pending.send_acknowledgements(cx, access, id);
                }
                // A client that fetches again has given up on its last fetch.
                if let Some(previous) = previous {
                    self.update(cx, previous, Pending::stop_fetching);
                }
            }
            Err(failure) => pending.refusal = Some(failure),
        }

        // This error is delayed, so that clients do not spin.
        let is_at_limit = pending.refusal.is_some_and(|it| it.code == ErrorCode::ShareSessionLimitReached);
        if !is_at_limit && (ends_session || pending.refusal.is_some()) {
            pending.stop_fetching();
        }
        if ends_session {
            self.end_session(cx, &pending.request.session);
        }
        self.pending.insert(id, pending);
        self.update(cx, id, |_| {});
    }

    pub(crate) fn handle_acknowledged(
        &mut self,
        cx: &mut Context<'_, C>,
        ticket: ReplyTo,
        result: Result<(), Failure>,
    ) {
        self.update(cx, ticket.request_id, |pending| {
            pending.acknowledging -= 1;
            if let Err(failure) = result {
                pending.result(pending.request.body.partitions[ticket.slot as usize].0).acknowledge_error = failure;
            }
        });
    }

    pub(crate) fn handle_acquired(&mut self, cx: &mut Context<'_, C>, from: ShardId, mut visit: Box<Visit<C>>) {
        let (_, id) = visit.request;
        let Some(pending) = self.pending.get_mut(&id) else { return };
        // There is no stop if the session has ended meanwhile, which has released these records.
        let Some(stop) = pending.stops.iter().position(|stop| stop.shard == from) else { return };

        if !visit.added.is_empty()
            && let Some(session) = self.sessions.0.get_mut(&visit.session)
        {
            visit.added.drain(..).for_each(|key| _ = session.added.remove(&key));
        }
        for (key, result) in visit.results.drain(..) {
            match result {
                Ok(delivery) => {
                    let result = pending.result(key);
                    result.delivery.merge(delivery);
                    result.fetch_error = Failure::NONE;
                    pending.wait_until_ms = pending.wait_until_ms.min(cx.now_ms + pending.lock_ms / LOCK_WAIT_DIVISOR);
                }
                Err(failure) => {
                    let session = self.sessions.0.get(&visit.session);
                    pending.fail_fetch(key, failure, session.and_then(|it| *it.partitions.get(&key)?));
                }
            }
        }
        if let Some(budget) = &mut pending.request.body.budget {
            *budget = visit.budget;
        }
        pending.stops[stop].is_queued = !visit.budget.is_satisfied();
        pending.stops[stop].visit = Some(visit);
        self.update(cx, id, |_| {});
    }

    pub(crate) fn handle_wake(&mut self, cx: &mut Context<'_, C>, from: ShardId, id: u64) {
        self.update(cx, id, |pending| {
            pending.stops.iter_mut().filter(|stop| stop.shard == from).for_each(|stop| stop.is_due = true);
        });
    }

    pub(crate) fn handle_disconnected(&mut self, cx: &mut Context<'_, C>, connection: Origin) {
        for key in self.sessions.opened_by(connection) {
            self.end_session(cx, &key);
        }
        for id in self.pending_ids(&|request| request.connection == connection) {
            self.update(cx, id, Pending::stop_fetching);
        }
    }

    pub(crate) fn handle_timers(&mut self, cx: &mut Context<'_, C>) {
        while let Some(&(_, id)) = self.deadlines.first().filter(|(ms, _)| *ms <= cx.now_ms) {
            self.update(cx, id, |_| {});
        }
    }

    fn pending_ids(&self, matches: &dyn Fn(&ShareRequest) -> bool) -> Vec<u64> {
        self.pending.iter().filter(|(_, pending)| matches(&pending.request)).map(|(id, _)| *id).collect()
    }

    /// Releases the member's records (KAFKA-17396), including those in responses that have not left yet.
    fn end_session(&mut self, cx: &mut Context<'_, C>, key: &SessionKey) {
        let Some(session) = self.sessions.0.remove(key) else { return };
        for id in self.pending_ids(&|request| request.session == *key) {
            let Some(pending) = self.pending.get_mut(&id) else { continue };
            pending.cancel_visits(cx, id);
            pending.results.values_mut().for_each(|result| result.delivery = Delivery::default());
            self.update(cx, id, Pending::stop_fetching);
        }

        for partition in session.partitions.into_keys().filter(|it| cx.image.partition(*it).is_some()) {
            let (member, key) = (Arc::clone(&key.member), ShareKey { partition, group: Arc::clone(&key.group) });
            let owner = cx.image.owner(partition.topic, partition.index, cx.shards);
            cx.outbox.push_back((owner, ShareMessage::Release { key, member }));
        }
    }

    /// Changes a request, if it is still pending, and takes its next step.
    fn update(&mut self, cx: &mut Context<'_, C>, id: u64, change: impl FnOnce(&mut Pending<C>)) {
        if let Some(pending) = self.pending.get_mut(&id) {
            change(pending);
            self.advance(cx, id);
        }
    }

    fn advance(&mut self, cx: &mut Context<'_, C>, id: u64) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        if let Some(ms) = pending.scheduled_ms.take() {
            self.deadlines.remove(&(ms, id));
        }
        if pending.stops.iter().any(|stop| stop.visit.is_none()) {
            return;
        }

        if let Some(budget) = pending.request.body.budget.filter(|budget| !budget.is_spent()) {
            // Every shard is visited once, but wake-ups count only while the fetch waits.
            let waits = !budget.is_satisfied() && cx.now_ms < pending.wait_until_ms;
            if let Some(stop) = pending.stops.iter_mut().find(|stop| stop.is_due && (waits || !stop.is_queued))
                && let Some(mut visit) = stop.visit.take()
            {
                (visit.budget, stop.is_due, stop.is_queued) = (budget, false, true);
                return cx.outbox.push_back((stop.shard, ShareMessage::Acquire(visit)));
            }
            if waits {
                pending.scheduled_ms = Some(pending.wait_until_ms);
                self.deadlines.insert((pending.wait_until_ms, id));
                return;
            }
        }

        pending.cancel_visits(cx, id);
        if pending.acknowledging == 0
            && let Some(pending) = self.pending.remove(&id)
        {
            self.respond(cx, id, *pending);
        }
    }

    fn respond(&mut self, cx: &mut Context<'_, C>, id: u64, pending: Pending<C>) {
        let Pending { request, refusal, lock_ms, results, .. } = pending;
        if let Some(session) = self.sessions.0.get_mut(&request.session).filter(|session| session.fetch == Some(id)) {
            for (key, result) in &results {
                if let Some(reported) = session.partitions.get_mut(key) {
                    *reported = Some(result.fetch_error.code);
                }
            }
        }

        let response = ShareResponse { lock_ms: lock_ms as i32, partitions: results.into_values().collect() };
        cx.outbox.push_back((request.origin.shard, ShareMessage::Response(request, refusal.map_or(Ok(response), Err))));
    }
}

impl<C: Chunk> Pending<C> {
    fn new(request: Box<ShareRequest>, now_ms: u64) -> Box<Self> {
        Box::new(Pending {
            wait_until_ms: now_ms + request.body.wait_ms,
            request,
            refusal: None,
            lock_ms: 0,
            results: BTreeMap::new(),
            acknowledging: 0,
            stops: Vec::new(),
            scheduled_ms: None,
        })
    }

    /// Includes a partition in the response.
    fn result(&mut self, key: PartitionKey) -> &mut PartitionResult<C> {
        self.results.entry(key).or_insert_with(|| PartitionResult {
            key,
            acknowledge_error: Failure::NONE,
            fetch_error: Failure::NONE,
            delivery: Delivery::default(),
        })
    }

    fn send_acknowledgements(&mut self, cx: &mut Context<'_, C>, access: &Access<'_>, id: u64) {
        if !self.request.body.has_acknowledgements() {
            return;
        }
        for slot in 0..self.request.body.partitions.len() {
            let (partition, acks) = &mut self.request.body.partitions[slot];
            let (partition, acks) = (*partition, acks.as_mut().map(std::mem::take).map_err(|code| *code));
            self.result(partition);

            match (acks, cx.route(access, partition)) {
                (Err(code), _) | (_, Err(code)) => self.result(partition).acknowledge_error = code.into(),
                (Ok(acks), Ok(_)) if acks.is_empty() => {}
                (Ok(acks), Ok(owner)) => {
                    let SessionKey { member, group } = self.request.session.clone();
                    let ticket = ReplyTo { shard: cx.me, request_id: id, slot: slot as u32 };
                    let key = ShareKey { partition, group };
                    cx.outbox.push_back((owner, ShareMessage::Acknowledge { ticket, key, member, acks }));
                    self.acknowledging += 1;
                }
            }
        }
    }

    /// Authorizes the session's partitions and groups them by shard.
    fn plan_fetch(
        &mut self,
        cx: &Context<'_, C>,
        access: &Access<'_>,
        id: u64,
        session: &mut Session,
        budget: Budget,
    ) -> Result<(), Failure> {
        if session.partitions.is_empty() {
            self.wait_until_ms = 0;
            return Ok(());
        }
        let (all, first) = (session.partitions.iter(), session.turn % session.partitions.len());
        session.turn += usize::from(!budget.is_spent());

        let mut absent = 0;
        for (&key, &reported) in all.clone().skip(first).chain(all.take(first)) {
            match cx.route(access, key) {
                // A session holds little beyond partitions that exist.
                Err(_) if absent == SESSION_ABSENT_PARTITIONS_MAX => {
                    self.stops.clear();
                    self.wait_until_ms = cx.now_ms + self.request.body.wait_ms;
                    let message = "The share session has too many unknown or unauthorized partitions.";
                    return Err(Failure::new(ErrorCode::ShareSessionLimitReached, message));
                }
                Err(code) => {
                    absent += 1;
                    self.fail_fetch(key, code.into(), reported);
                }
                Ok(_) if budget.is_spent() => {}
                Ok(owner) => {
                    let visit = self.visit_to(owner, (cx.me, id), budget);
                    visit.partitions.push(key);
                    visit.added.extend(session.added.get(&key).copied());
                    if reported != Some(ErrorCode::None) {
                        self.result(key);
                    }
                }
            }
        }
        Ok(())
    }

    fn visit_to(&mut self, shard: ShardId, request: (ShardId, u64), budget: Budget) -> &mut Visit<C> {
        let index = self.stops.iter().position(|stop| stop.shard == shard).unwrap_or(self.stops.len());
        if index == self.stops.len() {
            self.stops.push(Stop { shard, visit: None, is_due: true, is_queued: false });
        }
        self.stops[index].visit.get_or_insert_with(|| {
            let (partitions, added, results) = Default::default();
            Box::new(Visit { request, session: self.request.session.clone(), budget, partitions, added, results })
        })
    }

    /// An error ends the wait, unless the client got the same one last time: it would spin.
    fn fail_fetch(&mut self, key: PartitionKey, failure: Failure, reported: Option<ErrorCode>) {
        // A client ignores records that come with an error. It gets the error with its next fetch.
        let result = self.result(key);
        if result.delivery.ranges.is_empty() {
            result.fetch_error = failure;
        }
        if reported != Some(failure.code) {
            self.wait_until_ms = 0;
        }
    }

    /// A visit that is in progress still completes.
    fn stop_fetching(&mut self) {
        self.request.body.budget = None;
    }

    fn cancel_visits(&mut self, cx: &mut Context<'_, C>, id: u64) {
        let queued = self.stops.drain(..).filter(|stop| stop.is_queued);
        cx.outbox.extend(queued.map(|stop| (stop.shard, ShareMessage::Cancel(id))));
    }
}
