//! Connects fetch sessions with the shards that watch their idle partitions. A session does not read a partition that
//! has had no new data in several fetches. Instead, the partition's shard notifies the session when that changes.
//!
//! ```text
//!  session's shard                            partition's shard
//!  several fetches found nothing ─ Commands ─► keeps the fetch, and evaluates it when the partition changes
//!  the partition is active again ◄─ Fired ──── the result would differ
//!  a fetch is delayed ────────────── Join ───► reads and watches, as for the other partitions of that fetch
//! ```

use super::pending_requests::RequestKind;
use crate::api::k01_fetch::DelayedFetch;
use crate::connections::sessions::{IdlePartition, Sessions};
use crate::io::{ConnId, ShardId};
use crate::metadata::MetadataImage;
use crate::partition::fetch::idle::{IdleFetch, WatchCommand, WatchId};
use crate::partition::request::{FetchClient, FetchParams, FetchResult, PartitionResponse, ReplyTo};
use crate::serve::shard_message::ShardMessage;
use crate::{Broker, PartitionKey, Storage};
use protocol::{ApiKey, ErrorCode};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A message between shards about the idle partitions of fetch sessions.
#[derive(Debug)]
pub struct IdleMessage(Body);

#[derive(Debug)]
enum Body {
    /// Starts and ends watches. Each command has its session id.
    Commands(Vec<(i32, WatchCommand)>),
    /// The watches whose partitions have changed, each with its session id.
    Fired(Vec<(i32, WatchId)>),
    /// Adds partitions to fetches that are already delayed.
    Join(Vec<(ReplyTo, PartitionKey, FetchParams)>),
}

impl Sessions {
    /// Fetch results also depend on ACLs and broker registrations, whose changes fire no watch.
    pub(super) fn apply_image(&mut self, old: &MetadataImage, new: &MetadataImage) {
        if !new.has_same_members(old) || !Arc::ptr_eq(&new.clients().acls, &old.clients().acls) {
            self.revalidate();
        }
    }
}

impl<S: Storage> Broker<S> {
    /// Sends the sessions' watch commands, and notifies the sessions whose watches on this shard have fired.
    pub(crate) fn drive_idle_fetches(&mut self) {
        self.flush_session_outbox();
        while let Some((shard, fired)) = self.partitions.poll_fired_watches() {
            self.send_idle(shard, Body::Fired(fired));
        }
    }

    pub(super) fn handle_idle_message(&mut self, from: ShardId, message: IdleMessage) {
        match message.0 {
            Body::Commands(commands) => {
                for (session_id, command) in commands {
                    self.partitions.handle_watch_command((from, session_id), command);
                }
            }
            Body::Fired(fired) => self.handle_fired_watches(fired),
            Body::Join(joins) => {
                for (reply_to, key, params) in joins {
                    self.partitions.add_to_delayed_fetch(reply_to, key, params);
                }
                self.drain_partitions();
            }
        }
    }

    /// Called when `fetch` has completed. Marks the partitions as idle that have returned no records in several
    /// consecutive fetches, and parks those of a follower that are merely between records.
    pub(crate) fn watch_idle_partitions(&mut self, session_id: i32, conn: ConnId, fetch: &DelayedFetch) {
        for candidate in self.fetch_sessions.take_idle_candidates(session_id) {
            if candidate.is_parked {
                self.park_partition(session_id, conn, fetch, candidate);
                continue;
            }
            let Ok((location, idle_fetch)) = self.resolve_idle(conn, fetch, &candidate) else { continue };

            // A client that is behind may have got nothing because the response was full. Its watch would fire at once,
            // and it could lose its turn in the meantime.
            let IdlePartition { partition, position, sent, .. } = candidate;
            let (fetch_offset, durable_offset) = (position.fetch_offset.0, position.durable_offset.0);
            let is_at_end = match idle_fetch.params.client {
                FetchClient::Follower(_) => durable_offset >= sent.high_watermark.max(fetch_offset),
                _ if idle_fetch.params.read_committed => fetch_offset >= sent.last_stable_offset,
                _ => fetch_offset >= sent.high_watermark,
            };
            if is_at_end {
                self.fetch_sessions.watch(session_id, partition, location, idle_fetch);
            }
        }
        self.flush_session_outbox();
    }

    fn flush_session_outbox(&mut self) {
        while let Some((owner, commands)) = self.fetch_sessions.outbox.commands.pop_first() {
            self.send_idle(owner, Body::Commands(commands));
        }
        while let Some((topic, count)) = self.fetch_sessions.outbox.fetch_counts.pop() {
            self.counters.add_fetches(topic, count);
        }
    }

    /// Reactivates the partitions, and adds each to its session's delayed fetch if there is one.
    fn handle_fired_watches(&mut self, fired: Vec<(i32, WatchId)>) {
        let woken = fired.into_iter().filter_map(|(id, watch)| self.fetch_sessions.handle_fired_watch(id, watch));
        let woken = Vec::from_iter(woken);
        self.join_delayed_fetches(woken);
    }

    /// Adds partitions that have just become active to the fetches with these request ids, if those are delayed.
    pub(super) fn join_delayed_fetches(&mut self, partitions: impl IntoIterator<Item = (u64, IdlePartition)>) {
        let (mut joins, mut failures) = (BTreeMap::<ShardId, Vec<_>>::new(), Vec::new());
        for (request_id, woken) in partitions {
            let Some(request) = self.pending_requests.get(request_id) else { continue };
            let RequestKind::Fetch(fetch) = &request.kind else { unreachable!("request ids are not reused") };
            if !fetch.may_be_delayed() {
                continue;
            }
            marks::reached!("broker: an idle partition joined a waiting fetch");

            let reply_to = ReplyTo { shard: self.shard, request_id, slot: request.slots.len() as u32 };
            let resolved = self.resolve_idle(request.origin.conn, fetch, &woken);
            match resolved {
                Ok(((owner, key), idle_fetch)) => {
                    joins.entry(owner).or_default().push((reply_to, key, idle_fetch.params))
                }
                Err(code) => failures.push((reply_to, code)),
            }
            let owner = resolved.ok().map(|((owner, _), _)| owner);
            self.pending_requests.add_fetch_slot(request_id, (woken.partition, woken.position), woken.sent, owner);
        }

        // Local joins and failures can complete a fetch, so they come last. Otherwise a `Join` could follow the
        // `CancelDelayedFetch` of its fetch.
        let local = joins.remove_entry(&self.shard);
        for (owner, joins) in joins.into_iter().chain(local) {
            self.send_idle(owner, Body::Join(joins));
        }
        for (reply_to, code) in failures {
            self.send_partition_response(reply_to, PartitionResponse::Fetch(FetchResult::failed(code)));
        }
    }

    /// Authorizes and locates one partition of a session, and builds what `fetch` would request from it.
    pub(super) fn resolve_idle(
        &self,
        conn: ConnId,
        fetch: &DelayedFetch,
        idle: &IdlePartition,
    ) -> Result<((ShardId, PartitionKey), IdleFetch), ErrorCode> {
        let (topic, index) = &idle.partition;
        let client = &self.connections.by_id.get(&conn).ok_or(ErrorCode::NetworkException)?.client;
        let access = self.access_of(client, ApiKey::Fetch);
        let topic = topic.authorize(&if fetch.is_replica { access.as_inter_broker() } else { access })?;

        let params = fetch.partition_params(&self.image, &topic, *index, &idle.position)?;
        let partition_epoch = topic.partition(*index).map_or(-1, |state| state.partition_epoch);
        Ok((self.locate(&topic, *index)?, IdleFetch { params, sent: idle.sent, partition_epoch }))
    }

    fn send_idle(&mut self, to: ShardId, body: Body) {
        self.send(to, ShardMessage::IdleFetch(IdleMessage(body)));
    }
}
